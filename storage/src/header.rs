//! The header of a key: what stands before its value in `meta`.
//!
//! A header says what the key holds, when it was last changed, when it ends, and where the value
//! is: behind the header, or in rows of `chunks` or `pages` under a generation of their own.

use crate::Millis;
use crate::error::{Result, damaged};
use crate::layout::Home;

const FORMAT_2: u8 = 0x20;
const HAS_DEADLINE: u8 = 0x80;
const HAS_ROWS: u8 = 0x40;
const HAS_FIELD_DEADLINES: u8 = 0x20;
const HAS_FENCE: u8 = 0x10;
const ENCODING: u8 = 0x0f;
/// Longest string that Redis keeps in one allocation with its object.
const EMBSTR_BYTES_MAX: usize = 44;

/// What a key holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// A string of bytes.
    String,
    /// A list of strings.
    List,
    /// A set of strings.
    Set,
    /// A set of strings ordered by score.
    SortedSet,
    /// Fields and values.
    Hash,
    /// A log of entries.
    Stream,
    /// A JSON document, as a [`crate::Blob`].
    Json,
    /// A Bloom filter, likewise.
    Bloom,
    /// A count-min sketch, likewise.
    CountMin,
    /// A cuckoo filter, as a blob.
    Cuckoo,
    /// A top-k sketch, as a blob.
    TopK,
    /// A t-digest, as a blob.
    TDigest,
}

impl Kind {
    /// Every type, in the order of the discriminants.
    pub const SUPPORTED: &[Self] = &[
        Self::String,
        Self::List,
        Self::Set,
        Self::SortedSet,
        Self::Hash,
        Self::Stream,
        Self::Json,
        Self::Bloom,
        Self::CountMin,
        Self::Cuckoo,
        Self::TopK,
        Self::TDigest,
    ];

    /// The types of feature level 4. The length is part of the released API; see [`Self::SUPPORTED`].
    pub const ALL: [Self; 9] = *Self::SUPPORTED.first_chunk().expect("the list only grows");

    /// Whether its values are bytes, inline or in chunks. The others are elements in pages.
    pub fn is_bytes(self) -> bool {
        !matches!(self, Self::List | Self::Set | Self::SortedSet | Self::Hash | Self::Stream)
    }

    /// Redis's word for it, as `TYPE` answers.
    pub fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::List => "list",
            Self::Set => "set",
            Self::SortedSet => "zset",
            Self::Hash => "hash",
            Self::Stream => "stream",
            Self::Json => "ReJSON-RL",
            Self::Bloom => "MBbloom--",
            Self::CountMin => "CMSk-TYPE",
            Self::Cuckoo => "MBbloomCF",
            Self::TopK => "TopK-TYPE",
            Self::TDigest => "TDIS-TYPE",
        }
    }

    fn decode(byte: u8) -> Result<Self> {
        let code = byte ^ FORMAT_2;
        let kind = usize::from(code).checked_sub(1).and_then(|index| Self::SUPPORTED.get(index));
        kind.copied().ok_or_else(|| damaged("header", format!("first byte {byte:#04x}")))
    }

    fn encode(self) -> u8 {
        FORMAT_2 | (self as u8 + 1)
    }
}

/// How Redis would keep the value, as `OBJECT ENCODING` answers. It is part of the replicated
/// state, because it depends on how the value came to be.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Encoding {
    /// A string that was changed in place, or a long one.
    Raw,
    /// A string that is a decimal 64-bit integer.
    Int,
    /// A short string that was set as a whole.
    Embstr,
    /// A small collection: elements in the order in which they came; of a sorted set in its own.
    Listpack,
    /// A list beyond that.
    Quicklist,
    /// A small set of integers, in their order.
    Intset,
    /// A hash or a set beyond that, in the order of hashes.
    Hashtable,
    /// A sorted set beyond that.
    Skiplist,
    /// A stream.
    Stream,
}

