//! How two processes tell each other which starts of their nodes they are.
//!
//! A process greets every member when it starts, and again whoever may have been replaced: before
//! the next message in any case. The greeting carries the starts of its node, so that the other side
//! can judge it by the rule in `starts`, and the last start that it knows of the other side, which
//! judges itself by the same rule. Whoever may not speak ends its part in consensus, and tells the
//! members that it was there: only who answers to its refusal lives, and is no message that was late.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::join_all;
use proto::node::v1 as wire;
use proto::node::v1::consensus_client::ConsensusClient;
use tokio::time::{sleep, timeout};
use tonic::Status;
use tonic::transport::Channel;

use crate::consensus::{Consensus, Inner};
use crate::machine::StateMachine;
use crate::network::Sender;
use crate::peers::Purpose;
use crate::speakers::{Claim, Objection, Verdict};
use crate::starts::Starts;
use crate::types::{ClusterId, Node, NodeId};

/// Between two rounds of greeting those who have not answered.
const PERIOD: Duration = Duration::from_secs(1);

/// How long one of them may take; it goes on writing what it has heard.
const ANSWER_MAX: Duration = Duration::from_secs(2);

/// Greets the member at the other end, so that messages may follow.
pub(crate) async fn greet(
    sender: &Sender,
    mut client: ConsensusClient<Channel>,
    target: NodeId,
) -> Result<(), Status> {
    sender.probes.check_taking_part().map_err(|why| Status::unavailable(why.to_string()))?;
    let speakers = &sender.speakers;
    speakers.may_speak().map_err(Status::failed_precondition)?;
    let known = speakers.last(target);
    let reply = client.greet(greeting(sender, target, known, false)).await?.into_inner();
    speakers.answer_to(reply.unknown, target).map_err(Status::failed_precondition)?;
    let meanwhile = || Status::unavailable("another process has connected with the same node ID");
    let start = Some(reply.start).filter(|start| *start > 0).ok_or_else(meanwhile)?;
    match speakers.hear(target, start, move |last| last == known).await? {
        Verdict::Accepted => Ok(()),
        Verdict::Refused(_) => Err(meanwhile()),
    }
}

fn greeting(sender: &Sender, target: NodeId, known: u64, leaves: bool) -> wire::Greeting {
    let starts = sender.speakers.starts();
    let route = Some(sender.route_between(target, (known, starts.last())));
    let rpc = sender.probes.addresses.own.rpc.clone();
    wire::Greeting { route, starts: starts.as_slice().to_vec(), rpc, leaves }
}

/// What this node says to a greeting.
pub(crate) async fn answer(
    own: &Sender,
    route: &wire::Route,
    greeting: wire::Greeting,
) -> Result<wire::GreetingReply, Status> {
    let speakers = &own.speakers;
    if let Err(reason) = own.expects(route) {
        note_claim(own, route, greeting.rpc);
        return Err(Status::failed_precondition(reason));
    }
    let (member, starts) = (route.source, Starts::told(greeting.starts));
    if greeting.leaves {
        if !knows(&starts, speakers.last(member)) {
            speakers.note_double(member, starts.last());
        }
        return Ok(wire::GreetingReply::default());
    }
    speakers.answer_to(route.target_start, member).map_err(Status::failed_precondition)?;
    let start = starts.last();
    let heard = speakers.hear(member, start, move |last| knows(&starts, last)).await?;
    Ok(match heard {
        Verdict::Accepted => {
            wire::GreetingReply { start: speakers.starts().last(), ..Default::default() }
        }
        Verdict::Refused(unknown) => wire::GreetingReply { unknown, ..Default::default() },
    })
}

/// Whether a process with these starts may speak for a member that was last heard as `last`.
fn knows(starts: &Starts, last: u64) -> bool {
    last == 0 || starts.knows(last)
}

