//! All data behind one address, for `scan` and `verify`: a server, a Redis Cluster, a Codis cluster or a local store.
//!
//! Invariants
//! * A shard is a fixed set of slots. Its master may change, but moving a slot is an error.
//! * A listing ends only after the topology has confirmed that it was read from the shard's master.

mod codis;
mod reader;

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::time::Duration;

use bytes::Bytes;
use resp::Reply;
use xxhash_rust::xxh3::xxh3_64;

use crate::server::{self, Server};
use crate::topology::Topology;
use crate::{Connection, Endpoint, Local, about};
use codis::Codis;
use reader::interrupted;
pub(crate) use reader::{INTERRUPTED, Listing, Position, Reader};
use talus_base::clock;

/// How long a shard may stay unavailable. Redis detects a failed master after 15 seconds by default.
const OUTAGE_MAX: Duration = Duration::from_secs(120);
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// What the values are read for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Small streams are read with `DUMP`, which preserves all their state.
    Copy,
    /// Values are read in a form that does not depend on the server.
    Compare,
}

enum Layout {
    Store(Local),
    Servers(Box<Topology>),
    Codis(Box<Codis>),
}

impl Layout {
    fn discover(seed: &Endpoint, backend_password: Option<&str>) -> io::Result<Self> {
        let mut connection = Connection::open(seed)?;
        let info = connection.try_ask(request!["INFO", "server"])?;
        // A Codis proxy takes the section for the address of a backend.
        if let Reply::Error(error) = info {
            let mapping = connection.try_ask(request!["SLOTSMAPPING"])?;
            if mapping.is_error() {
                return Err(io::Error::other(format!("{seed}: INFO is refused: {error}")));
            }
            let password =
                backend_password.or(seed.password.as_deref()).filter(|it| !it.is_empty());
            let login = Endpoint { password: password.map(String::from), ..seed.clone() };
            return Ok(Self::Codis(Box::new(Codis::new(seed, login, &mapping)?)));
        }
        // Any Talus node serves all keys, even if it presents itself as part of a cluster.
        let info = server::bytes(&info).unwrap_or_default();
        let is_talus = reader::is_talus(&String::from_utf8_lossy(&info));
        let topology =
            if is_talus { Topology::standalone(seed) } else { Topology::discover(seed)? };
        topology.check_complete().map(|()| Self::Servers(Box::new(topology)))
    }

    fn masters(&self) -> Vec<Endpoint> {
        match self {
            Self::Store(_) => Vec::new(),
            Self::Servers(topology) => {
                topology.masters.iter().map(|it| it.endpoint.clone()).collect()
            }
            Self::Codis(codis) => codis.backends.clone(),
        }
    }

    fn connect(&self, shard: usize, purpose: Purpose) -> io::Result<Reader> {
        match self {
            Self::Store(store) => Reader::of_store(store.share(), purpose),
            Self::Servers(topology) => {
                Reader::connect(&topology.masters[shard].endpoint, topology.is_cluster(), purpose)
            }
            Self::Codis(codis) => Reader::connect(&codis.backends[shard], true, purpose).map_err(about(
                "cannot read a Codis backend (use --backend-password-file if its password differs from the proxy's)",
            )),
        }
    }
}

/// The shards of a source or a target, and connections to them.
pub struct Dataset {
    layout: Layout,
    purpose: Purpose,
    /// The open connections of each shard.
    readers: Vec<Vec<Reader>>,
    is_pika: bool,
}

impl Dataset {
    /// The keys of a local store, for copying.
    pub fn of_store(store: Local) -> io::Result<Self> {
        Self::new(Layout::Store(store), Purpose::Copy)
    }

    /// Finds all shards from one address. `backend_password` replaces the seed's for Codis backends; empty means none.
    pub fn discover(
        seed: &Endpoint,
        backend_password: Option<&str>,
        purpose: Purpose,
    ) -> io::Result<Self> {
        Self::new(Layout::discover(seed, backend_password)?, purpose)
    }

    /// Connects to every shard, so that a wrong address or password fails before anything is copied.
    fn new(layout: Layout, purpose: Purpose) -> io::Result<Self> {
        let readers = (0..layout.masters().len().max(1))
            .map(|shard| Ok(vec![layout.connect(shard, purpose)?]));
        let readers = readers.collect::<io::Result<Vec<_>>>()?;
        let is_pika = readers.iter().flatten().all(|reader| reader.values.pika.is_some());
        Ok(Self { layout, purpose, readers, is_pika })
    }

    /// What must stay the same for a saved position to remain valid.
    pub fn identity(&self) -> io::Result<String> {
        let slots = match &self.layout {
            Layout::Store(_) => Vec::new(),
            Layout::Codis(codis) => serde_json::to_vec(&codis.owners)?,
            Layout::Servers(topology) if topology.is_cluster() => {
                serde_json::to_vec(&topology.layout())?
            }
            Layout::Servers(topology) => {
                let process = Connection::open(&topology.masters[0].endpoint)?.process()?;
                return Ok(if self.is_pika { format!("Pika {process}") } else { process });
            }
        };
        Ok(format!("slot layout {:016x}", xxh3_64(&slots)))
    }

    /// Whether [`Self::databases`] includes the empty databases.
    pub(crate) fn lists_all_databases(&self) -> bool {
        self.is_pika
    }

