//! A digest of the logical state: equal on replicas that applied the same entries.
//!
//! It covers feature level, log time, the keys of every database with version, encoding, deadline and
//! value, and the keyspace's own rows; not how the state lies on disk: spaces, generations, chunks,
//! garbage, expired keys that are not yet removed. That of a range of slots reads only their keys.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::JoinHandle;

use bytes::Bytes;
use xxhash_rust::xxh3::Xxh3;

use crate::collections::Collection;
use crate::core::Core;
use crate::error::{Fault, Result};
use crate::header::{Body, Entry, Kind};
use crate::json::Branch;
use crate::layout::{CHUNK_BYTES, Home, KEYSPACE_TAG, RowKey, key_in, space_in};
use crate::row::{Column, Row};
use crate::slot::SLOTS;
use crate::snapshot::Snapshot;
use crate::store::Store;
use crate::view::View;

const ZEROS: [u8; CHUNK_BYTES] = [0; CHUNK_BYTES];

/// The digest of one state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Digest {
    /// The record that was committed last in this state.
    pub applied: Option<Bytes>,
    /// The digest.
    pub hash: [u8; 16],
}

/// A digest being computed by a thread of its own, of the state in which it was begun.
pub struct Digester {
    is_cancelled: Arc<AtomicBool>,
    thread: Option<JoinHandle<Result<Digest>>>,
}

impl Digester {
    /// Whether [`wait`](Self::wait) would return at once.
    pub fn is_finished(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }

    /// Waits for the digest.
    pub fn wait(mut self) -> Result<Digest> {
        let thread = self.thread.take().expect("taken here only");
        thread.join().map_err(|_| Fault::Stopped("the digest's thread ended".into()))?
    }
}

impl Drop for Digester {
    fn drop(&mut self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

impl Store {
    /// The digest of the committed state.
    pub fn digest(&self) -> Result<[u8; 16]> {
        Ok(self.digester(0..SLOTS)?.wait()?.hash)
    }

    /// Begins to compute the digest of the committed state, with the keys of some slots; commits may go on
    /// meanwhile.
    pub fn digester(&self, slots: Range<u16>) -> Result<Digester> {
        let is_cancelled = Arc::new(AtomicBool::new(false));
        // The thread takes its snapshot while no drain can bring in a later state.
        let thread = self.core.drain_and(|| {
            let (ready, is_ready) = sync_channel(1);
            let (core, is_cancelled) = (self.core.clone(), is_cancelled.clone());
            let thread = std::thread::Builder::new()
                .name("talus-digest".into())
                .spawn(move || compute(&core, slots, &ready, &is_cancelled))
                .map_err(|error| Fault::Stopped(format!("no thread for a digest: {error}")))?;
            // If the thread fails before it is ready, it hangs up, and `wait` tells why.
            let _ = is_ready.recv();
            Ok(thread)
        })?;
        Ok(Digester { is_cancelled, thread: Some(thread) })
    }
}

impl View<'_> {
    /// A digest of a value, if there is one: equal for equal values, whatever their keys and encodings, and
    /// whichever of their elements came first.
    pub fn value_digest(&self, key: &[u8]) -> Result<Option<[u8; 16]>> {
        let Some(header) = self.header(key)? else { return Ok(None) };
        let mut hash = Hash::new(header.kind.name().as_bytes());
        hash.number(u64::from(header.deadline.is_some()));
        let mut sum = 0_u128;
        let mut add = |parts: [&[u8]; 2]| {
            let mut element = Hash::new(b"element");
            parts.into_iter().for_each(|part| element.bytes(part));
            sum = sum.wrapping_add(u128::from_be_bytes(element.end()));
            ControlFlow::Continue(())
        };
        let all = 0..u64::MAX;
        match header.kind {
            Kind::String => hash.bytes(&self.string(key)?.unwrap_or_default()),
            Kind::Json
            | Kind::Bloom
            | Kind::CountMin
            | Kind::Cuckoo
            | Kind::TopK
            | Kind::TDigest => {
                hash.bytes(&self.whole_blob(key, header.kind)?.unwrap_or_default());
            }
            Kind::List => self.list(key)?.for_each(all, |element| {
                hash.bytes(&element);
                ControlFlow::Continue(())
            })?,
            Kind::Set => self.set(key)?.for_each(all, |member| add([&member, b""]))?,
            Kind::SortedSet => self
                .sorted_set(key)?
                .for_each(all, |member, score| add([&member, &score.to_be_bytes()]))?,
            Kind::Hash => self.hash(key)?.for_each(all, |field, value| add([&field, &value]))?,
            Kind::Stream => self.stream(key)?.for_each(all, |id, fields| {
                hash.bytes(&id.bytes());
                hash.number(fields.clone().count() as u64);
                fields.for_each(|field| hash.bytes(&field));
                ControlFlow::Continue(())
            })?,
        }
        hash.bytes(&sum.to_be_bytes());
        Ok(Some(hash.end()))
    }
}

fn compute(
    core: &Core,
    slots: Range<u16>,
    ready: &SyncSender<()>,
    is_cancelled: &AtomicBool,
) -> Result<Digest> {
    let snapshot = Snapshot::new(core)?;
    let _ = ready.send(());
    let root = &snapshot.published.root;
    let mut hash = Hash::new(b"talus digest 2");
    hash.number(u64::from(root.level));
    hash.number(root.log_time);
    hash.number(root.hash_seed);
    root.limits.values().iter().for_each(|limit| hash.number(*limit as u64));
    for (db, keys) in hash_keys(&snapshot, slots, is_cancelled)? {
        hash.number(u64::from(db));
        hash.bytes(&keys.end());
    }
    let mut system = snapshot.rows(Column::System, &[KEYSPACE_TAG], None);
    while let Some((&[KEYSPACE_TAG, ref name @ ..], value)) = system.item() {
        hash.bytes(name);
        hash.bytes(value);
        system.next();
    }
    system.status()?;
    Ok(Digest { applied: snapshot.published.applied.clone(), hash: hash.end() })
}

/// The digest of each database that has keys.
fn hash_keys(
    snapshot: &Snapshot<'_>,
    slots: Range<u16>,
    is_cancelled: &AtomicBool,
) -> Result<BTreeMap<u32, Hash>> {
    let root = &snapshot.published.root;
    let view = snapshot.view(0, 0);
    let mut dbs = BTreeMap::new();
    let own = root.slots();
    let bounds = [slots.start, slots.end].map(|slot| slot.clamp(own.start, own.end));
    let [from, until] = bounds.map(|slot| RowKey::slot(slot, 0));
    let mut meta = snapshot.rows(Column::Meta, from.bytes(), Some(until.bytes()));
    while let Some((row_key, value)) = meta.item() {
        if is_cancelled.load(Ordering::Relaxed) {
            return Err(Fault::Stopped("the digest was cancelled".into()).into());
        }
        if let Some(db) = root.db_of(space_in(row_key)) {
            let entry = Entry::decode(value)?;
            if !entry.header.has_expired(root.log_time) {
                let hash = dbs.entry(db).or_insert_with(|| Hash::new(b"database"));
                hash.key(&view, &Row::of(row_key, value), &entry)?;
            }
        }
        meta.next();
    }
    meta.status()?;
    Ok(dbs)
}

/// A hash of values that cannot run into each other.
struct Hash(Xxh3);

impl Hash {
    fn new(of: &[u8]) -> Self {
        let mut hash = Self(Xxh3::new());
        hash.bytes(of);
        hash
    }

