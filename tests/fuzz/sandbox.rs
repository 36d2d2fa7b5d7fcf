//! Runs commands in transactions that are never committed, so that every input sees an empty store.

use std::sync::Arc;

use bytes::Bytes;
use resp::Reply;
use storage::{Options, Shared, Store, Txn};
use talus_commands::{Error, FEATURE_LEVEL};
use tempfile::TempDir;

/// The budget of a request, about 10 ms. A timeout of the fuzzer therefore reveals work that is not charged.
const STEPS: u64 = 10_000_000;

/// A store and a scratch directory.
pub struct Sandbox {
    store: Arc<Store>,
    pub(crate) dir: TempDir,
}

pub(crate) struct Session<'a>(Txn<'a>);

impl Default for Sandbox {
    fn default() -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let store = Store::open(dir.path(), &Options::default(), &Shared::new(16 << 20));
        Self { store: store.expect("an empty store opens"), dir }
    }
}

impl Sandbox {
    pub(crate) fn session(&self) -> Session<'_> {
        let mut txn = self.store.begin();
        txn.set_level(FEATURE_LEVEL);
        txn.set_entry(1, 1_700_000_000_000, 1);
        Session(txn)
    }
}

impl Session<'_> {
    pub fn run_owned(&mut self, request: &[impl AsRef<[u8]>]) -> Option<Reply> {
        self.run(&Vec::from_iter(request.iter().map(AsRef::as_ref)))
    }

    /// Returns the reply unless it is an error. Panics on a fault, which would stop every replica.
    pub fn run(&mut self, request: &[&[u8]]) -> Option<Reply> {
        let request = Vec::from_iter(request.iter().map(|it| Bytes::copy_from_slice(it)));
        self.0.steps().grant(STEPS);
        match talus_commands::attempt(&mut self.0, |txn| talus_commands::run(txn, &request)) {
            Ok(Reply::Error(_)) => None,
            Ok(reply) => Some(reply),
            Err(Error::Fault(fault)) => panic!("{request:?}: {fault}"),
            Err(_) => None,
        }
    }
}
