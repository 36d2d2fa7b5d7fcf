//! ZCARD, ZSCORE, ZMSCORE, ZRANK, ZREVRANK, ZCOUNT, ZLEXCOUNT: what is known of members.

use std::marker::PhantomData;

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::View;

use super::part::{Measure, Part};
use crate::elements::look_up_each;
use crate::{Args, Parse, Read, Result};

/// ZCARD key
pub(super) struct ZCard {
    key: Bytes,
}

impl Parse for ZCard {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()? })
    }
}

impl Read for ZCard {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        Ok(Reply::count(view.sorted_set(&self.key)?.len()))
    }
}

/// ZSCORE key member
pub(super) struct ZScore {
    key: Bytes,
    member: Bytes,
}

impl Parse for ZScore {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, member: args.bytes()? })
    }
}

impl Read for ZScore {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        Ok(score(view.sorted_set(&self.key)?.score(&self.member)?))
    }
}

fn score(score: Option<f64>) -> Reply {
    score.map_or(Reply::Null, Reply::Double)
}

/// ZMSCORE key member [member ...]
pub(super) struct ZMScore {
    key: Bytes,
    members: Vec<Bytes>,
}

impl Parse for ZMScore {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, members: args.rest().to_vec() })
    }
}

impl Read for ZMScore {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let set = view.sorted_set(&self.key)?;
        look_up_each(view, &self.members, |member| Ok(score(set.score(member)?)))
    }
}

/// ZRANK, ZREVRANK key member [WITHSCORE]
pub(super) struct RankOf<const REVERSE: bool> {
    key: Bytes,
    member: Bytes,
    with_score: bool,
}

/// ZRANK key member [WITHSCORE]
pub(super) type ZRank = RankOf<false>;
/// ZREVRANK key member [WITHSCORE]
pub(super) type ZRevRank = RankOf<true>;

impl<const REVERSE: bool> Parse for RankOf<REVERSE> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        if args.len() > 3 {
            return Err(ReplyError::arity(args.command().name));
        }
        let (key, member) = (args.bytes()?, args.bytes()?);
        Ok(Self { key, member, with_score: args.keyword("WITHSCORE") })
    }
}

impl<const REVERSE: bool> Read for RankOf<REVERSE> {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let set = view.sorted_set(&self.key)?;
        let Some((index, score)) = set.rank(&self.member)? else {
            return Ok(if self.with_score { Reply::NullArray } else { Reply::Null });
        };
        let rank = Reply::count(if REVERSE { set.len() - 1 - index } else { index });
        Ok(match self.with_score {
            true => Reply::Array(vec![rank, Reply::Double(score)]),
            false => rank,
        })
    }
}

/// ZCOUNT, ZLEXCOUNT key min max
pub(super) struct Count<M> {
    key: Bytes,
    part: Part,
    measure: PhantomData<M>,
}

impl<M: Measure> Parse for Count<M> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, part: Part::next(M::BY, args)?, measure: PhantomData })
    }
}

impl<M: Measure> Read for Count<M> {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let range = self.part.indexes(&view.sorted_set(&self.key)?)?;
        Ok(Reply::count(range.end - range.start))
    }
}
