//! Estimates that were made lately. Redis keeps one with the value; here a read writes nothing.
//!
//! One is used only for the very bytes from which it was made, so no answer depends on what is here.

use parking_lot::Mutex;
use resp::ReplyError;

/// With values of 12 KB, these take 3 MB.
const PLACES: usize = 256;
/// Longer values are not kept.
const BYTES_MAX: usize = 16 << 10;

static RECENT: [Mutex<(Vec<u8>, i64)>; PLACES] = [const { Mutex::new((Vec::new(), 0)) }; PLACES];

/// The estimate of what is under a key, which is not empty: by `make`, unless it is known.
pub fn estimate(
    key: &[u8],
    value: &[u8],
    make: impl FnOnce() -> Result<i64, ReplyError>,
) -> Result<i64, ReplyError> {
    let place = RECENT[crc32fast::hash(key) as usize % PLACES].try_lock();
    let Some(mut recent) = place.filter(|_| value.len() <= BYTES_MAX) else { return make() };
    if recent.0 != value {
        recent.1 = make()?;
        value.clone_into(&mut recent.0);
    }
    Ok(recent.1)
}
