//! Takes the snapshots of an export. A *part* is the set of shards that one node contributes.
//!
//! Invariants
//! * All snapshots are taken before the first byte is sent, so later splits and moves do not affect the export.
//! * The snapshots are used only if their own slot ranges cover every slot once.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::{join, join_all};
use futures::stream::{self, BoxStream, StreamExt};
use proto::node::v1::ShardState;
use raft::{Mutant, NodeId, ShardId};
use resp::ReplyError;
use storage::{SLOTS, View};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;

use super::records::{fetch, position_of, state_of};
use super::{RETRY_PAUSE, remote, unavailable};
use crate::read::long_reads::{Outlet, PIECES_WAITING_MAX, on_snapshots};
use crate::read::{barrier, refusal};
use crate::resources::long::Turn;
use crate::{Replica, Server, Shards, damage, now};
use talus_base::config::Consistency;
use talus_commands::COMPATIBILITY_LEVEL;
use talus_commands::effects::Cursor;
use talus_commands::export::{Format, Preamble};
use talus_replication::transaction::rows;

/// Bytes of an export. An incomplete stream ends with an error.
pub(super) type Pieces = BoxStream<'static, io::Result<Bytes>>;

/// Open snapshots, which are released when this is dropped.
pub(super) struct Snapshots {
    pub preamble: Preamble,
    pub states: Vec<ShardState>,
    /// The encoded keys of each part.
    pub keys: Vec<Pieces>,
}

/// How often each node has failed to open its part.
type Failures = BTreeMap<NodeId, u32>;

