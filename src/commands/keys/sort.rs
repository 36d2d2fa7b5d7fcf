//! SORT and SORT_RO: the elements of a list, a set or a sorted set in an order, or what other keys
//! tell about them.
//!
//! Elements that are equal stay in the order in which they were: a sort that is free to change it
//! might do so differently on another replica.

use std::cmp::Ordering;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use resp::{Reply, ReplyError, number};
use storage::{Kind, Lookup, Txn, View};

use crate::errors::refuse;
use crate::{Args, Parse, Read, Result, Write};

/// What it costs to compare two elements, in [`storage::Steps`].
const COMPARED_STEPS: u64 = 20;
/// The same from feature level 5.
const COMPARED_STEPS_CALIBRATED: u64 = 70;
/// The memory for sorting one element, including the buffer of the stable sort.
const WEIGHT_BYTES: u64 = 108;
/// The memory for one result of a GET pattern, in addition to its bytes.
const FOUND_BYTES: u64 = 32;
/// And what a pattern costs for an element, which takes memory even if nothing was looked up.
const FOUND_STEPS: u64 = 64;
/// So many elements have what they name fetched together.
const FETCHED_TOGETHER: usize = 1000;

/// SORT_RO key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC] [ALPHA]
pub(super) struct SortRo {
    key: Bytes,
    by: By,
    is_alphabetic: bool,
    is_descending: bool,
    /// Whether a set is sorted even by nothing. Redis does so for what is stored, or seen by a script.
    orders_sets: bool,
    offset: i64,
    /// Below zero, all that follow.
    count: i64,
    get: Vec<Pattern>,
}

/// SORT, which knows one option more: [STORE destination]
pub(super) struct Sort {
    sorted: SortRo,
    to: Option<Bytes>,
}

/// What elements are sorted by.
enum By {
    Themselves,
    Keys(Pattern),
    /// Nothing: a pattern without a place for the element says so.
    Nothing,
}

/// What to return of an element, or to sort it by.
enum Pattern {
    /// The element itself.
    Element,
    /// What is under a key with the element in its name, or in a field there.
    Key { before: Bytes, after: Bytes, field: Option<Bytes> },
    /// A key that has nothing to do with the element is never looked up.
    Nothing,
}

/// By what an element is compared: first the number, then the text. One of them may say nothing.
type Weight = (f64, Option<Bytes>);

impl Parse for SortRo {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let mut sorted = Self::of(args)?;
        while !args.is_empty() {
            sorted.option(args)?;
        }
        Ok(sorted)
    }
}

impl Parse for Sort {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let mut sort = Self { sorted: SortRo::of(args)?, to: None };
        while !args.is_empty() {
            if args.keyword_with_value("STORE") {
                sort.to = Some(args.bytes()?);
                sort.sorted.orders_sets = true;
            } else {
                sort.sorted.option(args)?;
            }
        }
        Ok(sort)
    }
}

impl SortRo {
    fn of(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, orders_sets) = (args.bytes()?, args.is_from_script());
        let (is_alphabetic, is_descending) = (false, false);
        let (by, get) = (By::Themselves, Vec::new());
        Ok(Self { key, by, is_alphabetic, is_descending, orders_sets, offset: 0, count: -1, get })
    }

    fn option(&mut self, args: &mut Args<'_>) -> Result<(), ReplyError> {
        if let Some(is_descending) = args.either("DESC", "ASC") {
            self.is_descending = is_descending;
        } else if args.keyword("ALPHA") {
            self.is_alphabetic = true;
        } else if args.len() > 2 && args.keyword("LIMIT") {
            (self.offset, self.count) = (args.integer()?, args.integer()?);
        } else if args.keyword_with_value("BY") {
            self.by = self.by.and(Pattern::new(args.next()?));
        } else if args.keyword_with_value("GET") {
            self.get.push(Pattern::new(args.next()?));
        } else {
            return Err(ReplyError::Syntax);
        }
        Ok(())
    }
}

impl By {
    /// Once nothing is to be sorted, that is so whatever is said later.
    fn and(&self, pattern: Pattern) -> Self {
        match (self, pattern) {
            (Self::Nothing, _) | (_, Pattern::Element | Pattern::Nothing) => Self::Nothing,
            (_, pattern) => Self::Keys(pattern),
        }
    }
}

