//! A page: elements in order, each a key and a value, of which either may be empty.
//!
//! ```text
//! n 2 | n × end of its body | bodies
//! body: length of the key 1 (from 255 on: 255, length 4), key, value
//! ```
//! Ends count from the first body. They take 2 bytes, or 4 in a page that is longer than 64 KiB.
//! A page is never changed: another one is joined out of parts of it.

use std::hint::select_unpredictable;
use std::ops::Range;

use smallvec::SmallVec;

/// A page that is longer than this is cut.
pub(crate) const PAGE_BYTES: usize = 2048;

/// From this length on a page has wide ends.
const NARROW_BYTES_MAX: usize = u16::MAX as usize;
/// The size of a wide end.
const END_BYTES_MAX: usize = 4;

/// The bytes of a page, to read from.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Page<'a> {
    ends: &'a [u8],
    bodies: &'a [u8],
    /// Elements.
    pub len: usize,
    /// Bytes of one end.
    width: usize,
}

/// The key of an element, made without an allocation if it is short.
pub(crate) type Key = SmallVec<[u8; 48]>;

/// A name behind what gives it its place.
pub(crate) fn key_with(prefix: &[u8], name: &[u8]) -> Key {
    let mut key = Key::from_slice(prefix);
    key.extend_from_slice(name);
    key
}

/// Some elements of a page.
pub(crate) type Part<'a> = (Page<'a>, Range<usize>);

impl<'a> Page<'a> {
    /// No elements.
    pub const EMPTY: &'static [u8] = &[0, 0];

    /// Reads a page. What RocksDB's checksums let pass was written by [`join`] or [`of`].
    #[inline]
    pub fn new(bytes: &'a [u8]) -> Self {
        Self::split(bytes).expect("a page has the ends that it counts")
    }

    /// Reads bytes that may be no page.
    pub fn checked(bytes: &'a [u8]) -> Option<Self> {
        let page = Self::split(bytes)?;
        let ends = (0..=page.len).map(|at| page.end(at));
        (ends.is_sorted() && page.end(page.len) == page.bodies.len()).then_some(page)
    }

    #[inline]
    fn split(bytes: &'a [u8]) -> Option<Self> {
        let (len, rest) = bytes.split_first_chunk()?;
        let (len, width) = (usize::from(u16::from_be_bytes(*len)), width(bytes.len()));
        let (ends, bodies) = rest.split_at_checked(len * width)?;
        Some(Self { ends, bodies, len, width })
    }

    /// Key and value of an element.
    #[inline]
    pub fn element(&self, index: usize) -> (&'a [u8], &'a [u8]) {
        split(self.body(index))
    }

    /// The bytes of an element.
    #[inline(always)]
    pub fn body(&self, index: usize) -> &'a [u8] {
        &self.bodies[self.end(index)..self.end(index + 1)]
    }

    /// The key of an element.
    #[inline]
    pub fn key(&self, index: usize) -> &'a [u8] {
        self.element(index).0
    }

    /// The place of a key among keys in order, or where it would be.
    pub fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let (first, mut at, mut left) = (head(key), 0, self.len);
        // Which way it goes cannot be predicted, so that is no branch.
        while left > 0 {
            let (half, other) = (left / 2, self.key(at + left / 2));
            let its = head(other);
            let order = if its == first { other.cmp(key) } else { its.cmp(&first) };
            if order.is_eq() {
                return Ok(at + half);
            }
            (at, left) =
                select_unpredictable(order.is_lt(), (at + half + 1, left - half - 1), (at, half));
        }
        Err(at)
    }

    /// How many of some elements, from the first on, are the same as those of another page.
    pub fn same_as(&self, own: &Range<usize>, (other, its): &Part<'_>) -> usize {
        let (from, its_from) = (self.end(own.start), other.end(its.start));
        let bytes = common_prefix(&self.bodies[from..], &other.bodies[its_from..]);
        let is_same = |count: &usize| {
            let len = self.end(own.start + count) - from;
            len <= bytes && len == other.end(its.start + count) - its_from
        };
        (1..=own.len().min(its.len())).take_while(is_same).count()
    }

    /// Bytes that elements take.
    pub fn bytes_of(&self, elements: &Range<usize>) -> usize {
        self.end(elements.end) - self.end(elements.start) + 2 * elements.len()
    }

    /// The number in the last eight bytes of an element.
    #[inline]
    pub fn last_number(&self, index: usize) -> u64 {
        let until_end = &self.bodies[..self.end(index + 1)];
        u64::from_be_bytes(*until_end.last_chunk().expect("8 bytes"))
    }

    /// Where an element ends, from the beginning of the page on.
    pub fn end_of(&self, index: usize) -> usize {
        2 + self.ends.len() + self.end(index + 1)
    }

    /// Where the body before an element ends, and its own begins.
    #[inline]
    fn end(&self, index: usize) -> usize {
        let Some(before) = index.checked_sub(1) else { return 0 };
        match self.width {
            2 => u16::from_be_bytes(self.ends.as_chunks().0[before]).into(),
            _ => u32::from_be_bytes(self.ends.as_chunks().0[before]) as usize,
        }
    }
}

