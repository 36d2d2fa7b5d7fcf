//! Destroys the quorum of a shard and runs an unsafe recovery.
//!
//! Such a recovery may lose writes in general, but not here: every shard commits an entry between the two failures, so a
//! survivor has logged every acknowledged write. The workload's checkers therefore apply unchanged.

use std::thread;
use std::time::Duration;

use serde_json::json;

use super::super::effect::Outcome;
use super::super::marker::Marker;
use super::{Scenario, Written};
use crate::check::crashes;
use crate::cluster::Problem;
use crate::cluster::http::Request;

/// Longer than the server waits for a recovery before it replies.
const REPLY_MAX: Duration = Duration::from_secs(65);
/// How long each voter runs alone. Two turns are shorter than the election timeout.
const TURN: Duration = Duration::from_millis(100);
/// How long to try for a write that only the leader knows to be committed.
const TAIL_MAX: Duration = Duration::from_secs(15);
const NOT_NEEDED: &str = "recovery is not needed";

impl Scenario<'_> {
    pub(super) fn lose_quorum(&self) -> Written {
        let (cluster, [first, mut second, mut survivor]) = (self.cluster, self.voters);
        self.kill(&[first])?;
        let mut markers = self.write_markers(&[first])?;
        // An overloaded machine may miss the turns. The rest of the scenario is still valid.
        let tail = self.poll(TAIL_MAX, || {
            if cluster.leader_in(Some(self.shard.first)) == Some(survivor) {
                std::mem::swap(&mut second, &mut survivor);
            }
            self.write_into_tail(second, survivor).inspect_err(|_| cluster.undo())
        });
        markers.extend(tail.ok());
        // Killing the survivor discards the commit notification in its socket buffer.
        self.kill(&[second, survivor])?;
        cluster.launch(survivor)?;
        let lost = [first, second];
        self.recover(survivor, &lost)?;
        self.read_markers(&markers, survivor)?;
        self.await_placement(&lost)?;
        // One at a time: two old voters are a quorum, and may serve old data until a survivor answers them.
        lost.iter().try_for_each(|node| self.require_fence(*node))?;
        lost.iter().try_for_each(|node| self.require_rejection(*node))?;
        self.kill(&lost)?;
        self.replace_nodes(&lost)?;
        Ok(markers)
    }

    /// Gets a write acknowledged that the follower has logged but not applied, by running the two voters in turns. The
    /// follower stays paused.
    fn write_into_tail(&self, leader: u32, follower: u32) -> Result<Marker, Problem> {
        let (cluster, marker) = (self.cluster, Marker::new(&self.shard));
        cluster.node(follower)?.pause(true)?;
        thread::scope(|scope| -> Outcome {
            let write = scope.spawn(|| marker.write(cluster, leader));
            for (paused, resumed) in [(leader, follower), (follower, leader)] {
                thread::sleep(TURN);
                cluster.node(paused)?.pause(true)?;
                cluster.node(resumed)?.pause(false)?;
            }
            write.join().unwrap_or_else(|_| Err(Problem::new("write", "its thread panicked")))
        })?;
        Ok(marker)
    }

    fn recover(&self, node: u32, lost: &[u32]) -> Outcome {
        let ask = |is_confirmed: bool| {
            let request = Request::Post(Some(json!({ "unsafe": is_confirmed })));
            self.cluster.ask_within(node, "/v1/recover", &request, REPLY_MAX).map(drop)
        };
        // The preview proves that a quorum is lost. Automatic repair may have replaced the first voter in time.
        self.require("the recovery had no preview", || match ask(false) {
            Ok(()) => Ok(Err(Problem::impossible("a recovery ran without confirmation"))),
            Err(why) if why.to_string().starts_with("would_break") => Ok(Ok(())),
            Err(why) if why.to_string().contains(NOT_NEEDED) => Ok(Err(why)),
            Err(why) => Err(why),
        })??;
        for expelled in lost {
            self.cluster.node(*expelled)?.hears(crashes::EXPELLED);
        }
        self.require("the recovery did not finish", || match ask(true) {
            // An earlier request has completed in the background.
            Err(why) if why.to_string().contains(NOT_NEEDED) => Ok(()),
            outcome => outcome,
        })
    }

    /// Restarts a lost node with its old data.
    fn require_fence(&self, node: u32) -> Outcome {
        self.cluster.launch(node)?;
        let is_member = || Problem::new(format!("node {node}"), "does not report its removal");
        self.require("a lost node was not fenced", || {
            self.cluster.is_removed(node).then_some(()).ok_or_else(is_member)
        })
    }

    fn require_rejection(&self, node: u32) -> Outcome {
        match Marker::new(&self.shard).write(self.cluster, node) {
            Ok(()) => Err(Problem::impossible(format!("expelled node {node} accepted a write"))),
            Err(_) => Ok(()),
        }
    }
}
