//! What a command answers, before any protocol.

use std::borrow::Cow;

use bytes::Bytes;

use crate::error::ReplyError;

/// How a reply is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Protocol {
    /// What every client speaks until it says `HELLO 3`.
    #[default]
    Resp2,
    /// Maps, sets, doubles, booleans, nulls and pushes have types of their own.
    Resp3,
    /// RESP3 plus what RESP3 loses (null arrays, pairs, maps that are not flat): between nodes and in
    /// stored answers.
    Node,
}

/// An answer. The variants are RESP3's, and some that RESP2 or the commands need.
#[derive(Debug, Clone, PartialEq)]
pub enum Reply {
    /// A status line such as `OK`.
    Simple(Cow<'static, str>),
    /// A refusal.
    Error(ReplyError),
    /// A whole number.
    Integer(i64),
    /// A string of bytes.
    Bulk(Bytes),
    /// Nothing, where a string was asked for.
    Null,
    /// Nothing, where an array was asked for: RESP2 tells the two apart.
    NullArray,
    /// True or false; 1 or 0 in RESP2.
    Bool(bool),
    /// A floating-point number; a string in RESP2.
    Double(f64),
    /// A floating-point number that is written with all its digits, as a coordinate.
    Decimal(f64),
    /// A number beyond 64 bits, in decimal digits.
    BigNumber(Bytes),
    /// Text with a hint how to show it, such as `txt` or `mkd`.
    Verbatim {
        /// Three characters.
        format: [u8; 3],
        /// The text itself.
        text: Bytes,
    },
    /// Replies in order.
    Array(Vec<Reply>),
    /// Keys and values; flat in RESP2.
    Map(Vec<(Reply, Reply)>),
    /// Replies without order; an array in RESP2.
    Set(Vec<Reply>),
    /// Pairs in order, as of a sorted set: nested in RESP3, flat in RESP2.
    Pairs(Vec<(Reply, Reply)>),
    /// Keys, each with an array of what belongs to it, as of streams: a map in RESP3, pairs in RESP2.
    ByKey(Vec<(Reply, Reply)>),
    /// Out of band: messages, invalidations. An array in RESP2.
    Push(Vec<Reply>),
    /// A reply with facts about it that RESP2 does not hear.
    Attribute {
        /// The facts.
        attributes: Vec<(Reply, Reply)>,
        /// The reply itself.
        reply: Box<Reply>,
    },
    /// One reply for RESP2 and another for RESP3, where neither follows from the other, as of `JSON.NUMINCRBY`.
    ByProtocol(Box<[Reply; 2]>),
}

impl Reply {
    /// `+OK`.
    pub const OK: Reply = Reply::Simple(Cow::Borrowed("OK"));
    /// `+QUEUED`.
    pub const QUEUED: Reply = Reply::Simple(Cow::Borrowed("QUEUED"));
    /// An empty string.
    pub const EMPTY_BULK: Reply = Reply::Bulk(Bytes::new());
    /// An empty array.
    pub const EMPTY_ARRAY: Reply = Reply::Array(Vec::new());

    /// A string of bytes.
    pub fn bulk(bytes: impl Into<Bytes>) -> Self {
        Reply::Bulk(bytes.into())
    }

    /// A string of bytes, or null.
    pub fn bulk_or_null(bytes: Option<Bytes>) -> Self {
        bytes.map_or(Reply::Null, Reply::Bulk)
    }

    /// A status line.
    pub fn simple(text: impl Into<Cow<'static, str>>) -> Self {
        Reply::Simple(text.into())
    }

    /// Text shown as it is, such as that of `INFO`.
    pub fn text(text: impl Into<Bytes>) -> Self {
        Reply::Verbatim { format: *b"txt", text: text.into() }
    }

    /// A map whose keys are words.
    pub fn named(facts: impl IntoIterator<Item = (&'static str, Reply)>) -> Self {
        Reply::Map(facts.into_iter().map(|(name, value)| (Reply::bulk(name), value)).collect())
    }

    /// See [`Reply::ByProtocol`].
    pub fn by_protocol(resp2: Reply, resp3: Reply) -> Self {
        Reply::ByProtocol(Box::new([resp2, resp3]))
    }

    /// A length or count.
    ///
    /// # Panics
    /// If `count` is beyond `i64`, which no length in memory or on disk is.
    pub fn count(count: impl TryInto<i64>) -> Self {
        match count.try_into() {
            Ok(count) => Reply::Integer(count),
            Err(_) => panic!("a count is below 2^63"),
        }
    }

    /// What it takes in memory: itself, the replies in it, and their bytes. All versions and machines count
    /// alike, because requests of the log are charged for it.
    #[inline]
    pub fn held_bytes(&self) -> usize {
        const ITSELF: usize = 64;
        match self {
            Reply::Bulk(bytes) | Reply::BigNumber(bytes) => ITSELF + bytes.len(),
            Reply::Verbatim { text, .. } => ITSELF + text.len(),
            Reply::Simple(text) => ITSELF + text.len(),
            Reply::Error(ReplyError::Raw(text)) => ITSELF + text.len(),
            _ => ITSELF + self.nested_bytes(),
        }
    }

    /// The recursive part of [`Self::held_bytes`], kept separate so that the rest can be inlined.
    #[inline(never)]
    fn nested_bytes(&self) -> usize {
        let all = |replies: &[Reply]| replies.iter().map(Reply::held_bytes).sum::<usize>();
        let pairs = |pairs: &[(Reply, Reply)]| {
            pairs.iter().map(|(one, other)| one.held_bytes() + other.held_bytes()).sum::<usize>()
        };
        match self {
            Reply::Array(replies) | Reply::Set(replies) | Reply::Push(replies) => all(replies),
            Reply::Map(those) | Reply::Pairs(those) | Reply::ByKey(those) => pairs(those),
            Reply::Attribute { attributes, reply } => pairs(attributes) + reply.held_bytes(),
            Reply::ByProtocol(both) => all(&both[..]),
            _ => 0,
        }
    }

    /// The reply to a write together with its log index, as the attribute `index`.
    #[must_use]
    pub fn with_index(self, index: u64) -> Self {
        let attributes = vec![(Reply::simple("index"), Reply::count(index))];
        Reply::Attribute { attributes, reply: Box::new(self) }
    }

    /// Takes [`Reply::with_index`] back.
    #[inline]
    pub fn split_index(self) -> (Self, Option<u64>) {
        match self {
            Reply::Attribute { attributes, reply } => match attributes[..] {
                [(_, Reply::Integer(index))] => (*reply, index.try_into().ok()),
                _ => (*reply, None),
            },
            reply => (reply, None),
        }
    }

    /// Whether this is a refusal.
    pub fn is_error(&self) -> bool {
        matches!(self, Reply::Error(_))
    }
}

impl From<ReplyError> for Reply {
    fn from(error: ReplyError) -> Self {
        Reply::Error(error)
    }
}

impl<E: Into<ReplyError>> From<Result<Reply, E>> for Reply {
    fn from(result: Result<Reply, E>) -> Self {
        result.unwrap_or_else(|error| Reply::Error(error.into()))
    }
}