/// The beginning of a key as a number: most keys differ there.
#[inline]
pub(super) fn head(key: &[u8]) -> u64 {
    if let Some(head) = key.first_chunk() {
        return u64::from_be_bytes(*head);
    }
    // Separators are short. Of one to seven bytes the first and the last few are all.
    let len = key.len();
    match (key.first_chunk(), key.last_chunk()) {
        (Some(first), Some(last)) => {
            let [first, last] = [first, last].map(|bytes| u64::from(u32::from_be_bytes(*bytes)));
            first << 32 | last << (64 - 8 * len)
        }
        _ if len == 0 => 0,
        _ => [0, len / 2, len - 1]
            .into_iter()
            .fold(0, |head, at| head | u64::from(key[at]) << (56 - 8 * at)),
    }
}

/// With how many bytes both begin.
pub(crate) fn common_prefix(one: &[u8], other: &[u8]) -> usize {
    let chunks = one.as_chunks::<16>().0.iter().zip(other.as_chunks().0);
    let whole = 16 * chunks.take_while(|(a, b)| a == b).count();
    whole + one[whole..].iter().zip(&other[whole..]).take_while(|(a, b)| a == b).count()
}

/// Bytes of one end in a page that is so long.
fn width(page_bytes: usize) -> usize {
    if page_bytes > NARROW_BYTES_MAX { 4 } else { 2 }
}

#[inline]
fn split(body: &[u8]) -> (&[u8], &[u8]) {
    match body {
        [255, a, b, c, d, rest @ ..] => {
            rest.split_at(u32::from_be_bytes([*a, *b, *c, *d]) as usize)
        }
        [len, rest @ ..] => rest.split_at(usize::from(*len)),
        [] => (&[], &[]),
    }
}

/// The bytes of a page of these elements, of which there are 65535 at most.
pub(crate) fn of<'e, E>(elements: E) -> Vec<u8>
where
    E: IntoIterator<Item = (&'e [u8], &'e [u8]), IntoIter: Clone>,
{
    let elements = elements.into_iter();
    let bytes = |(key, value): (&[u8], &[u8])| prefix_bytes(key) + key.len() + value.len();
    let (len, total) =
        elements.clone().fold((0, 0), |(len, total), element| (len + 1, total + bytes(element)));
    let (mut page, mut end) = (Vec::with_capacity(2 + END_BYTES_MAX * len + total), 0);
    let width = start(&mut page, len, total);
    for element in elements.clone() {
        end += bytes(element);
        put_end(&mut page, end, width);
    }
    for (key, value) in elements {
        put_body(&mut page, key, value);
    }
    page
}

#[inline]
fn put_body(page: &mut Vec<u8>, key: &[u8], value: &[u8]) {
    match prefix_bytes(key) {
        1 => page.push(key.len() as u8),
        _ => {
            page.push(255);
            page.extend_from_slice(&(key.len() as u32).to_be_bytes());
        }
    }
    page.extend_from_slice(key);
    page.extend_from_slice(value);
}

/// Any number of elements, from which pages are cut.
pub(super) struct Builder {
    /// Where each body begins, and where the last one ends.
    offsets: Vec<usize>,
    bodies: Vec<u8>,
}

impl Builder {
    pub fn new() -> Self {
        let mut offsets = Vec::with_capacity(PAGE_BYTES / 8);
        offsets.push(0);
        Self { offsets, bodies: Vec::with_capacity(PAGE_BYTES) }
    }

    pub fn push(&mut self, key: &[u8], value: &[u8]) {
        put_body(&mut self.bodies, key, value);
        self.offsets.push(self.bodies.len());
    }

    /// Appends elements of a page.
    pub fn extend(&mut self, page: &Page<'_>, elements: Range<usize>) {
        let (from, before) = (page.end(elements.start), self.bodies.len());
        self.bodies.extend_from_slice(&page.bodies[from..page.end(elements.end)]);
        self.offsets.extend(elements.map(|index| before + page.end(index + 1) - from));
    }

    pub fn count(&self) -> usize {
        self.offsets.len() - 1
    }

    pub fn key(&self, index: usize) -> &[u8] {
        split(&self.bodies[self.offsets[index]..]).0
    }

    /// The bytes that the elements from `index` on take in a page.
    pub fn bytes_from(&self, index: usize) -> usize {
        self.bodies.len() - self.offsets[index] + 2 * (self.count() - index)
    }

    /// Encodes some of the elements as a page.
    pub fn page(&self, elements: Range<usize>) -> Vec<u8> {
        let (from, to) = (self.offsets[elements.start], self.offsets[elements.end]);
        let mut page = Vec::with_capacity(2 + END_BYTES_MAX * elements.len() + to - from);
        let width = start(&mut page, elements.len(), to - from);
        elements.for_each(|index| put_end(&mut page, self.offsets[index + 1] - from, width));
        page.extend_from_slice(&self.bodies[from..to]);
        page
    }

    pub fn clear(&mut self) {
        self.offsets.truncate(1);
        self.bodies.clear();
    }
}

