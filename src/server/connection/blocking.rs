//! A connection whose client waits: BLPOP, XREAD BLOCK and their relatives. [`crate::waiters`] says when to ask again.
//!
//! Invariants
//! * An attempt that was made is answered as any write is, whatever ends the wait meanwhile.
//! * None is made for a client that is known to be gone.

mod spanning;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use proto::log::v1::{Item, Request, Watch};
use resp::{Reply, ReplyError};
use tokio::time::{Instant, sleep_until, timeout};

use super::Connection;
use crate::node_commands::{Unblock, Waiting, unblocked};
use crate::read::plan::item_of;
use crate::session::{Query, bytes_of};
use crate::shards::{Reader, Way};
use crate::waiters::{Place, TURN_MAX};
use crate::{Client, Server, Shards, no_room, read};
use spanning::spans_shards;
use talus_commands::{COMPATIBILITY_LEVEL, Wait, Want};

/// What a key takes in the queues of waiters, beside its name.
const KEY_BYTES: usize = 2048;

/// Nobody waits for more keys at once: every node keeps a queue for each.
const KEYS_MAX: usize = 10_000;
/// So often it is tried to tell the other nodes that a wait is over.
const LEAVES_MAX: usize = 10;
/// The shortest and the longest pause between two checks for entries that `XREADGROUP CLAIM` can take.
const CLAIM_PAUSE_MIN: Duration = Duration::from_millis(10);
const CLAIM_PAUSE_MAX: Duration = Duration::from_millis(200);

/// One wait of a client.
struct Sleeper<'s> {
    place: Place<'s>,
    deadline: Option<Instant>,
    /// From when it has found nothing.
    blocked: Option<Waiting<'s>>,
    /// For `XREADGROUP CLAIM`: the database, and the reads that report when an entry can be claimed.
    probes: Option<(u32, Vec<Vec<Bytes>>)>,
}

impl Connection {
    /// Answers a request as soon as there is something for it, or its time is over.
    ///
    /// # Errors
    /// When the client is gone.
    pub(crate) async fn block(&mut self, query: Query, wait: Wait) -> io::Result<()> {
        if let Err(error) = self.admit(&query, &wait).await? {
            self.reply(&Reply::Error(error));
            return Ok(());
        }
        let (server, command) = (self.server.clone(), query.command);
        server.shards.load_full().listen().await;
        let time = Some(Duration::from_millis(wait.timeout_ms)).filter(|time| !time.is_zero());
        let deadline = time.and_then(|time| Instant::now().checked_add(time));
        let place = server.observers.waiters.enter(query.db, &wait);
        let probes = command.claim_probes(&query.request).map(|probes| (query.db, probes));
        let sleeper = Sleeper { place, deadline, blocked: None, probes };
        let reply = match wait.want {
            Want::Entry => self.read_when_there(&server, sleeper, query, &wait).await?,
            _ => Some(self.take_when_there(&server, sleeper, query, &wait).await?),
        };
        if reply.as_ref().is_some_and(Reply::is_error) {
            server.telemetry.failed(command.id);
        }
        reply.iter().for_each(|reply| self.reply(reply));
        Ok(())
    }

    async fn admit(&mut self, query: &Query, wait: &Wait) -> io::Result<Result<(), ReplyError>> {
        if wait.keys.len() > KEYS_MAX {
            let text = format!("ERR cannot wait for more than {KEYS_MAX} keys");
            return Ok(Err(ReplyError::Raw(text)));
        }
        let bytes = 3 * bytes_of(&query.request) + KEY_BYTES * wait.keys.len();
        let fits = self.wire.keep(self.session.kept_bytes() + bytes).await?;
        Ok(if fits { Ok(()) } else { Err(no_room()) })
    }

