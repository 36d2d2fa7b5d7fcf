//! Connections that subscribe.
//!
//! What SUBSCRIBE and its relatives answer is pushed, so that it has its place among what is published: whoever hears
//! that a subscription begins has heard nothing of it before, and whoever hears that it ends hears no more.

use std::io;
use std::sync::Arc;

use resp::{Protocol, Reply, ReplyError};

use super::Connection;
use crate::{Client, Server};
use talus_commands::verbs::{Subscription, Topic};

impl Connection {
    /// Carries out SUBSCRIBE or a relative of it.
    ///
    /// # Errors
    /// When the connection broke, or replies were not taken.
    pub(crate) async fn subscribe(&mut self, asked: &Subscription) -> io::Result<()> {
        let (server, client, protocol) = (&self.server, &self.client, self.session.protocol());
        let confirm = |confirmation| server.pushes.write(&confirmation, protocol).send(client);
        if let Err(error) = change(server, client, asked, confirm).await {
            self.reply(&Reply::Error(error));
        }
        self.wire.take_pushes(protocol).await
    }

    /// Ends all subscriptions and tracking, and tells what came until then in the protocol that was spoken.
    ///
    /// # Errors
    /// As [`Connection::subscribe`].
    pub(crate) async fn unsubscribe(&mut self, spoken: Protocol) -> io::Result<()> {
        self.server.observers.tracking.turn_off(&self.client);
        self.server.pubsub.leave(&self.client).await;
        self.wire.take_pushes(spoken).await
    }
}

/// Carries out SUBSCRIBE or a relative of it in a transaction, whose reply has one place for it: the first name is
/// confirmed there, the others are after the reply.
pub(crate) async fn subscribe_in_exec(
    server: &Server,
    client: &Arc<Client>,
    asked: &Subscription,
) -> Reply {
    if asked.topic == Topic::ShardChannel && !asked.ends {
        let text = "ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client";
        return Reply::Error(ReplyError::Raw(text.into()));
    }
    let (mut first, protocol) = (None, client.protocol());
    let confirm = |confirmation| match first {
        None => first = Some(confirmation),
        Some(_) => server.pushes.write(&confirmation, protocol).send(client),
    };
    match change(server, client, asked, confirm).await {
        Ok(()) => first.unwrap_or(Reply::Null),
        Err(error) => Reply::Error(error),
    }
}

/// Changes subscriptions, unless this node serves nobody: then nothing would be heard here.
async fn change(
    server: &Server,
    client: &Arc<Client>,
    asked: &Subscription,
    confirm: impl FnMut(Reply) + Send,
) -> Result<(), ReplyError> {
    server.replica.load_full().serves()?;
    if !asked.ends {
        server.shards.load_full().listen().await;
    }
    server.pubsub.change(client, asked, confirm).await;
    // The permission may have gone while there was no subscription yet that could be ended.
    server.enforce(client);
    Ok(())
}
