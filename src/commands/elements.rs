//! What commands on several kinds of collections have in common: elements by their indexes, going through
//! them with a cursor, and choosing some of them at random.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
// The trait alone: the generator is the store's.
use rand::{Rng as _, SeedableRng as _};
use resp::{Reply, ReplyError, glob};
use storage::{Steps, TxnRng, View};

use super::errors::refuse;
use super::keys::{SCAN_COUNT, cursor};
use super::strings::clamped;
use super::{Args, Result};

/// Key, cursor and options of HSCAN, SSCAN, ZSCAN.
pub(super) struct ElementScan {
    pub key: Bytes,
    pub cursor: u64,
    /// Redis looks at them after the key: what is wrong with them is said only if that is there.
    options: Result<ScanOptions, ReplyError>,
}

/// What is to be returned of the elements.
#[derive(Clone)]
pub(super) struct ScanOptions {
    /// How many elements to look at.
    pub count: usize,
    pub without_values: bool,
    pattern: Option<Bytes>,
}

impl ElementScan {
    /// Reads the arguments; `names_only` is the option that omits values or scores, if there is one.
    pub fn parse(args: &mut Args<'_>, names_only: Option<&str>) -> Result<Self, ReplyError> {
        let key = args.bytes()?;
        let cursor = cursor(args.next()?).ok_or(ReplyError::InvalidCursor)?;
        let options = ScanOptions::parse(args, names_only);
        args.rest();
        Ok(Self { key, cursor, options })
    }

    /// The options, once it is known that there is something to scan.
    pub fn options(&self) -> Result<&ScanOptions, ReplyError> {
        self.options.as_ref().map_err(Clone::clone)
    }

    /// The answer: where to go on, and what was found.
    pub fn reply(next: u64, found: Vec<Reply>) -> Reply {
        Reply::Array(vec![Reply::bulk(next.to_string()), Reply::Array(found)])
    }
}

impl ScanOptions {
    fn parse(args: &mut Args<'_>, names_only: Option<&str>) -> Result<Self, ReplyError> {
        let mut options = Self { count: SCAN_COUNT, without_values: false, pattern: None };
        while !args.is_empty() {
            if args.keyword_with_value("MATCH") {
                options.pattern = Some(args.bytes()?);
            } else if args.keyword_with_value("COUNT") {
                let count = usize::try_from(args.integer()?).ok().filter(|&count| count > 0);
                options.count = count.ok_or(ReplyError::Syntax)?;
            } else if names_only.is_some_and(|word| args.keyword(word)) {
                options.without_values = true;
            } else {
                return Err(ReplyError::Syntax);
            }
        }
        Ok(options)
    }

    /// Whether an element of this name is to be returned.
    pub fn takes(&self, steps: &Steps, name: &[u8]) -> bool {
        self.pattern.as_ref().is_none_or(|pattern| matches(steps, pattern, name))
    }
}

/// An array with the `answer` for each field or member. Many names are looked up in storage order.
pub(super) fn look_up_each(
    view: &View<'_>,
    names: &[Bytes],
    answer: impl Fn(&Bytes) -> Result<Reply>,
) -> Result<Reply> {
    let order = view.lookup_order(names)?;
    let mut replies = vec![Reply::Null; names.len()];
    for next in 0..names.len() {
        let position = order.as_ref().map_or(next, |order| order[next]);
        replies[position] = answer(&names[position])?;
    }
    Ok(Reply::Array(replies))
}

/// Memory accounting for a walk that keeps only some elements. A walk charges every element that it hands out,
/// because that element keeps its page in memory. A sieve releases the charge and copies what is kept.
pub(super) struct Sieve<'s> {
    steps: &'s Steps,
    mark: Cell<u64>,
}

impl<'s> Sieve<'s> {
    pub fn new(steps: &'s Steps) -> Self {
        Self { steps, mark: Cell::new(steps.held()) }
    }

    /// Releases the elements so far, except for the copies.
    pub fn release(&self) {
        self.steps.release_to(self.mark.get());
    }

    /// Returns a copy that stays charged. If that exceeds the limit, the walk fails at its next element.
    pub fn keep(&self, element: &[u8]) -> Bytes {
        self.release();
        let _ = self.steps.reserve(KEPT_BYTES + element.len() as u64);
        self.mark.set(self.steps.held());
        Bytes::copy_from_slice(element)
    }
}

