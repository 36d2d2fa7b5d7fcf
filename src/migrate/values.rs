//! Reads values from a server type by type and page by page, with commands that every relative of Redis knows.
//!
//! So no value is ever held or asked for as a whole, and DUMP is needed for filters and sketches alone. A value that
//! changes meanwhile may be read as it never was.

use std::io;

use bytes::Bytes;
use resp::{Reply, Request, number};
use storage::{Millis, StreamFacts, StreamId};

use super::dataset::Purpose;
use super::pika::{self, Pika};
use super::server::{self, Server, array, bytes, field, strange, strings, unsigned};
use talus_base::clock::wall_clock_ms;
use talus_commands::rdb::{Key, PART_WEIGHT, Part, Record, document_payload, normalized};

/// So many keys are asked for at once, and so many elements of each.
const KEYS_AT_ONCE: usize = 64;
const PAGE: u64 = 512;
/// Phrases with which Redis, Redis Cluster and Pika refuse to select a database that they do not have.
const NO_SUCH_DATABASE: [&str; 4] = ["out of range", "cluster mode", "invalid DB", "invalid Table"];

/// Takes records.
pub type Each<'e> = &'e mut dyn FnMut(Record) -> io::Result<()>;

/// A server, and what it can be asked.
pub struct Values<S> {
    pub server: S,
    db: u32,
    /// PEXPIRETIME. Without it, deadlines are off by the time that a reply takes and by the clocks.
    tells_deadlines: bool,
    tells_field_deadlines: bool,
    pub pika: Option<Pika>,
    /// Whether a stream of one page is taken by DUMP, which alone keeps all that there is to know of it.
    dumps_streams: bool,
}

/// A value that is being read.
struct Cursor {
    key: Key,
    kind: Bytes,
    /// Where the next page begins; none after the last.
    next: Option<Bytes>,
}

/// A page, or why there is none.
type Page = Result<Part, String>;

impl<S: Server> Values<S> {
    /// Probes the server's commands.
    pub fn new(mut server: S, pika: Option<Pika>, purpose: Purpose) -> io::Result<Self> {
        let mut knows = |request| server.try_ask(request).map(|reply| !is_unknown(&reply));
        let tells_deadlines = knows(request!["PEXPIRETIME", "talus-probe"])?;
        let tells_field_deadlines =
            knows(request!["HPEXPIRETIME", "talus-probe", "FIELDS", "1", "a"])?;
        let dumps_streams = purpose == Purpose::Copy && pika.is_none();
        Ok(Self { server, db: 0, tells_deadlines, tells_field_deadlines, pika, dumps_streams })
    }

    /// Selects a database. Returns false if the server does not have it.
    pub fn select(&mut self, db: u32) -> io::Result<bool> {
        if self.pika.is_some_and(|pika| db >= pika.databases_max()) {
            return Ok(false);
        }
        if db != self.db
            && let Reply::Error(error) = self.server.try_ask(request!["SELECT", db])?
        {
            let error = error.to_string();
            let is_absent = NO_SUCH_DATABASE.iter().any(|phrase| error.contains(phrase));
            return if is_absent {
                Ok(false)
            } else {
                Err(io::Error::other(format!("SELECT is refused: {error}")))
            };
        }
        self.db = db;
        Ok(true)
    }

    /// How far the expiry times that it reads may be off, in milliseconds.
    pub fn tolerance(&self) -> Millis {
        match (self.tells_deadlines, self.pika) {
            (true, _) => 0,
            (false, None) => 2000,
            (false, Some(_)) => 3000,
        }
    }

    /// The names and sources of its libraries of functions, or why it does not tell them; none if it knows no such thing.
    pub fn libraries(&mut self) -> io::Result<Result<Vec<(Bytes, Bytes)>, String>> {
        let reply = self.server.try_ask(request!["FUNCTION", "LIST", "WITHCODE"])?;
        if reply.is_error() && !is_unknown(&reply) {
            return Ok(Err(format!("the function libraries: {}", refusal(&reply))));
        }
        let all = array(&reply).unwrap_or_default().iter();
        let text = |library, name| field(library, name).and_then(bytes);
        Ok(Ok(all
            .filter_map(|it| text(it, "library_name").zip(text(it, "library_code")))
            .collect()))
    }

