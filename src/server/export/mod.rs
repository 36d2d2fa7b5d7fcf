//! All data at one log index, from a snapshot: for `talus export`, and as the RDB file of SAVE and BGSAVE.
//!
//! With shards only `talus export` is served, from a snapshot of each, by a node that has them all.
//!
//! Invariants
//! * An export has each slot once.
//! * Nobody waits for an export, and it is made no faster than it is taken.
//! * One that is not whole does not look so: its stream ends with an error, its file never gets its name.

pub(crate) mod feed;
pub(crate) mod redis_replicas;

use std::fs::{self, File};
use std::io::{self, Write};
use std::ops::ControlFlow;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use resp::ReplyError;
use storage::{SLOTS, View};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;

use super::{Replica, Server, Shards};
use crate::read::consistency::applied_index;
use crate::read::long_reads::{Outlet, PIECES_WAITING_MAX, on_snapshot, on_snapshots};
use crate::read::{barrier, refusal};
use crate::resources::long::Turn;
use crate::session::Gatekeeper;
use talus_base::config::Consistency;
use talus_commands::export::{Format, Sink, Target};

/// An export that has begun.
pub struct Export {
    /// Of which log index it is; of none with shards.
    pub index: Option<u64>,
    /// Its bytes.
    pub pieces: BoxStream<'static, io::Result<Bytes>>,
}

/// Begins an export that has every write which was acknowledged before.
///
/// # Errors
/// When there is no leader with a quorum, or a shard has no replica here.
pub async fn export(server: &Arc<Server>, format: Format) -> Result<Export, ReplyError> {
    let server = Arc::clone(server);
    let replicas = latest_replicas(&server.shards.load_full()).await?;
    let ((begin, begun), (pieces, made)) = (oneshot::channel(), mpsc::channel(PIECES_WAITING_MAX));
    let give = move |views: &mut [View<'_>], turn: &mut Turn| {
        let follows = |end, view: &View<'_>| (view.slots().start == end).then(|| view.slots().end);
        if views.iter().try_fold(0, follows) != Some(SLOTS) {
            return Err(ReplyError::ClusterDown(
                "a shard was split during the export; retry".into(),
            ));
        }
        let index = (views.len() == 1).then(|| applied_index(views[0].applied()));
        // If nobody listens, nobody takes the first piece either.
        let _ = begin.send(index);
        let mut outlet = Outlet::new(pieces, turn);
        format.write(views, index, &mut |piece| outlet.send(piece)).map_err(refusal)
    };
    let task = tokio::spawn(async move {
        let replicas = Vec::from_iter(replicas.iter().map(Arc::as_ref));
        on_snapshots(&server, &replicas, Consistency::Linearizable, "export", give).await
    });
    let interrupted = || ReplyError::Raw("ERR the export was interrupted".into());
    let ended = async move { task.await.unwrap_or_else(|_| Err(interrupted())) };
    let Ok(index) = begun.await else { return Err(ended.await.err().unwrap_or_else(interrupted)) };
    let failure =
        stream::once(ended).filter_map(|ended| async { ended.err().map(io::Error::other) });
    let pieces = ReceiverStream::new(made).map(|piece| Ok(piece.freeze())).chain(failure.map(Err));
    Ok(Export { index, pieces: pieces.boxed() })
}

/// Those of all shards, each behind a barrier.
async fn latest_replicas(shards: &Shards) -> Result<Vec<Arc<Replica>>, ReplyError> {
    barrier(&shards.system).await?;
    let mut replicas = vec![Arc::clone(&shards.system)];
    while let Some(next @ ..SLOTS) = replicas.last().map(|it| it.current.load().slots().end) {
        shards.learn(next);
        replicas.push(shards.latest_here(next).await?);
    }
    Ok(replicas)
}

/// Writes the state of a snapshot.
pub(super) fn write(view: &View<'_>, format: Format, sink: Sink<'_>) -> Result<(), ReplyError> {
    if view.is_split() {
        return Err(talus_commands::needs_one_shard("an export other than by `talus export`"));
    }
    format
        .write(std::slice::from_ref(view), Some(applied_index(view.applied())), sink)
        .map_err(refusal)
}

/// Writes what this node has to `storage.rdb_file`, if that is set.
pub(super) async fn save_rdb_file(server: &Arc<Server>) -> Result<(), ReplyError> {
    let path = PathBuf::from(&server.config.now().storage.rdb_file);
    if path.as_os_str().is_empty() {
        return Ok(());
    }
    let (saver, replica) = (Arc::clone(server), server.replica.load_full());
    let save = move |view: &mut View<'_>, _: &mut Turn| {
        let part = path.with_added_extension("part");
        let saved = write_file(&saver, view, &part).and_then(|()| rename(&part, &path));
        saved.map_err(|error| {
            // There may be none.
            let _ = fs::remove_file(&part);
            ReplyError::Raw(format!("ERR cannot write {}: {error}", path.display()))
        })
    };
    on_snapshot(server, &replica, Consistency::Stale, "save", save).await
}

fn write_file(server: &Server, view: &View<'_>, path: &Path) -> io::Result<()> {
    let mut file =
        File::options().write(true).create(true).truncate(true).mode(0o600).open(path)?;
    let mut written = Ok(());
    let mut sink = |piece: &[u8]| {
        if written.is_ok() {
            // It may be on the disk of the data, which comes first.
            written = if server.lacks_room() {
                Err(io::ErrorKind::StorageFull.into())
            } else {
                file.write_all(piece)
            };
        }
        if written.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    };
    write(view, Format::Rdb(Target::Redis), &mut sink).map_err(io::Error::other)?;
    written.and_then(|()| file.sync_all())
}

fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    raft::sync_dir(std::path::absolute(to)?.parent().unwrap_or(to))
}
