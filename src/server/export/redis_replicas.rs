//! SYNC and PSYNC: servers of Redis or Valkey that follow the cluster, at any of its nodes.
//!
//! A replica gets an RDB file from a snapshot, and then the stream of the backlog from the offset that the snapshot has.
//! Both are replicated state, so it goes on at any node with the offset that it has from another one.
//!
//! Invariants
//! * One id names one stream. It is another one after the backlog was off, and in a cluster that was made from this one.
//! * Nothing is held for a replica but a page: one that falls out of the backlog is disconnected.
//! * A node without a quorum disconnects its replicas, so that they know. So does the first split.

use std::io;
use std::ops::ControlFlow;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use resp::{Reply, ReplyError, number};
use storage::{After, Backlog, Store, View};
use tokio::sync::mpsc;

use super::records::{PAGE_BYTES, read_backlog};
use crate::clients::RedisReplica;
use crate::connection::Connection;
use crate::read::long_reads::{self, Outlet, PIECES_WAITING_MAX};
use crate::read::{barrier, refusal};
use crate::session::Plan;
use crate::{Client, Replica, export, now};
use talus_base::config::Consistency;
use talus_commands::Command;
use talus_commands::export::Format;
use talus_commands::verbs::{ReplicaOption, SyncFrom};

/// The backlog that the first replica switches on: as much as Redis holds for one.
const BACKLOG_BYTES: u64 = 256 << 20;
/// Redis's `repl-ping-replica-period` and `repl-timeout`.
const PING_AFTER: Duration = Duration::from_secs(10);
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// So often a link on which nothing happens is looked after.
const TICK: Duration = Duration::from_secs(1);

/// Up to where a replica has been sent the stream.
#[derive(Clone, Copy)]
struct Position {
    /// Of which backlog: see [`Backlog::since`].
    since: u64,
    offset: u64,
}

/// REPLCONF.
pub(crate) fn configure(client: &Client, options: &[ReplicaOption]) -> Reply {
    let mut replica = client.redis_replica.lock();
    options.iter().for_each(|option| replica.note(*option));
    Reply::OK
}

/// The id of the stream of a backlog: 40 hexadecimal digits.
pub(crate) fn stream_id(cluster: &str, backlog: &Backlog) -> String {
    format!("{cluster}{:08x}", backlog.since as u32)
}

/// Has a replica that is refused for now, as during an election, ask again. After any other error it would forget its
/// offset, and ask for all data.
pub(crate) fn reword_refusal(command: &Command, plan: &mut Plan) {
    use ReplyError::{Arity, NoAuth, NoPerm, NotAnInteger, NotInMulti};
    if let Plan::Reply(Reply::Error(error)) = plan
        && command.name == "psync"
        && !matches!(error, Arity(_) | NoAuth | NoPerm(_) | NotAnInteger | NotInMulti)
    {
        *error = try_again(error);
    }
}

fn try_again(error: &ReplyError) -> ReplyError {
    ReplyError::Raw(format!("NOMASTERLINK Can't SYNC now: {error}"))
}

impl Connection {
    /// Carries out SYNC or PSYNC behind a barrier, until the connection is to be closed.
    ///
    /// # Errors
    /// When the connection broke, or the replica cannot follow any more.
    pub(crate) async fn feed_replica(&mut self, from: &SyncFrom) -> io::Result<()> {
        self.client.redis_replica.lock().heard = Some(now());
        let asked = *self.client.redis_replica.lock();
        if *from == SyncFrom::Start && asked.wants_rdb_only && asked.takes_end_mark {
            return self.send_export(Format::Rdb(asked.target)).await;
        }
        if let Err(error) = self.server.check_unsplit("a Redis replica") {
            self.reply(&Reply::Error(error));
            return Ok(());
        }
        let replica = self.server.replica.load_full();
        let position = match self.resync(&replica, from, asked).await? {
            Ok(Some(position)) if !asked.wants_rdb_only => position,
            Ok(_) => return Ok(()),
            Err(error) => {
                self.reply(&Reply::Error(try_again(&error)));
                return Ok(());
            }
        };
        let address = self.client.address();
        tracing::info!(%address, offset = position.offset, "streaming changes to a Redis replica");
        let ended = self.send_changes(&replica, from, position).await;
        ended.inspect_err(|why| tracing::warn!(%address, "a Redis replica disconnected: {why}"))
    }