impl Read for SortRo {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let found = self.found(view)?;
        Ok(Reply::Array(found.into_iter().map(Reply::bulk_or_null).collect()))
    }
}

impl Write for Sort {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let Some(to) = &self.to else { return self.sorted.read(&txn.view()) };
        let found = self.sorted.found(&txn.view())?;
        // In a list, nothing is an empty element.
        let found: Vec<_> = found.into_iter().map(Option::unwrap_or_default).collect();
        txn.delete(to)?;
        if !found.is_empty() {
            txn.list(to)?.insert(0, &found)?;
        }
        Ok(Reply::count(found.len()))
    }
}

impl SortRo {
    /// The elements, or what is to be returned of them.
    fn found(&self, view: &View<'_>) -> Result<Vec<Option<Bytes>>> {
        let elements = self.elements(view)?;
        if self.get.is_empty() {
            return Ok(elements.into_iter().map(Some).collect());
        }
        let results = (elements.len() as u64).saturating_mul(self.get.len() as u64);
        view.steps().reserve(FOUND_BYTES.saturating_mul(results))?;
        let mut found = Vec::new();
        for elements in elements.chunks(FETCHED_TOGETHER) {
            read_ahead(view, elements, &self.get)?;
            for element in elements {
                for pattern in &self.get {
                    found.push(pattern.value(view, element)?);
                }
            }
        }
        Ok(found)
    }

    fn elements(&self, view: &View<'_>) -> Result<Vec<Bytes>> {
        let Some(header) = view.header(&self.key)? else { return Ok(Vec::new()) };
        let (kind, len) = (header.kind, header.size);
        let range = self.range(len);
        let sorts = !matches!(self.by, By::Nothing) || (self.orders_sets && kind == Kind::Set);
        if sorts {
            return self.sort(view, elements(view, &self.key, kind, 0..len)?, range);
        }
        if !self.is_descending || kind == Kind::Set {
            return elements(view, &self.key, kind, range);
        }
        let mut last = elements(view, &self.key, kind, len - range.end..len - range.start)?;
        last.reverse();
        Ok(last)
    }

    /// Which of so many elements in order are wanted.
    fn range(&self, len: u64) -> Range<u64> {
        let start = u64::try_from(self.offset).unwrap_or(0).min(len);
        let count = u64::try_from(self.count).unwrap_or(len);
        start..start.saturating_add(count).min(len)
    }

    fn sort(&self, view: &View<'_>, all: Vec<Bytes>, range: Range<u64>) -> Result<Vec<Bytes>> {
        let weight_bytes = WEIGHT_BYTES * all.len() as u64;
        view.steps().reserve(weight_bytes)?;
        let mut weighed = Vec::with_capacity(all.len());
        for elements in all.chunks(FETCHED_TOGETHER) {
            if let By::Keys(pattern) = &self.by {
                read_ahead(view, elements, std::slice::from_ref(pattern))?;
            }
            for element in elements {
                weighed.push((self.weight(view, element)?, element.clone()));
            }
        }
        spend_on_sort(view, &weighed)?;
        weighed.sort_by(|(a, _), (b, _)| {
            let order = a.partial_cmp(b).unwrap_or(Ordering::Equal);
            if self.is_descending { order.reverse() } else { order }
        });
        view.steps().release(weight_bytes);
        let wanted = weighed.drain(range.start as usize..range.end as usize);
        Ok(wanted.map(|(_, element)| element).collect())
    }

    fn weight(&self, view: &View<'_>, element: &Bytes) -> Result<Weight> {
        let text = match &self.by {
            By::Keys(pattern) => pattern.value(view, element)?,
            By::Themselves | By::Nothing => Some(element.clone()),
        };
        if self.is_alphabetic || matches!(self.by, By::Nothing) {
            return Ok((0.0, text));
        }
        Ok((number(view, &text.unwrap_or_default())?, Some(element.clone())))
    }
}

