//! All data, in a form that others read. It is handed on piece by piece, so it may be larger than memory.

mod frame;
mod json;
mod requests;

use std::ops::ControlFlow;

use resp::ReplyError;
use storage::{Header, View};

use super::rdb::{self, Output};
pub use super::rdb::{Sink, Target};
use crate::{Error, Result, databases};
#[doc(hidden)]
pub use frame::{INDEX_FIELD, Preamble, Trailer};
pub use json::json_of;
pub(crate) use requests::{Requests, rebuild, set_field_deadline};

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

    /// The inverse of [`Format::named`].
    #[doc(hidden)]
    pub fn names(self) -> [&'static str; 2] {
        match self {
            Self::Rdb(Target::Redis) => ["rdb", "redis"],
            Self::Rdb(Target::Valkey) => ["rdb", "valkey"],
            Self::Json => ["json", "redis"],
            Self::Resp => ["resp", "redis"],
        }
    }

    /// Writes all databases of the states of all shards, unless the sink breaks before. The first is that of the system
    /// shard; if there is no other, it is that at a log index.
    ///
    /// # Errors
    /// A fault of the store.
    pub fn write(self, views: &[View<'_>], index: Option<u64>, sink: Sink<'_>) -> Result<()> {
        let (mut trailer, index) = (Trailer::new(self), index.map(|index| index.to_string()));
        let mut summing = |piece: &[u8]| {
            trailer.update(piece);
            sink(piece)
        };
        let field = index.as_deref().map(|index| [INDEX_FIELD, index]);
        Preamble::of(views)?.write(self, field, &mut summing)?;
        self.write_keys(views, &mut summing)?;
        if let Some(last) = trailer.finish() {
            // Nothing follows, so a break has no effect.
            let _ = sink(&last);
        }
        Ok(())
    }

    /// Writes only the keys. The output selects its databases, so several outputs can be concatenated.
    #[doc(hidden)]
    pub fn write_keys(self, views: &[View<'_>], sink: Sink<'_>) -> Result<()> {
        Output::stream(sink, |output| match self {
            Self::Rdb(target) => rdb::write_keys(views, target, output),
            Self::Json => json::write(views, output),
            Self::Resp => requests::write(views, output),
        })
    }
}

/// What all shards count of something in a database. Too much where a split is not settled.
pub(super) fn count(views: &[View<'_>], db: u32, of: impl Fn(&View<'_>) -> u64) -> u64 {
    views.iter().map(|view| view.in_database(db, || of(view))).sum()
}

/// Attributes a damaged file to its shard, so that it fails the export and does not stop the node.
fn contain(view: &View<'_>, error: Error) -> Error {
    match error {
        Error::Fault(fault) if view.note_damage(&fault) => {
            ReplyError::ClusterDown("cannot export: a replica is damaged; try again".into()).into()
        }
        error => error,
    }
}

/// Lets `begin` write before each database that has keys, and `write` each key, while its view is in its database.
pub(super) fn for_each_key(
    views: &[View<'_>],
    output: &mut Output<'_>,
    begin: impl Fn(u32, &mut Output<'_>),
    write: impl Fn(&View<'_>, &[u8], &Header, &mut Output<'_>) -> Result<()>,
) -> Result<()> {
    let write_keys = |view: &View<'_>, output: &mut Output<'_>| {
        let mut written = Ok(());
        view.for_each_key(|key, header| {
            written = write(view, key, header, output);
            if written.is_ok() { output.flow() } else { ControlFlow::Break(()) }
        })?;
        written
    };
    for db in databases::in_use(views) {
        begin(db, output);
        for view in views {
            view.in_database(db, || write_keys(view, output)).map_err(|it| contain(view, it))?;
        }
    }
    Ok(())
}