impl Encoding {
    const ALL: [Self; 9] = [
        Self::Raw,
        Self::Int,
        Self::Embstr,
        Self::Listpack,
        Self::Quicklist,
        Self::Intset,
        Self::Hashtable,
        Self::Skiplist,
        Self::Stream,
    ];

    /// The encoding of a string that is set as a whole.
    pub fn of_string(value: &[u8]) -> Self {
        if integer(value).is_some() {
            Self::Int
        } else if value.len() <= EMBSTR_BYTES_MAX {
            Self::Embstr
        } else {
            Self::Raw
        }
    }

    /// Redis's word for it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Raw => "raw",
            Self::Int => "int",
            Self::Embstr => "embstr",
            Self::Listpack => "listpack",
            Self::Quicklist => "quicklist",
            Self::Intset => "intset",
            Self::Hashtable => "hashtable",
            Self::Skiplist => "skiplist",
            Self::Stream => "stream",
        }
    }

    fn decode(byte: u8) -> Result<Self> {
        let code = byte & ENCODING;
        let encoding = Self::ALL.get(usize::from(code)).copied();
        encoding.ok_or_else(|| damaged("header", format!("encoding {code}")))
    }
}

/// The number of which the bytes are the one decimal spelling.
pub(crate) fn integer(value: &[u8]) -> Option<i64> {
    let digits = value.strip_prefix(b"-").unwrap_or(value);
    let canonical = match digits {
        [b'0'] => value.len() == 1,
        [b'1'..=b'9', rest @ ..] => rest.len() < 19 && rest.iter().all(u8::is_ascii_digit),
        _ => false,
    };
    if canonical { std::str::from_utf8(value).ok()?.parse().ok() } else { None }
}

/// The deadline of what does not expire.
const NEVER: Millis = Millis::MAX;

/// When fields of a hash expire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FieldDeadlines {
    /// The first deadline, if any field has one.
    pub first: Option<Millis>,
    /// The last one, if all fields have one: then the hash ends.
    pub last: Option<Millis>,
}

impl FieldDeadlines {
    /// Whether some field has expired by `now`.
    pub fn have_passed(&self, now: Millis) -> bool {
        self.first.is_some_and(|first| first <= now)
    }
}

/// What is known of a key without its value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header {
    /// What the key holds.
    pub kind: Kind,
    /// How Redis would keep it.
    pub encoding: Encoding,
    /// Log index of the last change; of a stream, of its entries.
    pub version: u64,
    /// Log time from which on the key does not exist.
    pub deadline: Option<Millis>,
    /// Of a hash whose fields have deadlines, or once had.
    pub fields: Option<FieldDeadlines>,
    /// Of a string, the highest token of a fenced write; 0 if there was none.
    pub fence: u64,
    /// Bytes of a string or a blob, elements of anything else; fields that have expired are among them until they are
    /// removed.
    pub size: u64,
}

impl Header {
    /// Whether the key has ended by `now`: by its own deadline, or with the last of its fields.
    pub fn has_expired(&self, now: Millis) -> bool {
        let last = self.fields.and_then(|fields| fields.last);
        self.deadline.into_iter().chain(last).any(|deadline| deadline <= now)
    }

    /// When the key or one of its fields expires first.
    pub fn next_deadline(&self) -> Option<Millis> {
        if self.fields.is_none() { self.deadline } else { self.deadlines().min() }
    }

    /// All that it tells of when something expires.
    pub(crate) fn deadlines(&self) -> impl Iterator<Item = Millis> {
        let fields = self.fields.map(|fields| [fields.first, fields.last]);
        fields.into_iter().flatten().flatten().chain(self.deadline)
    }

    /// Redis's word for how it would keep the value.
    pub fn encoding_name(&self) -> &'static str {
        match self.encoding {
            Encoding::Listpack if self.fields.is_some() => "listpackex",
            encoding => encoding.name(),
        }
    }
}

