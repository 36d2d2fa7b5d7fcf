//! MIGRATE: DUMP here, RESTORE there, DEL here.
//!
//! Redis serves nobody meanwhile. Here others go on, so a key may change while it is on its way.
//!
//! Invariants
//! * A key is deleted only after the target has acknowledged it, and only in the version that was sent.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use proto::log::v1::{Item, Request, Watch};
use raft::Wire;
use resp::{Reply, ReplyError, encode_request};
use storage::{Kind, View};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::read::long_reads;
use crate::{Client, Server, no_room, read};
use talus_base::config::Consistency::Linearizable;
use talus_commands::Migration;
use talus_replication::keyspace::users::SERVER;

/// No target is waited for longer, whatever was asked for.
const TIMEOUT_MAX: Duration = Duration::from_secs(600);
/// Of a reply of the target, which is a status or an error.
const LINE_BYTES_MAX: u64 = 1024;
/// The target must take so much within the timeout.
const PIECE_BYTES: usize = 64 << 10;
/// Answers null if the key has another payload.
const DELETE_IF_SAME: &str = "if redis.sha1hex(redis.call('DUMP', KEYS[1])) == ARGV[1] then return redis.call('DEL', KEYS[1]) end";

/// A key as it is sent.
struct Dumped {
    watch: Watch,
    /// 0 is for ever.
    ttl_ms: i64,
    payload: Bytes,
    /// Of a stream, whose version does not tell of changes in its groups: the SHA-1 of the payload.
    digest: Option<Bytes>,
}

/// MIGRATE. As in Redis, the keys that the target takes are moved even if it refuses others.
pub async fn migrate(
    server: &Arc<Server>,
    client: &Client,
    migration: &Migration,
) -> Result<Reply, ReplyError> {
    let replica = server.latest_with(client.db(), &migration.keys).await?;
    let user = server.recheck(client, &migration.request)?.revision;
    let (db, keys, shared) = (client.db(), migration.keys.clone(), Arc::clone(server));
    let dumped =
        long_reads::on_snapshot(server, &replica, Linearizable, "migrate", move |view, _| {
            view.select(db);
            let keys = BTreeSet::from_iter(keys);
            let all = keys.into_iter().filter_map(|key| dump(&shared, view, key).transpose());
            all.collect::<talus_commands::Result<Vec<_>>>().map_err(read::refusal)
        });
    let dumped = dumped.await?;
    if dumped.is_empty() {
        return Ok(Reply::simple("NOKEY"));
    }
    let mut target = Target::connect(server, migration).await?;
    let (mut outcome, mut deletions) = (Ok(()), Vec::new());
    for key in dumped {
        match target.ask(&key.restore(migration.replaces)).await? {
            Ok(()) => deletions.push(key.deletion(user)),
            Err(refusal) => outcome = outcome.and(Err(refusal)),
        }
    }
    if !migration.copies && !deletions.is_empty() {
        server.pause.wait(true).await;
        let replies = server.write_for(client, &deletions).await.into_iter();
        replies.map(|reply| client.position.note(reply)).try_for_each(check_deleted)?;
    }
    outcome.map(|()| Reply::OK)
}

/// None if the key is not there.
fn dump(
    server: &Server,
    view: &mut View<'_>,
    key: Bytes,
) -> talus_commands::Result<Option<Dumped>> {
    if server.budget.is_exhausted() {
        return Err(no_room().into());
    }
    let mut ask = |name: &'static str| {
        talus_commands::read_in_transaction(view, &[name.into(), key.clone()], 0)
    };
    let (Reply::Bulk(payload), Reply::Integer(ttl_ms)) = (ask("DUMP")?, ask("PTTL")?) else {
        return Ok(None);
    };
    let is_stream = view.header(&key)?.is_some_and(|header| header.kind == Kind::Stream);
    Ok(Some(Dumped {
        digest: is_stream.then(|| lua::sha1_hex(&payload).to_vec().into()),
        watch: Watch { db: view.db(), version: view.version(&key)?, key },
        ttl_ms: if ttl_ms < 0 { 0 } else { ttl_ms.max(1) },
        payload: server.budget.charge_until_dropped(payload),
    }))
}

