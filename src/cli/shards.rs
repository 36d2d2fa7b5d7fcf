//! `talus cluster shards`, `split`, `balance`, `move` and `cancel-move`.

use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::json;
use ureq::http::Method;

use super::change::Request;
use super::client::Client;
use super::table::{self, Align, known, short, size};
use talus_admin::failure::Failure;
use talus_admin::shards::{Condition, Move, ShardView, ShardsView, Split};

/// Between two looks at what is waited for.
const PAUSE: Duration = Duration::from_millis(250);
const AWAY: &str =
    "moves are waiting for an unreachable or drained node; start, undrain or remove it";
const NO_ROOM: &str = "replicas cannot move: no target node has enough disk space";

#[derive(Subcommand)]
pub enum Reshard {
    /// Split shards in place. This cannot be undone, and transactions and scripts that span shards are slower
    Split {
        #[command(flatten)]
        place: Place,
        /// Allow the first split while the change backlog is enabled. Redis replicas are disconnected, and change
        /// feed consumers must support shards
        #[arg(long)]
        keep_backlog: bool,
        /// List what the split would change, or why it would be refused, without making it
        #[arg(long)]
        dry_run: bool,
        /// Skip the confirmation, which is requested only on a terminal
        #[arg(long, short)]
        yes: bool,
        #[command(flatten)]
        patience: Patience,
    },
    /// Show the replica moves that would balance the nodes; with --start, run them
    Balance {
        /// Start balancing
        #[arg(long)]
        start: bool,
        /// Pause balancing after the moves in progress
        #[arg(long, conflicts_with = "start")]
        pause: bool,
        #[command(flatten)]
        patience: Patience,
    },
    /// Move one replica of a shard to another node
    Move {
        /// First slot of the shard
        slot: u16,
        /// Source node
        #[arg(long, value_name = "ID")]
        from: u64,
        /// Target node
        #[arg(long, value_name = "ID")]
        to: u64,
        #[command(flatten)]
        patience: Patience,
    },
    /// Cancel the moves that are not required, and pause balancing
    CancelMove,
}

#[derive(Args)]
#[group(required = true, multiple = false)]
pub struct Place {
    /// Target number of shards. Shards with the most slots are split first
    #[arg(long, value_name = "COUNT")]
    shards: Option<usize>,
    /// First slot of the new shard
    #[arg(long, value_name = "SLOT")]
    at: Option<u16>,
}

#[derive(Args)]
pub struct Patience {
    /// Return without waiting; the operation continues in the background
    #[arg(long)]
    no_wait: bool,
}

impl Reshard {
    /// What is to be asked of the cluster; nothing if the moves are only shown.
    pub fn request(&self) -> Option<Request> {
        Some(match self {
            Self::Split { place: Place { shards, at }, keep_backlog, .. } => (
                Method::POST,
                "/v1/shards/split".into(),
                Some(json!(Split { shards: *shards, at: *at, keep_backlog: *keep_backlog })),
            ),
            Self::Balance { start: true, .. } => (Method::POST, "/v1/shards/balance".into(), None),
            Self::Balance { pause: true, .. } => {
                (Method::DELETE, "/v1/shards/balance".into(), None)
            }
            Self::Balance { .. } => return None,
            Self::Move { slot, from, to, .. } => {
                let asked = Move { shard: *slot, from: Some(*from), to: Some(*to) };
                (Method::POST, "/v1/shards/move".into(), Some(json!(asked)))
            }
            Self::CancelMove => (Method::DELETE, "/v1/shards/move".into(), None),
        })
    }

    pub fn waits(&self) -> bool {
        match self {
            Self::Split { patience, .. }
            | Self::Balance { patience, .. }
            | Self::Move { patience, .. } => !patience.no_wait,
            Self::CancelMove => false,
        }
    }

    /// Whether a move has left the plan undone. The cluster may be far from steady then.
    fn is_given_up(&self, view: &ShardsView) -> bool {
        let Self::Move { slot, .. } = self else { return false };
        // An older server reports only `moving`.
        let mut running = view.running.iter().chain(&view.moving);
        running.all(|it| it.shard != *slot) && self.check_done(view).is_err()
    }

    /// A cluster also becomes steady by giving up what can no longer be done.
    pub fn check_done(&self, view: &ShardsView) -> Result<(), Failure> {
        let shard_at = |slot: u16| view.shards.iter().find(|shard| shard.first == slot);
        let is_done = match self {
            Self::Split { place: Place { at: Some(at), .. }, .. } => shard_at(*at).is_some(),
            Self::Split { place, .. } => Some(view.shards.len()) >= place.shards,
            Self::Move { slot, from, to, .. } => shard_at(*slot)
                .is_some_and(|it| it.voters.contains(to) && !it.voters.contains(from)),
            Self::Balance { start, .. } => !(*start && view.lacks_room),
            Self::CancelMove => true,
        };
        let failure = Failure::new("the operation was cancelled or reverted before it completed");
        is_done
            .then_some(())
            .ok_or(failure.help("run the command again to retry, or to see what blocks it"))
    }
}

