//! Log entries that combine the backlog with shards, which depend on the feature level.

use bytes::Bytes;
use proto::Message;
use proto::log::v1::{Batch, Entry, Item, Request};
use raft::{Committed, StateMachine, detached_record};
use resp::{Reply, ReplyError};
use storage::{Options, Shared};

use super::replica::directory;
use crate::keyspace::{BatchOutcome, Home, Keyspace};
use talus_commands::{COMPATIBILITY_LEVEL, SHARDS_LEVEL, needs_one_shard};

fn set_size(keyspace: &mut Keyspace, index: u64, level: u32, bytes: &'static str) -> BatchOutcome {
    let args = ["TALUS", "BACKLOG", bytes].map(Bytes::from).to_vec();
    let item = Item { requests: vec![Request { args }], ..Item::default() };
    let batches = vec![Batch { origin: None, items: vec![item] }];
    let entry = Entry { batches, level, steps_max: 1 << 30, ..Entry::default() };
    let entry = Committed { index, term: 1, command: Some(entry.encode_to_vec().into()) };
    keyspace.apply(&[entry], &|_| detached_record(index)).unwrap().remove(0).remove(0)
}

#[test]
fn the_backlog_prevents_a_split_only_below_level_5() {
    let unsplit = needs_one_shard("'talus|backlog'");
    for (level, refusal) in
        [(SHARDS_LEVEL, unsplit), (COMPATIBILITY_LEVEL, ReplyError::Beyond { end: 0 })]
    {
        let (dir, other) = (directory(), directory());
        let options = Options { background: false, ..Options::default() };
        let home = Home::new(dir.path().to_owned(), options, Shared::new(8 << 20));
        let (mut keyspace, child) = (Keyspace::open(home).unwrap(), other.path().join("child"));
        let applied = |reply: Reply| BatchOutcome::Applied(vec![reply]);
        assert_eq!(set_size(&mut keyspace, 1, level, "1000"), applied(Reply::OK));
        let has_split = keyspace.split_into(0, detached_record(2), &child).unwrap();
        assert_eq!(has_split, level == COMPATIBILITY_LEVEL);
        if !has_split {
            assert_eq!(set_size(&mut keyspace, 3, level, "0"), applied(Reply::OK));
            assert!(keyspace.split_into(0, detached_record(4), &child).unwrap());
        }
        assert_eq!(set_size(&mut keyspace, 5, level, "1000"), applied(Reply::Error(refusal)));
    }
}