    /// Serves `redis-cli --rdb`. A failed export closes the connection before the end mark, which the client reports.
    async fn send_export(&mut self, format: Format) -> io::Result<()> {
        let started = export::export(&self.server, format).await;
        let mut pieces = match started {
            Ok(started) => started.pieces,
            Err(error) => {
                self.reply(&Reply::Error(try_again(&error)));
                return Ok(());
            }
        };
        self.server.telemetry.counters.sync_full.increment();
        let (mark, (sender, receiver)) = (end_mark(), mpsc::channel(PIECES_WAITING_MAX));
        let copy = async move {
            let head = BytesMut::from(format!("$EOF:{mark}\r\n").as_bytes());
            sender.send(head).await.map_err(io::Error::other)?;
            while let Some(piece) = pieces.next().await {
                sender.send(BytesMut::from(piece?)).await.map_err(io::Error::other)?;
            }
            sender.send(BytesMut::from(mark.as_bytes())).await.map_err(io::Error::other)
        };
        tokio::try_join!(copy, self.wire.relay(receiver)).map(drop)
    }

    /// Brings the replica to a position in the backlog, if there is one.
    async fn resync(
        &mut self,
        replica: &Replica,
        from: &SyncFrom,
        asked: RedisReplica,
    ) -> io::Result<Result<Option<Position>, ReplyError>> {
        let (cluster, telemetry) =
            (replica.consensus.cluster().to_string(), self.server.telemetry.clone());
        let backlog = read_backlog(replica, Store::backlog).await.map_err(io::Error::other)?;
        if let SyncFrom::Offset { id, offset: Some(offset) } = from {
            let has_rest =
                |it: &&Backlog| *id == stream_id(&cluster, it) && it.keeps(After::Offset(*offset));
            if let Some(backlog) = backlog.as_ref().filter(has_rest) {
                telemetry.counters.sync_partial_ok.increment();
                self.reply(&Reply::simple(format!("CONTINUE {}", stream_id(&cluster, backlog))));
                return Ok(Ok(Some(Position { since: backlog.since, offset: *offset })));
            }
            telemetry.counters.sync_partial_err.add(u64::from(id != "?"));
        }
        if backlog.is_none()
            && !asked.wants_rdb_only
            && let Err(error) = switch_backlog_on(replica).await
        {
            return Ok(Err(error));
        }
        telemetry.counters.sync_full.increment();
        let cluster = (*from != SyncFrom::Start).then_some(cluster);
        let give = move |view: &mut View<'_>, outlet: &mut Outlet<'_>| {
            send_data(view, cluster, asked, outlet)
        };
        let level = Consistency::Linearizable;
        let sent =
            long_reads::relay(&self.server, replica, level, "sync", &mut self.wire, give).await?;
        if sent.is_ok() && asked.takes_end_mark && !asked.wants_rdb_only {
            // It sees the mark only if nothing follows.
            self.await_acknowledgement().await?;
        }
        Ok(sent)
    }

    async fn await_acknowledgement(&mut self) -> io::Result<()> {
        // While it loads the data, it sends empty lines.
        loop {
            match tokio::time::timeout(SILENCE_MAX, self.wire.receive()).await {
                Ok(Ok(true)) if self.take_acknowledgements()? => return Ok(()),
                Ok(Ok(true)) => {}
                Ok(Err(error)) => return Err(error),
                _ => {
                    return Err(io::Error::other(
                        "the replica did not finish loading the snapshot",
                    ));
                }
            }
        }
    }

    /// Whether there was one among what it has sent.
    fn take_acknowledgements(&mut self) -> io::Result<bool> {
        let mut has_any = false;
        while let Some(request) =
            self.decoder.decode(&mut self.wire.input).map_err(io::Error::other)?
        {
            if let [_, option, offset, ..] = &request[..]
                && option.eq_ignore_ascii_case(b"ACK")
            {
                self.client.redis_replica.lock().offset = number::parse_u64(offset).unwrap_or(0);
                has_any = true;
            }
        }
        Ok(has_any)
    }

    async fn send_changes(
        &mut self,
        replica: &Replica,
        from: &SyncFrom,
        mut position: Position,
    ) -> io::Result<()> {
        let (mut applied, mut last_sent) = (replica.consensus.watch_applied(), now());
        self.note_heard();
        loop {
            applied.mark_unchanged();
            let page = read_backlog(replica, move |store| read_page(store, position)).await;
            let page = page.map_err(io::Error::other)?.ok_or_else(|| {
                io::Error::other(
                    "the backlog does not contain the changes that the replica needs; see TALUS \
                     BACKLOG",
                )
            })?;
            self.check_link(replica, from)?;
            let is_idle = page.is_empty();
            if !is_idle {
                (position.offset, last_sent) = (position.offset + page.len() as u64, now());
                self.send_page(page).await?;
            } else if last_sent.elapsed() >= PING_AFTER {
                ping(replica).await?;
                last_sent = now();
            }
            tokio::select! {
                biased;
                is_there = self.wire.receive() => match is_there? {
                    true => self.take_acknowledgements().map(|_| self.note_heard())?,
                    false => return Err(io::Error::other("the connection was closed")),
                },
                () = std::future::ready(()), if !is_idle => {}
                changed = applied.changed() => changed.map_err(|_| io::Error::other("this node is stopping"))?,
                () = tokio::time::sleep(TICK) => {}
            }
        }
    }