pub fn look(client: &Client) -> Result<ShardsView, Failure> {
    client.ask(Method::GET, "/v1/shards", None)
}

/// Returns when nothing is left to do, or what was asked is given up. Meanwhile it says what is going on whenever that changes.
pub fn await_steady(client: &Client, asked: &Reshard) -> Result<ShardsView, Failure> {
    let mut said = String::new();
    loop {
        let view = look(client)?;
        if view.is_steady || asked.is_given_up(&view) {
            return Ok(view);
        }
        let now = activity(&view);
        if now != said {
            eprint!("{now}");
            said = now;
        }
        std::thread::sleep(PAUSE);
    }
}

pub fn table(view: &ShardsView) -> String {
    const COLUMNS: [(&str, Align); 7] = [
        ("SLOTS", Align::Left),
        ("LEADER", Align::Right),
        ("VOTERS", Align::Left),
        ("KEYS", Align::Right),
        ("SIZE", Align::Right),
        ("OPS/S", Align::Right),
        ("STATE", Align::Left),
    ];
    table::print(&COLUMNS, view.shards.iter().map(row).collect()) + &activity(view)
}

fn row(shard: &ShardView) -> Vec<String> {
    let learners = if shard.learners.is_empty() {
        String::new()
    } else {
        format!(" +{}", list(&shard.learners))
    };
    vec![
        format!("{}-{}", shard.first, shard.last),
        known(shard.leader, |id| id.to_string()),
        list(&shard.voters) + &learners,
        known(shard.keys, short),
        known(shard.bytes, size),
        known(shard.requests_per_s, short),
        state(shard),
    ]
}

fn state(shard: &ShardView) -> String {
    let condition = match shard.condition {
        Condition::Healthy => None,
        Condition::Misplaced => Some("not spread over the zones"),
        Condition::UnderReplicated => Some("under-replicated"),
        Condition::Unavailable => Some("unavailable"),
    };
    let nodes =
        |what: &str, ids: &[u64]| (!ids.is_empty()).then(|| format!("{what}: {}", list(ids)));
    let parts = [
        condition.map(String::from),
        nodes("unreachable", &shard.unreachable),
        nodes("damaged", &shard.damaged),
        shard.doing.clone(),
    ];
    let parts = Vec::from_iter(parts.into_iter().flatten());
    if parts.is_empty() { "steady".into() } else { parts.join("; ") }
}

fn list(nodes: &[u64]) -> String {
    nodes.iter().map(u64::to_string).collect::<Vec<_>>().join(",")
}

/// A line for each thing that is under way.
fn activity(view: &ShardsView) -> String {
    let leaderless = view.shards.iter().filter(|shard| shard.leader.is_none()).count();
    let lines = [
        (!view.splits.is_empty()).then(|| format!("splits to come: {}", view.splits.len())),
        (!view.leaving.is_empty())
            .then(|| format!("nodes that are leaving: {}", list(&view.leaving))),
        view.moving
            .map(|it| format!("{}; moves to balance: {}", describe(view, &it), view.moves.len())),
        (view.running.len() > 1).then(|| format!("moves in progress: {}", view.running.len())),
        view.lacks_room.then(|| NO_ROOM.into()),
        view.awaits_node.then(|| AWAY.into()),
        (leaderless > 0).then(|| format!("shards without a leader: {leaderless}")),
    ];
    lines.into_iter().flatten().map(|line| format!(" {line}\n")).collect()
}

/// What `balance` would do.
pub fn moves(view: &ShardsView) -> String {
    if view.lacks_room {
        return format!("{NO_ROOM}\n");
    }
    if view.awaits_node {
        return format!("{AWAY}\n");
    }
    if view.moves.is_empty() {
        return "the nodes are balanced; nothing would move\n".into();
    }
    let lines: String = view.moves.iter().map(|it| describe(view, it) + "\n").collect();
    format!(
        "{lines}moves: {}; run `talus cluster balance --start` to start them\n",
        view.moves.len()
    )
}

fn describe(view: &ShardsView, it: &Move) -> String {
    let shard = view.shards.iter().find(|shard| shard.first == it.shard);
    let (last, bytes) = shard.map_or((it.shard, None), |shard| (shard.last, shard.bytes));
    format!("slots {}-{last} ({}): {it}", it.shard, known(bytes, size))
}
