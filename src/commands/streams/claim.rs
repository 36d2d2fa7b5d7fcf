//! XCLAIM and XAUTOCLAIM: a consumer takes over what others have not acknowledged.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Consumer, Group, Millis, Pending, StreamId, StreamMut, Txn};

use super::deferred::Deferred;
use super::{groups, ids};
use crate::errors::refuse;
use crate::{Args, Parse, Result, Write};

/// So many entries are looked at for each that XAUTOCLAIM may return.
const LOOKS_PER_ENTRY: u64 = 10;
/// How many it returns unless told otherwise.
const COUNT: u64 = 100;
/// The largest number that Redis takes for that.
const COUNT_MAX: u64 = i64::MAX.cast_unsigned() / 16;
/// So many entries are looked up in one go, at most.
const AT_ONCE: u64 = 1000;

/// What becomes of entries that are claimed.
#[derive(Debug, Clone, Copy, Default)]
struct Terms {
    /// Those that were delivered more lately stay where they are.
    min_idle: Millis,
    /// When they count as delivered.
    delivered: Millis,
    /// How often, if that is said.
    deliveries: Option<u64>,
    /// Only ids are answered, and nothing counts as delivered once more.
    just_id: bool,
}

/// What has become of one entry.
enum Outcome {
    Claimed(Reply),
    /// It is no more, so nobody has it any longer.
    Deleted,
    Left,
}

/// Somebody who claims.
struct Claimant<'c, 't, 's> {
    stream: &'c mut StreamMut<'t, 's>,
    group: Group,
    consumer: Consumer,
    deferred: Deferred,
}

impl<'c, 't, 's> Claimant<'c, 't, 's> {
    fn new(
        stream: &'c mut StreamMut<'t, 's>,
        group: Group,
        name: &Bytes,
        now: Millis,
        deferred: Deferred,
    ) -> Result<Self> {
        let consumer = groups::asking(stream, &group, name, now)?;
        Ok(Self { stream, group, consumer, deferred })
    }

    /// Claims an entry; `old` is what is known of who has it, if anybody.
    fn claim(&mut self, id: StreamId, old: Option<&Pending>, terms: Terms) -> Result<Outcome> {
        if !self.stream.read().contains(id)? {
            self.deferred.set(self.stream, (&self.group, &self.consumer), id, None)?;
            return Ok(Outcome::Deleted);
        }
        let now = self.consumer.seen;
        let owned = old.filter(|old| !old.is_released);
        if owned.is_some_and(|old| now.saturating_sub(old.delivered) < terms.min_idle) {
            return Ok(Outcome::Left);
        }
        let before = old.map_or(1, |old| old.deliveries);
        let counted = if terms.just_id { before } else { self.deferred.incremented(before) };
        let delivery = (terms.delivered, terms.deliveries.unwrap_or(counted));
        self.deferred.set(self.stream, (&self.group, &self.consumer), id, Some(delivery))?;
        self.consumer.active = Some(now);
        Ok(Outcome::Claimed(match terms.just_id {
            true => ids::reply(id),
            false => ids::entry(id, self.stream.read().get(id)?),
        }))
    }

    /// The current state of a pending entry.
    fn pending(&mut self, id: StreamId) -> Result<Option<Pending>> {
        if self.deferred.may_contain(id) {
            self.deferred.flush(self.stream, (&self.group, &self.consumer))?;
        }
        Ok(self.stream.read().pending_entry(&self.group, id)?)
    }

    fn finish(mut self) -> Result<()> {
        self.deferred.flush(self.stream, (&self.group, &self.consumer))?;
        Ok(self.stream.put_consumer(&self.group, &self.consumer)?)
    }
}

/// XCLAIM key group consumer min-idle-time id [id ...] [IDLE ms] [TIME unix-time-milliseconds]
/// [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID last-id]
pub(super) struct XClaim {
    key: Bytes,
    group: Bytes,
    consumer: Bytes,
    /// Redis looks for the group before.
    claim: Result<Claim, ReplyError>,
}

#[derive(Default)]
struct Claim {
    ids: Vec<StreamId>,
    terms: Terms,
    delivered: Option<Delivered>,
    forces: bool,
    last_id: StreamId,
}

/// When entries are said to have been delivered.
#[derive(Debug, Clone, Copy)]
enum Delivered {
    Before(i64),
    At(i64),
}

impl Delivered {
    /// Now, if it makes no sense.
    fn time(self, now: Millis) -> Millis {
        let time = match self {
            Self::Before(millis) => now.cast_signed().checked_sub(millis),
            Self::At(time) => Some(time),
        };
        let time = time.and_then(|time| Millis::try_from(time).ok());
        time.filter(|time| *time <= now).unwrap_or(now)
    }
}

impl Parse for XClaim {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, group, consumer) = (args.bytes()?, args.bytes()?, args.bytes()?);
        Ok(Self { key, group, consumer, claim: args.rest_by(Claim::parse) })
    }
}