/// Charges hashing or sorting members for a union, an intersection or a difference.
pub(super) fn spend_on_members(steps: &Steps, count: u64) -> Result<()> {
    Ok(steps.spend(steps.rate(100, 400) * count)?)
}

/// Comparisons that are part of what it costs to pass by an element.
const COMPARISONS_FREE: u64 = 512;

/// Whether a name matches a pattern. What follows the first star may be compared again for each byte of the
/// name; if that is too much work, nothing matches, and the request fails.
pub(super) fn matches(steps: &Steps, pattern: &[u8], name: &[u8]) -> bool {
    let star = pattern.iter().position(|byte| *byte == b'*');
    let again = star.map_or(0, |at| pattern.len() - at - 1) as u64;
    let comparisons = pattern.len() as u64 + again * name.len() as u64;
    (comparisons <= COMPARISONS_FREE || steps.spend(comparisons).is_ok())
        && glob(pattern, name, false)
}

/// The elements between two indexes of `len` elements, both included. Other than a part of a string, one
/// that ends before the first element is empty.
pub(super) fn between(start: i64, stop: i64, len: u64) -> Range<u64> {
    let ends_before_all = stop < 0 && stop.unsigned_abs() > len;
    let range = clamped(start, stop, len);
    if ends_before_all || range.is_empty() { 0..0 } else { range }
}

/// How many elements are to be chosen at random, and whether with their values, for which there is a word.
pub(super) fn wanted(args: &mut Args<'_>, with: &str) -> Result<(i64, bool), ReplyError> {
    let (min, max) = (-i64::MAX, i64::MAX);
    let count = args.integer()?;
    if count < min {
        return Err(ReplyError::NotBetween { min, max });
    }
    let with_values = args.keyword(with);
    args.finish()?;
    // Redis counts elements and values together.
    if with_values && count.unsigned_abs() > max.unsigned_abs() / 2 {
        return Err(ReplyError::OutOfRange);
    }
    Ok((count, with_values))
}

/// What it costs to hold an index, in [`Steps`].
const INDEX: u64 = 2;
/// What it costs to choose one at random.
pub(super) const CHOICE: u64 = 150;

/// This many elements can be chosen with repetition regardless of the memory limit.
const CHOICES_MAX: u64 = 1 << 20;
/// The memory for an element of a result, in addition to its bytes.
const KEPT_BYTES: u64 = 64;

/// Returns `answer` to the indexes from [`choose`]. The collection does not bound the size of a sample with
/// repetition, so a large one is subject to the request limits even outside of the log.
pub(super) fn sample(
    view: &View<'_>,
    len: u64,
    count: i64,
    seed: u64,
    answer: impl FnOnce(Vec<u64>) -> Result<Reply>,
) -> Result<Reply> {
    let sample = || answer(choose(view.steps(), len, count, seed)?);
    if count >= 0 || count.unsigned_abs() <= CHOICES_MAX {
        return sample();
    }
    // A short read has no memory limit to go by, so it restarts as a long one.
    view.steps().spend_here(u64::MAX)?;
    crate::within_read_budget(view, sample)
}

/// How many elements can be chosen with repetition.
fn choices_max(steps: &Steps) -> u64 {
    let has_limit = steps.is_calibrated() && i64::try_from(steps.memory_left()).is_ok();
    CHOICES_MAX.max(if has_limit { steps.memory_left() / KEPT_BYTES } else { 0 })
}

/// The indexes of elements chosen at random among `len`. A positive `count` asks for so many different
/// ones, in order, or all there are; a negative one for as many as it is below zero, each chosen
/// among all.
fn choose(steps: &Steps, len: u64, count: i64, seed: u64) -> Result<Vec<u64>> {
    let (chance, max) = (&mut chance(seed), choices_max(steps));
    let wanted = count.unsigned_abs().min(if count < 0 && len > 0 { u64::MAX } else { len });
    if count < 0 && wanted > max {
        let hint = if steps.is_calibrated() { "; see limits.request_memory_max" } else { "" };
        let text = format!("ERR not more than {max} elements can be chosen at once{hint}");
        return Err(refuse(text).into());
    }
    steps.reserve(KEPT_BYTES.saturating_mul(wanted))?;
    if count >= 0 && wanted == len {
        steps.spend(INDEX * len)?;
        return Ok((0..len).collect());
    }
    steps.spend(CHOICE.saturating_mul(wanted))?;
    Ok(match count {
        0.. => different(len, wanted, chance),
        _ => (0..wanted).map(|_| below(len, chance.next_u64())).collect(),
    })
}

