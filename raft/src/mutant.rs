//! Known bugs, so that the harness in `jepsen/` can show that it finds them.
//!
//! A build with the feature `mutants` has one of them, which the variable `TALUS_MUTANT` names.
//! Every other build has none: [`Mutant::is_on`] is false there at compile time.

macro_rules! mutants {
    ($($(#[$doc:meta])* $variant:ident = $name:literal,)*) => {
        /// A bug that others have shipped.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Mutant {
            $($(#[$doc])* $variant,)*
        }

        #[cfg(feature = "mutants")]
        const ALL: &[(&str, Mutant)] = &[$(($name, Mutant::$variant),)*];
    };
}

mutants! {
    /// A write is acknowledged before it is durable: the log is written and never synced.
    AckBeforeFsync = "ack-before-fsync",
    /// An fsync that failed is taken for one that did not.
    FsyncErrorIgnored = "fsync-error-ignored",
    /// The leader acknowledges what is in its own log only.
    AckBeforeCommit = "ack-before-commit",
    /// Every node answers reads from what it has applied.
    NoReadBarrier = "no-read-barrier",
    /// Whoever leads, or believes so, answers reads without asking anybody.
    LongLease = "long-lease",
    /// Who has just been elected answers reads from what it has applied, which may be less than what
    /// the leader before it had acknowledged.
    NoTermGate = "no-term-gate",
    /// A node that has lost its data and joins again is taken for the voter it was, and nobody asks
    /// whether it knows what that has promised.
    WipedNodeKeepsItsId = "wiped-node-keeps-its-id",
    /// An entry of the log counts even if its checksum does not fit.
    TornTailKept = "torn-tail-kept",
    /// A vote is kept in memory only.
    VoteNotPersisted = "vote-not-persisted",
    /// The last entries are applied once more after a restart.
    ApplyTwiceAfterRestart = "apply-twice-after-restart",
    /// One entry in a hundred is not applied, another one on each node.
    SkipOneApply = "skip-one-apply",
    /// EXEC is two entries of the log.
    TransactionAsTwoEntries = "transaction-as-two-entries",
    /// WATCH is forgotten.
    WatchIgnored = "watch-ignored",
    /// A batch that is sent again is applied again.
    ForwardWithoutDedup = "forward-without-dedup",
    /// An unknown outcome is reported as a definite failure.
    WrongErrorClass = "wrong-error-class",
    /// What the last entry of a snapshot wrote is not in it.
    SnapshotWithoutLastEntry = "snapshot-without-last-entry",
    /// No key in a snapshot expires.
    SnapshotWithoutDeadlines = "snapshot-without-deadlines",
    /// Each node decides by its own clock whether a key has expired.
    LocalClockExpiry = "local-clock-expiry",
    /// A leader keeps its lease when it hands over.
    LeaseNotRevoked = "lease-not-revoked",
    /// A lease lasts a hundred times as long as the promise of those who granted it.
    LeaseOutlivesPromise = "lease-outlives-promise",
    /// A bounded read takes a state of any age.
    BoundIgnored = "bound-ignored",
    /// A read at the level `session` does not wait for what a token stands for.
    TokenIgnored = "token-ignored",
    /// A numbered write of a client that is sent again is applied again.
    RetryWithoutDedup = "retry-without-dedup",
    /// A shard that has split knows no batch again that is sent once more.
    RetryAgainAfterSplit = "retry-again-after-split",
    /// A child does not know which numbered writes its parent has applied.
    RetryAgainInChild = "retry-again-in-child",
    /// A child begins without the last write of its parent.
    ChildOfOlderState = "child-of-older-state",
    /// A split that is applied again after a restart makes its child anew.
    SplitOverLivingChild = "split-over-living-child",
    /// A replica that is damaged at startup begins empty under its old member ID, without its vote and its log.
    DamagedReplicaKeepsItsId = "damaged-replica-keeps-its-id",
    /// A parent goes on serving the slots of its child.
    TwoShardsServeOneSlot = "two-shards-serve-one-slot",
    /// A recovery drops the entries that the survivor has logged but not applied.
    RecoverySkipsLogTail = "recovery-skips-log-tail",
    /// A recovery neither expels nor removes the lost nodes.
    RecoveryWithoutFence = "recovery-without-fence",
    /// Automatic repair removes the voters of a lost node without replacing them.
    RepairOnlyRemoves = "repair-only-removes",
    /// A vote check accepts a leader's index without a majority that has its vote.
    VoteCheckWithoutMajority = "vote-check-without-majority",
    /// A transaction takes a key that another one has locked.
    PrepareIgnoresLocks = "prepare-ignores-locks",
    /// A single-shard write changes a locked key.
    WriteIgnoresLocks = "write-ignores-locks",
    /// A linearizable read does not wait for a lock.
    ReadIgnoresLocks = "read-ignores-locks",
    /// A coordinator commits although a participant has refused its part.
    DecideWithoutAllVotes = "decide-without-all-votes",
    /// A primary decides a transaction whose intent it has aborted.
    RoundNotChecked = "round-not-checked",
    /// A primary accepts a transaction that it has reported as aborted.
    ResolveWithoutFence = "resolve-without-fence",
    /// A participant aborts an old intent without asking the primary.
    UnlockOnTimeout = "unlock-on-timeout",
    /// A coordinator aborts the participants when the decision is unknown.
    AbortAfterDecide = "abort-after-decide",
    /// A coordinator retries a request whose decision is unknown.
    LostDecisionRetried = "lost-decision-retried",
    /// A commit record is deleted before all participants have committed.
    RecordForgottenEarly = "record-forgotten-early",
    /// A transaction keeps its locks while it waits for an older one.
    YoungerWaits = "younger-waits",
    /// The locks of a dead coordinator are never released.
    IntentsNeverResolved = "intents-never-resolved",
    /// Locking leaves a key in the expiry index, and the sweep removes it.
    LockedKeyExpires = "locked-key-expires",
    /// A commit runs its steps at the current log time instead of the prepared one.
    CommitAtCurrentTime = "commit-at-current-time",
    /// A shard splits while it has intents.
    SplitUnderLocks = "split-under-locks",
    /// A write is applied ahead of an earlier one that has met a lock.
    PipelineOvertakesLock = "pipeline-overtakes-lock",
    /// A backup or export does not wait for prepared transactions.
    CopyWithoutDrain = "copy-without-drain",
    /// A backup or export uses a checkpoint that was taken after its pause ended.
    CopyAfterPauseEnded = "copy-after-pause-ended",
    /// A restore includes a transaction message without the entries that it depends on.
    RestoreIgnoresDependencies = "restore-ignores-dependencies",
}

impl Mutant {
    /// Whether this process has the bug.
    #[cfg(not(feature = "mutants"))]
    #[inline(always)]
    pub const fn is_on(self) -> bool {
        false
    }

    /// Whether this process has the bug.
    #[cfg(feature = "mutants")]
    pub fn is_on(self) -> bool {
        chosen() == Some(self)
    }
}

/// The bug that `TALUS_MUTANT` asks for.
///
/// # Panics
/// When there is none of that name.
#[cfg(feature = "mutants")]
fn chosen() -> Option<Mutant> {
    static CHOSEN: std::sync::OnceLock<Option<Mutant>> = std::sync::OnceLock::new();
    *CHOSEN.get_or_init(|| {
        let wanted = std::env::var("TALUS_MUTANT").ok()?;
        let known = ALL.iter().find(|(name, _)| *name == wanted);
        let (name, mutant) = known.unwrap_or_else(|| panic!("no mutant is called {wanted:?}"));
        tracing::warn!(name, "this process is broken on purpose");
        Some(*mutant)
    })
}
