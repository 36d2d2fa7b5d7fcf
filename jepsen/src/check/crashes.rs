//! Crashes: no process falls over, and none reports an error that nobody provoked.
//!
//! As Jepsen's `log-file-pattern`. A node that panics and restarts in time is invisible to clients;
//! RedisRaft's assertions (#42, #43, #48, #50, #53) were found in its logs only. Some faults must
//! end in an error, such as an injected failure of fsync. What the harness does to a node it notes
//! in that node's log, and a complaint is excused only between such notes: on that node, at that
//! time.
//!
//! * `crashed`: a panic, an abort, a failed assertion or memory fault.
//! * `ended`: a process that ended unasked, or in bad order when it was asked; the harness notes how in
//!   the log. What a signal, the kernel or C++ ends says nothing itself.
//! * `error`: a line of level ERROR.
//! * `refused`: a node did not start on its own files. Whatever a kill or a power cut leaves of them,
//!   and half a write at the end of the log too, is no reason; only damage to what was durable is,
//!   from when the harness notes that it has done some until it notes that the node begins anew.

use super::{Case, Finding};

const BY_ITSELF: &str = "ended";
const CRASHED: &str = "crashed";
const ERROR: &str = "error";
const REFUSED: &str = "refused";

/// What a process writes that goes down unasked; compared without regard to case.
const CRASHES: &[&str] = &[
    "panicked at",
    "has overflowed its stack",
    "memory allocation of",
    "sigsegv",
    "sigabrt",
    "segmentation fault",
    "assertion failed",
    "aborted (core dumped)",
    "bug report start",
];

/// How a line of a log begins that tells how a process ended which nobody killed.
pub const ENDED: &str = "jepsen: ended by itself: ";
/// How the line begins in which a process says that it will not start on its files.
const REFUSALS: &[&str] = &["error: the log in ", "error: the data in "];

/// The line of a log before a process is started.
pub const STARTING: &str = "jepsen: starts";
/// The line of a log before the node is asked to end.
pub const STOPPING: &str = "jepsen: asked to end";
/// The line of a log when such a node has ended.
pub const STOPPED: &str = "jepsen: has ended";

/// The line of a log when something of it that was durable was damaged.
pub const DAMAGED: &str = "jepsen: what was durable of its log is damaged";
/// The line of a log when what the node had was put aside.
pub const ANEW: &str = "jepsen: begins anew";

/// The marker before the files of one of the node's replicas are damaged.
pub(crate) const REPLICA_DAMAGED: &str = "jepsen: a replica is damaged";
/// The marker after that replica has been replaced.
pub(crate) const REPLICA_REPLACED: &str = "jepsen: the replica is replaced";
/// The marker before an unsafe recovery expels the node.
pub(crate) const EXPELLED: &str = "jepsen: is to be expelled";

/// The line of a log before the node's disk fails, or loses its power.
pub const DISK_FAILS: &str = "jepsen: its disk fails";

/// The line of a log before the node is removed from its cluster.
pub const REMOVED: &str = "jepsen: is to be removed";
/// The line of every log before members change.
pub const CHANGING: &str = "jepsen: members change";
/// The line of every log when all are voters again.
pub const SETTLED: &str = "jepsen: members have settled";

/// How the line begins in which a node says that it serves.
const READY: &str = "{\"event\":\"ready\"";

/// What a process ends with that does not start, or stops because of a fault.
const FAILED: &str = "exit status: 1";
/// What consensus says to whoever asks it for something when it has stopped.
const CONSENSUS_STOPPED: &str = "raft stopped";
/// The same in other words.
const CONSENSUS_SILENT: &str = "failed to receive from RaftCore: None";

/// Complaints that were to be expected.
struct Excuse {
    /// The line after which they are.
    from: &'static str,
    /// How the line begins before which they are.
    until: &'static str,
    /// Their kinds.
    of: &'static [&'static str],
    /// One of these is in them.
    texts: &'static [&'static str],
}