/// Bytes that tell how long a key is.
fn prefix_bytes(key: &[u8]) -> usize {
    if key.len() < 255 { 1 } else { 5 }
}

/// The bytes of a page of parts of others.
pub(crate) fn join(parts: &[Part<'_>]) -> Vec<u8> {
    let mut page = Vec::new();
    join_to(&mut page, parts);
    page
}

/// Puts a page of parts of others behind what is there.
pub(crate) fn join_to(page: &mut Vec<u8>, parts: &[Part<'_>]) {
    let bytes_max = |part: &Part<'_>| END_BYTES_MAX * part.1.len() + bodies(part).len();
    page.reserve(2 + parts.iter().map(bytes_max).sum::<usize>());
    join_ends_to(page, parts);
    parts.iter().for_each(|part| page.extend_from_slice(bodies(part)));
}

/// The bodies of a part's elements.
#[inline]
pub(super) fn bodies<'a>((page, elements): &Part<'a>) -> &'a [u8] {
    &page.bodies[page.end(elements.start)..page.end(elements.end)]
}

/// Appends what precedes the bodies in a page of these parts.
#[inline]
pub(super) fn join_ends_to(page: &mut Vec<u8>, parts: &[Part<'_>]) {
    let len = parts.iter().map(|(_, elements)| elements.len()).sum();
    let bytes = |part: &Part<'_>| bodies(part).len();
    let width = start(page, len, parts.iter().map(bytes).sum());
    let mut before = 0;
    for part in parts {
        put_ends(page, part, before, width);
        before += bytes(part);
    }
}

/// Begins a page with so much in it, and tells the width of its ends.
fn start(page: &mut Vec<u8>, len: usize, body_bytes: usize) -> usize {
    let width = width(2 + 2 * len + body_bytes);
    let len = u16::try_from(len).expect("whoever has more makes several pages");
    page.extend_from_slice(&len.to_be_bytes());
    width
}

/// Writes where the elements of a part end, if its bodies begin at `before`.
fn put_ends(page: &mut Vec<u8>, (part, elements): &Part<'_>, before: usize, width: usize) {
    let skipped = part.end(elements.start);
    if (part.width, width) != (2, 2) {
        let ends = elements.clone().map(|index| before + part.end(index + 1) - skipped);
        return ends.for_each(|end| put_end(page, end, width));
    }
    // Nearly always; many at a time.
    let at = page.len();
    page.extend_from_slice(&part.ends[2 * elements.start..2 * elements.end]);
    let moved = (before as u16).wrapping_sub(skipped as u16);
    if moved == 0 {
        return;
    }
    for end in page[at..].as_chunks_mut().0 {
        *end = u16::from_be_bytes(*end).wrapping_add(moved).to_be_bytes();
    }
}

fn put_end(page: &mut Vec<u8>, end: usize, width: usize) {
    match width {
        2 => page.extend_from_slice(&(end as u16).to_be_bytes()),
        _ => page.extend_from_slice(&(end as u32).to_be_bytes()),
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_set, vec};
    use proptest::prelude::*;

    use super::*;

    type Element = (Vec<u8>, Vec<u8>);

    fn read(bytes: &[u8]) -> Vec<Element> {
        let page = Page::new(bytes);
        (0..page.len).map(|index| page.element(index)).map(|(k, v)| (k.into(), v.into())).collect()
    }

    fn page(elements: &[Element]) -> Vec<u8> {
        of(elements.iter().map(|(key, value)| (&key[..], &value[..])))
    }

    #[test]
    fn pages_survive_their_bytes_and_their_joints() {
        let element = |key: usize, value: usize| (vec![b'k'; key], vec![b'v'; value]);
        let small = [element(0, 0), element(1, 3), element(254, 0)];
        let large = [element(255, 1), element(3, 70_000), element(70_000, 1)];
        let (small_page, large_page) = (page(&small), page(&large));
        assert_eq!((read(&small_page), read(&large_page)), (small.to_vec(), large.to_vec()));
        let parts = [(Page::new(&large_page), 1..3), (Page::new(&small_page), 0..2)];
        let joined = join(&parts);
        assert_eq!(read(&joined), [&large[1..], &small[..2]].concat());
        let back = join(&[(Page::new(&joined), 2..4)]);
        assert_eq!(read(&back), small[..2]);
        assert_eq!(back, page(&small[..2]), "however it came to be");
        assert_eq!(join(&[]), Page::EMPTY);
    }

    /// Many have the same head, some the long form of their length.
    fn key() -> impl Strategy<Value = Vec<u8>> {
        prop_oneof![9 => vec(0..2_u8, 0..12), 1 => vec(0..2_u8, 250..260)]
    }

    proptest! {
        #[test]
        fn keys_are_found_in_their_order(keys in btree_set(key(), 0..40), other in key()) {
            let keys = Vec::from_iter(keys);
            let bytes = of(keys.iter().map(|key| (&key[..], &b"v"[..])));
            for key in keys.iter().chain([&other]) {
                prop_assert_eq!(Page::new(&bytes).search(key), keys.binary_search(key));
            }
        }
    }
}