impl Claim {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let mut claim = Self::default();
        claim.terms.min_idle = min_idle(args, "XCLAIM")?;
        while let Some(id) = args.peek().and_then(|word| ids::id(word, 0).ok()) {
            claim.ids.push(id);
            args.next()?;
        }
        while !args.is_empty() {
            claim.read_option(args)?;
        }
        Ok(claim)
    }

    fn read_option(&mut self, args: &mut Args<'_>) -> Result<(), ReplyError> {
        let invalid = |option| refuse(format!("ERR Invalid {option} option argument for XCLAIM"));
        if args.keyword("FORCE") {
            self.forces = true;
        } else if args.keyword("JUSTID") {
            self.terms.just_id = true;
        } else if args.keyword_with_value("IDLE") {
            self.delivered = Some(Delivered::Before(args.integer_or(invalid("IDLE"))?));
        } else if args.keyword_with_value("TIME") {
            self.delivered = Some(Delivered::At(args.integer_or(invalid("TIME"))?));
        } else if args.keyword_with_value("RETRYCOUNT") {
            self.terms.deliveries = args.integer_or(invalid("RETRYCOUNT"))?.try_into().ok();
        } else if args.keyword_with_value("LASTID") {
            self.last_id = ids::id(args.next()?, 0)?;
        } else {
            let option = ids::shown(args.next()?);
            return Err(refuse(format!("ERR Unrecognized XCLAIM option '{option}'")));
        }
        Ok(())
    }
}

fn min_idle(args: &mut Args<'_>, command: &str) -> Result<Millis, ReplyError> {
    let invalid = refuse(format!("ERR Invalid min-idle-time argument for {command}"));
    Ok(args.integer_or(invalid)?.try_into().unwrap_or(0))
}

impl Write for XClaim {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let (now, deferred) = (txn.clock(), Deferred::new(txn));
        let mut stream = txn.stream(&self.key)?;
        let mut group = groups::find(&stream.read(), &self.key, &self.group)?;
        let claim = self.claim.as_ref().map_err(Clone::clone)?;
        if claim.last_id > group.last_id {
            group.last_id = claim.last_id;
            stream.put_group(&group)?;
        }
        let delivered = claim.delivered.map_or(now, |delivered| delivered.time(now));
        let terms = Terms { delivered, ..claim.terms };
        let mut claimant = Claimant::new(&mut stream, group, &self.consumer, now, deferred)?;
        let mut claimed = Vec::new();
        for id in &claim.ids {
            let old = claimant.pending(*id)?;
            if old.is_none() && !claim.forces {
                continue;
            }
            if let Outcome::Claimed(entry) = claimant.claim(*id, old.as_ref(), terms)? {
                claimed.push(entry);
            }
        }
        claimant.finish()?;
        Ok(Reply::Array(claimed))
    }
}

/// XAUTOCLAIM key group consumer min-idle-time start [COUNT count] [JUSTID]
pub(super) struct XAutoClaim {
    key: Bytes,
    group: Bytes,
    consumer: Bytes,
    min_idle: Millis,
    start: StreamId,
    count: u64,
    just_id: bool,
}

impl Parse for XAutoClaim {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, group, consumer) = (args.bytes()?, args.bytes()?, args.bytes()?);
        let (min_idle, start) = (min_idle(args, "XAUTOCLAIM")?, ids::first(args.next()?)?);
        let (mut count, mut just_id) = (COUNT, false);
        while !args.is_empty() {
            if args.keyword_with_value("COUNT") {
                let refusal = refuse("ERR COUNT must be > 0");
                let given = args.number_or(refusal.clone())?;
                count =
                    Some(given).filter(|count| (1..=COUNT_MAX).contains(count)).ok_or(refusal)?;
            } else if args.keyword("JUSTID") {
                just_id = true;
            } else {
                return Err(ReplyError::Syntax);
            }
        }
        Ok(Self { key, group, consumer, min_idle, start, count, just_id })
    }
}

/// What XAUTOCLAIM has come to.
#[derive(Default)]
struct Claims {
    claimed: Vec<Reply>,
    deleted: Vec<Reply>,
}

impl Claims {
    fn len(&self) -> u64 {
        (self.claimed.len() + self.deleted.len()) as u64
    }
}

impl XAutoClaim {
    /// Claims some entries, and returns from which id on there may be more.
    fn claim(
        &self,
        by: &mut Claimant<'_, '_, '_>,
        claims: &mut Claims,
    ) -> Result<Option<StreamId>> {
        let terms = Terms {
            min_idle: self.min_idle,
            delivered: by.consumer.seen,
            deliveries: None,
            just_id: self.just_id,
        };
        let (mut next, mut looks) = (Some(self.start), self.count.saturating_mul(LOOKS_PER_ENTRY));
        while let Some(from) = next.filter(|_| looks > 0 && claims.len() < self.count) {
            let count = looks.min(self.count - claims.len()).min(AT_ONCE);
            let some = by.stream.read().pending(&by.group, None, from, count)?;
            for pending in &some {
                match by.claim(pending.id, Some(pending), terms)? {
                    Outcome::Claimed(entry) => claims.claimed.push(entry),
                    Outcome::Deleted => claims.deleted.push(ids::reply(pending.id)),
                    Outcome::Left => {}
                }
            }
            looks -= some.len() as u64;
            next = some.last().and_then(|last| last.id.next());
        }
        Ok(next)
    }
}

impl Write for XAutoClaim {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let (now, deferred) = (txn.now(), Deferred::new(txn));
        let mut stream = txn.stream(&self.key)?;
        let group = groups::find(&stream.read(), &self.key, &self.group)?;
        let mut by = Claimant::new(&mut stream, group, &self.consumer, now, deferred)?;
        let mut claims = Claims::default();
        let rest = match self.claim(&mut by, &mut claims)? {
            Some(from) => by.stream.read().pending(&by.group, None, from, 1)?,
            None => Vec::new(),
        };
        by.finish()?;
        let cursor = rest.first().map_or(StreamId::MIN, |pending| pending.id);
        let Claims { claimed, deleted } = claims;
        Ok(Reply::Array(vec![ids::reply(cursor), Reply::Array(claimed), Reply::Array(deleted)]))
    }
}
