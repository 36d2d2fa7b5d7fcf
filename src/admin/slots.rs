//! Enforces `admin.connections_max`. At the limit, a new connection replaces the one that has waited longest
//! for its client: for a TLS handshake, a complete request, or the reading of a response.
//!
//! Invariants
//! * A connection is not evicted while its request is being handled, and an evicted one starts no request.
//! * Sending a request byte by byte does not protect a connection.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::channel::oneshot;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// The time a client has to send a request, so that the connections of a burst do not evict each other.
const GRACE: Duration = Duration::from_millis(250);

/// The open connections of one listener.
pub struct Slots {
    max: usize,
    state: Mutex<State>,
    released: Notify,
}

#[derive(Default)]
struct State {
    open: BTreeMap<u64, Occupant>,
    next_id: u64,
    has_waiter: bool,
}

struct Occupant {
    address: SocketAddr,
    /// HTTP/2 allows more than one.
    requests: usize,
    idle_since: Instant,
    _evict_on_drop: oneshot::Sender<()>,
}

/// Identifies a connection to its requests.
#[derive(Clone)]
pub struct Slot {
    slots: Arc<Slots>,
    id: u64,
    pub address: SocketAddr,
}

/// Holds a slot until it is dropped or evicted.
pub struct Lease {
    pub slot: Slot,
    /// Ready from the eviction on.
    pub evicted: oneshot::Receiver<()>,
}

/// Protects a connection from eviction.
pub struct Busy(Slot);

impl Slots {
    pub fn new(max: usize) -> Arc<Self> {
        Arc::new(Self { max, state: Mutex::default(), released: Notify::new() })
    }

    /// Waits for a free or evictable slot. Only the accept loop calls this.
    pub async fn acquire(self: &Arc<Self>, address: SocketAddr) -> Lease {
        while let Err(retry) = self.make_space() {
            let _ = timeout_at(retry, self.released.notified()).await;
        }
        let (_evict_on_drop, evicted) = oneshot::channel();
        let occupant =
            Occupant { address, requests: 0, idle_since: Instant::now(), _evict_on_drop };
        let mut state = self.state.lock();
        let id = state.next_id;
        (state.next_id, state.has_waiter) = (id + 1, false);
        state.open.insert(id, occupant);
        Lease { slot: Slot { slots: Arc::clone(self), id, address }, evicted }
    }

    /// Ensures that a slot is free, or returns when to try again.
    fn make_space(&self) -> Result<(), Instant> {
        let (mut state, now) = (self.state.lock(), Instant::now());
        if state.open.len() < self.max {
            return Ok(());
        }
        state.has_waiter = true;
        let idle = state.open.iter().filter(|(_, it)| it.requests == 0);
        match idle.map(|(id, it)| (it.idle_since + GRACE, *id, it.address.ip())).min() {
            Some((due, ..)) if due > now => Err(due),
            Some((_, id, client)) => {
                state.open.remove(&id);
                // Without the port, so that the log can count repetitions.
                tracing::warn!(%client, "admin.connections_max reached: closed an idle HTTP connection");
                Ok(())
            }
            None => {
                tracing::warn!("admin.connections_max reached: all HTTP connections are busy");
                Err(now + GRACE)
            }
        }
    }
}

impl Slot {
    /// Returns `None` if the connection was evicted.
    pub fn begin_request(&self) -> Option<Busy> {
        self.slots.state.lock().open.get_mut(&self.id)?.requests += 1;
        Some(Busy(self.clone()))
    }

    /// Whether a new connection is waiting for a slot.
    pub fn is_contended(&self) -> bool {
        self.slots.state.lock().has_waiter
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        if let Some(occupant) = self.0.slots.state.lock().open.get_mut(&self.0.id) {
            occupant.requests -= 1;
            occupant.idle_since = Instant::now();
        }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.slot.slots.state.lock().open.remove(&self.slot.id);
        self.slot.slots.released.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_longest_idle_connection_is_evicted_and_a_busy_one_is_not() {
        let (slots, address) = (Slots::new(3), ([127, 0, 0, 1], 1).into());
        let mut leases = vec![slots.acquire(address).await];
        let _busy = leases[0].slot.begin_request();
        for _ in 0..3 {
            leases.push(slots.acquire(address).await);
        }
        let busy = Vec::from_iter(leases.iter().map(|it| it.slot.begin_request()));
        assert_eq!(Vec::from_iter(busy.iter().map(Option::is_some)), [true, false, true, true]);
        assert!(leases[1].evicted.try_recv().is_err());

        let mut next = std::pin::pin!(slots.acquire(address));
        assert!(futures::poll!(&mut next).is_pending() && leases[0].slot.is_contended());
        leases.pop();
        assert!(!next.await.slot.is_contended());
    }
}
