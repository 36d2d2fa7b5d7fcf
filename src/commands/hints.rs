//! What a row says about a command besides its name, arity and keys: Redis's flags, groups and
//! ACL categories.
//!
//! Whether a command writes or only reads is not among them: that follows from the trait it
//! implements, so that a row cannot lie about it.

use super::Command;

/// The flags of a command that are written by hand, as a set of bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Hints(u32);

impl Hints {
    pub(super) const NONE: Self = Self(0);
    pub(super) const DENY_OOM: Self = Self(1);
    pub(super) const ADMIN: Self = Self(1 << 1);
    pub(super) const NO_SCRIPT: Self = Self(1 << 2);
    pub(super) const BLOCKING: Self = Self(1 << 3);
    pub(super) const LOADING: Self = Self(1 << 4);
    pub(super) const STALE: Self = Self(1 << 5);
    pub(super) const SKIP_SLOWLOG: Self = Self(1 << 6);
    pub(super) const ASKING: Self = Self(1 << 7);
    pub(super) const FAST: Self = Self(1 << 8);
    pub(super) const NO_AUTH: Self = Self(1 << 9);
    pub(super) const NO_ASYNC_LOADING: Self = Self(1 << 10);
    pub(super) const NO_MULTI: Self = Self(1 << 11);
    pub(super) const ALLOW_BUSY: Self = Self(1 << 12);
    pub(super) const INTERNAL: Self = Self(1 << 13);
    pub(super) const IMMEDIATE: Self = Self(1 << 14);
    pub(super) const MOVABLE_KEYS: Self = Self(1 << 15);
    pub(super) const PUB_SUB: Self = Self(1 << 16);
    pub(super) const SUBSCRIBERS: Self = Self(1 << 17);
    pub(super) const READ_BUDGET: Self = Self(1 << 23);
    pub(super) const SCRIPT: Self = Self(1 << 24);
    pub(super) const NO_DATA: Self = Self(1 << 25);
    pub(super) const NAMES_DATABASE: Self = Self(1 << 26);
    pub(super) const SKIP_MONITOR: Self = Self(1 << 27);

    /// In the order Redis prints them, after `write` and `readonly`.
    pub(super) const NAMES: [(Self, &'static str); 15] = [
        (Self::DENY_OOM, "denyoom"),
        (Self::ADMIN, "admin"),
        (Self::PUB_SUB, "pubsub"),
        (Self::NO_SCRIPT, "noscript"),
        (Self::BLOCKING, "blocking"),
        (Self::LOADING, "loading"),
        (Self::STALE, "stale"),
        (Self::SKIP_SLOWLOG, "skip_slowlog"),
        (Self::ASKING, "asking"),
        (Self::FAST, "fast"),
        (Self::NO_AUTH, "no_auth"),
        (Self::NO_ASYNC_LOADING, "no_async_loading"),
        (Self::NO_MULTI, "no_multi"),
        (Self::MOVABLE_KEYS, "movablekeys"),
        (Self::ALLOW_BUSY, "allow_busy"),
    ];

    /// Both sets together.
    pub(super) const fn with(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Whether all of `other` is in this set.
    pub const fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }
}

impl Command {
    /// Hides the command from MONITOR, although it is not in `@admin`.
    pub(crate) const fn skips_monitor(self) -> Self {
        self.hint(Hints::SKIP_MONITOR)
    }

    /// Whether MONITOR shows the command.
    #[doc(hidden)]
    pub fn is_monitored(&self) -> bool {
        !self.hints.contains(Hints::SKIP_MONITOR)
            && !self.categories().any(|category| category == Category::Admin)
    }
}

/// The chapter of Redis's documentation a command is in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Group {
    /// Operations on strings.
    String,
    /// Operations on single bits of strings.
    Bitmap,
    /// Operations on hashes.
    Hash,
    /// Operations on lists.
    List,
    /// Operations on sets.
    Set,
    /// Operations on sorted sets.
    SortedSet,
    /// Operations on sorted sets of places.
    Geo,
    /// Estimates of how many different elements there are.
    HyperLogLog,
    /// Operations on streams.
    Stream,
    /// Operations on JSON documents.
    Json,
    /// Operations on Bloom filters.
    Bloom,
    /// Operations on count-min sketches.
    CountMin,
    /// Operations on keys, whatever they hold.
    Generic,
    /// SUBSCRIBE, PUBLISH and what belongs to them.
    PubSub,
    /// MULTI and what belongs to it.
    Transactions,
    /// Scripts and functions.
    Scripting,
    /// What concerns one connection.
    Connection,
    /// What concerns the node.
    Server,
    /// What concerns the cluster.
    Cluster,
    /// Operations on cuckoo filters.
    Cuckoo,
    /// Operations on top-k sketches.
    TopK,
    /// Operations on t-digests.
    TDigest,
}

