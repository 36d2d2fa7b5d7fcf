//! SCARD, SISMEMBER, SMISMEMBER, SMEMBERS, SSCAN: what is in a set.

use std::ops::ControlFlow;

use bytes::Bytes;
use resp::{Reply, ReplyError, ReplyWriter};
use storage::{Set, View};

use crate::elements::{ElementScan, look_up_each};
use crate::{Args, Parse, Read, Result};

/// Looking up one member takes about as long as reading so many.
pub(super) const LOOKUP: u64 = 8;

/// SCARD key
pub(super) struct SCard {
    key: Bytes,
}

impl Parse for SCard {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()? })
    }
}

impl Read for SCard {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        Ok(Reply::count(view.set(&self.key)?.len()))
    }
}

/// SISMEMBER key member
pub(super) struct SIsMember {
    key: Bytes,
    member: Bytes,
}

impl Parse for SIsMember {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, member: args.bytes()? })
    }
}

impl Read for SIsMember {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        Ok(Reply::Integer(view.set(&self.key)?.contains(&self.member)?.into()))
    }
}

/// SMISMEMBER key member [member ...]
pub(super) struct SMIsMember {
    key: Bytes,
    members: Vec<Bytes>,
}

impl Parse for SMIsMember {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, members: args.rest().to_vec() })
    }
}

impl Read for SMIsMember {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let set = view.set(&self.key)?;
        let is_member = |member: &Bytes| Ok(Reply::Integer(set.contains(member)?.into()));
        look_up_each(view, &self.members, is_member)
    }
}

/// SMEMBERS key
pub(super) struct SMembers {
    key: Bytes,
}

impl Parse for SMembers {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()? })
    }
}

impl Read for SMembers {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        Ok(reply(members_of(&view.set(&self.key)?)?))
    }

    fn give(&self, view: &View<'_>, out: &mut ReplyWriter<'_>) -> Result<()> {
        let set = view.set(&self.key)?;
        out.set(set.len() as usize);
        Ok(set.for_each(0..set.len(), |member| out.bulk(&member))?)
    }
}

/// SSCAN key cursor [MATCH pattern] [COUNT count]
pub(super) struct SScan(ElementScan);

impl Parse for SScan {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        ElementScan::parse(args, None).map(Self)
    }
}

impl Read for SScan {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let set = view.set(&self.0.key)?;
        let mut found = Vec::new();
        if set.is_empty() {
            return Ok(ElementScan::reply(0, found));
        }
        let options = self.0.options()?;
        let next = set.scan(self.0.cursor, options.count, |member| {
            if options.takes(view.steps(), &member) {
                found.push(Reply::Bulk(member));
            }
        })?;
        Ok(ElementScan::reply(next, found))
    }
}

/// All members.
pub(super) fn members_of(set: &Set<'_>) -> Result<Vec<Bytes>> {
    let mut members = Vec::new();
    set.for_each(0..set.len(), |member| {
        members.push(member);
        ControlFlow::Continue(())
    })?;
    Ok(members)
}

/// Members as they are answered.
pub(super) fn reply(members: Vec<Bytes>) -> Reply {
    Reply::Set(members.into_iter().map(Reply::Bulk).collect())
}