    /// Gives the records of those keys that are there.
    pub fn read(&mut self, db: u32, names: &[Bytes], each: Each<'_>) -> io::Result<()> {
        if !self.select(db)? {
            return Ok(());
        }
        for names in names.chunks(KEYS_AT_ONCE) {
            let mut cursors = self.open(names, each)?;
            let pages = self.pages(&mut cursors)?;
            // After the pages, so that a string which has gone is not taken for an empty one.
            let are_there = self.deadlines(&mut cursors)?;
            for ((cursor, first), _) in
                cursors.into_iter().zip(pages).zip(are_there).filter(|it| it.1)
            {
                self.finish(cursor, first, each)?;
            }
        }
        Ok(())
    }

    fn ask_each<T>(
        &mut self,
        all: &[T],
        request: impl Fn(&T) -> Request,
    ) -> io::Result<Vec<Reply>> {
        self.server.ask_all(&Vec::from_iter(all.iter().map(request)))
    }

    fn open(&mut self, names: &[Bytes], each: Each<'_>) -> io::Result<Vec<Cursor>> {
        let mut kinds = self.ask_each(names, |name| request!["TYPE", name])?;
        if let Some(pika) = self.pika {
            pika.correct_types(&mut self.server, names, &mut kinds)?;
        }
        let mut cursors = Vec::new();
        for (name, kind) in names.iter().zip(kinds) {
            let key = Key { db: self.db, name: name.clone(), deadline: None };
            match bytes(&kind) {
                Some(kind) if kind == "none" => {}
                Some(kind) => cursors.push(Cursor { key, kind, next: Some("0".into()) }),
                None => each(Record::LeftOut(key, refusal(&kind)))?,
            }
        }
        Ok(cursors)
    }

    /// Returns for each whether the key is still there.
    fn deadlines(&mut self, cursors: &mut [Cursor]) -> io::Result<Vec<bool>> {
        let (command, unit_ms, base) = match (self.tells_deadlines, self.pika) {
            (true, _) => ("PEXPIRETIME", 1, 0),
            (false, None) => ("PTTL", 1, wall_clock_ms()),
            // Pika's PTTL returns seconds in 4.0.0, and in 3.x it may describe another value than TYPE does.
            (false, Some(_)) => ("TTL", 1000, wall_clock_ms()),
        };
        let replies = self.ask_each(cursors, |cursor| request![command, cursor.key.name])?;
        let note = |(cursor, reply): (&mut Cursor, Reply)| {
            // Pika's streams never expire, but their TTL is -2 or 0.
            if self.pika.is_some() && cursor.kind == "stream" {
                return Ok(true);
            }
            let Reply::Integer(time) = reply else { return Err(strange(command)) };
            cursor.key.deadline =
                unsigned(&reply).map(|time| time.saturating_mul(unit_ms).saturating_add(base));
            Ok(time != -2)
        };
        cursors.iter_mut().zip(replies).map(note).collect()
    }

    /// The next page of each.
    fn pages(&mut self, cursors: &mut [Cursor]) -> io::Result<Vec<Page>> {
        let replies = self.ask_each(cursors, Cursor::request)?;
        let page = |(cursor, reply): (&mut Cursor, Reply)| {
            cursor.take(&reply).ok_or_else(|| match &reply {
                Reply::Error(error) => error.to_string(),
                _ => format!("unsupported value type {}", cursor.kind.escape_ascii()),
            })
        };
        let mut pages: Vec<_> = cursors.iter_mut().zip(replies).map(page).collect();
        if self.tells_field_deadlines {
            // Few at once: neither side reads while it writes.
            for (cursors, pages) in cursors.chunks(8).zip(pages.chunks_mut(8)) {
                self.field_deadlines(cursors, pages)?;
            }
        }
        Ok(pages)
    }