/// So many different numbers below `len`, ascending: every choice of them is as likely as any other. This is
/// Floyd's algorithm: the last number that a step may choose is new with it, so it stands in for one
/// that was chosen before.
pub(super) fn different(len: u64, count: u64, chance: &mut TxnRng) -> Vec<u64> {
    const DENSE: u64 = 32;
    let mut draw = |insert: &mut dyn FnMut(u64) -> bool| {
        for last in len - count..len {
            if !insert(below(last + 1, chance.next_u64())) {
                insert(last);
            }
        }
    };
    if count < len / DENSE {
        let mut chosen = BTreeSet::new();
        draw(&mut |number| chosen.insert(number));
        return chosen.into_iter().collect();
    }
    let mut is_chosen = vec![false; len as usize];
    draw(&mut |number| !std::mem::replace(&mut is_chosen[number as usize], true));
    (0..len).filter(|number| is_chosen[*number as usize]).collect()
}

/// A number below `bound` that follows from any number at random. Not left to the library, whose
/// choices may change with its version: they must be the same on every replica.
pub(super) fn below(bound: u64, random: u64) -> u64 {
    ((u128::from(bound) * u128::from(random)) >> 64) as u64
}

/// As much chance as is needed, all from one seed.
fn chance(seed: u64) -> TxnRng {
    let mut bytes = [0; 32];
    bytes[..8].copy_from_slice(&seed.to_le_bytes());
    TxnRng::from_seed(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indexes_count_from_either_end() {
        assert_eq!(between(0, -1, 5), 0..5);
        assert_eq!(between(-3, -2, 5), 2..4);
        assert_eq!(between(-100, 100, 5), 0..5);
        assert_eq!(between(-100, -5, 5), 0..1);
        for (start, stop) in [(-100, -6), (3, 1), (5, 9), (-1, -2), (i64::MAX, i64::MIN)] {
            assert_eq!(between(start, stop, 5), 0..0);
        }
    }

    #[test]
    fn every_choice_is_as_likely() {
        // 2 of 4: six choices, each about a thousand times.
        let (steps, mut seen) = (Steps::default(), std::collections::BTreeMap::new());
        for seed in 0..6000 {
            *seen.entry(choose(&steps, 4, 2, seed).expect("few")).or_insert(0) += 1;
        }
        assert_eq!(seen.len(), 6);
        assert!(seen.values().all(|times| (900..1100).contains(times)), "{seen:?}");
    }

    #[test]
    fn counts_are_kept() {
        let steps = Steps::default();
        let choose = |len, count| choose(&steps, len, count, 1);
        assert_eq!(choose(3, 10).expect("few"), [0, 1, 2]);
        assert_eq!(choose(3, 0).expect("few"), [0; 0]);
        assert_eq!(choose(0, -5).expect("few"), [0; 0]);
        let chosen = choose(3, -100).expect("few");
        assert!(chosen.len() == 100 && chosen.iter().all(|&index| index < 3));
        assert!(choose(3, i64::MIN).is_err());
        // Before they are chosen, not while.
        steps.grant(1_000_000);
        assert!(choose(u64::MAX, 1 << 40).is_err());
    }

    #[test]
    fn the_memory_limit_bounds_a_large_sample() {
        let count = -CHOICES_MAX.cast_signed() - 1;
        let fits = |level, limit| {
            let steps = Steps::at_level(level);
            steps.grant_quota(storage::Quota { memory: limit, ..storage::Quota::UNLIMITED });
            choose(&steps, 3, count, 1).is_ok()
        };
        assert!(fits(5, 1 << 30));
        assert!(!fits(5, 1 << 20) && !fits(5, u64::MAX) && !fits(4, 1 << 30));
    }

    #[test]
    fn a_pattern_that_takes_long_ends_the_request() {
        let steps = Steps::default();
        steps.grant(1_000_000);
        let (pattern, name) = (format!("*{}b", "a".repeat(60_000)), "a".repeat(1_000_000));
        assert!(!matches(&steps, pattern.as_bytes(), name.as_bytes()) && steps.check().is_err());
    }
}