    fn number(&mut self, number: u64) {
        self.0.update(&number.to_be_bytes());
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.number(bytes.len() as u64);
        self.0.update(bytes);
    }

    fn key(&mut self, view: &View<'_>, row: &Row, entry: &Entry) -> Result<()> {
        let header = &entry.header;
        self.bytes(key_in(row.key()));
        self.bytes(header.kind.name().as_bytes());
        self.bytes(header.encoding_name().as_bytes());
        self.number(header.version);
        self.number(u64::from(header.deadline.is_some()));
        self.number(header.deadline.unwrap_or_default());
        self.number(header.size);
        // Only then: versions that know no fences are to come to the same digest.
        if header.fence != 0 {
            self.number(header.fence);
        }
        if let Some((root, _)) = Branch::root(row, entry)? {
            return root.write_text(view, &mut |text| self.0.update(text));
        }
        match entry.body {
            _ if !header.kind.is_bytes() => self.elements(view, row, entry)?,
            Body::Inline(offset) => self.0.update(&row.value()[offset..]),
            Body::Rows(home, _) => self.chunks(view, &home, header.size)?,
        }
        Ok(())
    }

    /// The elements of a collection, in their order, with the deadlines of fields, of which those that have
    /// expired but are not yet removed are there on every replica, or with the groups of a stream.
    fn elements(&mut self, view: &View<'_>, row: &Row, entry: &Entry) -> Result<()> {
        let collection = Collection::decode(row, entry)?;
        if let Some(parts) = &collection.stream {
            let mut bytes = Vec::new();
            parts.encode(&mut bytes);
            self.bytes(&bytes);
        }
        [Some(&collection), collection.beside()].into_iter().flatten().try_for_each(|elements| {
            elements.walk(view, 0..elements.len, |key, value| {
                self.bytes(&key);
                self.bytes(&value);
                ControlFlow::Continue(())
            })
        })
    }

    /// The bytes of a large string, as if they lay in one piece.
    fn chunks(&mut self, view: &View<'_>, home: &Home, size: u64) -> Result<()> {
        let mut left = size;
        for number in 0..size.div_ceil(CHUNK_BYTES as u64) {
            let len = left.min(CHUNK_BYTES as u64) as usize;
            let row = view.row(Column::Chunks, &home.row(number))?;
            let written = row.as_ref().map_or(&[][..], Row::value);
            let written = &written[..written.len().min(len)];
            self.0.update(written);
            self.0.update(&ZEROS[written.len()..len]);
            left -= len as u64;
        }
        Ok(())
    }

    fn end(&self) -> [u8; 16] {
        self.0.digest128().to_be_bytes()
    }
}
