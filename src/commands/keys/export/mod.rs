//! All data of one state, in a form that others read. It is handed on piece by piece, so it may be larger than memory.

mod json;
mod requests;

use std::ops::ControlFlow;

use storage::{Header, View};

use super::rdb::{self, Output};
pub use super::rdb::{Sink, Target};
use crate::commands::{DATABASES, Result};
pub use json::json_of;
pub(in crate::commands) use requests::{Requests, rebuild, set_field_deadline};

/// The form of an export.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// The file that Redis loads.
    Rdb(Target),
    /// A line for each key.
    Json,
    /// Requests that make the data, as `redis-cli --pipe` takes them.
    Resp,
}

impl Format {
    /// The one that a user means by these words.
    pub fn named(format: &str, target: &str) -> Option<Self> {
        let target = match target {
            "redis" => Target::Redis,
            "valkey" => Target::Valkey,
            _ => return None,
        };
        match format {
            "rdb" => Some(Self::Rdb(target)),
            "json" => Some(Self::Json),
            "resp" => Some(Self::Resp),
            _ => None,
        }
    }

    /// Writes all databases of a state, which is that at a log index, unless the sink breaks before.
    ///
    /// # Errors
    /// A fault of the store.
    pub fn write(self, view: &View<'_>, index: u64, sink: Sink<'_>) -> Result<()> {
        match self {
            Self::Rdb(target) => rdb::save(view, index, target, sink),
            Self::Json => Output::stream(sink, |output| json::write(view, output)),
            Self::Resp => Output::stream(sink, |output| requests::write(view, output)),
        }
    }
}

/// Lets `begin` write before each database that has keys, and `write` each key, while the view is in its database.
pub(super) fn for_each_key(
    view: &View<'_>,
    output: &mut Output<'_>,
    begin: fn(&View<'_>, &mut Output<'_>),
    write: impl Fn(&[u8], &Header, &mut Output<'_>) -> Result<()>,
) -> Result<()> {
    let mut write_database = || {
        if view.key_count() == 0 {
            return Ok(());
        }
        begin(view, output);
        let mut written = Ok(());
        view.for_each_key(|key, header| {
            written = write(key, header, output);
            if written.is_ok() { output.flow() } else { ControlFlow::Break(()) }
        })?;
        written
    };
    (0..DATABASES).try_for_each(|db| view.in_database(db, &mut write_database))
}
