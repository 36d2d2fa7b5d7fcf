//! Backpressure: a connection waits while its shard's outbox is full, and reads no requests meanwhile.

use std::sync::Arc;

use raft::Wait;
use resp::ReplyError;
use tokio::sync::{Mutex, Notify};

use super::Router;

/// The connections that wait for one outbox.
#[derive(Default)]
pub(super) struct Admission {
    /// Admits them in order of arrival. Each of them holds a clone.
    queue: Arc<Mutex<()>>,
    freed: Notify,
}

impl Admission {
    /// The outbox may have shrunk.
    pub fn wake(&self) {
        self.freed.notify_one();
    }
}

#[doc(hidden)]
impl Router {
    /// Whether [`admit`](Self::admit) would return at once.
    pub fn has_capacity(&self) -> bool {
        Arc::strong_count(&self.inner.admission.queue) == 1 && !self.is_full()
    }

    /// Waits until a client's writes may be [submitted](Self::submit).
    ///
    /// # Errors
    /// `BUSY` if the outbox stays full for as long as a write may take.
    pub async fn admit(&self) -> Result<(), ReplyError> {
        if self.has_capacity() { Ok(()) } else { Box::pin(self.await_capacity()).await }
    }

    async fn await_capacity(&self) -> Result<(), ReplyError> {
        let (context, admission) = (&self.inner.context, &self.inner.admission);
        let admitted = async {
            let _turn = Arc::clone(&admission.queue).lock_owned().await;
            while self.is_full() {
                admission.freed.notified().await;
            }
        };
        let timeout = self.inner.limits.timeout;
        let deadline = context.system.progress().deadline(Wait::Write(context.shard), timeout);
        let text = "BUSY too many writes are waiting for the log; retry later or raise limits.pending_bytes_max";
        deadline.run(admitted).await.ok_or_else(|| ReplyError::Raw(text.into()))
    }

    fn is_full(&self) -> bool {
        self.waiting_bytes() >= self.inner.limits.waiting_bytes_max
    }
}
