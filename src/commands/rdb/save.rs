//! All data as an RDB file.
//!
//! ```text
//! REDIS0009 | facts: name, value… | libraries… | database | its keys, those with a deadline
//!                                               | [deadline 8] type, key, value… | end | checksum 8
//! ```
//!
//! Invariants
//! * It has the lowest version that holds the data. The stream types of Redis 8.6 and 8.8 do not raise it: they are
//!   found only after the header is sent, and Redis reads them under any version.
//! * What is held does not grow with the number of keys, of elements, or with the length of a string. A value of a
//!   module is held as a whole.

use resp::{PIECE_BYTES, REDIS_VERSION};
use storage::{Header, Kind, View};

use super::output::{VERSION, VERSION_WITH_FIELD_DEADLINES, VERSION_WITH_STREAMS, version_of};
use super::stream::Version;
use super::value::Source;
use super::{HASH_2, HASH_METADATA, LIBRARY, Output, STRING, Sink, VERSION_MAX, crc64};
use crate::Result;
use crate::export::{Preamble, count, for_each_key};

const FACT: u8 = 250;
const SIZES: u8 = 251;
const DEADLINE: u8 = 252;
const DATABASE: u8 = 254;
const END: u8 = 255;

/// Who is to load a file. Each has its own form for deadlines of fields, and refuses that of the other.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Target {
    /// Redis, which has them since 7.4.
    #[default]
    Redis,
    /// Valkey, which has them since 9.
    Valkey,
}

/// Writes everything before the first database.
pub fn write_preamble(
    preamble: &Preamble,
    field: Option<[&str; 2]>,
    target: Target,
    output: &mut Output<'_>,
) {
    output.raw(magic(preamble, target).as_bytes());
    let time = (preamble.time / 1000).to_string();
    for fact in [["redis-ver", REDIS_VERSION], ["ctime", &time]].into_iter().chain(field) {
        output.raw(&[FACT]);
        fact.iter().for_each(|word| output.string(word.as_bytes()));
    }
    for source in &preamble.libraries {
        output.raw(&[LIBRARY]);
        output.string(source);
    }
}

/// Writes the databases of some shards. A file may select a database more than once.
pub fn write_keys(views: &[View<'_>], target: Target, output: &mut Output<'_>) -> Result<()> {
    let begin = |db, output: &mut Output<'_>| begin_database(views, db, output);
    for_each_key(views, output, begin, |view, key, header, output| {
        write_key(view, key, header, target, output)
    })
}

/// The end of a file whose other bytes have this checksum.
pub fn trailer(checksum: u64) -> Vec<u8> {
    [END].into_iter().chain(crc64::update(checksum, &[END]).to_le_bytes()).collect()
}

fn magic(preamble: &Preamble, target: Target) -> String {
    let version = match (preamble.has_field_ttls, target) {
        (true, Target::Valkey) => return format!("VALKEY{VERSION_MAX:03}"),
        (true, Target::Redis) => VERSION_WITH_FIELD_DEADLINES,
        _ if preamble.has_streams || !preamble.libraries.is_empty() => VERSION_WITH_STREAMS,
        _ => VERSION,
    };
    format!("REDIS{version:04}")
}

fn begin_database(views: &[View<'_>], db: u32, output: &mut Output<'_>) {
    output.raw(&[DATABASE]);
    output.length(db.into());
    output.raw(&[SIZES]);
    output.length(count(views, db, |view| view.key_count()));
    output.length(count(views, db, |view| view.deadline_count()));
}

fn write_key(
    view: &View<'_>,
    key: &[u8],
    header: &Header,
    target: Target,
    output: &mut Output<'_>,
) -> Result<()> {
    if let Some(deadline) = header.deadline {
        output.raw(&[DEADLINE]);
        output.millis(deadline);
    }
    write_value(&Source { view, key, is_named: true }, header, target, output)
}

/// What RESTORE takes for a string or a stream, piece by piece.
pub fn stream_payload(view: &View<'_>, key: &[u8], header: &Header, sink: Sink<'_>) -> Result<()> {
    let version = match header.kind {
        Kind::Stream => version_of(Version::needed(view, key)? as u8),
        _ => VERSION,
    };
    Output::stream_with_checksum(sink, |output| {
        write_value(&Source { view, key, is_named: false }, header, Target::Redis, output)?;
        output.raw(&version.to_le_bytes());
        Ok(())
    })
}

/// As DUMP writes it, but for what that would hold.
fn write_value(
    source: &Source<'_>,
    header: &Header,
    target: Target,
    output: &mut Output<'_>,
) -> Result<()> {
    match header.fields.and_then(|fields| fields.first) {
        Some(first) => write_hash(source, first, target, output),
        None if header.kind == Kind::String && header.size > PIECE_BYTES as u64 => {
            write_long_string(source, output)
        }
        None if header.kind == Kind::Stream && target == Target::Valkey => {
            source.stream(Version::Redis7, output)
        }
        None => source.write(header.kind, output),
    }
}

fn write_long_string(source: &Source<'_>, output: &mut Output<'_>) -> Result<()> {
    let Some(string) = source.view.long_string(source.key)? else { return Ok(()) };
    source.begin(STRING, output);
    output.length(string.len());
    Ok(string.for_each_piece(0..string.len(), |piece| {
        output.raw(piece);
        output.flow()
    })?)
}

/// A hash of whose fields none expires before `first`; see [`super::field_deadlines`].
fn write_hash(
    source: &Source<'_>,
    first: u64,
    target: Target,
    output: &mut Output<'_>,
) -> Result<()> {
    let hash = source.view.hash(source.key)?;
    match target {
        Target::Redis => {
            source.begin(HASH_METADATA, output);
            output.millis(first);
        }
        Target::Valkey => source.begin(HASH_2, output),
    }
    output.length(hash.len());
    Ok(hash.for_each_with_deadline(|field, value, deadline| {
        if target == Target::Redis {
            output.length(deadline.map_or(0, |deadline| deadline - first + 1));
        }
        output.string(&field);
        output.string(&value);
        if target == Target::Valkey {
            output.millis(deadline.unwrap_or(u64::MAX));
        }
        output.flow()
    })?)
}
