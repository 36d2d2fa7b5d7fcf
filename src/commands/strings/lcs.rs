//! LCS: the longest common subsequence of two values.
//!
//! The usual table of lengths, filled row by row and walked back from its end. Of the lengths only the
//! last row is kept, and one bit for each pair of positions: which way back leads to them. So the
//! most that any two values take is 16 MB, where the whole table would take 512.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{STRING_BYTES_MAX, View};

use crate::{Args, Parse, Read, Result};

/// What it costs to compare one byte with one other, in [`storage::Steps`].
const CELL_STEPS: u64 = 8;

/// LCS key1 key2 [LEN] [IDX] [MINMATCHLEN len] [WITHMATCHLEN]
pub(super) struct Lcs {
    keys: [Bytes; 2],
    /// Redis looks at them after the keys.
    options: Result<Options, ReplyError>,
}

#[derive(Clone)]
struct Options {
    wants: Wants,
    length_min: u64,
    with_lengths: bool,
}

#[derive(Clone, Copy)]
enum Wants {
    Text,
    Length,
    Matches,
}

impl Parse for Lcs {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { keys: [args.bytes()?, args.bytes()?], options: args.rest_by(Options::parse) })
    }
}

impl Options {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (mut length, mut matches, mut with_lengths, mut length_min) = (false, false, false, 0);
        while !args.is_empty() {
            if args.keyword("IDX") {
                matches = true;
            } else if args.keyword("LEN") {
                length = true;
            } else if args.keyword("WITHMATCHLEN") {
                with_lengths = true;
            } else if args.keyword_with_value("MINMATCHLEN") {
                length_min = u64::try_from(args.integer()?).unwrap_or(0);
            } else {
                return Err(ReplyError::Syntax);
            }
        }
        let wants = match (length, matches) {
            (true, true) => return Err(ReplyError::LcsLengthAndIndexes),
            (true, false) => Wants::Length,
            (false, true) => Wants::Matches,
            (false, false) => Wants::Text,
        };
        Ok(Self { wants, length_min, with_lengths })
    }
}

impl Read for Lcs {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let (a, b) = (text(view, &self.keys[0])?, text(view, &self.keys[1])?);
        let options = self.options.clone()?;
        if view.steps().is_calibrated() {
            Table::check_size(&a, &b)?;
        }
        let cells = a.len() as u64 * b.len() as u64;
        view.steps().spend(CELL_STEPS * cells)?;
        view.steps().reserve(cells / 8)?;
        let table = Table::fill(&a, &b)?;
        Ok(match options.wants {
            Wants::Length => Reply::count(table.length()),
            Wants::Text => Reply::bulk(table.subsequence()),
            Wants::Matches => options.matches(&table),
        })
    }
}

impl Options {
    fn matches(&self, table: &Table<'_>) -> Reply {
        let matches = table.matches().into_iter().filter(|it| it.length as u64 >= self.length_min);
        let matches = matches.map(|it| it.reply(self.with_lengths)).collect();
        Reply::Map(vec![
            (Reply::bulk("matches"), Reply::Array(matches)),
            (Reply::bulk("len"), Reply::count(table.length())),
        ])
    }
}

fn text(view: &View<'_>, key: &[u8]) -> Result<Bytes> {
    match view.string(key) {
        Err(storage::Error::WrongType) => Err(ReplyError::LcsNotStrings.into()),
        value => Ok(value?.unwrap_or_default()),
    }
}

/// What is known of the longest common subsequences of all pairs of prefixes.
struct Table<'a> {
    a: &'a [u8],
    b: &'a [u8],
    /// That of both values.
    length: u32,
    /// A bit for each pair of prefixes that end differently: whether the longest one is found only
    /// without the last byte of `a`.
    turns: Vec<u64>,
}

/// A stretch both values have, in both.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Match {
    a: usize,
    b: usize,
    length: usize,
}

impl Match {
    fn reply(self, with_length: bool) -> Reply {
        let stretch = |from: usize| {
            Reply::Array(vec![Reply::count(from), Reply::count(from + self.length - 1)])
        };
        let mut parts = vec![stretch(self.a), stretch(self.b)];
        if with_length {
            parts.push(Reply::count(self.length));
        }
        Reply::Array(parts)
    }
}

impl<'a> Table<'a> {
    /// Refuses what Redis refuses: a table whose lengths would not fit into a string.
    fn check_size(a: &[u8], b: &[u8]) -> Result<(), ReplyError> {
        let cells = (a.len() + 1).checked_mul(b.len() + 1).ok_or(ReplyError::LcsTooLarge)?;
        if cells as u64 > STRING_BYTES_MAX / 4 {
            return Err(ReplyError::LcsTooLarge);
        }
        Ok(())
    }