    fn field_deadlines(&mut self, cursors: &[Cursor], pages: &mut [Page]) -> io::Result<()> {
        let hashes = cursors.iter().zip(pages).filter_map(|(cursor, page)| match page {
            Ok(Part::Hash(fields)) if !fields.is_empty() => Some((&cursor.key.name, fields)),
            _ => None,
        });
        let hashes: Vec<_> = hashes.collect();
        let replies = self.ask_each(&hashes, |(name, fields)| {
            let head = request!["HPEXPIRETIME", *name, "FIELDS", fields.len()];
            head.into_iter().chain(fields.iter().map(|(field, ..)| field.clone())).collect()
        })?;
        for ((_, fields), reply) in hashes.into_iter().zip(replies) {
            let times = array(&reply).ok_or_else(|| strange("HPEXPIRETIME"))?;
            let mut times = times.iter();
            fields.retain_mut(|(.., deadline)| {
                let time = times.next();
                *deadline = time.and_then(unsigned);
                time != Some(&Reply::Integer(-2))
            });
        }
        Ok(())
    }

    /// Gives the first page of a value, and reads the rest.
    fn finish(&mut self, mut cursor: Cursor, mut page: Page, each: Each<'_>) -> io::Result<()> {
        let key = cursor.key.clone();
        if let (None, Ok(part)) = (&cursor.next, &mut page)
            && let Some(whole) = self.whole(&key, part)?
        {
            // It is copied all the same, because an ordinary string can look like this.
            if self.pika.is_some() && matches!(&whole, Part::String(it) if pika::is_hyperloglog(it))
            {
                each(Record::LeftOut(key.clone(), pika::HYPERLOGLOG.into()))?;
            }
            return whole.into_records(key).into_iter().try_for_each(each);
        }
        loop {
            match page {
                Ok(part) => give(&key, part, each)?,
                Err(why) => return each(Record::LeftOut(key, why)),
            }
            if cursor.next.is_none() {
                break;
            }
            page = self.pages(std::slice::from_mut(&mut cursor))?.swap_remove(0);
        }
        if cursor.kind == "stream" && self.stream_end(&key, each)?.is_none() {
            return each(Record::LeftOut(key, "XINFO or XPENDING is refused".into()));
        }
        each(Record::End(key))
    }

    /// The value whose only page this is, unless it takes more to tell.
    fn whole(&mut self, key: &Key, page: &mut Part) -> io::Result<Option<Part>> {
        match page {
            Part::Entries(_) if self.dumps_streams && page.weight() <= PART_WEIGHT => {
                let dump = self.server.try_ask(request!["DUMP", key.name])?;
                Ok(bytes(&dump).filter(|it| it.len() <= 4 * PART_WEIGHT).and_then(sound_dump))
            }
            Part::Entries(_) => Ok(None),
            // It has gone meanwhile.
            _ if page.weight() == 0 => Ok(None),
            _ => Ok(Some(std::mem::replace(page, Part::List(Vec::new())))),
        }
    }