impl Dumped {
    fn restore(&self, replaces: bool) -> Vec<Bytes> {
        let (key, ttl) = (self.watch.key.clone(), self.ttl_ms.to_string());
        let mut request = vec!["RESTORE".into(), key, ttl.into(), self.payload.clone()];
        request.extend(replaces.then(|| Bytes::from("REPLACE")));
        request
    }

    fn deletion(self, user: u64) -> Item {
        let (db, key) = (self.watch.db, self.watch.key.clone());
        let item = Item { db, transaction: true, watches: vec![self.watch], ..Item::default() };
        let one = |args| vec![Request { args }];
        let Some(digest) = self.digest else {
            return Item { requests: one(vec!["DEL".into(), key]), user, ..item };
        };
        // As the server: the user need not be allowed what the script calls.
        let script = vec!["EVAL".into(), DELETE_IF_SAME.into(), "1".into(), key, digest];
        Item { requests: one(script), user: SERVER, ..item }
    }
}

fn check_deleted(reply: Reply) -> Result<(), ReplyError> {
    match reply {
        Reply::Array(replies) => replies.into_iter().try_for_each(check_deleted),
        Reply::Integer(_) => Ok(()),
        Reply::Error(error) => Err(error),
        _ => Err(ReplyError::Raw(
            "TRYAGAIN a key changed during MIGRATE: it was not deleted here, and the target has \
             an older value"
                .into(),
        )),
    }
}

/// The server that gets the keys.
struct Target {
    stream: BufReader<Box<dyn Wire>>,
    timeout: Duration,
}

impl Target {
    /// Logs in, and selects the database. As in Redis, `tls-cluster` says whether it speaks TLS.
    async fn connect(server: &Server, migration: &Migration) -> Result<Self, ReplyError> {
        let timeout = Duration::from_millis(migration.timeout_ms).min(TIMEOUT_MAX);
        let connecting = async {
            let stream = TcpStream::connect((migration.host.as_str(), migration.port)).await?;
            stream.set_nodelay(true)?;
            server.tls.as_client(stream, server.config.config().tls.cluster).await
        };
        let stream = BufReader::new(within(timeout, "connecting", connecting).await?);
        let mut target = Self { stream, timeout };
        if !migration.login.is_empty() {
            target.ask(&[&["AUTH".into()], &migration.login[..]].concat()).await??;
        }
        target.ask(&["SELECT".into(), migration.db.to_string().into()]).await??;
        Ok(target)
    }

    /// Whether it has agreed to a request. After the outer error nothing more can be asked.
    async fn ask(&mut self, request: &[Bytes]) -> Result<Result<(), ReplyError>, ReplyError> {
        let mut encoded = BytesMut::new();
        encode_request(request, &mut encoded);
        for piece in encoded.chunks(PIECE_BYTES) {
            within(self.timeout, "writing", self.stream.write_all(piece)).await?;
        }
        within(self.timeout, "writing", self.stream.flush()).await?;
        let (mut input, mut line) = ((&mut self.stream).take(LINE_BYTES_MAX), String::new());
        within(self.timeout, "reading", input.read_line(&mut line)).await?;
        match line.strip_suffix("\r\n").and_then(|line| line.split_at_checked(1)) {
            Some(("+", "OK")) => Ok(Ok(())),
            Some(("-", error)) => {
                Ok(Err(ReplyError::Raw(format!("ERR Target instance replied with error: {error}"))))
            }
            _ => Err(io_error("reading")),
        }
    }
}

async fn within<T>(
    timeout: Duration,
    doing: &str,
    work: impl Future<Output = io::Result<T>>,
) -> Result<T, ReplyError> {
    let done = tokio::time::timeout(timeout, work).await;
    done.ok().and_then(Result::ok).ok_or_else(|| io_error(doing))
}

fn io_error(doing: &str) -> ReplyError {
    ReplyError::Raw(format!("IOERR error or timeout {doing} to target instance"))
}
