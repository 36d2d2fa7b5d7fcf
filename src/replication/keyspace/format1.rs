//! Applies log entries that the release with store format 1 proposed, with the effects that they had in that release.
//!
//! One replica may have applied an entry before its upgrade, while another replays it afterward. Both must reach the same
//! state. Replies differ between the releases and no client still waits for them, so they are neither converted nor stored.

use std::borrow::Cow;
use std::io;
use std::path::Path;

use bytes::Bytes;
use proto::log::v1::{Entry, Item};
use resp::number::parse_i64;
use storage::{FIRST_LEVEL, Format1Store, Shared, Txn};

use super::sessions::{Admission, SESSIONS, Sessions};
use super::{BatchOutcome, Outcome, fault, watches_hold};
use talus_commands::{Error, attempt};

/// The value of `Entry::level` in the entries of that release. Later releases leave it 0 in entries with requests.
pub const ENTRY_VERSION: u32 = 1;

/// Writes a verified copy of `store` in the current format to `dir`.
///
/// # Errors
/// If the store is damaged or the copy cannot be written.
pub fn convert(store: &Format1Store, dir: &Path, shared: &Shared) -> io::Result<()> {
    store.convert(dir, SESSIONS, shared).map_err(fault)
}

/// Whether that release proposed `entry`.
pub(super) fn proposed(txn: &Txn<'_>, entry: &Entry) -> bool {
    entry.level == ENTRY_VERSION && txn.level() == FIRST_LEVEL
}

pub(super) fn apply(
    txn: &mut Txn<'_>,
    sessions: &mut Sessions,
    index: u64,
    entry: &Entry,
) -> io::Result<Outcome> {
    txn.set_format_1_entry(index, entry.now_ms);
    for batch in &entry.batches {
        if let Some(origin) = &batch.origin {
            if sessions.admit(txn, origin)? != Admission::Fresh {
                continue;
            }
            sessions.remember_without_replies(txn, origin);
        }
        batch.items.iter().try_for_each(|item| apply_item(txn, item)).map_err(fault)?;
    }
    Ok(vec![BatchOutcome::Forgotten; entry.batches.len()])
}

fn apply_item(txn: &mut Txn<'_>, item: &Item) -> storage::Result<()> {
    if !watches_hold(&mut txn.view(), &item.watches)? {
        return Ok(());
    }
    txn.select(item.db);
    item.requests.iter().try_for_each(|request| apply_request(txn, &request.args))
}

fn apply_request(txn: &mut Txn<'_>, request: &[Bytes]) -> storage::Result<()> {
    const RDB_STRING: &[u8] = &[0];
    let Ok(command) = talus_commands::resolve_at(FIRST_LEVEL, request) else { return Ok(()) };
    let request = match command.name {
        // These failed in that release and succeed now.
        "set" if has_vx_option(&request[3..]) => return Ok(()),
        "restore" | "restore-asking" if !request[3].starts_with(RDB_STRING) => return Ok(()),
        "bitfield" => Cow::Owned(saturate_negative_values(request)),
        name if name == "select" || command.is_write() => Cow::Borrowed(request),
        _ => return Ok(()),
    };
    let db = txn.db();
    match attempt(txn, |txn| talus_commands::run(txn, &request)) {
        Ok(_) if command.name == "flushdb" => txn.release_empty_spaces(|other| other == db),
        Ok(_) if command.name == "flushall" => txn.release_empty_spaces(|_| true),
        Ok(_) | Err(Error::Reply(_)) => {}
        Err(Error::TooMuch) => return Err(storage::Error::TooMuch),
        Err(Error::Fault(fault)) => return Err(fault),
    }
    Ok(())
}

fn has_vx_option(options: &[Bytes]) -> bool {
    let mut words = options.iter().map(|word| word.to_ascii_uppercase());
    while let Some(word) = words.next() {
        match &word[..] {
            b"VX" => return true,
            b"EX" | b"PX" | b"EXAT" | b"PXAT" => drop(words.next()),
            _ => {}
        }
    }
    false
}

/// With `OVERFLOW SAT`, that release set a signed field to its minimum for any lower value. `BITFIELD` now follows Redis,
/// which stores the maximum for values near `i64::MIN`.
fn saturate_negative_values(request: &[Bytes]) -> Vec<Bytes> {
    let (mut rewritten, mut saturates) = (request.to_vec(), false);
    for at in 2..request.len() {
        match &request[at..] {
            [word, mode, ..] if word.eq_ignore_ascii_case(b"OVERFLOW") => {
                saturates = mode.eq_ignore_ascii_case(b"SAT");
            }
            [word, field, _, value, ..] if saturates && word.eq_ignore_ascii_case(b"SET") => {
                if let [b'i' | b'I', bits @ ..] = &field[..]
                    && let (Some(bits @ 1..64), Some(value)) = (parse_i64(bits), parse_i64(value))
                {
                    rewritten[at + 3] = value.max(-1 << (bits - 1)).to_string().into();
                }
            }
            _ => {}
        }
    }
    rewritten
}