/// Where the value of a key is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Body {
    /// Behind the header, from this offset of the row's value on.
    Inline(usize),
    /// In rows of `chunks` or `pages`. From this offset on stands where a collection's trees begin.
    Rows(Home, usize),
}

impl Body {
    /// Where the value has rows of its own.
    pub fn home(&self) -> Option<Home> {
        match self {
            Self::Inline(_) => None,
            Self::Rows(home, _) => Some(*home),
        }
    }
}

/// A header and where its value is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Entry {
    pub header: Header,
    pub body: Body,
}

impl Entry {
    /// Reads the value of a row of `meta`.
    #[inline(always)]
    pub fn decode(value: &[u8]) -> Result<Self> {
        let mut rest = Reader(value);
        let kind = Kind::decode(rest.byte()?)?;
        let flags = rest.byte()?;
        let encoding = Encoding::decode(flags)?;
        let version = rest.number()?;
        let deadline = if flags & HAS_DEADLINE == 0 { None } else { Some(rest.number()?) };
        let has_field_deadlines = flags & HAS_FIELD_DEADLINES != 0;
        let fields = if has_field_deadlines { Some(rest.field_deadlines()?) } else { None };
        let fence = if flags & HAS_FENCE == 0 { 0 } else { rest.number()? };
        let (size, body) = if flags & HAS_ROWS != 0 {
            let (size, home) = (rest.number()?, Home::of(&rest.take()?));
            (size, Body::Rows(home, value.len() - rest.0.len()))
        } else if kind.is_bytes() {
            (rest.0.len() as u64, Body::Inline(value.len() - rest.0.len()))
        } else {
            let offset = value.len() - rest.0.len();
            if fields.is_some() {
                rest.skip_deadlines()?;
            }
            (u16::from_be_bytes(rest.take()?).into(), Body::Inline(offset))
        };
        Ok(Self { header: Header { kind, encoding, version, deadline, fields, fence, size }, body })
    }

    /// Writes a header; an inline value, or where trees begin, is to follow.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let Header { kind, encoding, version, deadline, fields, fence, size } = self.header;
        let deadline_flag = if deadline.is_some() { HAS_DEADLINE } else { 0 };
        let rows_flag = if self.body.home().is_some() { HAS_ROWS } else { 0 };
        out.push(kind.encode());
        let fields_flag = if fields.is_some() { HAS_FIELD_DEADLINES } else { 0 };
        let fence_flag = if fence != 0 { HAS_FENCE } else { 0 };
        out.push(encoding as u8 | deadline_flag | rows_flag | fields_flag | fence_flag);
        out.extend_from_slice(&version.to_be_bytes());
        if let Some(deadline) = deadline {
            out.extend_from_slice(&deadline.to_be_bytes());
        }
        if let Some(FieldDeadlines { first, last }) = fields {
            out.extend_from_slice(&first.unwrap_or(NEVER).to_be_bytes());
            out.extend_from_slice(&last.unwrap_or(NEVER).to_be_bytes());
        }
        if fence != 0 {
            out.extend_from_slice(&fence.to_be_bytes());
        }
        if let Body::Rows(home, _) = self.body {
            out.extend_from_slice(&size.to_be_bytes());
            out.extend_from_slice(&home.bytes());
        }
    }
}

/// Takes numbers off the front of a row.
struct Reader<'a>(&'a [u8]);

