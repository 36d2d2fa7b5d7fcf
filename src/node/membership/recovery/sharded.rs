//! Coordinates the recovery of individual shards while the others keep serving.
//!
//! ```text
//! survey → expel the lost nodes → rebuild the system shard → commit log tails → rebuild data shards
//! ```
//!
//! Invariants
//! * No replica is changed before every survivor has durably expelled the lost nodes.
//! * Only shards that lacked a quorum both before and after the expulsion are changed.
//! * The coordinator stores nothing. A rebuilt shard has a quorum, so another run does only what remains.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use raft::{Mutant, NodeId};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

use super::inventory::Inventory;
use super::plan::{Plan, Repair, Source, Survey};
use super::report;
use super::steps::{self, CommonRequest, RecoveryStep, Step, retry, run_on};
use super::torn::Torn;
use crate::api::orders::{self, Order};
use talus_admin::routes::Recovery;
use talus_admin::{Code, Done, Refusal};
use talus_server::Server;

/// How long a request waits for the recovery. An HTTP request may take only slightly longer.
const REPLY_MAX: Duration = Duration::from_secs(55);
/// How long the survivors may take to notice that a node has stopped, or to open a replica.
const SETTLE_MAX: Duration = Duration::from_secs(15);
const SURVEY_PERIOD: Duration = Duration::from_millis(250);

/// Taken before the survey, which reports it. Of two concurrent coordinators, at least one therefore sees the other.
static COORDINATING: Semaphore = Semaphore::const_new(1);

pub(super) fn is_coordinating() -> bool {
    COORDINATING.available_permits() == 0
}

pub(super) async fn recover(server: &Arc<Server>, request: Recovery) -> Result<Done, Refusal> {
    let node = server.replica.load().identity.node;
    let coordinator = Coordinator { server: Arc::clone(server), node, request };
    if !coordinator.request.is_confirmed {
        let (.., losses) = coordinator.prepare().await?;
        let text =
            format!("recovery would rebuild the shards without a quorum, and give up{losses}");
        return Err(Refusal::new(Code::WouldBreak, text).help(super::CONFIRM));
    }
    let permit = COORDINATING.try_acquire().map_err(|_| in_progress(Code::Conflict, node))?;
    let task = tokio::spawn(async move {
        let _permit = permit;
        coordinator.run().await
    });
    let joined = timeout(REPLY_MAX, task).await.map_err(|_| in_progress(Code::Timeout, node))?;
    joined.map_err(fault)?
}

struct Coordinator {
    server: Arc<Server>,
    node: NodeId,
    request: Recovery,
}

impl Coordinator {
    async fn run(&self) -> Result<Done, Refusal> {
        let (survey, plan, torn, losses) = self.prepare().await?;
        tracing::warn!("starting a recovery that gives up{losses}");
        torn.lines().iter().for_each(|line| tracing::warn!("possibly torn {line}"));
        self.execute(&survey, &plan, &torn).await.map_err(|why| {
            let text = format!("the recovery is incomplete: {why}");
            tracing::error!("{text}");
            Refusal::new(Code::Fault, text)
                .help("fix the cause and repeat the command; recovered shards stay as they are")
        })?;
        tracing::warn!("the recovery is complete");
        let message = format!(
            "every shard has a quorum again; the cluster has given up{losses}\n\
             missing replicas are being rebuilt: watch `talus cluster shards`, then run \
             `talus backup create`"
        );
        let index = self.server.replica.load().consensus.applied();
        Ok(Done { message, id: Some(self.node), index: Some(index) })
    }

    /// Makes every check that needs no change, and describes what would be lost.
    async fn prepare(&self) -> Result<(Survey, Plan, Torn, String), Refusal> {
        let (survey, plan) = self.plan().await?;
        check_request(&self.request, &survey, &plan)?;
        let losses = report::losses(&self.server, &plan).await?;
        let torn = Torn::find(&self.server, &survey, &plan).await;
        let losses = format!("{losses}{}", torn.text());
        Ok((survey, plan, torn, losses))
    }

