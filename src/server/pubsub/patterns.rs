//! Which patterns match a channel.
//!
//! A pattern is found by what it begins with, up to its first sign that does not stand for itself. Those that begin
//! otherwise than the channel are not looked at.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

/// Patterns, each once.
#[derive(Default)]
pub struct Patterns {
    by_beginning: BTreeMap<Bytes, BTreeSet<Bytes>>,
    /// How many beginnings there are of each length.
    lengths: BTreeMap<usize, usize>,
}

impl Patterns {
    /// Adds one that is not there yet.
    pub fn add(&mut self, pattern: Bytes) {
        let beginning = pattern.slice(..beginning(&pattern));
        let alike = self.by_beginning.entry(beginning.clone()).or_default();
        if alike.is_empty() {
            *self.lengths.entry(beginning.len()).or_default() += 1;
        }
        alike.insert(pattern);
    }

    /// Removes one that is there.
    pub fn remove(&mut self, pattern: &[u8]) {
        let beginning = &pattern[..beginning(pattern)];
        let Some(alike) = self.by_beginning.get_mut(beginning) else { return };
        alike.remove(pattern);
        if !alike.is_empty() {
            return;
        }
        self.by_beginning.remove(beginning);
        if let Some(count) = self.lengths.get_mut(&beginning.len()) {
            *count -= 1;
            if *count == 0 {
                self.lengths.remove(&beginning.len());
            }
        }
    }

    /// Those that match a channel.
    pub fn matching(&self, channel: &[u8]) -> Vec<&Bytes> {
        self.candidates(channel).filter(|pattern| resp::glob(pattern, channel, false)).collect()
    }

    /// Those that begin as a channel does.
    pub fn candidates<'p>(&'p self, channel: &[u8]) -> impl Iterator<Item = &'p Bytes> {
        let beginnings = self.lengths.keys().map_while(|length| channel.get(..*length));
        beginnings.filter_map(|beginning| self.by_beginning.get(beginning)).flatten()
    }
}

/// How many bytes of a pattern stand for themselves before one does not.
fn beginning(pattern: &[u8]) -> usize {
    let stands_for_others = |byte: &u8| matches!(byte, b'*' | b'?' | b'[' | b'\\');
    pattern.iter().position(stands_for_others).unwrap_or(pattern.len())
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_set, vec};
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_patterns_that_may_match_are_looked_at() {
        let mut patterns = Patterns::default();
        for pattern in ["news.*", "news.?", "new*", "*", "old.*", "news.a", r"\news.a"] {
            patterns.add(pattern.into());
        }
        assert_eq!(
            patterns.matching(b"news.a"),
            ["*", r"\news.a", "new*", "news.*", "news.?", "news.a"]
        );
        let lengths = BTreeMap::from([(0, 1), (3, 1), (4, 1), (5, 1), (6, 1)]);
        assert_eq!(patterns.lengths, lengths);
        assert_eq!(patterns.matching(b""), ["*"]);
    }

    proptest! {
        #[test]
        fn what_matches_is_found(
            all in btree_set("[ab*?\\[\\]\\\\]{0,5}", 0..12),
            gone in vec(any::<prop::sample::Index>(), 0..6),
            channel in "[ab]{0,5}",
        ) {
            let mut patterns = Patterns::default();
            all.iter().for_each(|pattern| patterns.add(pattern.clone().into()));
            let mut left: Vec<&String> = all.iter().collect();
            for index in gone.iter().filter(|_| !all.is_empty()) {
                let pattern = all.iter().nth(index.index(all.len())).expect("it is one of them");
                patterns.remove(pattern.as_bytes());
                left.retain(|it| *it != pattern);
            }
            let mut found = patterns.matching(channel.as_bytes());
            found.sort();
            left.retain(|it| resp::glob(it.as_bytes(), channel.as_bytes(), false));
            prop_assert_eq!(found, left);
        }
    }
}
