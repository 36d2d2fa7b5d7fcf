//! In what answers may differ by right.

use std::mem::{discriminant, take};

use bytes::BytesMut;
use resp::{Protocol, Reply, encode, number};
use talus::commands::{Group, find, resolve};

use super::Request;

/// What is compared of an answer. Errors are always compared to the letter.
#[derive(Debug, Clone)]
pub enum Rule {
    /// All of it.
    Same,
    /// All of it, but from then on the servers hold different data.
    Last,
    /// Its elements, in any order.
    Unordered,
    /// Its strings, each up to its first NUL byte.
    UpToNul,
    /// A time, as near as clocks are.
    Near,
    /// Of a walk that was done in one call what it found.
    Walk,
    /// Whether it is a string, a number or so many elements.
    Kind,
    /// Each element by its own rule: answers of a transaction.
    Each(Vec<Rule>),
}

/// By the name of a command, or by one of Redis's tips. The first that fits holds.
const RULES: &[(&str, Rule)] = &[
    // Counted by the clock of each server.
    ("expiretime", Rule::Near),
    ("hexpiretime", Rule::Near),
    ("hpexpiretime", Rule::Near),
    ("hpttl", Rule::Near),
    ("httl", Rule::Near),
    ("pexpiretime", Rule::Near),
    ("pttl", Rule::Near),
    ("ttl", Rule::Near),
    // Members may have scores that are no places, which Redis reads as its compiler likes.
    ("geodist", Rule::Kind),
    ("geohash", Rule::Kind),
    ("geopos", Rule::Kind),
    // Cursors are each server's own.
    ("hscan", Rule::Walk),
    ("scan", Rule::Walk),
    ("sscan", Rule::Walk),
    ("zscan", Rule::Walk),
    // For `strcoll` strings are equal that differ behind a NUL, and `qsort` leaves equal ones in any order.
    ("sort", Rule::UpToNul),
    ("sort_ro", Rule::UpToNul),
    // Redis keeps what it has counted with what it counts.
    ("pfcount", Rule::Last),
    // An estimate of a server's own memory.
    ("memory|usage", Rule::Kind),
    // Places are found cell by cell, and each server has its own.
    ("georadius", Rule::Unordered),
    ("georadius_ro", Rule::Unordered),
    ("georadiusbymember", Rule::Unordered),
    ("georadiusbymember_ro", Rule::Unordered),
    ("geosearch", Rule::Unordered),
    // Redis expects a server's own ids, and calls them so; those with other ones are not compared.
    ("xadd", Rule::Same),
    ("xautoclaim", Rule::Same),
    ("xclaim", Rule::Same),
    ("xtrim", Rule::Same),
    // Times, and a tree that Talus does not have.
    ("xinfo|stream", Rule::Kind),
    // Tables are walked as they lie in memory.
    ("nondeterministic_output_order", Rule::Unordered),
    // Chance, the use that was made of a key, or how a server keeps it.
    ("nondeterministic_output", Rule::Kind),
];

type IsMeant = fn(&Request) -> bool;

