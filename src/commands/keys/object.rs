//! OBJECT ENCODING, FREQ, IDLETIME, REFCOUNT.
//!
//! Redis counts either times or frequencies, by its policy of eviction. Here both are always there: see
//! [`storage::Usage`].

use std::marker::PhantomData;

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Header, Usage, View};

use crate::{Args, Parse, Read, Result};

/// A question about one key, answered with null if there is none.
pub(super) struct About<Q> {
    key: Bytes,
    question: PhantomData<Q>,
}

/// What is asked about the key.
pub(super) trait Question {
    fn answer(header: &Header, usage: Usage) -> Reply;
}

impl<Q: Question> Parse for About<Q> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, question: PhantomData })
    }
}

impl<Q: Question> Read for About<Q> {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let Some(header) = view.header(&self.key)? else { return Ok(Reply::Null) };
        Ok(Q::answer(&header, view.usage(&self.key)))
    }
}

/// OBJECT ENCODING key
pub(super) type Encoding = About<EncodingQuestion>;
/// OBJECT FREQ key
pub(super) type Frequency = About<FrequencyQuestion>;
/// OBJECT IDLETIME key
pub(super) type IdleTime = About<IdleTimeQuestion>;
/// OBJECT REFCOUNT key
pub(super) type ReferenceCount = About<ReferenceCountQuestion>;

pub(super) struct EncodingQuestion;

impl Question for EncodingQuestion {
    fn answer(header: &Header, _: Usage) -> Reply {
        Reply::bulk(header.encoding_name())
    }
}

pub(super) struct FrequencyQuestion;

impl Question for FrequencyQuestion {
    fn answer(_: &Header, usage: Usage) -> Reply {
        Reply::Integer(usage.frequency.into())
    }
}

pub(super) struct IdleTimeQuestion;

impl Question for IdleTimeQuestion {
    fn answer(_: &Header, usage: Usage) -> Reply {
        Reply::Integer(usage.idle_s.into())
    }
}

pub(super) struct ReferenceCountQuestion;

impl Question for ReferenceCountQuestion {
    fn answer(_: &Header, _: Usage) -> Reply {
        Reply::Integer(1)
    }
}
