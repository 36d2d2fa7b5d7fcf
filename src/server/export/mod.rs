//! Exports of all data, from one snapshot of each shard: for `talus export`, `redis-cli --rdb`, SAVE and BGSAVE.
//!
//! Invariants
//! * An export has each slot once, and each cross-shard transaction whole or not at all (`pause`).
//! * Nobody waits for an export once it has its snapshots, and it is made no faster than it is taken.
//! * One that is not whole does not look so: its stream ends with an error, its file never gets its name.

pub(crate) mod feed;
mod parts;
mod pause;
pub(crate) mod records;
pub(crate) mod redis_replicas;
pub(crate) mod remote;

use std::fs::{self, File};
use std::io::{self, Write};
use std::ops::ControlFlow;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use resp::ReplyError;
use storage::View;

use super::Server;
use crate::read::consistency::applied_index;
use crate::read::long_reads::on_snapshot;
use crate::read::refusal;
use crate::resources::long::Turn;
use crate::session::Gatekeeper;
use parts::Pieces;
use talus_base::config::Consistency;
use talus_commands::export::{Format, INDEX_FIELD, Sink, Target, Trailer};

/// The pause before another attempt to read a shard that is splitting, moving or electing a leader.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// An export that has begun.
pub struct Export {
    /// Of which log index it is; of none with shards.
    pub index: Option<u64>,
    /// The cursor from which the change feed continues it.
    pub cursor: String,
    /// Its bytes.
    pub pieces: BoxStream<'static, io::Result<Bytes>>,
}

/// Begins an export that has every write which was acknowledged before.
///
/// # Errors
/// When a shard has no leader with a quorum.
pub async fn export(server: &Arc<Server>, format: Format) -> Result<Export, ReplyError> {
    let shards = server.shards.load_full();
    let (snapshots, position) = parts::open_all(server, &shards, format).await?;
    let index = position.index();
    let cursor = format!("{}-{position}", shards.system.consensus.cluster());
    let (name, value) = match index {
        Some(index) => (INDEX_FIELD, index.to_string()),
        None => ("talus-cursor", cursor.clone()),
    };
    let mut head = Vec::new();
    let mut keep = |piece: &[u8]| {
        head.push(Bytes::copy_from_slice(piece));
        ControlFlow::Continue(())
    };
    snapshots.preamble.write(format, Some([name, value.as_str()]), &mut keep).map_err(refusal)?;
    Ok(Export { index, cursor, pieces: assemble(format, head, snapshots.keys) })
}

/// Concatenates the parts. The first error ends the stream, without a trailer.
fn assemble(format: Format, head: Vec<Bytes>, keys: Vec<Pieces>) -> Pieces {
    let body: Pieces = stream::iter(head).map(Ok).chain(stream::iter(keys).flatten()).boxed();
    stream::try_unfold(Some(Assembly { body, trailer: Trailer::new(format) }), next_piece).boxed()
}

struct Assembly {
    body: Pieces,
    trailer: Trailer,
}

async fn next_piece(state: Option<Assembly>) -> io::Result<Option<(Bytes, Option<Assembly>)>> {
    let Some(mut state) = state else { return Ok(None) };
    let Some(piece) = state.body.next().await else {
        return Ok(state.trailer.finish().map(|last| (Bytes::from(last), None)));
    };
    let piece = piece.inspect_err(|error| tracing::warn!("an export failed: {error}"))?;
    state.trailer.update(&piece);
    Ok(Some((piece, Some(state))))
}

fn unavailable(first: u16, why: &str) -> ReplyError {
    ReplyError::ClusterDown(format!("shard {first} is unavailable: {why}"))
}

fn status(error: ReplyError) -> tonic::Status {
    tonic::Status::unavailable(error.to_string())
}

/// Writes the state of a snapshot.
pub(super) fn write(view: &View<'_>, format: Format, sink: Sink<'_>) -> Result<(), ReplyError> {
    if view.is_split() {
        return Err(talus_commands::needs_one_shard(
            "an export other than by `talus export` or `redis-cli --rdb`",
        ));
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