/// Another cluster means somebody here. Unless it has heard that member before, it was only told a
/// wrong address.
fn note_claim(own: &Sender, route: &wire::Route, from: String) {
    let cluster = <[u8; 16]>::try_from(route.cluster.as_ref()).map(ClusterId);
    if let Ok(cluster) = cluster
        && cluster != own.cluster
        && route.target_start > 0
    {
        own.speakers.note_claim(Claim { cluster, node: route.target, from });
    }
}

/// Starts what a shard does about it on the current runtime.
pub(crate) fn start<S: StateMachine>(inner: &Arc<Inner<S>>) {
    tokio::spawn(greet_all(Arc::downgrade(inner)));
    tokio::spawn(leave_if_told(Arc::downgrade(inner)));
}

/// Greets every member that does not know this process, again and again: before there is anything to
/// say, above all in an election, and because nobody else may ever meet a copy.
async fn greet_all<S: StateMachine>(inner: Weak<Inner<S>>) {
    loop {
        let Some(strong) = inner.upgrade() else { return };
        let sender = strong.sender();
        if strong.metrics().running_state.is_err() || sender.speakers.own().is_none() {
            return;
        }
        let greeted = |id: &NodeId| sender.speakers.greeted(*id).is_some();
        let others = strong.others().into_iter().filter(|(id, _)| !greeted(id));
        join_all(others.map(|(id, node)| strong.tell(id, node, false))).await;
        drop(strong);
        sleep(PERIOD).await;
    }
}

/// Ends this node's part in the shard if another process speaks for it.
async fn leave_if_told<S: StateMachine>(inner: Weak<Inner<S>>) {
    let Some(mut objection) = inner.upgrade().map(|it| it.sender().speakers.objection()) else {
        return;
    };
    let told = |objection: &Option<Objection>| match objection {
        Some(Objection::Superseded { by }) => Some(*by),
        _ => None,
    };
    let Ok(by) = objection.wait_for(|it| told(it).is_some()).await.map(|it| told(&it)) else {
        return;
    };
    let Some(inner) = inner.upgrade() else { return };
    tracing::error!(
        node = inner.node(),
        by,
        "another process has used this node's identity: this data directory is a copy or out of \
             date, or a copy of it was started; this node no longer participates in the cluster"
    );
    Consensus(Arc::clone(&inner)).expect_end();
    // Whoever asked has gone on without an answer.
    let _ = inner.raft().shutdown().await;
    join_all(inner.others().into_iter().map(|(id, node)| inner.tell(id, node, true))).await;
}

impl<S: StateMachine> Inner<S> {
    fn others(&self) -> Vec<(NodeId, Node)> {
        let metrics = self.metrics();
        let nodes = metrics.membership_config.membership().nodes();
        let others = nodes.filter(|(id, _)| **id != self.node());
        others.map(|(id, node)| (*id, node.clone())).collect()
    }

    /// Tells a member that this process is there, or that it leaves. Who cannot be told now is asked
    /// again in the first case, and hears it from others in the second.
    async fn tell(&self, id: NodeId, node: Node, leaves: bool) {
        let sender = self.sender();
        let address = sender.probes.addresses.rpc_of(id, &node);
        let Ok(mut client) = self.peers().consensus(&address, Purpose::Control) else { return };
        let told = async {
            match leaves {
                true => client.greet(greeting(sender, id, 0, true)).await.map(drop),
                false => greet(sender, client, id).await,
            }
        };
        if let Ok(Err(status)) = timeout(ANSWER_MAX, told).await {
            tracing::debug!(member = id, why = status.message(), "not greeted");
        }
    }
}

/// What the others have said about this process.
impl<S: StateMachine> Consensus<S> {
    /// Follows why this node should serve nobody.
    pub fn objection(&self) -> tokio::sync::watch::Receiver<Option<Objection>> {
        self.sender().speakers.objection()
    }

    /// Another cluster counts this address no more.
    pub fn drop_claim(&self) {
        self.sender().speakers.drop_claim();
    }

    /// Members for which this node has refused a process that lives: there are two of them.
    pub fn doubles(&self) -> Vec<NodeId> {
        self.sender().speakers.doubles()
    }
}