impl Reader<'_> {
    fn byte(&mut self) -> Result<u8> {
        let (&byte, rest) = self.0.split_first().ok_or_else(short)?;
        self.0 = rest;
        Ok(byte)
    }

    fn number(&mut self) -> Result<u64> {
        self.take().map(u64::from_be_bytes)
    }

    fn take<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (bytes, rest) = self.0.split_first_chunk().ok_or_else(short)?;
        self.0 = rest;
        Ok(*bytes)
    }

    fn field_deadlines(&mut self) -> Result<FieldDeadlines> {
        let (first, last) = (self.number()?, self.number()?);
        let some = |deadline| Some(deadline).filter(|deadline| *deadline != NEVER);
        Ok(FieldDeadlines { first: some(first), last: some(last) })
    }

    /// Of a small hash, the page of deadlines stands before that of fields.
    fn skip_deadlines(&mut self) -> Result<()> {
        let len = u32::from_be_bytes(self.take()?) as usize;
        self.0 = self.0.get(len..).ok_or_else(short)?;
        Ok(())
    }
}

fn short() -> crate::Error {
    damaged("header", "cut short")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encodings_are_those_of_redis() {
        for (value, name) in [
            ("0", "int"),
            ("-1", "int"),
            ("9223372036854775807", "int"),
            ("-9223372036854775808", "int"),
            ("9223372036854775808", "embstr"),
            ("-0", "embstr"),
            ("+1", "embstr"),
            ("007", "embstr"),
            ("", "embstr"),
            ("-", "embstr"),
            ("12345678901234567890123456789012345678901234", "embstr"),
            ("123456789012345678901234567890123456789012345", "raw"),
        ] {
            assert_eq!(Encoding::of_string(value.as_bytes()).name(), name, "{value}");
        }
    }

    #[test]
    fn headers_survive_their_bytes() {
        let home = |generation| Home { slot: 3, space: 70_000, generation };
        let all = Some(FieldDeadlines { first: Some(3), last: Some(4) });
        let none = Some(FieldDeadlines { first: None, last: None });
        for (kind, encoding) in
            Kind::SUPPORTED.iter().copied().zip(Encoding::ALL.into_iter().cycle())
        {
            let inline = if kind.is_bytes() { 3 } else { 0x6162 };
            for (deadline, fields, fence, body, size) in [
                (None, None, 0, Body::Inline(10), inline),
                (Some(5), None, 0, Body::Inline(18), inline),
                (Some(5), None, 6, Body::Inline(26), inline),
                (None, None, 0, Body::Rows(home(9), 32), 100_000),
                (None, None, 6, Body::Rows(home(9), 40), 100_000),
                (Some(u64::MAX), all, 0, Body::Rows(home(u64::MAX), 56), u64::MAX),
                (None, none, 0, Body::Rows(home(9), 48), 7),
            ] {
                let header = Header { kind, encoding, version: 77, deadline, fields, fence, size };
                let entry = Entry { header, body };
                let mut bytes = Vec::new();
                entry.encode(&mut bytes);
                bytes.extend_from_slice(b"abc");
                assert_eq!(Entry::decode(&bytes), Ok(entry));
            }
        }
    }

    #[test]
    fn a_key_ends_with_its_last_field() {
        let header = |deadline, first, last| Header {
            kind: Kind::Hash,
            encoding: Encoding::Listpack,
            version: 1,
            deadline,
            fields: Some(FieldDeadlines { first, last }),
            fence: 0,
            size: 2,
        };
        let some_stay = header(None, Some(5), None);
        assert!(!some_stay.has_expired(9) && some_stay.next_deadline() == Some(5));
        let none_stays = header(Some(20), Some(5), Some(8));
        assert!(!none_stays.has_expired(7) && none_stays.has_expired(8));
        assert_eq!(header(Some(4), Some(5), None).next_deadline(), Some(4));
    }

    #[test]
    fn damage_is_a_fault() {
        for bytes in [&b""[..], b"\x21", b"\x21\x00\0\0\0", b"\x11\x00\0\0\0\0\0\0\0\0", b"\x2f\0"]
        {
            assert!(Entry::decode(bytes).is_err_and(|error| error.is_fault()), "{bytes:?}");
        }
        assert!(Entry::decode(b"\x21\x1f\0\0\0\0\0\0\0\0").is_err());
    }
}
