//! Requests whose user has changed since their session checked them.
//!
//! A read finds that out behind its barrier. A write finds it out in the log, which refuses it
//! ([`talus_replication::keyspace::users`]). Both are checked again, and go on if they are still allowed.
//!
//! Invariants
//! * No data is read or written by a permission whose end was acknowledged before the request came. But
//!   a read at a level that allows an older state goes by the users of that state, and confirms no login.
//! * The writes of one hand-over name one revision. So all of a shard behind an outdated one are outdated, too, and keep
//!   their order when they are sent again.

use std::sync::Arc;

use bytes::Bytes;
use proto::log::v1::Item;
use resp::{Reply, ReplyError};

use crate::{Client, Server, read};
use talus_base::config::Consistency;
use talus_commands::acl::{Context, User};
use talus_commands::selects;
use talus_replication::keyspace::users::is_outdated;

/// So often writes are sent again while their user keeps changing; then the client is told to try again.
const RESENDS_MAX: usize = 16;

impl Server {
    /// Once the state is new enough for a level: whether a client's requests were checked by its rules. If those are
    /// the latest, that confirms the login.
    pub(crate) fn confirm(&self, client: &Client, consistency: Consistency) -> bool {
        let is_current = self.access().is_current(client);
        if is_current && consistency.is_latest() {
            client.login.confirm();
        }
        is_current
    }

    /// Behind a barrier: the user of a client, if it may still make a request.
    pub(crate) fn recheck(
        &self,
        client: &Client,
        request: &[Bytes],
    ) -> Result<Arc<User>, ReplyError> {
        self.recheck_read(client, request, Consistency::Linearizable)
    }

    /// The same once the state is new enough for a level.
    pub(crate) fn recheck_read(
        &self,
        client: &Client,
        request: &[Bytes],
        consistency: Consistency,
    ) -> Result<Arc<User>, ReplyError> {
        let user = self.user_at(client, consistency)?;
        self.check(client, &user, client.db(), request, Context::TopLevel).map(|()| user)
    }

    /// The same for all requests of an item.
    pub(crate) fn recheck_item(
        &self,
        client: &Client,
        item: &Item,
        consistency: Consistency,
    ) -> Result<Arc<User>, ReplyError> {
        let user = self.user_at(client, consistency)?;
        self.check_item(client, &user, item).map(|()| user)
    }

    fn user_at(&self, client: &Client, consistency: Consistency) -> Result<Arc<User>, ReplyError> {
        let user = self.enforce(client).ok_or(ReplyError::NoAuth)?;
        if consistency.is_latest() {
            client.login.confirm();
        }
        Ok(user)
    }

    fn check(
        &self,
        client: &Client,
        user: &User,
        db: u32,
        request: &[Bytes],
        context: Context,
    ) -> Result<(), ReplyError> {
        let command = talus_commands::find(request)?;
        // The login still has the renames under which the request was accepted.
        if !user.config.renames.agree_on(&client.login.user().config.renames, command) {
            return Err(ReplyError::unknown_command(request));
        }
        user.config.check_selected(db, command)?;
        user.check_in(db, command, request).map_err(|denial| {
            self.access().note_denial(client, &user.name, &denial, context);
            denial.error(&user.name)
        })
    }

    fn check_item(&self, client: &Client, user: &User, item: &Item) -> Result<(), ReplyError> {
        let context = if item.transaction { Context::Multi } else { Context::TopLevel };
        let mut db = item.db;
        for request in item.requests.iter().filter(|_| item.user != user.revision) {
            self.check(client, user, db, &request.args, context)?;
            db = selects(talus_commands::find(&request.args)?, &request.args).unwrap_or(db);
        }
        Ok(())
    }

    /// Takes the replies of the log to a client's writes, and sees to those that were outdated.
    pub(crate) async fn recheck_writes(
        &self,
        client: &Client,
        items: &[Item],
        replies: &mut [Reply],
    ) {
        if replies.last().is_some_and(|reply| !reply.is_error()) {
            client.login.confirm();
        }
        if !replies.iter().any(is_outdated) {
            return;
        }
        let mut outdated = outdated_among((0..replies.len()).collect(), replies);
        for _ in 0..RESENDS_MAX {
            if outdated.is_empty() {
                return;
            }
            let sent = Box::pin(self.resend(client, items, outdated, replies)).await;
            outdated = outdated_among(sent, replies);
        }
    }

    /// Gets new replies for the items at some places. Returns the places of those that were sent again.
    async fn resend(
        &self,
        client: &Client,
        items: &[Item],
        mut places: Vec<usize>,
        replies: &mut [Reply],
    ) -> Vec<usize> {
        let (replica, shards) = (self.replica.load_full(), self.shards.load_full());
        let latest = |()| self.user_at(client, Consistency::Linearizable);
        let user = read::barrier(&replica).await.and_then(latest);
        if user.as_ref().is_ok_and(|user| places.iter().any(|at| items[*at].user == user.revision))
        {
            // It is a shard that is behind. If this fails, so does what follows.
            let _ = shards.spread_common().await;
        }
        let renew = |item: &Item| -> Result<Item, ReplyError> {
            let user = user.clone()?;
            self.check_item(client, &user, item)?;
            Ok(Item { user: user.revision, ..item.clone() })
        };
        let mut allowed = Vec::new();
        for at in std::mem::take(&mut places) {
            match renew(&items[at]) {
                Ok(item) => {
                    allowed.push(item);
                    places.push(at);
                }
                Err(error) => replies[at] = Reply::Error(error),
            }
        }
        if !allowed.is_empty() {
            let answers = shards.write_for(client, &allowed, None).await;
            places.iter().zip(answers).for_each(|(at, reply)| replies[*at] = reply);
        }
        places
    }
}

/// Those places whose replies say that they were outdated.
fn outdated_among(mut places: Vec<usize>, replies: &[Reply]) -> Vec<usize> {
    places.retain(|at| is_outdated(&replies[*at]));
    places
}