/// Charges the names that patterns make of some elements, and fetches what they name.
fn read_ahead(view: &View<'_>, elements: &[Bytes], patterns: &[Pattern]) -> Result<()> {
    for element in elements {
        let steps = |pattern: &Pattern| FOUND_STEPS + pattern.name_bytes(element) as u64;
        view.steps().spend(patterns.iter().map(steps).sum())?;
    }
    let lookups = elements.iter().flat_map(|element| {
        let named = patterns.iter().filter_map(|pattern| pattern.key(element));
        named.map(|(key, field)| Lookup {
            db: view.db(),
            key: key.into(),
            name: field.map(|field| &field[..]),
            score: None,
        })
    });
    view.read_ahead(elements.len() * patterns.len(), lookups);
    Ok(())
}

/// Each is compared as often as their number can be halved.
fn spend_on_sort(view: &View<'_>, weighed: &[(Weight, Bytes)]) -> Result<()> {
    let steps = |text: &Bytes| text.len() as u64 / 8;
    let compared = view.steps().rate(COMPARED_STEPS, COMPARED_STEPS_CALIBRATED);
    let once = weighed.iter().map(|((_, text), _)| compared + text.as_ref().map_or(0, steps));
    let times = u64::from(weighed.len().checked_ilog2().unwrap_or(0) + 1);
    Ok(view.steps().spend(once.sum::<u64>() * times)?)
}

/// A number as C reads it: there may be blanks before it, and nothing is zero.
fn number(view: &View<'_>, text: &[u8]) -> Result<f64> {
    let digits = if text.is_empty() { b"0" } else { text.trim_ascii_start() };
    view.steps().spend(number::rounding_steps(digits))?;
    let none = || refuse("ERR One or more scores can't be converted into double").into();
    number::parse_f64(digits).ok_or_else(none)
}

/// The elements of a range, in the order of whatever has them.
fn elements(view: &View<'_>, key: &[u8], kind: Kind, range: Range<u64>) -> Result<Vec<Bytes>> {
    let mut elements = Vec::new();
    let mut take = |element| {
        elements.push(element);
        ControlFlow::Continue(())
    };
    match kind {
        Kind::List => view.list(key)?.for_each(range, take)?,
        Kind::Set => view.set(key)?.for_each(range, take)?,
        Kind::SortedSet => view.sorted_set(key)?.for_each(range, |member, _| take(member))?,
        _ => return Err(ReplyError::WrongType.into()),
    }
    Ok(elements)
}

impl Pattern {
    /// The first `*` stands for the element, what follows an arrow behind it is a field.
    fn new(text: &Bytes) -> Self {
        let Some(place) = text.iter().position(|&byte| byte == b'*') else {
            return if text == "#" { Self::Element } else { Self::Nothing };
        };
        let (before, after) = (text.slice(..place), text.slice(place + 1..));
        let arrow = after.windows(2).position(|bytes| bytes == b"->");
        match arrow.filter(|arrow| arrow + 2 < after.len()) {
            None => Self::Key { before, after, field: None },
            Some(arrow) => {
                let field = Some(after.slice(arrow + 2..));
                Self::Key { before, after: after.slice(..arrow), field }
            }
        }
    }

    /// The key that an element names, and perhaps the field there.
    fn key(&self, element: &[u8]) -> Option<(Vec<u8>, Option<&Bytes>)> {
        let Self::Key { before, after, field } = self else { return None };
        Some(([&before[..], element, after].concat(), field.as_ref()))
    }

    /// How long those are together.
    fn name_bytes(&self, element: &[u8]) -> usize {
        let Self::Key { before, after, field } = self else { return 0 };
        before.len() + element.len() + after.len() + field.as_ref().map_or(0, Bytes::len)
    }

    /// What is found for an element. A key of another type is as good as none.
    fn value(&self, view: &View<'_>, element: &Bytes) -> Result<Option<Bytes>> {
        let Some((key, field)) = self.key(element) else {
            return Ok(matches!(self, Self::Element).then(|| element.clone()));
        };
        let found = match field {
            None => view.string(&key),
            Some(field) => view.hash(&key).and_then(|hash| hash.get(field)),
        };
        match found {
            Err(storage::Error::WrongType) => Ok(None),
            found => Ok(found?),
        }
    }
}
