//! The node's clock of the day, for what is shown to people and never replicated.

use resp::Reply;

pub use talus_base::clock::{unix_micros, unix_seconds};

/// TIME: seconds and microseconds since 1970.
pub fn time() -> Reply {
    let micros = unix_micros();
    let parts = [micros / 1_000_000, micros % 1_000_000];
    Reply::Array(parts.into_iter().map(|part| Reply::bulk(part.to_string())).collect())
}