    /// Gives what follows the entries. None if the server does not tell it.
    fn stream_end(&mut self, key: &Key, each: Each<'_>) -> io::Result<Option<()>> {
        let info = self.server.try_ask(request!["XINFO", "STREAM", key.name])?;
        let groups = match self.pika {
            // Pika has no consumer groups. Its XINFO GROUPS reads out of bounds and never replies.
            Some(_) => Reply::Array(Vec::new()),
            None => self.server.try_ask(request!["XINFO", "GROUPS", key.name])?,
        };
        let (Some(facts), Some(groups)) = (facts(&info), array(&groups)) else { return Ok(None) };
        give(key, Part::Facts(facts), each)?;
        for group in groups {
            let name = field(group, "name").and_then(bytes);
            let last_id = field(group, "last-delivered-id").and_then(id);
            let (Some(name), Some(last_id)) = (name, last_id) else { return Ok(None) };
            let entries_read = field(group, "entries-read").and_then(unsigned);
            give(key, Part::Group { name: name.clone(), last_id, entries_read }, each)?;
            let consumers = self.server.try_ask(request!["XINFO", "CONSUMERS", key.name, name])?;
            let Some(consumers) = array(&consumers) else { return Ok(None) };
            for consumer in consumers.iter().filter_map(|it| bytes(field(it, "name")?)) {
                let Some(()) = self.pending(key, &name, &consumer, each)? else { return Ok(None) };
            }
            let pending = |of: &Reply| field(of, "pending").and_then(unsigned).unwrap_or(0);
            if pending(group) > consumers.iter().map(pending).fold(0, u64::saturating_add) {
                let Some(()) = self.released(key, &name, each)? else { return Ok(None) };
            }
        }
        let default = storage::Idempotency::default();
        if let Some(duration) = field(&info, "idmp-duration").and_then(unsigned)
            && let Some(capacity) = field(&info, "idmp-maxsize").and_then(unsigned)
            && (duration, capacity) != (default.duration, default.capacity)
        {
            give(key, Part::Idempotency { duration, capacity }, each)?;
        }
        Ok(Some(()))
    }

    /// Gives the pending entries without a consumer, which XPENDING reports with an idle time of -1.
    fn released(&mut self, key: &Key, group: &Bytes, each: Each<'_>) -> io::Result<Option<()>> {
        let mut next = Some(StreamId::MIN);
        while let Some(from) = next.take() {
            let reply =
                self.server.try_ask(request!["XPENDING", key.name, group, from, "+", PAGE])?;
            let Some(page) = array(&reply) else { return Ok(None) };
            let mut entries = Vec::new();
            for pending in page {
                let Some([entry, _, idle, count]) = array(pending) else { return Ok(None) };
                let Some((entry, count)) = id(entry).zip(unsigned(count)) else { return Ok(None) };
                entries.extend((*idle == Reply::Integer(-1)).then_some((entry, count)));
                next = entry.next().filter(|_| page.len() as u64 == PAGE);
            }
            if !entries.is_empty() {
                give(key, Part::Released { group: group.clone(), entries }, each)?;
            }
        }
        Ok(Some(()))
    }

    fn pending(
        &mut self,
        key: &Key,
        group: &Bytes,
        name: &Bytes,
        each: Each<'_>,
    ) -> io::Result<Option<()>> {
        let mut next = Some(StreamId::MIN);
        while let Some(from) = next {
            let reply = self
                .server
                .try_ask(request!["XPENDING", key.name, group, from, "+", PAGE, name])?;
            let one = |reply: &Reply| {
                let [entry, _, idle, count] = array(reply)? else { return None };
                Some((
                    id(entry)?,
                    (wall_clock_ms().saturating_sub(unsigned(idle)?), unsigned(count)?),
                ))
            };
            let pending =
                array(&reply).and_then(|all| all.iter().map(one).collect::<Option<Vec<_>>>());
            let Some(pending) = pending else { return Ok(None) };
            next = pending.get(PAGE as usize - 1).and_then(|(last, _)| last.next());
            give(key, Part::Consumer { group: group.clone(), name: name.clone(), pending }, each)?;
        }
        Ok(Some(()))
    }
}

impl Cursor {
    fn index(&self) -> u64 {
        self.next.as_ref().and_then(|next| number::parse_u64(next)).unwrap_or(0)
    }

    fn request(&self) -> Request {
        let (name, next) = (&self.key.name, self.next.clone().unwrap_or_default());
        match &self.kind[..] {
            b"string" => request!["GETRANGE", name, next, self.index() + PART_WEIGHT as u64 - 1],
            b"list" => request!["LRANGE", name, next, self.index() + PAGE - 1],
            b"set" => request!["SSCAN", name, next, "COUNT", PAGE],
            b"zset" => request!["ZSCAN", name, next, "COUNT", PAGE],
            b"hash" => request!["HSCAN", name, next, "COUNT", PAGE],
            b"stream" => request!["XRANGE", name, next, "+", "COUNT", PAGE],
            // Kvrocks dumps no documents, and has a type for strings that are made by SETBIT.
            b"ReJSON-RL" => request!["JSON.GET", name],
            b"bitmap" => request!["GET", name],
            _ => request!["DUMP", name],
        }
    }