impl Group {
    /// The name `COMMAND DOCS` prints.
    pub const fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::Bitmap => "bitmap",
            Self::Hash => "hash",
            Self::List => "list",
            Self::Set => "set",
            Self::SortedSet => "sorted-set",
            Self::Geo => "geo",
            Self::HyperLogLog => "hyperloglog",
            Self::Stream => "stream",
            Self::Json => "json",
            Self::Bloom => "bf",
            Self::CountMin => "cms",
            Self::Cuckoo => "cf",
            Self::TopK => "topk",
            Self::TDigest => "tdigest",
            Self::Generic => "generic",
            Self::PubSub => "pubsub",
            Self::Transactions => "transactions",
            Self::Scripting => "scripting",
            Self::Connection => "connection",
            Self::Server => "server",
            Self::Cluster => "cluster",
        }
    }

    /// The ACL category its commands belong to unless their row says otherwise.
    pub(super) const fn category(self) -> Option<Category> {
        match self {
            Self::String => Some(Category::String),
            Self::Bitmap => Some(Category::Bitmap),
            Self::Hash => Some(Category::Hash),
            Self::List => Some(Category::List),
            Self::Set => Some(Category::Set),
            Self::SortedSet => Some(Category::SortedSet),
            Self::Geo => Some(Category::Geo),
            Self::HyperLogLog => Some(Category::HyperLogLog),
            Self::Stream => Some(Category::Stream),
            Self::Json => Some(Category::Json),
            Self::Bloom => Some(Category::Bloom),
            Self::CountMin => Some(Category::CountMin),
            Self::Cuckoo => Some(Category::Cuckoo),
            Self::TopK => Some(Category::TopK),
            Self::TDigest => Some(Category::TDigest),
            Self::Generic => Some(Category::Keyspace),
            Self::Transactions => Some(Category::Transaction),
            Self::Scripting => Some(Category::Scripting),
            Self::Connection => Some(Category::Connection),
            // That of pub/sub follows from the flag.
            Self::PubSub | Self::Server | Self::Cluster => None,
        }
    }
}

/// An ACL category, in the order Redis prints them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Category {
    /// Works on keys, whatever they hold.
    Keyspace,
    /// Reads data.
    Read,
    /// Changes data.
    Write,
    /// Works on sets.
    Set,
    /// Works on sorted sets.
    SortedSet,
    /// Works on lists.
    List,
    /// Works on hashes.
    Hash,
    /// Works on strings.
    String,
    /// Works on bits of strings.
    Bitmap,
    /// Works on HyperLogLogs.
    HyperLogLog,
    /// Works on places.
    Geo,
    /// Works on streams.
    Stream,
    /// Subscribes or publishes.
    PubSub,
    /// For administrators.
    Admin,
    /// Constant or logarithmic time.
    Fast,
    /// Everything that is not fast.
    Slow,
    /// May block the connection.
    Blocking,
    /// Not for applications.
    Dangerous,
    /// Concerns the connection.
    Connection,
    /// Concerns transactions.
    Transaction,
    /// Runs or manages scripts.
    Scripting,
    /// Works on JSON documents.
    Json,
    /// Works on Bloom filters.
    Bloom,
    /// Works on count-min sketches.
    CountMin,
    /// Works on cuckoo filters.
    Cuckoo,
    /// Works on top-k sketches.
    TopK,
    /// Works on t-digests.
    TDigest,
}

impl Category {
    /// Every category that has commands.
    pub const SUPPORTED: &[Self] = &[
        Self::Keyspace,
        Self::Read,
        Self::Write,
        Self::Set,
        Self::SortedSet,
        Self::List,
        Self::Hash,
        Self::String,
        Self::Bitmap,
        Self::HyperLogLog,
        Self::Geo,
        Self::Stream,
        Self::PubSub,
        Self::Admin,
        Self::Fast,
        Self::Slow,
        Self::Blocking,
        Self::Dangerous,
        Self::Connection,
        Self::Transaction,
        Self::Scripting,
        Self::Json,
        Self::Bloom,
        Self::CountMin,
        Self::Cuckoo,
        Self::TopK,
        Self::TDigest,
    ];

    /// The categories of feature level 4. The length is part of the released API; see [`Self::SUPPORTED`].
    pub const ALL: [Self; 24] = *Self::SUPPORTED.first_chunk().expect("the list only grows");

    /// Its name, without the `@`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Keyspace => "keyspace",
            Self::Read => "read",
            Self::Write => "write",
            Self::Set => "set",
            Self::SortedSet => "sortedset",
            Self::List => "list",
            Self::Hash => "hash",
            Self::String => "string",
            Self::Bitmap => "bitmap",
            Self::HyperLogLog => "hyperloglog",
            Self::Geo => "geo",
            Self::Stream => "stream",
            Self::PubSub => "pubsub",
            Self::Admin => "admin",
            Self::Fast => "fast",
            Self::Slow => "slow",
            Self::Blocking => "blocking",
            Self::Dangerous => "dangerous",
            Self::Connection => "connection",
            Self::Transaction => "transaction",
            Self::Scripting => "scripting",
            Self::Json => "json",
            Self::Bloom => "bloom",
            Self::CountMin => "cms",
            Self::Cuckoo => "cuckoo",
            Self::TopK => "topk",
            Self::TDigest => "tdigest",
        }
    }
}
