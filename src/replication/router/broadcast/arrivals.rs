//! Messages from other members, in the order in which they were published.
//!
//! When a stream breaks, another one follows, and the end of the first may still be on its way.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use raft::NodeId;
use tonic::Status;

/// A start of a member's process, and the number of a stream from it.
type Stream = (u64, u64);

/// The last stream from each member.
#[derive(Default)]
pub struct Arrivals {
    last: Mutex<BTreeMap<NodeId, Arc<Mutex<Stream>>>>,
}

impl Arrivals {
    /// Tells a message that came by a stream.
    ///
    /// # Errors
    /// When the member has begun another stream since.
    pub fn tell(&self, source: NodeId, stream: Stream, tell: impl FnOnce()) -> Result<(), Status> {
        let last = Arc::clone(self.last.lock().entry(source).or_default());
        // Held until it is told: no later stream overtakes this one.
        let mut last = last.lock();
        if stream < *last {
            return Err(Status::aborted("a newer stream has replaced this one"));
        }
        *last = stream;
        tell();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_comes_by_an_earlier_stream_is_too_late() {
        let arrivals = Arrivals::default();
        let comes = |source, stream| {
            let mut is_told = false;
            let taken = arrivals.tell(source, stream, || is_told = true);
            assert_eq!(taken.is_ok(), is_told);
            is_told
        };
        assert!(comes(1, (5, 1)) && comes(1, (5, 1)) && comes(1, (5, 2)) && !comes(1, (5, 1)));
        assert!(comes(1, (6, 1)), "after a restart");
        assert!(!comes(1, (5, 3)) && comes(2, (5, 1)));
    }
}