    /// The page in the reply to that request; goes on to the next.
    fn take(&mut self, reply: &Reply) -> Option<Part> {
        let index = self.index();
        let after =
            |count: usize, full: u64| (count as u64 == full).then(|| (index + full).to_string());
        let (part, next) = match &self.kind[..] {
            b"string" => {
                let string = if *reply == Reply::Null { Bytes::new() } else { bytes(reply)? };
                let next = after(string.len(), PART_WEIGHT as u64);
                (Part::String(string), next)
            }
            b"list" => (Part::List(strings(reply)?), after(array(reply)?.len(), PAGE)),
            b"set" | b"zset" | b"hash" => return self.take_scanned(reply),
            b"stream" => {
                let entries = array(reply)?.iter().map(entry).collect::<Option<Vec<_>>>()?;
                let next = entries.get(PAGE as usize - 1).and_then(|(last, _)| last.next());
                (Part::Entries(entries), next.map(|id| id.to_string()))
            }
            b"ReJSON-RL" => (sound_dump(document_payload(bytes(reply)?))?, None),
            b"bitmap" => (Part::String(bytes(reply)?), None),
            _ => (sound_dump(bytes(reply)?)?, None),
        };
        self.next = next.map(Bytes::from);
        Some(part)
    }

    fn take_scanned(&mut self, reply: &Reply) -> Option<Part> {
        let (next, words) = server::page(reply)?;
        self.next = Some(next).filter(|next| next != "0");
        let pairs = words.as_chunks().0.iter().cloned();
        Some(match &self.kind[..] {
            b"hash" => Part::Hash(pairs.map(|[field, value]| (field, value, None)).collect()),
            b"zset" => {
                let members =
                    pairs.map(|[member, score]| Some((member, number::parse_f64(&score)?)));
                Part::SortedSet(members.collect::<Option<_>>()?)
            }
            _ => Part::Set(words),
        })
    }
}

fn give(key: &Key, part: Part, each: Each<'_>) -> io::Result<()> {
    part.split().into_iter().try_for_each(|part| each(Record::Part(key.clone(), part)))
}

fn sound_dump(payload: Bytes) -> Option<Part> {
    let payload = normalized(&payload);
    Part::decode(&payload).map(|_| Part::Dump(payload))
}

/// Whether a server lacks a command. One that answers `NOPERM` or `MOVED` has it, and may have data that only it tells.
fn is_unknown(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(error) if error.code().eq_ignore_ascii_case("ERR"))
}

fn refusal(reply: &Reply) -> String {
    match reply {
        Reply::Error(error) => error.to_string(),
        _ => "unsupported value type".into(),
    }
}

fn id(reply: &Reply) -> Option<StreamId> {
    let text = bytes(reply)?;
    let (ms, seq) = str::from_utf8(&text).ok()?.split_once('-')?;
    Some(StreamId { ms: ms.parse().ok()?, seq: seq.parse().ok()? })
}

fn entry(reply: &Reply) -> Option<(StreamId, Vec<Bytes>)> {
    let [name, fields] = array(reply)? else { return None };
    Some((id(name)?, strings(fields)?))
}

/// Before version 7, Redis knew only the last id.
fn facts(info: &Reply) -> Option<StreamFacts> {
    Some(StreamFacts {
        last_id: id(field(info, "last-generated-id")?)?,
        max_deleted_id: field(info, "max-deleted-entry-id").and_then(id).unwrap_or_default(),
        added: unsigned(field(info, "entries-added").or_else(|| field(info, "length"))?)?,
    })
}
