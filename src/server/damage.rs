//! Confines a storage fault to its replica if the cause is a damaged file. Any other fault stops the node.
//!
//! The damage is only recorded here, in the store. The node's control loops then take the replica out of service.

use std::cell::Cell;
use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use resp::ReplyError;
use storage::{Store, View};

use crate::Replica;
use talus_base::fault::fatal;
use talus_base::identity::LastFault;

const UNREADABLE: &str = "cannot read: the replica on this node is damaged; try again";

thread_local! {
    /// Whether this thread is inside [`guard`].
    static IS_GUARDED: Cell<bool> = const { Cell::new(false) };
}

/// Marks `store` as damaged, or stops the node if `fault` has another cause.
pub fn contain(store: &Store, fault: &dyn Display) {
    if !store.note_damage(fault) {
        fatal(fault)
    }
}

/// Stops the node because it cannot read state that it needs. Damage is recorded for the operator.
pub fn stop_node(replica: &Replica, fault: &dyn Display) -> ! {
    let cause = fault.to_string();
    if storage::is_damage(&cause) {
        fatal(&LastFault::record(&replica.state_dir(), &cause))
    }
    fatal(&cause)
}

/// The error of a read that found damage.
pub fn unreadable() -> ReplyError {
    ReplyError::ClusterDown(UNREADABLE.into())
}

pub(crate) fn is_unreadable(error: &ReplyError) -> bool {
    matches!(error, ReplyError::ClusterDown(text) if *text == UNREADABLE)
}

/// Passes on a result of `store`, and [contains](contain) its fault.
///
/// # Errors
/// [`unreadable`].
pub fn checked<T>(store: &Store, result: storage::Result<T>) -> Result<T, ReplyError> {
    result.map_err(|fault| {
        contain(store, &fault);
        unreadable()
    })
}

/// Contains a fault of the store behind `view`, and returns the error for the client.
pub(crate) fn of_view(view: &View<'_>, fault: &dyn Display) -> ReplyError {
    if view.note_damage(fault) { unreadable() } else { fatal(fault) }
}

/// The payload with which [`abandon`] unwinds.
struct Abandoned(String);

/// Runs a long read of `store`, which may be [abandoned](abandon).
pub(crate) fn guard<T>(
    store: &Store,
    read: impl FnOnce() -> Result<T, ReplyError>,
) -> Result<T, ReplyError> {
    let was_guarded = IS_GUARDED.replace(true);
    let outcome = catch_unwind(AssertUnwindSafe(read));
    IS_GUARDED.set(was_guarded);
    outcome.unwrap_or_else(|payload| match payload.downcast::<Abandoned>() {
        Ok(fault) => {
            contain(store, &fault.0);
            Err(unreadable())
        }
        Err(panic) => resume_unwind(panic),
    })
}

/// Ends the enclosing [`guard`], or stops the node if there is none. It unwinds because a reply that is partly sent
/// cannot become an error reply.
pub(crate) fn abandon(fault: &dyn Display) -> ! {
    if IS_GUARDED.get() {
        resume_unwind(Box::new(Abandoned(fault.to_string())))
    }
    fatal(fault)
}