/// Requests that other versions understand in another way, and what is not worth imitating.
const FOREIGN: &[(&str, IsMeant)] = &[
    // In Valkey 9 the end of the range may be left out.
    ("bitcount", |request| request.len() == 3),
    // Valkey refuses types that there are not.
    ("scan", |request| request.iter().any(|word| word == "x")),
    // Redis counts only under a policy that evicts by frequency.
    ("object|freq", |_| true),
    // Which members of a polygon come first depends on the cells, and on ties between distances.
    ("geosearch", is_limited_polygon),
    ("geosearchstore", is_limited_polygon),
    // The references store keys that have already expired, which watchers notice.
    ("msetex", has_past_deadline),
    // Elements of equal weight, or of none, may come in any order.
    ("sort", is_sorted_by_others),
    ("sort_ro", is_sorted_by_others),
    // The time it is, and nodes that each server makes in its own way.
    ("xadd", |request| request.iter().any(|word| word == "*" || word == "~")),
    ("xtrim", |request| request.iter().any(|word| word == "~")),
    // Idle times, and idempotent IDs that expire in the background. `cluster/streams_redis8.rs` compares these.
    ("xreadgroup", |request| request.iter().any(|word| word == "CLAIM")),
    ("xidmprecord", |_| true),
    // Redis allocates room for as many ids as are asked for, and fails if the machine has not that much.
    ("xautoclaim", |request| has_number_beyond(request, 1 << 30)),
    // Redis has a last deadline for fields, Valkey has none.
    ("hexpire", has_late_number),
    ("hexpireat", has_late_number),
    ("hpexpire", has_late_number),
    ("hpexpireat", has_late_number),
    ("hgetex", has_late_number),
    ("hsetex", has_late_number),
    // Redis 8 sets such a field and removes it, which watchers notice. Valkey leaves it out.
    ("hsetex", has_past_deadline),
    // Where a field overflows, the string has grown, and Redis does not tell those who watch it.
    ("bitfield", |request| request.iter().any(|word| word == "FAIL")),
    // Members of several scores are in no order that could have parts.
    ("zlexcount", |_| true),
    ("zrange", |request| request.iter().any(|word| word.eq_ignore_ascii_case(b"BYLEX"))),
    ("zrangebylex", |_| true),
    ("zrangestore", |request| request.iter().any(|word| word.eq_ignore_ascii_case(b"BYLEX"))),
    ("zremrangebylex", |_| true),
    ("zrevrangebylex", |_| true),
];

fn is_sorted_by_others(request: &Request) -> bool {
    request.iter().any(|word| word.eq_ignore_ascii_case(b"BY"))
}

fn is_limited_polygon(request: &Request) -> bool {
    ["BYPOLYGON", "COUNT"].into_iter().all(|option| request.iter().any(|word| word == option))
}

fn has_late_number(request: &Request) -> bool {
    request.iter().any(|word| number::parse_i64(word).is_some_and(|number| number > 1 << 46))
}

/// Of either sign.
fn has_number_beyond(request: &Request, max: u64) -> bool {
    request.iter().any(|word| number::parse_i64(word).is_some_and(|it| it.unsigned_abs() > max))
}

fn has_past_deadline(request: &Request) -> bool {
    const PAST: [(&str, i64); 4] = [("EX", 0), ("PX", 0), ("EXAT", 1 << 30), ("PXAT", 1 << 40)];
    request.windows(2).any(|pair| {
        let is_at_most = |max| number::parse_i64(&pair[1]).is_some_and(|time| time <= max);
        PAST.iter().any(|(option, max)| pair[0] == *option && is_at_most(*max))
    })
}

/// Whether a request is not to be compared.
pub fn is_foreign(request: &Request) -> bool {
    let is_called = |name: &str| find(request).is_ok_and(|row| row.name == name);
    // Nobody else would answer before the time is over.
    let waits = resolve(request).is_ok_and(|row| row.wait_of(request).is_some());
    waits || FOREIGN.iter().any(|(name, is_meant)| is_called(name) && is_meant(request))
}

/// Leaves out searches around a member once its score may be infinite, or beyond 63 bits. C does not define at
/// which place that is; on x86-64 it is at longitude 180, from where Redis overlooks what is next to it.
pub fn remove_undefined(session: &mut Vec<Request>) {
    let mut may_be_huge = false;
    session.retain(|request| {
        let Ok(row) = find(request) else { return true };
        let says = |text: &str| request.iter().any(|word| word == text);
        let sets_scores = row.group == Group::SortedSet && row.is_denied_on_oom();
        let is_huge = || says("inf") || says("-inf") || has_number_beyond(request, 1 << 52);
        may_be_huge |= sets_scores && is_huge();
        !(may_be_huge && (row.name.contains("bymember") || says("FROMMEMBER")))
    });
}

