//! Up to which sizes values stay in Redis's small encodings, and what else follows from how it packs them.
//!
//! In Redis these are settings of each server. Here they are part of the replicated state, because the order
//! of elements, `OBJECT ENCODING`, the bytes of a HyperLogLog and what `XTRIM` leaves follow from them.

/// What has a limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Limit {
    /// Fields of a small hash.
    HashFields,
    /// Bytes of its fields and of their values.
    HashBytes,
    /// Elements of a small list; if below zero, its bytes: -1 is 4 KiB, -2 is 8, and so on to -5.
    ListSize,
    /// Members of a set of integers.
    Integers,
    /// Members of another small set.
    SetMembers,
    /// Bytes of its members.
    SetBytes,
    /// Members of a small sorted set.
    SortedSetMembers,
    /// Bytes of its members.
    SortedSetBytes,
    /// Bytes of a sparse HyperLogLog.
    Sparse,
    /// Entries of a node of a stream: those that go together where a stream is trimmed roughly.
    StreamNode,
}

/// The name that Redis has for a limit, the one that it had before, and its default.
type Setting = (&'static str, Option<&'static str>, i64);

impl Limit {
    /// All limits, in the order of their numbers.
    pub const ALL: [Self; 10] = [
        Self::HashFields,
        Self::HashBytes,
        Self::ListSize,
        Self::Integers,
        Self::SetMembers,
        Self::SetBytes,
        Self::SortedSetMembers,
        Self::SortedSetBytes,
        Self::Sparse,
        Self::StreamNode,
    ];

    const fn setting(self) -> Setting {
        match self {
            Self::HashFields => {
                ("hash-max-listpack-entries", Some("hash-max-ziplist-entries"), 512)
            }
            Self::HashBytes => ("hash-max-listpack-value", Some("hash-max-ziplist-value"), 64),
            Self::ListSize => ("list-max-listpack-size", Some("list-max-ziplist-size"), -2),
            Self::Integers => ("set-max-intset-entries", None, 512),
            Self::SetMembers => ("set-max-listpack-entries", None, 128),
            Self::SetBytes => ("set-max-listpack-value", None, 64),
            Self::SortedSetMembers => {
                ("zset-max-listpack-entries", Some("zset-max-ziplist-entries"), 128)
            }
            Self::SortedSetBytes => ("zset-max-listpack-value", Some("zset-max-ziplist-value"), 64),
            Self::Sparse => ("hll-sparse-max-bytes", None, 3000),
            Self::StreamNode => ("stream-node-max-entries", None, 100),
        }
    }

    /// The names that Redis has for it; the first one is today's.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        let (name, old_name, _) = self.setting();
        [Some(name), old_name].into_iter().flatten()
    }

    /// The limit that has this name, in any case of letters.
    pub fn named(name: &str) -> Option<Self> {
        let is_it = |limit: &Self| limit.names().any(|known| known.eq_ignore_ascii_case(name));
        Self::ALL.into_iter().find(is_it)
    }

    /// The values that it may have.
    pub fn range(self) -> std::ops::RangeInclusive<i64> {
        match self {
            Self::ListSize => i32::MIN.into()..=i32::MAX.into(),
            _ => 0..=i64::MAX,
        }
    }
}

/// No limit allows more elements than this: a small value is written as a whole.
const MOST: usize = 1 << 14;
/// Nor does any allow a longer element. The largest page then has about 2 GiB, which its offsets can address.
const ELEMENT_BYTES_MAX: usize = 64 << 10;
/// Bytes of a small list for which the limit of its elements is above zero.
const LIST_BYTES_MAX: usize = 8192;

/// No node of a stream has more entries: Redis ends one after 4 KiB, too.
const NODE_ENTRIES_MAX: u64 = 400;

/// The limits in force.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits([i64; Limit::ALL.len()]);

impl Default for Limits {
    fn default() -> Self {
        Self(Limit::ALL.map(|limit| limit.setting().2))
    }
}

impl Limits {
    /// What a limit is.
    pub fn get(&self, limit: Limit) -> i64 {
        self.0[limit as usize]
    }

    pub(crate) fn set(&mut self, limit: Limit, value: i64) {
        self.0[limit as usize] = value;
    }

    /// Whether a size is within a limit.
    pub fn allow(&self, limit: Limit, size: usize) -> bool {
        let most = match limit {
            Limit::HashBytes | Limit::SetBytes | Limit::SortedSetBytes => ELEMENT_BYTES_MAX,
            _ => MOST,
        };
        size <= most && size as i64 <= self.get(limit)
    }

    /// Whether a list of so many elements and bytes is small.
    pub(crate) fn allow_list(&self, len: usize, bytes: usize) -> bool {
        match self.get(Limit::ListSize) {
            0 => bytes <= LIST_BYTES_MAX && len <= 1,
            1.. => bytes <= LIST_BYTES_MAX && self.allow(Limit::ListSize, len),
            // Empty elements take no bytes.
            step => len <= MOST && bytes <= 2048 << (-step).min(5),
        }
    }

    /// How many entries of a stream make a node.
    pub fn stream_node(&self) -> u64 {
        match self.get(Limit::StreamNode).cast_unsigned() {
            0 => NODE_ENTRIES_MAX,
            entries => entries.min(NODE_ENTRIES_MAX),
        }
    }

    /// The values as they are written.
    pub(crate) fn values(&self) -> &[i64] {
        &self.0
    }

    /// Reads values; limits that came later are as they were before there was a choice.
    pub(crate) fn of(values: impl Iterator<Item = i64>) -> Self {
        let mut limits = Self::default();
        limits.0.iter_mut().zip(values).for_each(|(limit, value)| *limit = value);
        limits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_of_a_list_has_two_meanings() {
        let limits = |size| Limits::of([512, 64, size].into_iter());
        for (size, bytes) in [(-1, 4096), (-2, 8192), (-5, 65536), (-9, 65536)] {
            assert!(
                limits(size).allow_list(10_000, bytes) && !limits(size).allow_list(1, bytes + 1)
            );
        }
        assert!(!limits(-5).allow_list(MOST + 1, 0), "a page has a limit, too");
        assert!(limits(3).allow_list(3, 8192));
        assert!(!limits(3).allow_list(4, 10) && !limits(3).allow_list(1, 8193));
        assert!(limits(0).allow_list(1, 10) && !limits(0).allow_list(2, 10));
    }
}