    async fn send_page(&mut self, page: BytesMut) -> io::Result<()> {
        if !self.wire.add(page).await? {
            return Err(io::Error::other(crate::no_room()));
        }
        self.wire.drain().await
    }

    fn note_heard(&self) {
        let mut replica = self.client.redis_replica.lock();
        (replica.heard, replica.is_online) = (Some(now()), true);
    }

    /// Whether the replica may be sent more. One that has asked by SYNC says nothing.
    fn check_link(&self, replica: &Replica, from: &SyncFrom) -> io::Result<()> {
        let name = if *from == SyncFrom::Start { "SYNC" } else { "PSYNC" };
        let allowed =
            self.server.recheck(&self.client, &[name.into()]).and_then(|_| replica.serves());
        allowed.map_err(io::Error::other)?;
        self.server.check_unsplit("a Redis replica").map_err(io::Error::other)?;
        if !std::ptr::eq(replica, &**self.server.replica.load()) {
            return Err(io::Error::other("this node has switched to another cluster"));
        }
        let heard = self.client.redis_replica.lock().heard.filter(|_| *from != SyncFrom::Start);
        match heard.is_some_and(|heard| heard.elapsed() > SILENCE_MAX) {
            true => Err(io::Error::other("timed out waiting for an acknowledgement")),
            false => Ok(()),
        }
    }
}

async fn switch_backlog_on(replica: &Replica) -> Result<(), ReplyError> {
    let request = vec!["TALUS".into(), "BACKLOG".into(), BACKLOG_BYTES.to_string().into()];
    if let Reply::Error(error) = replica.carry_out(request).await {
        return Err(error);
    }
    tracing::info!(
        "enabled a backlog of {BACKLOG_BYTES} bytes for Redis replicas; TALUS BACKLOG 0 disables it"
    );
    barrier(replica).await
}

/// Fails only without a quorum.
async fn ping(replica: &Replica) -> io::Result<()> {
    match replica.carry_out(vec![Bytes::from_static(b"TALUS.PING")]).await {
        Reply::Error(_) => barrier(replica).await.map_err(io::Error::other),
        _ => Ok(()),
    }
}

/// The next bytes of the stream; none if they are not kept.
fn read_page(store: &Store, position: Position) -> storage::Result<Option<BytesMut>> {
    let Some(backlog) = store.backlog()?.filter(|it| it.since == position.since) else {
        return Ok(None);
    };
    let Some(records) = store.records(&backlog, After::Offset(position.offset), PAGE_BYTES)? else {
        return Ok(None);
    };
    let mut page = BytesMut::new();
    for record in records {
        page.extend_from_slice(
            &record.stream[position.offset.saturating_sub(record.offset) as usize..],
        );
    }
    Ok(Some(page))
}

/// Sends the state of a snapshot; before it, to who is to know the cluster, where in the stream that is.
fn send_data(
    view: &View<'_>,
    cluster: Option<String>,
    asked: RedisReplica,
    outlet: &mut Outlet<'_>,
) -> Result<Option<Position>, ReplyError> {
    let backlog = view.backlog().map_err(|fault| refusal(fault.into()))?;
    // Whoever takes no more is found out by the connection.
    if let Some(cluster) = cluster {
        let backlog = backlog.clone().unwrap_or_default();
        let _ = outlet.send(
            format!("+FULLRESYNC {} {}\r\n", stream_id(&cluster, &backlog), backlog.offsets.end)
                .as_bytes(),
        );
    }
    let format = Format::Rdb(asked.target);
    let mark = end_mark();
    let head = if asked.takes_end_mark {
        format!("$EOF:{mark}\r\n")
    } else {
        format!("${}\r\n", measure(view, format, outlet)?)
    };
    let _ = outlet.send(head.as_bytes());
    export::write(view, format, &mut |piece| outlet.send(piece))?;
    if asked.takes_end_mark {
        let _ = outlet.send(mark.as_bytes());
    }
    Ok(backlog.map(|backlog| Position { since: backlog.since, offset: backlog.offsets.end }))
}

/// The 40 characters that delimit a file of unknown length.
fn end_mark() -> String {
    rand::random::<[u8; 20]>().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The length of the data, for which no file has to find room: it is written to nowhere, while the replica is kept
/// waiting by empty lines.
fn measure(view: &View<'_>, format: Format, outlet: &mut Outlet<'_>) -> Result<usize, ReplyError> {
    let (mut bytes, mut last_line) = (0, now());
    export::write(view, format, &mut |piece| {
        bytes += piece.len();
        if last_line.elapsed() < TICK {
            return ControlFlow::Continue(());
        }
        last_line = now();
        outlet.send(b"\n")
    })?;
    Ok(bytes)
}
