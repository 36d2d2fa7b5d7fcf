//! Backups, and the archive of the log: what they consist of, how they are written, pruned and restored.
//!
//! ```text
//! LOCATION/schedule                          for clusters that have none of their own
//! LOCATION/CLUSTER/schedule                  how often backups are taken
//! LOCATION/CLUSTER/backups/ID                the manifest of a backup, written last
//! LOCATION/CLUSTER/backups/ID.verified       what came of restoring it; or ID.damaged
//! LOCATION/CLUSTER/files/ID.PART.NAME.N      a chunk of a file of a checkpoint; later backups share it
//! LOCATION/CLUSTER/log/FIRST-LAST            log entries of the system shard
//! LOCATION/CLUSTER/archived                  how far those reach
//! LOCATION/CLUSTER/shards/SLOT/…             the same two of the shard that begins at a slot
//! LOCATION/CLUSTER/gaps/SHARD-INDEX          entries up to there were lost before they were archived
//! LOCATION/CLUSTER/watermarks/NODE           up to which time the shards that a node leads are archived
//! ```
//! A backup has a *part* for each shard: a checkpoint of one replica. Nothing here needs a cluster;
//! `src/node/backup/` decides which node does what, and when.
//!
//! Invariants
//! * Every object is written whole, and read only if it is what was written under its name (`seal`).
//! * The parts of a backup have each slot once.
//! * A backup has no files but its own and those of the one before it, and counts only if no other was
//!   finished meanwhile. So pruning needs no lock (`prune`).
//! * Only committed entries are archived. They are the same at every node, so any may archive them, and twice.
//! * Each shard has an archive of its own. That of a child goes on from the entry by which its parent splits.
//! * A recovered shard skips all log indexes of its old incarnation, so a gap separates the two histories.
//! * A restore gives the state that was asked for, or nothing. Only a cross-shard transaction can make a shard stop
//!   earlier, which the plan reports (`cut`).

mod archive;
mod bucket;
mod catalog;
mod course;
mod create;
mod cut;
mod extent;
mod flush;
mod location;
mod meter;
mod plan;
mod portion;
mod prune;
mod replay;
mod restore;
mod schedule;
mod seal;
mod settle;
mod state;
#[cfg(test)]
mod tests;
mod watermark;

use std::fmt::Display;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

pub use archive::{Archive, Gap, SEGMENT_BYTES, Span};
pub use catalog::{Backup, BackupId, Check, Part, Repository};
pub use create::{Checkpoint, Draft};
pub use cut::{Shortened, messages_in};
pub use extent::{Extent, Omitted, RangeExtent};
pub use location::Location;
pub use meter::Meter;
pub use plan::{Plan, Sharding, Target};
pub use portion::Portion;
pub use restore::Restored;
pub use schedule::{Schedule, Task};
pub use state::{ARCHIVED_WITHIN, Hold, Job, Known, Phase, State};
pub use watermark::Watermark;

/// Requests to a location at a time, by one backup or restore.
const REQUESTS_MAX: usize = 4;

/// Result of everything here.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why something was not done, in one line.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum Error {
    /// The location cannot be reached, or refuses.
    #[error("{place}: {why}")]
    Location {
        /// The location, or an object in it.
        place: String,
        /// What happened.
        why: String,
    },
    /// An object is missing, or not what was written.
    #[error("{place}: {why}")]
    Damaged {
        /// Which.
        place: String,
        /// How.
        why: String,
    },
    /// A file or directory of this machine cannot be used.
    #[error("{place}: {why}")]
    Local {
        /// Which.
        place: String,
        /// What happened.
        why: String,
    },
    /// What is asked for is in no backup, nor in the archive.
    #[error("{0}")]
    OutOfReach(String),
    /// The cluster was set back, and uses log indexes again.
    #[error(
        "the log archive belongs to another history of this cluster, for example because nodes \
         were started from older disk copies; backups are suspended until you move the directory \
         {0} away or set a different --backup-location"
    )]
    OtherHistory(String),
    /// Two backups were taken at once.
    #[error("this backup was discarded because a concurrent backup finished first")]
    Overtaken,
}

impl Error {
    /// Of a file or directory of this machine.
    pub fn local(path: &Path, why: impl Display) -> Self {
        Self::Local { place: path.display().to_string(), why: why.to_string() }
    }

    /// A checkpoint may contain a part of a transaction that the other checkpoints lack.
    #[doc(hidden)]
    pub fn pause_ended() -> Self {
        let why = "the pause of cross-shard transactions ended before all checkpoints were taken";
        Self::OutOfReach(why.into())
    }
}

/// A time in milliseconds since 1970, as RFC 3339 has it.
pub fn time_text(ms: u64) -> String {
    const YEAR_9999_MS: u64 = 253_402_300_799_999;
    let time = UNIX_EPOCH + Duration::from_millis(ms.min(YEAR_9999_MS));
    humantime::format_rfc3339_millis(time).to_string()
}

/// Runs work where it may block.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    joined(tokio::task::spawn_blocking(work)).await
}

/// What a task returns. Its panic is passed on.
async fn joined<T>(task: tokio::task::JoinHandle<T>) -> T {
    match task.await.map_err(|error| error.try_into_panic()) {
        Ok(done) => done,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime is ending, and drops whoever waits here.
        Err(Err(_)) => std::future::pending().await,
    }
}

/// Works on the files at `path` where that may block.
async fn on_disk<T: Send + 'static, E: Display>(
    path: &Path,
    work: impl FnOnce(&Path) -> Result<T, E> + Send + 'static,
) -> Result<T> {
    let path = path.to_owned();
    blocking(move || work(&path).map_err(|why| Error::local(&path, why))).await
}
