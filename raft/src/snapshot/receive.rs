//! The receiving side of a snapshot's transfer.
//!
//! An offer is answered with the pieces that are missing: a file that is here in full, from an
//! earlier attempt or in this node's own snapshot, is not sent again, a partial one goes on where
//! it ends. Every piece carries a checksum, and every file is checked as a whole when its last piece
//! has come.
//!
//! At most one transfer of a shard runs; a second one is refused while the first has a stream.

use std::io;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use proto::node::v1::{SnapshotChunk, SnapshotFile, SnapshotWant};
use tokio::sync::mpsc;

use super::incoming::{Incoming, Part};
use super::{Manifest, SnapshotDir, Snapshots, files};
use crate::types::Vote;

/// Receives the snapshots of one shard.
pub(crate) struct Receiver {
    snapshots: Arc<Snapshots>,
    state: Mutex<State>,
    /// Held while it is found out what is missing. A sender that gave up waiting for that asks again, and
    /// then waits for the first answer instead of having the same files read twice.
    looking: Mutex<()>,
}

#[derive(Default)]
struct State {
    last: u64,
    offered: Option<Offered>,
    streaming: bool,
    /// The index of the last snapshot that was offered.
    index: Option<u64>,
}

#[derive(Clone)]
struct Offered {
    transfer: u64,
    vote: Vote,
    manifest: Manifest,
    missing_bytes: u64,
}

/// Held while chunks of a transfer arrive; no other transfer starts meanwhile.
pub(crate) struct Transfer {
    receiver: Arc<Receiver>,
    offered: Offered,
}

impl Drop for Transfer {
    fn drop(&mut self) {
        self.receiver.state.lock().streaming = false;
    }
}

impl Receiver {
    pub fn new(snapshots: Arc<Snapshots>) -> Self {
        Self { snapshots, state: Mutex::default(), looking: Mutex::default() }
    }

    /// Whether a snapshot is arriving now.
    pub fn is_receiving(&self) -> bool {
        self.state.lock().streaming
    }

    /// Looks at what is here already. Returns the number of the transfer and what is missing.
    pub fn offer(&self, vote: Vote, manifest: Manifest) -> io::Result<(u64, Vec<SnapshotWant>)> {
        let transfer = self.announce()?;
        let _turn = self.looking.lock();
        self.state_for(transfer)?.index = manifest.meta.last_log_id.map(|id| id.index);
        let wants = self.missing(&manifest)?;
        let missing_bytes = manifest.bytes_of(&wants);
        self.state_for(transfer)?.offered =
            Some(Offered { transfer, vote, manifest, missing_bytes });
        Ok((transfer, wants))
    }

    /// Starts to take the chunks of a transfer that was offered before.
    pub fn begin(self: &Arc<Self>, transfer: u64) -> io::Result<Transfer> {
        let mut state = self.state.lock();
        let offered = state.offered.clone().filter(|offered| offered.transfer == transfer);
        let offered = offered.ok_or_else(|| io::Error::other("this transfer was not offered"))?;
        if std::mem::replace(&mut state.streaming, true) {
            return Err(busy());
        }
        Ok(Transfer { receiver: Arc::clone(self), offered })
    }

    /// Removes what has arrived of snapshots, unless the last one has more than is `applied`.
    pub fn discard_up_to(&self, applied: u64) -> io::Result<()> {
        let (_turn, mut state) = (self.looking.lock(), self.state.lock());
        if state.streaming || state.index > Some(applied) {
            return Ok(());
        }
        state.offered = None;
        drop(state);
        self.incoming().keep_for(&[])
    }

    /// The number of a new transfer, which takes the place of what was offered before.
    fn announce(&self) -> io::Result<u64> {
        let mut state = self.state.lock();
        if state.streaming {
            return Err(busy());
        }
        state.offered = None;
        state.last += 1;
        Ok(state.last)
    }

    /// The state, if no other transfer has come in between.
    fn state_for(&self, transfer: u64) -> io::Result<MutexGuard<'_, State>> {
        let state = self.state.lock();
        if state.streaming || state.last != transfer { Err(busy()) } else { Ok(state) }
    }

    fn missing(&self, manifest: &Manifest) -> io::Result<Vec<SnapshotWant>> {
        let incoming = self.incoming();
        incoming.keep_for(&manifest.files)?;
        let mut wants = Vec::new();
        for file in &manifest.files {
            if !incoming.has(file) && !self.link_own(file)? {
                let offset = incoming.length(file)?;
                wants.push(SnapshotWant { name: file.name.clone(), offset });
            }
        }
        Ok(wants)
    }

    /// Takes a file from this node's own snapshot if that has the same one.
    fn link_own(&self, file: &SnapshotFile) -> io::Result<bool> {
        let Some(own) = self.snapshots.current() else { return Ok(false) };
        if !files::immutable(&file.name) || !own.manifest().files.contains(file) {
            return Ok(false);
        }
        let from = own.data().join(&file.name);
        if files::checksum(&from)? != (file.size, file.crc32) {
            return Ok(false);
        }
        self.incoming().link(file, &from)?;
        Ok(true)
    }

    fn incoming(&self) -> &Incoming {
        self.snapshots.incoming()
    }
}

impl Transfer {
    pub fn vote(&self) -> Vote {
        self.offered.vote
    }

    pub fn missing_bytes(&self) -> u64 {
        self.offered.missing_bytes
    }

    /// Writes chunks until the stream ends, which must be all that was missing. Blocks in between. What
    /// has arrived stays when it fails, for the next attempt.
    pub async fn take(self, mut chunks: mpsc::Receiver<SnapshotChunk>) -> io::Result<SnapshotDir> {
        let mut part = None;
        while let Some(chunk) = chunks.recv().await {
            part = self.write(part, &chunk)?;
        }
        let Offered { transfer, manifest, .. } = &self.offered;
        let path = self.receiver.incoming().gather(manifest, *transfer)?;
        self.receiver.state.lock().offered = None;
        Ok(SnapshotDir::passing(path, manifest.clone()))
    }

    /// Adds a chunk to the file that is arriving, which may be another one than before.
    fn write(&self, part: Option<Part>, chunk: &SnapshotChunk) -> io::Result<Option<Part>> {
        if chunk.name.is_empty() {
            return Ok(part);
        }
        if chunk.transfer != self.offered.transfer || crc32fast::hash(&chunk.data) != chunk.crc32 {
            return Err(files::invalid("a damaged chunk"));
        }
        let mut part = match part {
            Some(part) if part.is_of(chunk) => part,
            _ => self.receiver.incoming().resume(self.find(&chunk.name)?)?,
        };
        part.add(chunk)?;
        part.unless_whole()
    }

    fn find(&self, name: &str) -> io::Result<&SnapshotFile> {
        let found = self.offered.manifest.files.iter().find(|file| file.name == name);
        found.ok_or_else(|| files::invalid("a chunk of an unknown file"))
    }
}

fn busy() -> io::Error {
    io::Error::new(io::ErrorKind::ResourceBusy, "another snapshot is arriving")
}