    fn fill(a: &'a [u8], b: &'a [u8]) -> Result<Self, ReplyError> {
        Self::check_size(a, b)?;
        let turns = vec![0; (a.len() * b.len()).div_ceil(64)];
        let mut table = Self { a, b, length: 0, turns };
        // A row for each byte of the longer value, so that it is short.
        table.length = match a.len() >= b.len() {
            true => fill_rows(a, b, |i, j, above, left| table.turn(i, j, above > left)),
            false => fill_rows(b, a, |j, i, above, left| table.turn(i, j, left > above)),
        };
        Ok(table)
    }

    fn turn(&mut self, i: usize, j: usize, turns: bool) {
        let at = i * self.b.len() + j;
        self.turns[at / 64] |= u64::from(turns) << (at % 64);
    }

    fn turns(&self, i: usize, j: usize) -> bool {
        let at = i * self.b.len() + j;
        self.turns[at / 64] >> (at % 64) & 1 == 1
    }

    fn length(&self) -> u32 {
        self.length
    }

    /// The positions of the bytes in common, from the last to the first. Of two ways that are as
    /// long, the one that goes on in `a` is taken, as in Redis.
    fn common(&self) -> Vec<(usize, usize)> {
        let (mut i, mut j) = (self.a.len(), self.b.len());
        let mut common = Vec::new();
        while i > 0 && j > 0 {
            if self.a[i - 1] == self.b[j - 1] {
                (i, j) = (i - 1, j - 1);
                common.push((i, j));
            } else if self.turns(i - 1, j - 1) {
                i -= 1;
            } else {
                j -= 1;
            }
        }
        common
    }

    fn subsequence(&self) -> Vec<u8> {
        self.common().into_iter().rev().map(|(i, _)| self.a[i]).collect()
    }

    /// The bytes in common as stretches without gaps, the last first.
    fn matches(&self) -> Vec<Match> {
        let mut matches: Vec<Match> = Vec::new();
        for (a, b) in self.common() {
            match matches.last_mut() {
                Some(last) if last.a == a + 1 && last.b == b + 1 => {
                    *last = Match { a, b, length: last.length + 1 };
                }
                _ => matches.push(Match { a, b, length: 1 }),
            }
        }
        matches
    }
}

/// The length of the longest common subsequence. Where two bytes differ, `differ` hears which, and
/// the lengths without the one of `long` and without the one of `short`.
fn fill_rows(long: &[u8], short: &[u8], mut differ: impl FnMut(usize, usize, u32, u32)) -> u32 {
    let mut row = vec![0; short.len() + 1];
    for (i, x) in long.iter().enumerate() {
        let mut before_both = 0;
        for (j, y) in short.iter().enumerate() {
            let (above, left) = (row[j + 1], row[j]);
            row[j + 1] = if x == y {
                before_both + 1
            } else {
                differ(i, j, above, left);
                above.max(left)
            };
            before_both = above;
        }
    }
    row[short.len()]
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{Match, Table};

    #[test]
    fn the_example_of_redis() {
        let table = Table::fill(b"ohmytext", b"mynewtext").unwrap();
        assert_eq!(table.subsequence(), b"mytext");
        assert_eq!(table.length(), 6);
        assert_eq!(
            table.matches(),
            [Match { a: 4, b: 5, length: 4 }, Match { a: 2, b: 0, length: 2 }]
        );
    }

    #[test]
    fn a_table_too_large_is_refused() {
        let long = vec![0; 1 << 16];
        assert!(Table::fill(&long, &long).is_err());
    }
    /// The whole table, and the way back as Redis takes it.
    fn in_full(a: &[u8], b: &[u8]) -> Vec<(usize, usize)> {
        let mut lengths = vec![vec![0_u32; b.len() + 1]; a.len() + 1];
        for (i, j) in (0..a.len()).flat_map(|i| (0..b.len()).map(move |j| (i, j))) {
            lengths[i + 1][j + 1] = match a[i] == b[j] {
                true => lengths[i][j] + 1,
                false => lengths[i][j + 1].max(lengths[i + 1][j]),
            };
        }
        let (mut i, mut j, mut common) = (a.len(), b.len(), Vec::new());
        while i > 0 && j > 0 {
            if a[i - 1] == b[j - 1] {
                (i, j) = (i - 1, j - 1);
                common.push((i, j));
            } else if lengths[i - 1][j] > lengths[i][j - 1] {
                i -= 1;
            } else {
                j -= 1;
            }
        }
        common
    }

    proptest! {
        #[test]
        fn a_bit_for_each_pair_is_enough(a in "[a-d]{0,40}", b in "[a-d]{0,40}") {
            let table = Table::fill(a.as_bytes(), b.as_bytes()).unwrap();
            let expected = in_full(a.as_bytes(), b.as_bytes());
            prop_assert_eq!(table.length() as usize, expected.len());
            prop_assert_eq!(table.common(), expected);
        }
    }
}