    async fn take_when_there<'s>(
        &mut self,
        server: &'s Arc<Server>,
        mut sleeper: Sleeper<'s>,
        query: Query,
        wait: &Wait,
    ) -> io::Result<Reply> {
        let (db, waiter) = (query.db, sleeper.place.id);
        // The key takes it to the shard.
        let key = talus_commands::keys_of(&query.request).next().cloned().unwrap_or_default();
        let leave =
            Item { db, waiter, watches: vec![Watch { db, key, version: 0 }], ..Item::default() };
        let (user, author) = (self.session.user().revision, self.client.tracking.author());
        let attempt = [Item {
            requests: vec![Request { args: query.request }],
            user,
            author,
            wants_index: self.session.wants_index(),
            db,
            waiter,
            ..Item::default()
        }];
        // What is there already is for those who came before.
        let _ = timeout(TURN_MAX, server.observers.waiters.served(&keys_of(&attempt))).await;
        let (mut is_queued, mut ended) = (false, None);
        while ended.is_none() && !spans_shards(server, &attempt[0]) {
            let has_asked = async { sleeper.place.has_asked() };
            let written = server.write_for(&self.client, &attempt);
            let (mut replies, ()) = futures::join!(written, has_asked);
            server.recheck_writes(&self.client, &attempt, &mut replies).await;
            let reply = self.client.position.note(replies.swap_remove(0));
            // A split may have turned the attempt into a transaction, which neither joins nor leaves the queues.
            let has_split = spans_shards(server, &attempt[0]);
            let is_nothing = talus_commands::is_nothing(&reply);
            is_queued = is_nothing || has_split || reply.is_error();
            if !is_nothing {
                ended = Some(Ok(self.client.position.show(reply)));
            } else if !has_split {
                ended = self.sleep(server, &mut sleeper, true).await.transpose();
            }
        }
        if is_queued {
            tokio::spawn(say_that_it_left(server.shards.load_full(), leave));
        }
        let [item] = attempt;
        match ended {
            Some(ended) => ended,
            None => Box::pin(self.take_across_shards(server, sleeper, item, wait)).await,
        }
    }

    /// Returns the answer, unless it was read and given.
    async fn read_when_there<'s>(
        &mut self,
        server: &'s Arc<Server>,
        mut sleeper: Sleeper<'s>,
        mut query: Query,
        wait: &Wait,
    ) -> io::Result<Option<Reply>> {
        loop {
            let is_first = sleeper.blocked.is_none();
            let found = entries(server, &self.client, &mut query, wait, is_first).await;
            match found.and_then(|it| server.recheck(&self.client, &query.request).map(|_| it)) {
                Ok(Some(reply)) if talus_commands::is_nothing(&reply) => {}
                Ok(None) => break,
                answer => return Ok(answer.transpose().map(Reply::from)),
            }
            if let Some(reply) = self.sleep(server, &mut sleeper, false).await? {
                return Ok(Some(reply));
            }
        }
        drop(sleeper);
        read::run(&self.server, &[query], self.session.protocol(), &mut self.wire).await?;
        Ok(None)
    }

    /// Returns when it is worth asking again; or the answer, if the wait is over.
    async fn sleep<'s>(
        &mut self,
        server: &'s Arc<Server>,
        Sleeper { place, deadline, blocked, probes }: &mut Sleeper<'s>,
        writes: bool,
    ) -> io::Result<Option<Reply>> {
        let blocked = blocked
            .get_or_insert_with(|| server.blocked.enter(self.client.id(), deadline.is_some()));
        let woken = async {
            match probes {
                Some((db, probes)) => tokio::select! {
                    () = place.woken() => {}
                    () = Box::pin(claimable(server, *db, probes)) => {}
                },
                None => place.woken().await,
            }
            server.pause.wait(writes).await;
        };
        let late = sleep_until(deadline.unwrap_or_else(Instant::now));
        let ended = async {
            tokio::select! {
                biased;
                how = blocked.ended() => Some(match how {
                    Unblock::TimeOut => Reply::NullArray,
                    Unblock::Error => Reply::Error(unblocked()),
                }),
                () = late, if deadline.is_some() => Some(Reply::NullArray),
                () = woken => None,
            }
        };
        self.wire.while_connected(ended).await
    }

    /// Returns when the waiters are served whom these writes have woken: whoever has pushed does not find the
    /// element there any more, as in Redis.
    pub(crate) async fn yield_to_waiters(&mut self, shards: &Shards, items: &[Item]) {
        let waiters = &self.server.observers.waiters;
        let keys = keys_of(items);
        if waiters.want_any(&keys) {
            // A leader elsewhere answers before this node has applied anything.
            let wanted = keys.iter().find(|key| waiters.want_any(std::slice::from_ref(key)));
            let replica =
                wanted.and_then(|(_, key)| shards.route_of(storage::slot_of(key)).serving());
            if let Some(replica) = replica.filter(|replica| !replica.leads()) {
                let _ = timeout(TURN_MAX, read::barrier(&replica)).await;
            }
            let _ = timeout(TURN_MAX, waiters.served(&keys)).await;
        }
    }
}