/// A panic is among them only where it names what was provoked.
const EXCUSES: &[Excuse] = &[
    Excuse {
        from: STOPPING,
        until: STOPPED,
        of: &[ERROR],
        texts: &[CONSENSUS_STOPPED, CONSENSUS_SILENT],
    },
    // A process that is asked to end before it listens to signals.
    Excuse { from: STARTING, until: READY, of: &[BY_ITSELF], texts: &["signal: 15 (SIGTERM)"] },
    Excuse { from: DAMAGED, until: ANEW, of: &[REFUSED], texts: REFUSALS },
    Excuse { from: DAMAGED, until: ANEW, of: &[BY_ITSELF], texts: &[FAILED] },
    // A newcomer that cannot join in time.
    Excuse { from: ANEW, until: READY, of: &[BY_ITSELF], texts: &[FAILED] },
    // Consensus stops with the disk, and others ask it until the process has ended.
    Excuse {
        from: DISK_FAILS,
        until: STARTING,
        of: &[CRASHED, BY_ITSELF, ERROR, REFUSED],
        texts: &["Input/output error", CONSENSUS_STOPPED, CONSENSUS_SILENT, "signal: 6", FAILED],
    },
    Excuse {
        from: REMOVED,
        until: ANEW,
        of: &[ERROR],
        texts: &["this node was removed from its cluster"],
    },
    // An expelled node stops consensus but keeps running.
    Excuse {
        from: EXPELLED,
        until: ANEW,
        of: &[ERROR],
        texts: &["this node was removed from its cluster", CONSENSUS_STOPPED, CONSENSUS_SILENT],
    },
    // The store and the consensus of that replica fail. The process must not.
    Excuse {
        from: REPLICA_DAMAGED,
        until: REPLICA_REPLACED,
        of: &[ERROR],
        texts: &[
            "is set aside",
            "Corruption",
            "the state machine has stopped",
            CONSENSUS_STOPPED,
            CONSENSUS_SILENT,
        ],
    },
    // Leadership moved amid a change.
    Excuse {
        from: CHANGING,
        until: SETTLED,
        of: &[ERROR],
        texts: &["the second step error: has to forward request"],
    },
];

impl Excuse {
    fn covers(&self, complaint: &str, text: &str) -> bool {
        self.of.contains(&complaint) && self.texts.iter().any(|excuse| says(text, excuse))
    }
}

/// Whether that is in the text, and no longer number that begins so.
fn says(text: &str, what: &str) -> bool {
    let goes_on = |rest: &str| rest.starts_with(|next: char| next.is_ascii_digit());
    text.match_indices(what).any(|(at, _)| !goes_on(&text[at + what.len()..]))
}

/// Which excuses hold now, by their places.
struct Held([bool; EXCUSES.len()]);

impl Held {
    /// Nobody knows a node that has yet to serve for the first time.
    fn at_first() -> Self {
        let mut held = [false; EXCUSES.len()];
        held.iter_mut().zip(EXCUSES).for_each(|(holds, excuse)| *holds = excuse.from == ANEW);
        Self(held)
    }

    fn hear(&mut self, line: &str) {
        for (holds, excuse) in self.0.iter_mut().zip(EXCUSES) {
            *holds = line == excuse.from || *holds && !line.starts_with(excuse.until);
        }
    }

    fn cover(&self, complaint: &str, text: &str) -> bool {
        let held = self.0.iter().zip(EXCUSES).filter(|(holds, _)| **holds);
        held.map(|(_, excuse)| excuse).any(|excuse| excuse.covers(complaint, text))
    }
}

/// Checks each node's log; what is excused is counted and no more.
pub fn check(logs: &[(u32, String)]) -> Finding {
    Case::run("crashes", |case| {
        let mut lines = 0;
        let mut tolerated = 0;
        for (node, log) in logs {
            let log: Vec<&str> = log.lines().collect();
            lines += log.len();
            let mut held = Held::at_first();
            for (place, line) in log.iter().enumerate() {
                held.hear(line);
                let Some(name) = complaint(line) else { continue };
                // The message of a panic stands in the line after its place.
                let message = log.get(place + 1).filter(|_| line.contains("panicked at"));
                let text = message.map_or((*line).to_owned(), |next| format!("{line} {next}"));
                match held.cover(name, &text) {
                    true => tolerated += 1,
                    false => case.accuse(name, &[], describe(*node, place, &text)),
                }
            }
        }
        if lines == 0 {
            case.doubt("there are no logs");
        }
        case.figure("lines", lines);
        case.figure("allowed", tolerated);
        Ok(())
    })
}

fn complaint(line: &str) -> Option<&'static str> {
    if line.starts_with(ENDED) {
        return Some(BY_ITSELF);
    }
    let small = line.to_ascii_lowercase();
    if CRASHES.iter().any(|crash| small.contains(crash)) {
        return Some(CRASHED);
    }
    if REFUSALS.iter().any(|refusal| line.starts_with(refusal)) {
        return Some(REFUSED);
    }
    let mut words = line.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
    words.any(|word| word == "ERROR").then_some(ERROR)
}

/// Long lines are cut: a log may hold whole values.
fn describe(node: u32, place: usize, text: &str) -> String {
    let text: String = text.chars().take(400).collect();
    format!("node {node}, line {}: {text}", place + 1)
}
