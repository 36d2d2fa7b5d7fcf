//! The sending side of a snapshot's transfer: offer, then ship what is missing.
//!
//! The producer of chunks is a task of its own, started before the call: a receiver that answers
//! only at the end of the stream would otherwise wait for a sender that waits for it.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use bytes::Bytes;
use proto::node::v1::consensus_client::ConsensusClient;
use proto::node::v1::{Route, SnapshotChunk, SnapshotFile, SnapshotOffer, SnapshotWant};
use rustix::io::Errno;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::transport::Channel;

use super::{Manifest, SnapshotDir};
use crate::beside::blocking;
use crate::consensus::Consensus;
use crate::convert::{required_vote, vote_out};
use crate::machine::StateMachine;
use crate::options::Options;
use crate::runtime::for_snapshots;
use crate::stage::{Meter, OnStage, Stage};
use crate::types::{ShardId, Vote};

/// Chunks between the disk and the network.
const CHUNKS_MAX: usize = 4;

/// A transfer that was held up makes up for no more than this, so it never runs unlimited for long.
const MADE_UP_MAX: Duration = Duration::from_millis(50);

/// A slow disk reads so much in a second.
const READ_BYTES_PER_SECOND: u64 = 16 << 20;

/// Why a transfer did not succeed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SendError {
    #[error("{0}")]
    Status(#[from] Status),
    #[error("refused: {0}")]
    Refused(String),
    #[error("reading the snapshot: {0}")]
    Disk(#[from] io::Error),
    #[error("no progress for {0:?}")]
    Stalled(Duration),
}

/// Sends a snapshot. Returns the receiver's vote once it has installed it.
pub(crate) async fn send(
    mut client: ConsensusClient<Channel>,
    route: Route,
    vote: &Vote,
    dir: SnapshotDir,
    options: &Options,
    on_stage: &OnStage,
) -> Result<Vote, SendError> {
    let begun = Instant::now();
    let manifest = Some(dir.manifest().to_wire());
    let offer = SnapshotOffer { route: Some(route.clone()), vote: Some(vote_out(vote)), manifest };
    let patience = patience(dir.manifest(), options);
    let wants = timeout(patience, client.offer_snapshot(offer));
    let wants = wants.await.map_err(|_| SendError::Stalled(patience))??.into_inner();
    if !wants.refused.is_empty() {
        return Err(SendError::Refused(wants.refused));
    }
    on_stage(Stage::SnapshotOffered, begun.elapsed());
    let (chunks, stream) = mpsc::channel(CHUNKS_MAX);
    let producer = Producer {
        dir,
        route,
        transfer: wants.transfer,
        options: options.clone(),
        chunks,
        meter: Meter(on_stage.clone()),
    };
    let producer = for_snapshots(&Handle::current()).spawn(producer.run(wants.files));
    let abort = producer.abort_handle();
    let _abort = AbortOnDrop(abort);
    let answer = client.send_snapshot(ReceiverStream::new(stream));
    tokio::pin!(answer);
    // The answer may come first: the receiver refuses, or the connection breaks.
    let reply = tokio::select! {
        reply = &mut answer => reply?,
        produced = producer => {
            produced.map_err(io::Error::other)??;
            timeout(patience, answer).await.map_err(|_| SendError::Stalled(patience))??
        }
    };
    let reply = reply.into_inner();
    if !reply.refused.is_empty() {
        return Err(SendError::Refused(reply.refused));
    }
    on_stage(Stage::SnapshotSent, begun.elapsed());
    required_vote(&reply.vote).map_err(|error| SendError::Refused(error.to_string()))
}

/// How long the receiver may take over an answer. It may have to read all that it has of the snapshot
/// before it knows what is missing.
fn patience(manifest: &Manifest, options: &Options) -> Duration {
    options.install_timeout + Duration::from_secs(manifest.bytes() / READ_BYTES_PER_SECOND)
}

struct AbortOnDrop(tokio::task::AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

struct Producer {
    dir: SnapshotDir,
    route: Route,
    transfer: u64,
    options: Options,
    chunks: mpsc::Sender<SnapshotChunk>,
    meter: Meter,
}

impl Producer {
    async fn run(self, wants: Vec<SnapshotWant>) -> Result<(), SendError> {
        self.ship(SnapshotChunk { transfer: self.transfer, ..SnapshotChunk::default() }).await?;
        let mut due = Instant::now();
        for want in wants {
            let mut reader = Reader::new(&self.dir, &want)?;
            loop {
                let offset = reader.offset;
                let data = reader.next(self.options.snapshot_chunk_bytes).await?;
                // An empty file still needs one chunk to come into being.
                if data.is_empty() && offset > 0 {
                    break;
                }
                let count = data.len() as u64;
                let (name, crc32) = (want.name.clone(), crc32fast::hash(&data));
                let transfer = self.transfer;
                let route = None;
                self.ship(SnapshotChunk { route, transfer, name, offset, data, crc32 }).await?;
                if count == 0 {
                    break;
                }
                self.pace(&mut due, count).await;
            }
        }
        Ok(())
    }

    async fn ship(&self, mut chunk: SnapshotChunk) -> Result<(), SendError> {
        chunk.route = Some(self.route.clone());
        let idle = self.options.idle_timeout;
        match timeout(idle, self.chunks.send(self.meter.sent(chunk))).await {
            Ok(Ok(())) => Ok(()),
            // The call is over; its answer says why.
            Ok(Err(_)) => std::future::pending().await,
            Err(_) => Err(SendError::Stalled(idle)),
        }
    }

    /// Waits until the chunk after so many bytes is `due`.
    async fn pace(&self, due: &mut Instant, bytes: u64) {
        let Some(rate) = self.options.snapshot_rate(ShardId(self.route.shard)) else { return };
        *due += due.elapsed().saturating_sub(MADE_UP_MAX);
        *due += Duration::from_secs_f64(bytes as f64 / rate.max(1) as f64);
        tokio::time::sleep(due.saturating_duration_since(Instant::now())).await;
    }
}

impl<S: StateMachine> Consensus<S> {
    /// Why the current snapshot cannot be sent, if one of its files is damaged. The state machine may share that file.
    #[doc(hidden)]
    pub fn snapshot_damage(&self) -> Option<String> {
        self.0.snapshots.current()?.0.damage.get().cloned()
    }
}

/// Reads one file of a snapshot and checks it against the manifest.
struct Reader<'a> {
    dir: &'a SnapshotDir,
    file: &'a SnapshotFile,
    offset: u64,
    /// None in a resumed transfer. If that file is damaged, the receiver discards it and asks for all of it.
    crc: Option<crc32fast::Hasher>,
}

impl<'a> Reader<'a> {
    fn new(dir: &'a SnapshotDir, want: &SnapshotWant) -> io::Result<Self> {
        let file = dir.manifest().files.iter().find(|file| file.name == want.name);
        let file =
            file.ok_or_else(|| io::Error::other("the receiver asked for an unknown file"))?;
        let crc = (want.offset == 0).then(crc32fast::Hasher::new);
        Ok(Self { dir, file, offset: want.offset, crc })
    }

    async fn next(&mut self, count: usize) -> io::Result<Bytes> {
        let is_lost = |error: &io::Error| {
            Errno::from_io_error(error).is_some_and(|it| [Errno::NOENT, Errno::IO].contains(&it))
        };
        let data = match read_at(self.path(), self.offset, count).await {
            Err(error) if is_lost(&error) => return Err(self.damaged(&error.to_string())),
            data => data?,
        };
        self.offset += data.len() as u64;
        self.crc.iter_mut().for_each(|crc| crc.update(&data));
        if self.offset < self.file.size {
            return if data.is_empty() { Err(self.damaged("truncated")) } else { Ok(data) };
        }
        match self.crc.take().map(crc32fast::Hasher::finalize) {
            Some(crc) if crc != self.file.crc32 => Err(self.damaged("checksum mismatch")),
            _ => Ok(data),
        }
    }

    fn path(&self) -> PathBuf {
        self.dir.data().join(&self.file.name)
    }

    fn damaged(&self, why: &str) -> io::Error {
        let cause = format!("damaged snapshot file {}: {why}", self.path().display());
        let _ = self.dir.0.damage.set(cause.clone());
        io::Error::new(io::ErrorKind::InvalidData, cause)
    }
}

/// Up to so many bytes; none at the end of the file.
async fn read_at(path: PathBuf, offset: u64, count: usize) -> io::Result<Bytes> {
    blocking(move || {
        let mut data = vec![0; count];
        let read = File::open(path)?.read_at(&mut data, offset)?;
        data.truncate(read);
        Ok(Bytes::from(data))
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{SnapshotMeta, StoredMembership};

    #[tokio::test]
    async fn a_changed_truncated_or_missing_file_marks_the_snapshot() {
        let cases =
            [(Some("abcdef"), false), (Some("abXdef"), true), (Some("abc"), true), (None, true)];
        for (content, is_damaged) in cases {
            let root = tempfile::tempdir().unwrap();
            let file =
                SnapshotFile { name: "1.sst".into(), size: 6, crc32: crc32fast::hash(b"abcdef") };
            let want = SnapshotWant { name: file.name.clone(), offset: 0 };
            let manifest = Manifest { meta: SnapshotMeta::default(), files: vec![file] };
            let dir = SnapshotDir::new(root.path().into(), manifest);
            let mut reader = Reader::new(&dir, &want).unwrap();
            std::fs::create_dir(dir.data()).unwrap();
            content.into_iter().for_each(|it| std::fs::write(reader.path(), it).unwrap());
            while reader.next(4).await.is_ok_and(|data| !data.is_empty()) {}
            assert_eq!(dir.0.damage.get().is_some(), is_damaged, "{content:?}");
        }
    }

    #[test]
    fn who_has_more_to_read_may_take_longer() {
        let meta = SnapshotMeta { last_log_id: None, last_membership: StoredMembership::default() };
        let file = |size| SnapshotFile { size, ..SnapshotFile::default() };
        let manifest = Manifest { meta, files: vec![file(1 << 40), file(1)] };
        let hours = patience(&manifest, &Options::default()).as_secs() / 3600;
        assert!((18..20).contains(&hours), "{hours}");
    }
}
