//! Work on the store that takes long.

use std::sync::Arc;

use resp::ReplyError;
use storage::Store;

/// Runs it on a thread of its own. Fails if the store is damaged.
pub async fn with_store<T, F>(store: Arc<Store>, run: F) -> Result<T, ReplyError>
where
    T: Send + 'static,
    F: FnOnce(&Store) -> storage::Result<T> + Send + 'static,
{
    match tokio::task::spawn_blocking(move || crate::damage::checked(&store, run(&store))).await {
        Ok(result) => result,
        Err(panicked) => std::panic::resume_unwind(panicked.into_panic()),
    }
}