/// Returns when a pending entry can be claimed. It only reads, so a waiting client adds nothing to the log.
async fn claimable(server: &Arc<Server>, db: u32, probes: &[Vec<Bytes>]) {
    let mut pause = CLAIM_PAUSE_MIN;
    while !pause.is_zero() {
        tokio::time::sleep(pause.max(CLAIM_PAUSE_MIN)).await;
        pause = CLAIM_PAUSE_MAX;
        for reply in read::own(server, db, probes.to_vec()).await {
            if let Reply::Integer(left) = reply {
                pause = pause.min(Duration::from_millis(left.unsigned_abs()));
            }
        }
    }
}

/// The keys that writes name, each with its database.
pub(crate) fn keys_of(items: &[Item]) -> Vec<(u32, &Bytes)> {
    let mut keys = Vec::new();
    for item in items {
        for Request { args } in &item.requests {
            keys.extend(talus_commands::keys_of(args).map(|key| (item.db, key)));
        }
    }
    keys
}

/// Otherwise the other nodes would keep its place, and wait for it when its turn comes.
async fn say_that_it_left(shards: Arc<Shards>, leave: Item) {
    for _ in 0..LEAVES_MAX {
        if !shards.write(std::slice::from_ref(&leave), None).await[0].is_error() {
            return;
        }
        tokio::time::sleep(TURN_MAX).await;
    }
}

/// What XREAD answers now; `None` if that is too long for a look.
async fn entries(
    server: &Arc<Server>,
    client: &Client,
    query: &mut Query,
    wait: &Wait,
    is_first: bool,
) -> Result<Option<Reply>, ReplyError> {
    let shards = server.shards.load_full();
    let local = || shards.route_of(storage::slot_of(wait.keys.first()?)).serving();
    let before = local();
    // Below feature level 5, streams of several shards are refused at once, not when an entry comes.
    let may_be_cross = is_first
        && wait.keys.len() > 1
        && shards.is_split()
        && shards.system.level() < COMPATIBILITY_LEVEL;
    if !has_entries(server, query, wait, is_first).await? && !may_be_cross {
        return Ok(Some(Reply::NullArray));
    }
    server.observers.tracking.remember(client, || wait.keys.iter().collect()).await;
    let (item, reader) = (item_of(query), Reader::of(server, query));
    // `has_entries` took its barrier at this replica only if the replica served the slot throughout.
    if let Some((replica, _)) = before.zip(local()).filter(|(a, b)| Arc::ptr_eq(a, b)) {
        match read::look_for_item(reader, &replica, &item).await? {
            Some(reply) if shards.is_sent_on(&reply) => {}
            found => return Ok(found),
        }
    }
    Ok(shards.dispatch(Way::Read(reader), &[item]).await.pop())
}

/// Whether XREAD would find something. `$` becomes the id that it stands for now. Only the first time it is an
/// error that a key holds no stream.
async fn has_entries(
    server: &Arc<Server>,
    query: &mut Query,
    wait: &Wait,
    is_first: bool,
) -> Result<bool, ReplyError> {
    let (db, first_id, mut has_any) = (query.db, query.request.len() - wait.keys.len(), false);
    let ids = &mut query.request[first_id..];
    let requests = wait
        .keys
        .iter()
        .zip(&*ids)
        .map(|(key, id)| vec!["TALUS.POSITION".into(), key.clone(), id.clone()]);
    for (found, id) in read::own(server, db, requests.collect()).await.into_iter().zip(ids) {
        match found {
            Reply::Array(ref found)
                if let [Reply::Bulk(after), Reply::Integer(has_more)] = &found[..] =>
            {
                (*id, has_any) = (after.clone(), has_any || *has_more > 0);
            }
            Reply::Error(error) if is_first || error.code() != "WRONGTYPE" => return Err(error),
            _ => {}
        }
    }
    Ok(has_any)
}
