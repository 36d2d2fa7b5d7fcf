//! The errors that clients get from cross-shard transactions.

use resp::ReplyError;

/// A request that works only within one shard.
pub fn unsupported(what: &str) -> ReplyError {
    ReplyError::Raw(format!(
        "CROSSSLOT {what} is not supported across shards; give the keys the same {{hash tag}}"
    ))
}

/// A request that has exceeded the limit in `setting`.
pub fn exceeded(setting: &str, limit: u64) -> ReplyError {
    ReplyError::Raw(format!(
        "CROSSSLOT the cross-shard request exceeds {setting} ({limit}), and nothing was written; \
         raise the setting or give the keys the same {{hash tag}}"
    ))
}

/// A request that has waited too long for locks or for the end of a pause.
pub fn lock_timeout() -> ReplyError {
    let text = "the keys were not available within shards.lock_wait_ms, and nothing was written; \
                retry, and check that all shards have a quorum";
    ReplyError::Busy(text.into())
}

/// The primary's steps gave other replies at the decision than when they were prepared.
pub fn not_reproduced() -> ReplyError {
    let text = "ERR the cross-shard request did not reproduce its prepared result, and nothing was \
                written; please report this bug";
    ReplyError::Raw(text.into())
}

/// The outcome of `Prepare` is unknown. The error is definite, because `Decide` is never sent.
pub fn no_vote() -> ReplyError {
    ReplyError::ClusterDown("a shard of the transaction did not answer; nothing was written".into())
}

/// The outcome of `Decide` is unknown.
pub fn undecided() -> ReplyError {
    ReplyError::Uncertain("the transaction takes effect in all of its shards or in none")
}