    fn shard_of(&self, key: &[u8]) -> usize {
        match &self.layout {
            Layout::Store(_) => 0,
            Layout::Servers(topology) => topology.master_of(key).expect("all slots are served"),
            Layout::Codis(codis) => codis.backend_of(key),
        }
    }

    /// Groups keys by their shard.
    pub(crate) fn by_shard(&self, keys: &[Bytes]) -> BTreeMap<usize, Vec<Bytes>> {
        let mut groups = BTreeMap::<usize, Vec<Bytes>>::new();
        keys.iter().for_each(|key| groups.entry(self.shard_of(key)).or_default().push(key.clone()));
        groups
    }

    /// Every pair of a shard and a database that may have keys, in ascending order.
    pub(crate) fn databases(&mut self) -> io::Result<Vec<(usize, u32)>> {
        let mut all = Vec::new();
        for shard in 0..self.readers.len() {
            let databases = self.read(shard, 1, |readers| readers[0].databases())?;
            all.extend(databases.into_iter().map(|db| (shard, db)));
        }
        Ok(all)
    }

    /// About `count` keys. Leftovers from slots that the shard no longer serves are ignored, as no client sees them.
    pub(crate) fn list(
        &mut self,
        (shard, db): (usize, u32),
        from: &Position,
        count: usize,
    ) -> io::Result<Listing> {
        let mut listing = self.retry(shard, |dataset| {
            let listing = dataset.connect(shard, 1)?[0].list(db, from, count)?;
            if listing.next.is_none() {
                dataset.refresh()?;
            }
            if dataset.readers[shard].is_empty() {
                Err(interrupted("the master has changed"))
            } else {
                Ok(listing)
            }
        })?;
        if listing.has_restarted {
            eprintln!("a master has failed over or restarted; scanning its database {db} again");
        }
        listing.keys.retain(|key| self.shard_of(key) == shard);
        listing.left_out.retain(|(key, _)| self.shard_of(&key.name) == shard);
        Ok(listing)
    }

    /// The function libraries of all shards in a fixed order, and descriptions of those that are missing from them.
    pub(crate) fn libraries(&mut self) -> io::Result<(Vec<Bytes>, Vec<String>)> {
        let (mut libraries, mut missing) = (BTreeMap::new(), Vec::new());
        for shard in 0..self.readers.len() {
            let listed = self.read(shard, 1, |readers| readers[0].values.libraries())?;
            for (name, code) in listed.map_err(|why| missing.push(why)).unwrap_or_default() {
                if *libraries.entry(name.clone()).or_insert_with(|| code.clone()) != code {
                    let name = name.escape_ascii();
                    missing.push(format!(
                        "a version of the library {name}: its code differs between masters"
                    ));
                }
            }
        }
        missing.dedup();
        Ok((libraries.into_values().collect(), missing))
    }

    /// Runs `work` with `count` connections to a shard, and again with new ones if it is interrupted.
    pub(crate) fn read<T>(
        &mut self,
        shard: usize,
        count: usize,
        mut work: impl FnMut(&mut [Reader]) -> io::Result<T>,
    ) -> io::Result<T> {
        self.retry(shard, |dataset| work(dataset.connect(shard, count)?))
    }

    /// Closes the connections to a shard.
    pub(crate) fn release(&mut self, shard: usize) {
        self.readers[shard].clear();
    }

    /// Fails if slots have moved since the discovery.
    pub(crate) fn confirm(&mut self) -> io::Result<()> {
        self.retry(0, Self::refresh)
    }

    fn connect(&mut self, shard: usize, count: usize) -> io::Result<&mut [Reader]> {
        let is_single = matches!(&self.layout, Layout::Servers(topology) if !topology.is_cluster());
        let mark = |error| if is_single { error } else { interrupted(error) };
        let readers = &mut self.readers[shard];
        while readers.len() < count {
            readers.push(self.layout.connect(shard, self.purpose).map_err(mark)?);
        }
        Ok(&mut readers[..count])
    }

    /// Reads the topology again, and closes the connections to former masters.
    fn refresh(&mut self) -> io::Result<()> {
        let mark = |error: io::Error| {
            if error.kind() == ErrorKind::InvalidData { error } else { interrupted(error) }
        };
        let before = self.layout.masters();
        match &mut self.layout {
            Layout::Store(_) => {}
            Layout::Servers(topology) => **topology = topology.rediscover().map_err(mark)?,
            Layout::Codis(codis) => **codis = codis.rediscover().map_err(mark)?,
        }
        for (shard, master) in self.layout.masters().iter().enumerate() {
            if *master != before[shard] {
                self.release(shard);
            }
        }
        Ok(())
    }

    fn retry<T>(
        &mut self,
        shard: usize,
        mut work: impl FnMut(&mut Self) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut result = work(self);
        let deadline = clock::now() + OUTAGE_MAX;
        let mut reported = String::new();
        loop {
            let why = match result {
                Err(error) if error.kind() == INTERRUPTED => error.to_string(),
                result => return result,
            };
            if clock::now() > deadline {
                return Err(io::Error::other(format!(
                    "{why}; gave up after {} s",
                    OUTAGE_MAX.as_secs()
                )));
            }
            if why != reported {
                eprintln!("{why}; retrying");
                reported = why;
            }
            std::thread::sleep(RETRY_PAUSE);
            self.release(shard);
            result = self.refresh().and_then(|()| work(self));
        }
    }
}