/// Takes snapshots of all shards, and returns them with their position in the change feed.
pub(super) async fn open_all(
    server: &Arc<Server>,
    shards: &Shards,
    format: Format,
) -> Result<(Snapshots, Cursor), ReplyError> {
    barrier(&shards.system).await?;
    let patience = server.config.now().raft.read_timeout_ms.duration();
    let (mut failures, mut failing_since) = (Failures::new(), None);
    loop {
        let known = shards.routes().len();
        let error = match open_consistent(server, shards, format, &mut failures).await {
            Ok(snapshots) => match cursor_of(&snapshots.states) {
                Some(cursor) => return Ok((snapshots, cursor)),
                None => {
                    for state in snapshots.states.iter().filter(|it| it.end < u32::from(SLOTS)) {
                        shards.learn(state.end as u16);
                    }
                    ReplyError::ClusterDown("a shard was split during the export; retry".into())
                }
            },
            Err(error) => error,
        };
        if shards.routes().len() > known {
            failing_since = None;
        } else if failing_since.get_or_insert_with(now).elapsed() >= patience {
            return Err(error);
        } else {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

/// Like [`open_known`], and ensures that the snapshots divide no transaction.
///
/// It first tries without a pause. That suffices for idle shards, even if their disks are full, and it finds an
/// unavailable shard before any transaction has to wait.
async fn open_consistent(
    server: &Arc<Server>,
    shards: &Shards,
    format: Format,
    failures: &mut Failures,
) -> Result<Snapshots, ReplyError> {
    let opened = open_known(server, shards, format, None, failures).await?;
    // The caller rejects snapshots that miss a shard.
    if opened.states.len() == 1 || cursor_of(&opened.states).is_none() {
        return Ok(opened);
    }
    // The cluster may have finalized its upgrade meanwhile.
    barrier(&shards.system).await?;
    let data = opened.states[1..].to_vec();
    if !shards.copies_need_pause() || are_at_rest(server, shards, data).await {
        return Ok(opened);
    }
    drop(opened);
    shards
        .copy_while_paused(move |pause| open_known(server, shards, format, pause, failures))
        .await?
}

/// Whether snapshots of the data shards are all still current and have no locks. They then show one moment, at which no
/// transaction was applied in part.
async fn are_at_rest(server: &Server, shards: &Shards, states: Vec<ShardState>) -> bool {
    let mut checks = Vec::new();
    for state in states {
        checks.push(async move {
            let page = fetch(server, shards, Some(state.first as u16), None).await;
            is_at_rest(state, page.ok().and_then(|page| page.state))
        });
    }
    !join_all(checks).await.contains(&false)
}

fn is_at_rest(snapshot: ShardState, latest: Option<ShardState>) -> bool {
    !snapshot.has_locks && latest == Some(snapshot)
}

/// Takes snapshots of the system shard and of the shards in the routing table, which may be outdated.
async fn open_known(
    server: &Arc<Server>,
    shards: &Shards,
    format: Format,
    pause: Option<u64>,
    failures: &mut Failures,
) -> Result<Snapshots, ReplyError> {
    let (me, mut assigned) = (shards.system.identity.node, assign(shards, failures)?);
    let own = assigned.remove(&me).unwrap_or_default();
    let local = async {
        let mut replicas = latest_replicas(shards, &own).await?;
        replicas.insert(0, Arc::clone(&shards.system));
        open(Arc::clone(server), replicas, format, pause).await
    };
    let mut calls = Vec::new();
    for (node, ids) in &assigned {
        calls.push(remote::open(shards, *node, ids, format, pause));
    }
    let (mut all, parts) = join(local, join_all(calls)).await;
    *failures.entry(me).or_default() += u32::from(all.is_err());
    for (node, part) in assigned.keys().zip(parts) {
        *failures.entry(*node).or_default() += u32::from(part.is_err());
        all = all.and_then(|mut all| {
            let (head, keys) = part.map_err(|status| {
                let why = status.message();
                ReplyError::ClusterDown(format!("cannot export from node {node}: {why}"))
            })?;
            all.preamble.has_streams |= head.has_streams;
            all.preamble.has_field_ttls |= head.has_field_ttls;
            all.states.extend(head.shards);
            all.keys.push(keys);
            Ok(all)
        });
    }
    all
}

/// Chooses a node for each data shard.
fn assign(
    shards: &Shards,
    failures: &Failures,
) -> Result<BTreeMap<NodeId, Vec<ShardId>>, ReplyError> {
    let mut assigned = BTreeMap::<NodeId, Vec<ShardId>>::new();
    for route in shards.routes().iter() {
        let first = route.first();
        let node = if shards.system.level() >= COMPATIBILITY_LEVEL {
            let sources = shards.sources(route).into_iter();
            let best = sources.min_by_key(|node| failures.get(node).copied().unwrap_or(0));
            best.ok_or_else(|| unavailable(first, "no node has a replica that is ready"))?
        } else if route.serving().is_some() {
            shards.system.identity.node
        } else {
            return Err(ReplyError::Raw(format!(
                "ERR slot {first} has no replica at this node; finalize the upgrade to feature \
                 level {COMPATIBILITY_LEVEL}, or export from a read replica"
            )));
        };
        assigned.entry(node).or_default().push(route.shard);
    }
    Ok(assigned)
}

/// The local replicas of some data shards, each behind a read barrier.
pub(super) async fn latest_replicas(
    shards: &Shards,
    ids: &[ShardId],
) -> Result<Vec<Arc<Replica>>, ReplyError> {
    let latest = |id: ShardId| async move {
        let first = id.first_slot().unwrap_or(0);
        let replica = shards.served(id).map_err(|status| unavailable(first, status.message()))?;
        barrier(&replica).await.map_err(|error| unavailable(first, &error.to_string()))?;
        Ok::<_, ReplyError>(replica)
    };
    let barriers = Vec::from_iter(ids.iter().copied().map(latest));
    join_all(barriers).await.into_iter().collect()
}

/// Takes snapshots of one or more local replicas. One thread holds them and encodes their keys.
pub(super) async fn open(
    server: Arc<Server>,
    replicas: Vec<Arc<Replica>>,
    format: Format,
    pause: Option<u64>,
) -> Result<Snapshots, ReplyError> {
    let ((begin, begun), (pieces, made)) = (oneshot::channel(), mpsc::channel(PIECES_WAITING_MAX));
    let give = move |views: &mut [View<'_>], turn: &mut Turn| -> Result<(), ReplyError> {
        pause.map_or(Ok(()), |id| check_paused(views, id))?;
        let head = describe(views).map_err(refusal)?;
        // If the receiver is gone, sending the first piece fails too.
        let _ = begin.send(head);
        let mut outlet = Outlet::new(pieces, turn);
        format.write_keys(views, &mut |piece| outlet.send(piece)).map_err(refusal)
    };
    let task = tokio::spawn(async move {
        let replicas = Vec::from_iter(replicas.iter().map(Arc::as_ref));
        on_snapshots(&server, &replicas, Consistency::Linearizable, "export", give).await
    });
    let interrupted = || ReplyError::Raw("ERR the export was interrupted".into());
    let ended = async move { task.await.unwrap_or_else(|_| Err(interrupted())) };
    let Ok((preamble, states)) = begun.await else {
        return Err(ended.await.err().unwrap_or_else(interrupted));
    };
    let failure =
        stream::once(ended).filter_map(|ended| async { ended.err().map(io::Error::other) });
    let pieces = ReceiverStream::new(made).map(|piece| Ok(piece.freeze())).chain(failure.map(Err));
    Ok(Snapshots { preamble, states, keys: vec![pieces.boxed()] })
}

/// Fails if a data shard may have admitted a transaction between the pause and its snapshot.
fn check_paused(views: &[View<'_>], id: u64) -> Result<(), ReplyError> {
    for view in views.iter().filter(|view| !view.slots().is_empty()) {
        let gate = rows::gate(view).map_err(|fault| damage::of_view(view, &fault))?;
        if !gate.has_pause(id) && !Mutant::CopyAfterPauseEnded.is_on() {
            let why = "the pause of cross-shard transactions ended before its snapshot; retry";
            return Err(unavailable(view.slots().start, why));
        }
    }
    Ok(())
}

fn describe(views: &[View<'_>]) -> talus_commands::Result<(Preamble, Vec<ShardState>)> {
    let mut states = Vec::with_capacity(views.len());
    for view in views {
        let epoch = view.feed_epoch().map_err(|fault| damage::of_view(view, &fault))?;
        states.push(state_of(view, epoch));
    }
    Ok((Preamble::of(views)?, states))
}

/// The position of the snapshots, if they cover every slot once. The system shard is the first.
fn cursor_of(states: &[ShardState]) -> Option<Cursor> {
    let (system, data) = states.split_first()?;
    let mut data = data.to_vec();
    data.sort_by_key(|state| state.first);
    let end = data.iter().try_fold(system.end, |end, it| (it.first == end).then_some(it.end))?;
    let positions = data.iter().map(|it| (Some(it.first as u16), position_of(it))).collect();
    let cursor = if data.is_empty() { Cursor::at(system.index) } else { Cursor(positions) };
    (end == u32::from(SLOTS)).then_some(cursor)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cursor(ranges: &[(u32, u32)]) -> Option<String> {
        let state =
            |&(first, end): &(u32, u32)| ShardState { first, end, index: 7, ..Default::default() };
        cursor_of(&Vec::from_iter(ranges.iter().map(state))).map(|it| it.to_string())
    }

    #[test]
    fn a_snapshot_needs_a_pause_if_it_has_locks_or_its_shard_has_moved_on() {
        let idle = ShardState { end: 9, index: 7, ..Default::default() };
        let locked = ShardState { has_locks: true, ..idle };
        assert!(is_at_rest(idle, Some(idle)));
        assert!(!is_at_rest(locked, Some(locked)));
        assert!(!is_at_rest(idle, Some(ShardState { index: 8, ..idle })));
        assert!(!is_at_rest(idle, None));
    }

    #[test]
    fn snapshots_must_cover_every_slot_once() {
        assert_eq!(cursor(&[(0, 16384)]).as_deref(), Some("7"));
        assert_eq!(cursor(&[(0, 0), (9, 16384), (0, 9)]).as_deref(), Some("0.7_9.7"));
        assert_eq!(cursor(&[(0, 0)]), None);
        assert_eq!(cursor(&[(0, 0), (0, 9)]), None);
        assert_eq!(cursor(&[(0, 0), (0, 5), (9, 16384)]), None);
        assert_eq!(cursor(&[(0, 0), (0, 16384), (9, 16384)]), None);
        assert_eq!(cursor(&[(0, 16384), (0, 16384)]), None);
    }
}
