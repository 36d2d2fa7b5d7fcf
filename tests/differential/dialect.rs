//! The reference servers of a differential test, and the options that only some of them accept.

use bytes::Bytes;
use talus::commands::{Group, find};

use crate::runner::Process;
use Dialect::{Common, Redis8, Valkey};

/// A command set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    /// What Redis 7.0 and Valkey share. Both are references.
    Common,
    Redis8,
    Valkey,
}

/// Commands, options that Redis 7.0 lacks, and the dialects that have them.
const OPTIONS: &[(&str, &str, &[Dialect])] = &[
    ("set", "VX IFGT IFGE", &[]),
    ("set", "IFEQ", &[Redis8, Valkey]),
    ("set", "IFNE IFDEQ IFDNE", &[Redis8]),
    ("bitop", "DIFF DIFF1 ANDOR ONE", &[Redis8]),
    ("hscan", "NOVALUES", &[Redis8, Valkey]),
    ("hsetex", "NX XX", &[Valkey]),
    ("zinter zinterstore zunion zunionstore", "COUNT", &[Redis8]),
    ("zscan", "NOSCORES", &[Valkey]),
    ("geosearch geosearchstore", "BYPOLYGON", &[Valkey]),
    ("xadd xtrim", "KEEPREF DELREF ACKED IDMP IDMPAUTO", &[Redis8]),
    ("xreadgroup", "CLAIM", &[Redis8]),
    // Redis 8 corrected the lag.
    // Redis 8 has the idempotency fields even for streams that do not use them.
    ("xinfo|stream", "STREAM", &[Common, Valkey]),
    ("xinfo|groups", "GROUPS", &[Redis8]),
];

impl Dialect {
    pub fn start_references(self) -> Vec<Process> {
        match self {
            Common => vec![Process::redis().unwrap(), Process::valkey().unwrap()],
            Redis8 => vec![Process::redis8().unwrap()],
            Valkey => vec![Process::valkey().unwrap()],
        }
    }

    /// Each session draws from one of these lists of groups. An empty list stands for all groups.
    pub fn subjects(self) -> &'static [&'static [Group]] {
        use Group::{Bitmap, Geo, Hash, SortedSet, Stream, String};
        match self {
            Common => &[&[]],
            Redis8 => &[&[String], &[String, Bitmap], &[Hash], &[SortedSet], &[Stream]],
            Valkey => &[&[String], &[Hash], &[SortedSet], &[Geo]],
        }
    }

    /// Whether the references accept the options of a request, provided that they have its command.
    pub fn has_options_of(self, request: &[Bytes]) -> bool {
        // Only Redis accepts a condition after the fields or after a comparison.
        let has_late_condition = request.last().is_some_and(|word| word == "NX")
            && request.iter().any(|word| word == "FIELDS" || word == "IFEQ");
        (self == Redis8 || !has_late_condition)
            && newer_options(request).all(|dialects| dialects.contains(&self))
    }
}

/// Whether a request uses a command or an option that Redis 7.0 lacks.
pub fn is_newer(request: &[Bytes]) -> bool {
    find(request).is_ok_and(|row| row.docs.since > "7.1") || newer_options(request).count() > 0
}

/// The dialects of each row of [`OPTIONS`] that a request uses.
fn newer_options(request: &[Bytes]) -> impl Iterator<Item = &'static [Dialect]> {
    let name = find(request).map_or("", |row| row.name);
    let is_used = move |option: &str| request.iter().any(|word| word == option);
    let rows = OPTIONS.iter().filter(move |(names, options, _)| {
        names.split(' ').any(|known| known == name) && options.split(' ').any(is_used)
    });
    rows.map(|(.., dialects)| *dialects)
}
