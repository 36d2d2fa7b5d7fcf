//! A store that no node has open, written without a log: one from which a cluster is founded, or one in which an AOF is
//! replayed. Its log time stands at 0, so nothing expires in it.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use resp::{Protocol, Reply, ReplyDecoder, Request};
use storage::{Options, PREFETCHED_MAX, Quota, Shared, Store, Txn};

use super::requests::{self, BATCH_WEIGHT, InPlace};
use super::server::Server;
use super::{Tally, Target, invalid};
use talus_base::clock::wall_clock_ms;
use talus_commands::rdb::Record;
use talus_commands::{Error, databases, feature_level};

/// The log index that all in it has as its version.
const INDEX: u64 = 1;
/// For its caches and what waits to be written.
const MEMORY_BYTES: usize = 512 << 20;
/// What one request may cost. No client waits for it, so the work limit is the highest that a node accepts.
const QUOTA: Quota = Quota { steps: 1_000_000_000_000, memory: 8 << 30, disk: u64::MAX };

/// One who writes to it or reads from it.
pub struct Local {
    store: Arc<Store>,
    in_place: InPlace,
    batch: Vec<(u32, Request)>,
    weight: usize,
    /// The one from which it reads.
    db: u32,
}

impl Local {
    /// Makes an empty one in a directory, for any requests.
    pub fn create(dir: &Path) -> io::Result<Self> {
        let options = Options { waits_for_room: false, ..Options::default() };
        Self::begin(Store::open(dir, &options, &Shared::new(MEMORY_BYTES)))
    }

    /// The same for keys that are written once, and not read.
    pub fn create_for_loading(dir: &Path) -> io::Result<Self> {
        Self::begin(Store::open_for_loading(dir))
    }

    fn begin(store: storage::Result<Arc<Store>>) -> io::Result<Self> {
        let local = Self::of(store.map_err(io::Error::other)?);
        local.configure(databases::allow_all).map(|()| local)
    }

    fn configure(&self, change: fn(&mut Txn<'_>)) -> io::Result<()> {
        let mut txn = transaction(&self.store);
        change(&mut txn);
        self.store.commit(txn, raft::detached_record(INDEX)).map(drop).map_err(io::Error::other)
    }

    fn of(store: Arc<Store>) -> Self {
        Self { store, in_place: InPlace::default(), batch: Vec::new(), weight: 0, db: 0 }
    }

    /// Another one for the same store.
    pub fn share(&self) -> Self {
        Self::of(Arc::clone(&self.store))
    }

    /// Brings all that was flushed to the disk, in files that a node may use as they are.
    pub fn close(self) -> io::Result<()> {
        self.configure(databases::fit)?;
        self.store.end_loading().map_err(io::Error::other)
    }

    /// Applies a request, now or with those that follow.
    pub(super) fn write(&mut self, db: u32, request: Request) -> io::Result<()> {
        self.weight += requests::weight(&request);
        self.batch.push((db, request));
        if self.weight < BATCH_WEIGHT { Ok(()) } else { self.apply() }
    }

    fn apply(&mut self) -> io::Result<()> {
        self.weight = 0;
        let mut batch = self.batch.drain(..);
        loop {
            let (mut txn, mut spent) = (transaction(&self.store), 0);
            // What a transaction writes is held until its end, and a short request may write much.
            while spent < MEMORY_BYTES as u64 / 8
                && let Some((db, request)) = batch.next()
            {
                spent += run(&mut txn, db, &request)?;
                if batch.len().is_multiple_of(PREFETCHED_MAX) {
                    let next = batch.as_slice().iter().take(PREFETCHED_MAX);
                    txn.view().prefetch(next.filter_map(|(_, it)| talus_commands::likely_key(it)));
                }
            }
            self.store.commit(txn, raft::detached_record(INDEX)).map_err(io::Error::other)?;
            if batch.len() == 0 {
                return Ok(());
            }
        }
    }

    fn answer(&mut self, request: &[Bytes]) -> io::Result<Reply> {
        let mut view = self.store.view(self.db, wall_clock_ms());
        let reply = match talus_commands::read_in_transaction(&mut view, request, 0) {
            Ok(reply) => reply,
            Err(Error::Reply(error)) => return Ok(error.into()),
            Err(error) => return Err(failure(request, error)),
        };
        self.db = view.db();
        // As a client would hear it.
        let mut encoded = BytesMut::new();
        resp::encode(&reply, Protocol::Resp2, &mut encoded);
        let heard = ReplyDecoder::default().decode(&mut encoded).map_err(io::Error::other)?;
        Ok(heard.expect("all of it is there"))
    }
}

fn transaction(store: &Store) -> Txn<'_> {
    let mut txn = store.begin();
    txn.hold_time(true);
    txn.set_level(feature_level());
    txn.set_entry(INDEX, wall_clock_ms(), rand::random());
    txn
}

/// Returns the memory that its changes take.
fn run(txn: &mut Txn<'_>, db: u32, request: &[Bytes]) -> io::Result<u64> {
    txn.select(db);
    txn.steps().grant_quota(QUOTA);
    match talus_commands::run(txn, request) {
        Ok(Reply::Error(error)) => Err(failure(request, error.into())),
        Ok(_) => Ok(txn.steps().memory_used()),
        Err(error) => Err(failure(request, error)),
    }
}

fn failure(request: &[Bytes], error: Error) -> io::Error {
    let request = super::commands::shown(request);
    match error {
        Error::Reply(error) => invalid(format!("{request} fails: {error}")),
        Error::TooMuch => {
            invalid(format!("{request} exceeds the work or memory limit for one request"))
        }
        Error::Fault(fault) => io::Error::other(fault),
    }
}

impl Target for Local {
    fn put(&mut self, record: Record) -> io::Result<()> {
        let mut requests = self.in_place.requests(&record).into_iter();
        requests.try_for_each(|(db, request)| self.write(db, request))
    }

    fn flush(&mut self) -> io::Result<Tally> {
        self.apply().map(|()| Tally::default())
    }
}

impl Server for Local {
    fn ask_all(&mut self, requests: &[Request]) -> io::Result<Vec<Reply>> {
        requests.iter().map(|request| self.answer(request)).collect()
    }

    fn databases(&mut self) -> io::Result<Vec<u32>> {
        // Else every SCAN would sort what is not in RocksDB yet.
        self.store.drain().map_err(io::Error::other)?;
        Ok(self.store.view(0, 0).databases())
    }
}