/// Whether WATCH or MULTI comes inside of MULTI. Valkey gives the transaction up for that, Redis does not.
pub fn nests_transactions(session: &[Request]) -> bool {
    session.split(|request| request[0] == "EXEC").any(|part| {
        let mut queued = part.iter().skip_while(|request| request[0] != "MULTI").skip(1);
        queued.any(|request| request[0] == "WATCH" || request[0] == "MULTI")
    })
}

const CLOCKS_MS: u64 = 20_000;

impl Rule {
    /// The rule for a request; `queued` are those of the transaction that is open.
    pub fn of(request: &Request, queued: &mut Vec<Self>) -> Self {
        let Ok(row) = find(request) else { return Self::Same };
        if row.name == "exec" {
            return Self::Each(take(queued));
        }
        if row.name == "discard" {
            queued.clear();
        }
        // The last bit of a distance depends on the system's sine; Talus has one of its own, the same on all replicas.
        if row.is_write() && request.iter().any(|word| word == "STOREDIST") {
            return Self::Last;
        }
        let found = RULES.iter().find(|(name, _)| *name == row.name || row.tips.contains(name));
        found.map_or(Self::Same, |(_, rule)| rule.clone())
    }

    /// Whether servers may hold different data after this request, as when it changed them by chance.
    pub fn leaves_open(&self, request: &Request) -> bool {
        let is_write = || find(request).is_ok_and(|row| row.is_write());
        matches!(self, Self::Last) || matches!(self, Self::Kind) && is_write()
    }

    /// Whether both answers are right if one is.
    pub fn admits(&self, one: &Reply, other: &Reply) -> bool {
        match (self, one, other) {
            (_, Reply::Error(_), _) | (_, _, Reply::Error(_)) => one == other,
            (Self::Unordered, ..) => {
                discriminant(one) == discriminant(other) && sorted(one) == sorted(other)
            }
            (Self::Near, Reply::Integer(one), Reply::Integer(other)) => {
                one == other || one.min(other) >= &0 && one.abs_diff(*other) < CLOCKS_MS
            }
            (Self::UpToNul, Reply::Bulk(one), Reply::Bulk(other)) => {
                one.split(|byte| *byte == 0).next() == other.split(|byte| *byte == 0).next()
            }
            (Self::Near | Self::UpToNul, Reply::Array(one), Reply::Array(other)) => {
                let mut pairs = one.iter().zip(other);
                one.len() == other.len() && pairs.all(|(one, other)| self.admits(one, other))
            }
            (Self::Walk, Reply::Array(one), Reply::Array(other)) => {
                let is_done = |reply: &[Reply]| reply.first() == Some(&Reply::bulk("0"));
                let is_same = || Self::Unordered.admits(&one[1], &other[1]);
                !is_done(one) || !is_done(other) || is_same()
            }
            (Self::Kind, Reply::Array(one), Reply::Array(other)) => one.len() == other.len(),
            (Self::Kind, ..) => discriminant(one) == discriminant(other),
            (Self::Each(rules), Reply::Array(one), Reply::Array(other)) => {
                let pairs = one.iter().zip(other);
                let are_alike = || pairs.zip(rules).all(|((a, b), rule)| rule.admits(a, b));
                one.len() == other.len() && are_alike()
            }
            _ => one == other,
        }
    }
}

/// The elements of an answer in the order of their bytes.
fn sorted(reply: &Reply) -> Vec<BytesMut> {
    let bytes = |replies: &[&Reply]| {
        let mut bytes = BytesMut::new();
        replies.iter().for_each(|reply| encode(reply, Protocol::Node, &mut bytes));
        bytes
    };
    let mut elements: Vec<BytesMut> = match reply {
        Reply::Array(items) | Reply::Set(items) => items.iter().map(|it| bytes(&[it])).collect(),
        Reply::Map(pairs) => pairs.iter().map(|(key, value)| bytes(&[key, value])).collect(),
        other => vec![bytes(&[other])],
    };
    elements.sort_unstable();
    elements
}