    async fn execute(&self, survey: &Survey, approved: &Plan, torn: &Torn) -> Result<(), Refusal> {
        let (server, shards) = (&self.server, self.server.shards.load_full());
        if !Mutant::RecoveryWithoutFence.is_on() {
            self.on_all::<()>(survey, Step::Expel { nodes: approved.lost.clone() }).await?;
        }
        if approved.system.is_some() {
            self.rebuild_system(approved).await?;
        }
        let remove = || Order::Recover(RecoveryStep(Step::RemoveExpelled));
        retry(|| orders::ask_leader::<()>(server, remove())).await?;
        steps::catch_up(&shards).await.map_err(fault)?;
        // A log tail can contain a split, which adds a shard to the plan.
        for repair in self.replan(approved).await?.1.repairs {
            if matches!(repair.source, Source::Replica(_)) {
                let step = Step::CommitLog { slots: repair.slots };
                run_on::<()>(server, repair.node, step).await?;
            }
        }
        let repairs = self.replan(approved).await?.1.repairs;
        // Rebuilding an ancestor deletes the keys that it holds for its descendants.
        let (descendants, others): (Vec<_>, Vec<_>) =
            repairs.into_iter().partition(|it| matches!(it.source, Source::Ancestor(_)));
        self.rebuild(descendants, torn).await?;
        self.rebuild(others, torn).await
    }

    async fn rebuild_system(&self, approved: &Plan) -> Result<(), Refusal> {
        let (survey, plan) = self.replan(approved).await?;
        let Some((node, best)) = plan.system else { return Ok(()) };
        let step = Step::NewerCommon { index: best.last.index };
        let copies = self.on_all::<Option<(u64, CommonRequest)>>(&survey, step).await?;
        let common = copies.into_iter().flatten().max().map(|(_, request)| request);
        let step = Step::RebuildSystem { used: survey.used_by_system(), common };
        run_on(&self.server, node, step).await
    }

    /// Nodes work in parallel, each on one shard at a time. A failed shard does not stop the others.
    async fn rebuild(&self, repairs: Vec<Repair>, torn: &Torn) -> Result<(), Refusal> {
        let mut by_node = BTreeMap::<NodeId, Vec<Repair>>::new();
        repairs.into_iter().for_each(|it| by_node.entry(it.node).or_default().push(it));
        let queues = by_node.into_values().map(|queue| async move {
            let mut result = Ok(());
            for repair in queue {
                result = result.and(self.rebuild_shard(repair, torn).await);
            }
            result
        });
        join_all(queues).await.into_iter().collect()
    }

    async fn rebuild_shard(&self, repair: Repair, torn: &Torn) -> Result<(), Refusal> {
        let (first, term) = (repair.slots.start, repair.used.term + steps::TERM_GAP);
        let (node, fences) = (repair.node, torn.fences.clone());
        let step = Step::Rebuild { repair: Box::new(repair), fences };
        let rebuilt = run_on::<()>(&self.server, node, step).await;
        rebuilt.map_err(|why| fault(format!("shard {first}: {why}")))?;
        retry(move || async move {
            let map = self.server.shards.load().map();
            match map.rows.get(&first).is_some_and(|row| row.term >= term) {
                true => Ok(()),
                false => Err(fault(format!("shard {first} has not updated the shard map"))),
            }
        })
        .await
    }

    async fn on_all<T: serde::de::DeserializeOwned>(
        &self,
        survey: &Survey,
        step: Step,
    ) -> Result<Vec<T>, Refusal> {
        let nodes = Vec::from_iter(survey.survivors.keys().copied());
        try_join_all(nodes.into_iter().map(|id| run_on(&self.server, id, step.clone()))).await
    }

    /// A current plan, limited to the slots of the approved one.
    async fn replan(&self, approved: &Plan) -> Result<(Survey, Plan), Refusal> {
        let (survey, mut plan) = self.plan().await?;
        let members = survey.best_system().map(|(_, it)| &it.members - &approved.lost);
        if let Some(node) = (&members.unwrap_or_default() & &plan.lost).first() {
            return Err(fault(format!("node {node} no longer answers")));
        }
        plan.repairs
            .retain(|it| approved.repairs.iter().any(|of| of.slots.contains(&it.slots.start)));
        Ok((survey, plan))
    }

    async fn plan(&self) -> Result<(Survey, Plan), Refusal> {
        let deadline = Instant::now() + SETTLE_MAX;
        loop {
            let (survey, known) = self.survey().await?;
            let plan = survey.plan(&self.request);
            match check_settled(&survey, &plan, &known) {
                Err(_) if Instant::now() < deadline => sleep(SURVEY_PERIOD).await,
                checked => return checked.map(|()| (survey, plan)),
            }
        }
    }

