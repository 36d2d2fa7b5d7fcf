//! From records to requests. They are ordinary commands, so whoever watches the changes of a cluster sees these, too.

use bytes::Bytes;
use resp::{Request, number};
use storage::{StreamFacts, StreamId};

use talus_commands::rdb::{ELEMENT_WEIGHT, Key, Part, Record};

/// A batch ends when it has this weight.
pub const BATCH_WEIGHT: usize = 512 << 10;

/// What a request weighs, as a part would.
pub fn weight(request: &[Bytes]) -> usize {
    request.iter().map(|word| word.len() + ELEMENT_WEIGHT).sum()
}

pub fn load(source: &Bytes, replaces: bool) -> Request {
    match replaces {
        true => request!["FUNCTION", "LOAD", "REPLACE", source],
        false => request!["FUNCTION", "LOAD", source],
    }
}

/// The one request that makes a key of a value that is one part.
pub fn create(key: &Key, value: &Part, replaces: bool) -> Request {
    if let Part::String(string) = value {
        let mut set = request!["SET", key.name, string];
        set.extend(key.deadline.into_iter().flat_map(|deadline| request!["PXAT", deadline]));
        set.extend((!replaces).then(|| "NX".into()));
        return set;
    }
    let payload = value.payload().expect("a stream that is whole comes as a dump");
    let mut restore = request!["RESTORE", key.name, key.deadline.unwrap_or(0), payload, "ABSTTL"];
    restore.extend(replaces.then(|| "REPLACE".into()));
    restore
}

/// The requests that add a part to what is under a name.
pub fn add(name: &Bytes, part: &Part) -> Vec<Request> {
    match part {
        Part::Dump(payload) => vec![request!["RESTORE", name, "0", payload]],
        Part::String(bytes) => vec![request!["APPEND", name, bytes]],
        Part::List(elements) => with(request!["RPUSH", name], elements.iter().cloned()),
        Part::Set(members) => with(request!["SADD", name], members.iter().cloned()),
        Part::SortedSet(members) => {
            let words = |(member, score): &(Bytes, f64)| {
                [number::format_f64(*score).into(), member.clone()]
            };
            with(request!["ZADD", name], members.iter().flat_map(words))
        }
        Part::Hash(fields) => {
            let words = fields.iter().flat_map(|(field, value, _)| [field.clone(), value.clone()]);
            let deadlines = fields.iter().filter_map(|(field, _, deadline)| {
                Some(request!["HPEXPIREAT", name, (*deadline)?, "FIELDS", "1", field])
            });
            with(request!["HSET", name], words).into_iter().chain(deadlines).collect()
        }
        Part::Entries(entries) => {
            let add = |(id, fields): &(StreamId, Vec<Bytes>)| {
                with(request!["XADD", name, *id], fields.iter().cloned())
            };
            entries.iter().flat_map(add).collect()
        }
        Part::Facts(StreamFacts { last_id, max_deleted_id, added }) => vec![
            // So a stream without entries comes to be.
            request!["XGROUP", "CREATE", name, "", "0", "MKSTREAM"],
            request!["XGROUP", "DESTROY", name, ""],
            request![
                "XSETID",
                name,
                *last_id,
                "ENTRIESADDED",
                *added,
                "MAXDELETEDID",
                *max_deleted_id
            ],
        ],
        Part::Group { name: group, last_id, entries_read } => {
            let read = entries_read.map_or("-1".into(), |read| read.to_string());
            vec![request!["XGROUP", "CREATE", name, group, *last_id, "ENTRIESREAD", read]]
        }
        Part::Consumer { group, name: consumer, pending } => {
            let claims = pending.iter().map(|&(id, (time, count))| {
                let options = request!["TIME", time, "RETRYCOUNT", count, "FORCE", "JUSTID"];
                [request!["XCLAIM", name, group, consumer, "0", id], options].concat()
            });
            let create = request!["XGROUP", "CREATECONSUMER", name, group, consumer];
            [create].into_iter().chain(claims).collect()
        }
        Part::Released { group, entries } => Vec::from_iter(entries.iter().map(|&(id, count)| {
            request!["XNACK", name, group, "FAIL", "IDS", "1", id, "RETRYCOUNT", count, "FORCE"]
        })),
        Part::Idempotency { duration, capacity } => {
            vec![request!["XCFGSET", name, "IDMP-DURATION", *duration, "IDMP-MAXSIZE", *capacity]]
        }
        Part::Producer { name: producer, iids } => Vec::from_iter(
            iids.iter().map(|(iid, id)| request!["TALUS.XIDMPRECORD", name, producer, iid, *id]),
        ),
    }
}

/// A request with more words; none if there are none.
fn with(mut request: Request, more: impl Iterator<Item = Bytes>) -> Vec<Request> {
    let before = request.len();
    request.extend(more);
    if request.len() > before { vec![request] } else { Vec::new() }
}

/// Writes values under their keys at once, as is right where nobody else writes and log time stands still.
#[derive(Default)]
pub struct InPlace {
    /// Parts have come, and their end has not.
    is_open: bool,
}

impl InPlace {
    /// Each request with its database.
    pub fn requests(&mut self, record: &Record) -> Vec<(u32, Request)> {
        let was_open = std::mem::replace(&mut self.is_open, matches!(record, Record::Part(..)));
        let delete =
            |key: &Key, is_due: bool| Vec::from_iter(is_due.then(|| request!["DEL", key.name]));
        let (db, requests) = match record {
            Record::Omitted(_) => (0, Vec::new()),
            Record::Library(source) => (0, vec![load(source, true)]),
            Record::Whole(key, value) => (key.db, vec![create(key, value, true)]),
            Record::Part(key, part) => {
                (key.db, delete(key, !was_open).into_iter().chain(add(&key.name, part)).collect())
            }
            Record::End(key) => {
                (key.db, Vec::from_iter(key.deadline.map(|at| request!["PEXPIREAT", key.name, at])))
            }
            Record::LeftOut(key, _) => (key.db, delete(key, was_open)),
        };
        requests.into_iter().map(|request| (db, request)).collect()
    }
}
