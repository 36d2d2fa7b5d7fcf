//! Lists the cross-shard transactions that a recovery may leave applied in only some of their shards.
//!
//! A failed search never prevents a recovery. The report states what has not been searched.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use raft::NodeId;
use tokio::time::Instant;

use super::evidence::{Evidence, Id, Loss, Search, Suspect};
use super::plan::{Plan, Repair, Source, Survey};
use super::report::backup_extent;
use super::steps::{Step, run_on};
use talus_backup::time_text;
use talus_replication::transaction::TxnId;
use talus_server::Server;

/// How long each node searches its shards.
const SEARCH_MAX: Duration = Duration::from_secs(10);
/// The transactions in a reply. The log has all of them.
const SHOWN_MAX: usize = 20;

/// The combined evidence of all shards.
#[derive(Debug, Default)]
pub(super) struct Torn {
    suspects: BTreeMap<Id, Suspect>,
    records: BTreeSet<Id>,
    /// A recovered shard refuses to decide these transactions, because its lost entries may have aborted them.
    pub fences: BTreeSet<Id>,
    since_ms: Option<u64>,
    unsearched: BTreeSet<u16>,
}

impl Torn {
    pub async fn find(server: &Arc<Server>, survey: &Survey, plan: &Plan) -> Self {
        let (mut torn, mut losses) = (Self::default(), Vec::new());
        for repair in &plan.repairs {
            losses.push(loss_of(server, repair).await);
        }
        if losses.is_empty() {
            return torn;
        }
        let mut searches = Vec::new();
        for (node, shards) in assign(survey, plan) {
            searches.push(search_on(server, node, shards, losses.clone()));
        }
        for (first, evidence) in join_all(searches).await.into_iter().flatten() {
            torn.add(first, evidence);
        }
        torn
    }

    fn add(&mut self, first: u16, evidence: Option<Evidence>) {
        let Some(evidence) = evidence else {
            self.unsearched.insert(first);
            return;
        };
        for (id, found) in evidence.suspects {
            let suspect = self.suspects.entry(id).or_default();
            suspect.shards.extend(found.shards);
            suspect.keys.extend(found.keys);
            suspect.lacks_entries |= found.lacks_entries;
        }
        self.records.extend(evidence.records);
        self.fences.extend(evidence.fences);
        self.since_ms = self.since_ms.max(evidence.since_ms);
    }

    /// One line for each transaction.
    pub fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (id, Suspect { shards, keys, lacks_entries }) in &self.suspects {
            if *lacks_entries || !self.records.contains(id) {
                let keys = if keys.is_empty() { "none".into() } else { list(keys) };
                let id = TxnId::from_bytes(*id);
                lines
                    .push(format!("transaction {id}: shards {}; known keys: {keys}", list(shards)));
            }
        }
        lines
    }

    /// An item for the list of losses. It is empty if a complete search has found nothing.
    pub fn text(&self) -> String {
        let (mut lines, mut limits) = (self.lines(), String::new());
        if let Some(since) = self.since_ms.map(time_text) {
            limits += &format!("; transactions before {since} may be missing from this list");
        }
        if !self.unsearched.is_empty() {
            limits += &format!("; the search failed in shards {}", list(&self.unsearched));
        }
        let count = lines.len();
        if count == 0 && limits.is_empty() {
            return String::new();
        }
        if count > SHOWN_MAX {
            lines.truncate(SHOWN_MAX);
            lines.push(format!(
                "{} more, which this node logs during the recovery",
                count - SHOWN_MAX
            ));
        }
        lines.insert(0, format!("{count} found that may be torn{limits}"));
        format!("\n - the atomicity of cross-shard transactions: {}", lines.join("\n   - "))
    }
}

fn list<T: ToString>(items: &BTreeSet<T>) -> String {
    Vec::from_iter(items.iter().map(T::to_string)).join(", ")
}

async fn loss_of(server: &Server, repair: &Repair) -> Loss {
    let (index, time_ms) = match &repair.source {
        Source::Replica(kept) => (kept.last.index, kept.time_ms),
        Source::Ancestor(kept) => (0, kept.time_ms),
        Source::Backup => {
            backup_extent(server, repair).await.map_or((0, 0), |it| (it.index, it.complete_ms))
        }
        Source::Empty => (0, 0),
    };
    Loss { slots: repair.slots.clone(), index, time_ms }
}

/// The first slots of the shards that each node searches, each with [`Search::uses_replica`].
fn assign(survey: &Survey, plan: &Plan) -> BTreeMap<NodeId, BTreeSet<(u16, bool)>> {
    let mut assigned = BTreeMap::<NodeId, BTreeSet<(u16, bool)>>::new();
    for slots in survey.ranges() {
        let repair = plan.repairs.iter().find(|it| it.slots == slots);
        let search = match repair.map(|it| (it.node, &it.source)) {
            Some((_, Source::Empty)) => None,
            Some((node, Source::Backup)) => Some((node, (slots.start, false))),
            _ => survey.best_replica(slots.start).map(|(node, it)| (node, (it.slots.start, true))),
        };
        if let Some((node, shard)) = search {
            assigned.entry(node).or_default().insert(shard);
        }
    }
    assigned
}

async fn search_on(
    server: &Arc<Server>,
    node: NodeId,
    mut shards: BTreeSet<(u16, bool)>,
    losses: Vec<Loss>,
) -> Vec<(u16, Option<Evidence>)> {
    let (begun, mut found) = (Instant::now(), Vec::new());
    while let Some((first, uses_replica)) = shards.pop_first() {
        let limit = SEARCH_MAX.saturating_sub(begun.elapsed()) / (shards.len() as u32 + 1);
        let step = Step::Search(Search { first, uses_replica, losses: losses.clone(), limit });
        let evidence = run_on::<Evidence>(server, node, step).await;
        if let Err(why) = &evidence {
            tracing::warn!("cannot search shard {first} for torn transactions: {why}");
        }
        found.push((first, evidence.ok()));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_clears_a_transaction_unless_entries_are_lost() {
        let id = |counter| TxnId { node: 1, incarnation: 2, counter }.to_bytes();
        let suspect = |(counter, lacks_entries)| {
            (id(counter), Suspect { shards: [0, 7].into(), lacks_entries, ..Suspect::default() })
        };
        let suspects = [(1, false), (2, false), (3, true)].map(suspect).into();
        let mut torn = Torn::default();
        torn.add(7, Some(Evidence { records: vec![id(2), id(3)], ..Evidence::default() }));
        assert_eq!(torn.text(), "");
        torn.add(0, Some(Evidence { suspects, since_ms: Some(0), ..Evidence::default() }));
        torn.add(9, None);
        let expected = "\n - the atomicity of cross-shard transactions: 2 found that may be torn; \
            transactions before 1970-01-01T00:00:00.000Z may be missing from this list; the search \
            failed in shards 9\
            \n   - transaction 1-2-1: shards 0, 7; known keys: none\
            \n   - transaction 1-2-3: shards 0, 7; known keys: none";
        assert_eq!(torn.text(), expected);
    }
}
