//! Blocking writes whose keys span shards.
//!
//! Their attempts are transactions, which no single log orders with the changes of all keys. Such a waiter is therefore
//! known only to its own node, and joins the queues there before each attempt.

use std::io;
use std::slice::from_ref;
use std::sync::Arc;

use proto::log::v1::{Item, Request};
use resp::Reply;

use super::{Connection, Sleeper};
use crate::{Client, Server, read};
use talus_commands::spanning::first_key_only;
use talus_commands::{COMPATIBILITY_LEVEL, Wait, Want, is_nothing};
use talus_replication::keyspace::placement;

/// Whether this node knows that the keys of an item are in several shards.
pub(super) fn spans_shards(server: &Server, item: &Item) -> bool {
    let shards = server.shards.load();
    shards.is_split() && {
        let mut owners = placement::slots(item).map(|slot| shards.route_of(slot).shard);
        let first = owners.next();
        owners.any(|shard| Some(shard) != first)
    }
}

impl Connection {
    /// Repeats an item until it finds something, fails, or the wait ends.
    pub(super) async fn take_across_shards<'s>(
        &mut self,
        server: &'s Arc<Server>,
        mut sleeper: Sleeper<'s>,
        item: Item,
        wait: &Wait,
    ) -> io::Result<Reply> {
        // After a split, the old ID is still in a log, whose entries would move this waiter or remove it.
        sleeper.place = server.observers.waiters.enter(item.db, wait);
        let item = Item { waiter: 0, ..item };
        loop {
            let mark = sleeper.place.begin_attempt(item.db, wait);
            let reply = attempt(server, &self.client, &item, wait).await;
            if !is_nothing(&reply) {
                return Ok(self.client.position.show(reply));
            }
            sleeper.place.found_nothing(item.db, wait, mark);
            if let Some(reply) = self.sleep(server, &mut sleeper, true).await? {
                return Ok(reply);
            }
        }
    }
}

/// Avoids the transaction if the first key alone determines the reply.
async fn attempt(server: &Arc<Server>, client: &Client, item: &Item, wait: &Wait) -> Reply {
    // At lower levels, the request must be refused whatever its first key holds.
    if server.replica.load().level() < COMPATIBILITY_LEVEL {
        return write(server, client, item).await;
    }
    let request = &item.requests[0].args;
    let command = talus_commands::resolve(request).ok();
    if let Some(args) = command.and_then(|command| first_key_only(command, request)) {
        let first = Item { requests: vec![Request { args }], ..item.clone() };
        let reply = write(server, client, &first).await;
        if !is_nothing(&reply) {
            return reply;
        }
    } else if let (Want::Element, [source]) = (&wait.want, &wait.keys[..]) {
        let exists = vec![vec!["EXISTS".into(), source.clone()]];
        match read::own(server, item.db, exists).await.swap_remove(0) {
            Reply::Integer(0) => return Reply::Null,
            Reply::Error(error) => return Reply::Error(error),
            _ => {}
        }
    }
    write(server, client, item).await
}

async fn write(server: &Server, client: &Client, item: &Item) -> Reply {
    let mut replies = server.write_for(client, from_ref(item)).await;
    server.recheck_writes(client, from_ref(item), &mut replies).await;
    client.position.note(replies.swap_remove(0))
}
