//! Which members have followed this leader since a round of the read barrier began (Ongaro's dissertation, §6.4).
//!
//! openraft counts that, too, but matches replies to appends by log id: a late reply also counts for the empty appends
//! that were sent after its own, which nobody may have received. A leader that was deposed meanwhile would answer reads.
//!
//! Invariants
//! * An append is stamped before it is sent, and a reply counts for that one append.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;

use proto::node::v1::AppendReply;
use proto::node::v1::append_reply::Outcome;
use tokio::sync::watch;

use crate::types::{LeaderId, Membership, NodeId};

/// By whom an append was sent, and in which round.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Stamp {
    leader: LeaderId,
    round: u64,
}

/// The acknowledgements that one replica has got.
#[derive(Default)]
pub(crate) struct Acks {
    round: AtomicU64,
    latest: watch::Sender<BTreeMap<NodeId, Stamp>>,
}

impl Acks {
    /// Returns the number of the new round.
    pub fn begin_round(&self) -> u64 {
        self.round.fetch_add(1, SeqCst) + 1
    }

    /// That of an append which is about to be sent.
    pub fn stamp(&self, leader: LeaderId) -> Stamp {
        Stamp { leader, round: self.round.load(SeqCst) }
    }

    /// Takes note of a member's reply to an append. One whose log differs follows all the same.
    pub fn note(&self, member: NodeId, stamp: Stamp, reply: &AppendReply) {
        let follows = matches!(reply.outcome, Some(Outcome::Matched(_) | Outcome::Conflict(_)));
        self.latest.send_if_modified(|latest| {
            let is_news = follows && latest.get(&member) < Some(&stamp);
            latest.extend(is_news.then_some((member, stamp)));
            is_news
        });
    }

    /// Waits until a majority of each set of voters has followed `leader` since a round began.
    pub async fn await_quorum(&self, members: &Membership, leader: LeaderId, round: u64) {
        let is_quorum = |latest: &BTreeMap<NodeId, Stamp>| {
            let is_fresh = |stamp: &Stamp| stamp.leader == leader && stamp.round >= round;
            let follows =
                |id: &&NodeId| **id == leader.node_id || latest.get(id).is_some_and(is_fresh);
            let agree = |voters: &BTreeSet<NodeId>| {
                2 * voters.iter().filter(follows).count() > voters.len()
            };
            members.get_joint_config().iter().all(agree)
        };
        // It fails only without a sender, which `self` is.
        let _ = self.latest.subscribe().wait_for(is_quorum).await;
    }
}
