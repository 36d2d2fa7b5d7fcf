//! The encodings of messages and votes, and the fence.

use proto::log::v1::Item;
use resp::{Reply, ReplyError};

use super::rows::Gate;
use super::{Accepted, Commit, Key, Message, Position, TxnId, Verb, Vote};
use crate::keyspace::encode_replies;

const ID: TxnId = TxnId { node: 1, incarnation: 2, counter: 3 };

fn transmit(reply: Reply) -> Reply {
    resp::decode_replies(&encode_replies(&[reply])).expect("valid").swap_remove(0)
}

#[test]
fn a_message_has_stable_bytes_and_needs_the_server_user() {
    let after = vec![Position { shard: 5, index: 6 }];
    let message = Message::new(Verb::Commit(Commit { id: ID, parts: 4 }), after);
    let item = message.item();
    let bytes: &[u8] = &[0x1a, 10, 0x0a, 6, 8, 1, 16, 2, 24, 3, 16, 4, 0x7a, 4, 8, 5, 16, 6];
    assert_eq!(&item.requests[0].args[1][..], bytes);
    assert_eq!(Message::of(&item), Some(Ok(message)));
    assert!(!Message::is_in(&Item { user: 0, ..item }));
    assert_eq!(TxnId::from_bytes(ID.to_bytes()), ID);
}

#[test]
fn votes_survive_the_node_protocol() {
    let replies = vec![Reply::NullArray, Reply::Error(ReplyError::WrongType)];
    for vote in [
        Vote::Accepted(Accepted { index: 1, time_ms: u64::MAX, parts: 3, replies }),
        Vote::Conflict { key: Key { db: 9, name: "k".into() }, may_wait: true },
        Vote::Paused,
        Vote::WatchFailed,
        Vote::Aborted,
        Vote::Refused(ReplyError::Beyond { end: 7 }),
        Vote::Repeated { index: 4, reply: Reply::OK },
        Vote::Committed { index: 5, parts: 2 },
        Vote::Done { index: 6 },
        Vote::Status { end: 16_384, intents: 8 },
    ] {
        assert_eq!(Vote::of(transmit(vote.clone().into_reply())), Ok(vote));
    }
    assert!(Vote::of(Reply::EMPTY_ARRAY).is_err_and(|error| error.code() == "UNCERTAIN"));
}

#[test]
fn a_script_cannot_imitate_a_refusal_that_causes_a_retry() {
    let sent = |error| transmit(Reply::Error(error));
    assert!(matches!(sent(ReplyError::Locked), Reply::Error(ReplyError::Locked)));
    assert!(matches!(sent(ReplyError::SpansShards), Reply::Error(ReplyError::SpansShards)));
    for error in [ReplyError::Locked, ReplyError::SpansShards] {
        let imitation = sent(ReplyError::Raw(error.to_string()));
        assert!(matches!(imitation, Reply::Error(ReplyError::Raw(_))));
    }
}

#[test]
fn a_fence_only_rises_and_covers_one_node() {
    let (mut gate, earlier) = (Gate::default(), TxnId { incarnation: 1, counter: 9, ..ID });
    gate.fence(ID);
    gate.fence(earlier);
    assert!(gate.is_fenced(ID) && gate.is_fenced(earlier));
    assert!(!gate.is_fenced(TxnId { counter: 4, ..ID }));
    assert!(!gate.is_fenced(TxnId { node: 0, ..ID }));
}