    /// Collects the inventories. Also returns the members that this node knows.
    async fn survey(&self) -> Result<(Survey, BTreeSet<NodeId>), Refusal> {
        let shards = self.server.shards.load_full();
        // Read first, so that the inventories include every split that it shows.
        let rows = shards.map().rows.clone();
        let known = BTreeSet::from_iter(shards.system.consensus.status().members.into_keys());
        let asked = &known - &shards.system.marked().marks.expelled;
        let answers = join_all(asked.into_iter().map(|id| async move {
            Some((id, run_on::<Inventory>(&self.server, id, Step::Inventory).await.ok()?))
        }));
        let answers = answers.await;
        let mut survey = Survey { survivors: answers.into_iter().flatten().collect(), rows };
        let expelled = survey.expelled();
        survey.survivors.retain(|id, _| !expelled.contains(id));
        let members = survey.best_system().map(|(_, it)| it.members.clone()).unwrap_or_default();
        survey.survivors.retain(|id, _| members.contains(id));
        if !survey.survivors.contains_key(&self.node) {
            let text = format!("node {} is not an active member of the cluster", self.node);
            return Err(Refusal::new(Code::Conflict, text).help("run the recovery on another node"));
        }
        for (id, it) in &survey.survivors {
            let is_this_run = *id == self.node && self.request.is_confirmed;
            if it.is_rebuilding || (it.is_coordinating && !is_this_run) {
                return Err(in_progress(Code::Conflict, *id));
            }
        }
        Ok((survey, known))
    }
}

/// Fails if the survey may have missed a running node or a replica. `known` are the members that it covered.
pub(super) fn check_settled(
    survey: &Survey,
    plan: &Plan,
    known: &BTreeSet<NodeId>,
) -> Result<(), Refusal> {
    let refuse = |text: String, help: &str| Err(Refusal::new(Code::Conflict, text).help(help));
    if let Some((best, _)) = survey.best_system().filter(|(_, it)| !it.members.is_subset(known)) {
        let text = format!("node {best} has a more recent list of members");
        return refuse(text, "run the recovery on that node");
    }
    for (id, it) in &survey.survivors {
        if let Some(node) = it.reachable.intersection(&plan.lost).next() {
            let text = format!(
                "node {node} cannot take part in the recovery, but node {id} still reaches it"
            );
            return refuse(text, "repair the network between the nodes, or stop that node");
        }
    }
    for first in plan.repairs.iter().map(|it| it.slots.start) {
        if let Some(node) = survey.opening(first) {
            let text = format!("node {node} has not opened its replica of shard {first}");
            return refuse(text, "check that node's log and disk space, then retry");
        }
    }
    Ok(())
}

/// Fails if there is nothing to recover, or if the request names a shard that needs no recovery.
pub(super) fn check_request(
    request: &Recovery,
    survey: &Survey,
    plan: &Plan,
) -> Result<(), Refusal> {
    let expelled = survey.expelled();
    let is_unfinished =
        survey.best_system().is_some_and(|(_, it)| !it.members.is_disjoint(&expelled));
    if plan.system.is_none() && plan.repairs.is_empty() && !is_unfinished {
        let text = "recovery is not needed: every shard has a quorum";
        return Err(Refusal::new(Code::Conflict, text).help(super::REMOVE_INSTEAD));
    }
    for shard in request.from_backup.iter().chain(&request.discard) {
        let text = if !plan.repairs.iter().any(|it| it.slots.start == *shard) {
            format!("no shard without a quorum starts at slot {shard}")
        } else if request.from_backup.contains(shard) && request.discard.contains(shard) {
            format!("shard {shard} cannot be both restored and discarded")
        } else {
            continue;
        };
        return Err(Refusal::new(Code::BadRequest, text).help("correct --from-backup or --discard"));
    }
    Ok(())
}

fn in_progress(code: Code, node: NodeId) -> Refusal {
    Refusal::new(code, format!("a recovery is still running on node {node}")).help(
        "it continues in the background; `talus cluster recover` says `not needed` when it is complete",
    )
}

fn fault(error: impl std::fmt::Display) -> Refusal {
    Refusal::new(Code::Fault, error.to_string())
}
