//! Log entries that combine the backlog with shards, which depend on the feature level.

use bytes::Bytes;
use proto::Message;
use proto::log::v1::{Batch, Entry};
use raft::{Committed, StateMachine, detached_record};
use resp::{Reply, ReplyError};
use storage::{Options, Shared};

use super::replica::directory;
use crate::keyspace::{BatchOutcome, Home, Keyspace, split, users};
use talus_commands::{COMPATIBILITY_LEVEL, SHARDS_LEVEL, needs_one_shard};

/// An unsharded keyspace, with a directory for its child.
struct Log {
    keyspace: Keyspace,
    level: u32,
    index: u64,
    dirs: [tempfile::TempDir; 2],
}

impl Log {
    fn at(level: u32) -> Self {
        let dirs = [directory(), directory()];
        let options = Options { background: false, ..Options::default() };
        let home = Home::new(dirs[0].path().to_owned(), options, Shared::new(8 << 20));
        Self { keyspace: Keyspace::open(home).unwrap(), level, index: 0, dirs }
    }

    #[track_caller]
    fn expect(&mut self, args: Vec<Bytes>, reply: Reply) {
        self.index += 1;
        let (index, level) = (self.index, self.level);
        let batches = vec![Batch { origin: None, items: vec![users::own_item(args)] }];
        let entry = Entry { batches, level, steps_max: 1 << 30, ..Entry::default() };
        let entry = Committed { index, term: 1, command: Some(entry.encode_to_vec().into()) };
        let outcomes = self.keyspace.apply(&[entry], &|_| detached_record(index)).unwrap();
        assert_eq!(outcomes[0][0], BatchOutcome::Applied(vec![reply]));
    }

    fn consent(&self) -> Option<Vec<Bytes>> {
        split::consent(&self.keyspace.current().load().view(0, 0)).unwrap()
    }

    fn splits(&mut self) -> bool {
        self.index += 1;
        let child = self.dirs[1].path().join("child");
        self.keyspace.split_into(0, detached_record(self.index), &child).unwrap()
    }
}

fn set_size(bytes: &'static str) -> Vec<Bytes> {
    ["TALUS", "BACKLOG", bytes].map(Bytes::from).to_vec()
}

#[test]
fn the_backlog_and_shards_exclude_each_other_below_level_5() {
    let mut log = Log::at(SHARDS_LEVEL);
    log.expect(set_size("1000"), Reply::OK);
    assert_eq!(log.consent(), None);
    assert!(!log.splits());
    log.expect(set_size("0"), Reply::OK);
    assert!(log.splits());
    log.expect(set_size("1000"), Reply::Error(needs_one_shard("'talus|backlog'")));
}

#[test]
fn the_first_split_needs_consent_for_the_current_backlog() {
    let mut log = Log::at(COMPATIBILITY_LEVEL);
    log.expect(set_size("1000"), Reply::OK);
    assert!(!log.splits());
    log.expect(log.consent().unwrap(), Reply::Integer(1));
    log.expect(set_size("0"), Reply::OK);
    log.expect(set_size("1000"), Reply::OK);
    assert!(!log.splits(), "the consent was for an earlier backlog");
    log.expect(log.consent().unwrap(), Reply::Integer(1));
    log.expect(set_size("2000"), Reply::OK);
    assert!(log.splits());
    log.expect(set_size("1000"), Reply::Error(ReplyError::Beyond { end: 0 }));
}
