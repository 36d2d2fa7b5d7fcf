//! Reads that take long: of a snapshot, on a thread where no other client waits ([`crate::resources::long`]).
//!
//! The reply may be long, too. It comes piece by piece, as fast as the client takes it, so that it may be
//! longer than memory.

use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::BytesMut;
use resp::{Protocol, ReplyError, ReplyWriter};
use storage::{Store, View};
use tokio::sync::mpsc::{self, error::TrySendError};

use super::look::push_time;
use super::refusal;
use crate::connection::wire::Wire;
use crate::resources::long::Turn;
use crate::{Replica, Server, damage};
use talus_base::config::Consistency;

/// Pieces of a reply that are ready while the client takes one and another one is made.
pub const PIECES_WAITING_MAX: usize = 2;

/// Where the reply goes.
pub struct Outlet<'a> {
    pieces: mpsc::Sender<BytesMut>,
    turn: &'a mut Turn,
    has_sent: Arc<AtomicBool>,
}

impl<'a> Outlet<'a> {
    /// One whose pieces go to a channel.
    pub fn new(pieces: mpsc::Sender<BytesMut>, turn: &'a mut Turn) -> Self {
        Self { pieces, turn, has_sent: Arc::default() }
    }

    /// Gives bytes as they are; breaks if nobody takes them.
    pub fn send(&mut self, piece: &[u8]) -> ControlFlow<()> {
        self.hand_over(piece.into(), 0)
    }

    /// Writes a reply while `give` gives it, unless it is an error.
    ///
    /// # Errors
    /// The error that is the reply.
    pub fn write(
        &mut self,
        protocol: Protocol,
        give: impl FnOnce(&mut ReplyWriter<'_>) -> talus_commands::Result<()>,
    ) -> Result<(), ReplyError> {
        let mut hand_over = |piece, held| self.hand_over(piece, held);
        let mut out = ReplyWriter::new(protocol, &mut hand_over);
        let given = give(&mut out);
        out.finish(given.map_err(refusal))
    }

    /// Waits for somebody, while others may be at work.
    pub fn pause<T>(&mut self, wait: impl FnOnce() -> T) -> T {
        self.turn.pause(0, wait)
    }

    /// Gives a piece to the connection, while so many bytes more are held; breaks if that is gone.
    fn hand_over(&mut self, piece: BytesMut, held: usize) -> ControlFlow<()> {
        let Self { pieces, turn, has_sent } = self;
        has_sent.store(true, Ordering::Relaxed);
        let sent = match pieces.try_send(piece) {
            Err(TrySendError::Full(piece)) => {
                turn.pause(held, || pieces.blocking_send(piece)).is_ok()
            }
            sent => sent.is_ok(),
        };
        if sent { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    }
}

/// Lets `give` write a reply from the state as it is now or a little later, in any database.
///
/// # Errors
/// When the connection broke, or replies were not taken. The inner error is the reply, of which nothing
/// was written.
pub async fn relay<T: Send + 'static>(
    server: &Arc<Server>,
    replica: &Replica,
    consistency: Consistency,
    what: &str,
    wire: &mut Wire,
    give: impl FnOnce(&mut View<'_>, &mut Outlet<'_>) -> Result<T, ReplyError> + Send + 'static,
) -> io::Result<Result<T, ReplyError>> {
    let (pieces, made) = mpsc::channel(PIECES_WAITING_MAX);
    let is_begun = Arc::new(AtomicBool::new(false));
    let has_sent = Arc::clone(&is_begun);
    let give = move |view: &mut View<'_>, turn: &mut Turn| {
        give(view, &mut Outlet { pieces, turn, has_sent })
    };
    let given = async { Ok(on_snapshot(server, replica, consistency, what, give).await) };
    let (given, ()) = tokio::try_join!(given, wire.relay(made))?;
    match given {
        // Closing the connection is the only way to withdraw half a reply.
        Err(error) if is_begun.load(Ordering::Relaxed) => Err(io::Error::other(error)),
        given => Ok(given),
    }
}

/// Reads from a snapshot.
///
/// # Errors
/// That of `read`, or when there is no leader with a quorum any more.
pub async fn on_snapshot<T: Send + 'static>(
    server: &Arc<Server>,
    replica: &Replica,
    consistency: Consistency,
    what: &str,
    read: impl FnOnce(&mut View<'_>, &mut Turn) -> Result<T, ReplyError> + Send + 'static,
) -> Result<T, ReplyError> {
    let read = |views: &mut [View<'_>], turn: &mut Turn| read(&mut views[0], turn);
    on_snapshots(server, &[replica], consistency, what, read).await
}

/// The same from one of each of several replicas.
pub(crate) async fn on_snapshots<T: Send + 'static>(
    server: &Arc<Server>,
    replicas: &[&Replica],
    consistency: Consistency,
    what: &str,
    read: impl FnOnce(&mut [View<'_>], &mut Turn) -> Result<T, ReplyError> + Send + 'static,
) -> Result<T, ReplyError> {
    server.telemetry.counters.long_reads.increment();
    let mut stores = Vec::with_capacity(replicas.len());
    for replica in replicas {
        stores.push(ready_store(replica, consistency).await?);
    }
    let limits = talus_replication::router::RequestLimits::of(&server.config);
    let work = move |turn: &mut Turn| {
        let snapshots = stores.iter().map(|(store, clock)| {
            damage::checked(store, store.snapshot()).map(|snapshot| (snapshot, *clock))
        });
        let snapshots = snapshots.collect::<Result<Vec<_>, ReplyError>>()?;
        let mut views = Vec::from_iter(snapshots.iter().map(|(it, clock)| it.view(0, *clock)));
        views.iter().for_each(|view| view.steps().set_read_quota(limits.for_read(view.steps())));
        match &stores[..] {
            [(store, _)] => damage::guard(store, || read(&mut views, turn)),
            _ => read(&mut views, turn),
        }
    };
    server.long.run(format!("reading for {}", what.to_uppercase()), work).await
}

/// The store of a replica, when a snapshot of it has all that is committed; and the clock of its reader.
async fn ready_store(
    replica: &Replica,
    consistency: Consistency,
) -> Result<(Arc<Store>, u64), ReplyError> {
    let store = replica.current.load_full();
    // What time keys have left is counted from here. If time is pushed, no key is due by it when they are read.
    let clock = replica.packer.now_ms();
    // Now rather than when a key turns out to be due, for then all would be read again.
    let next = damage::checked(&store, store.next_deadline())?;
    if consistency.pushes_time() && next.is_some_and(|deadline| deadline <= clock) {
        push_time(replica).await?;
    }
    // Write-back waits for the running write. Reads queue here, not in the thread pool that all shards share.
    let _turn = replica.write_back.lock().await;
    let drained = drain(Arc::clone(&store)).await;
    damage::checked(&store, drained)?;
    Ok((store, clock))
}

/// By a thread as important as any other: commits wait for moments of a drain.
async fn drain(store: Arc<Store>) -> storage::Result<()> {
    let drained = tokio::task::spawn_blocking(move || store.drain()).await;
    drained.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()))
}
