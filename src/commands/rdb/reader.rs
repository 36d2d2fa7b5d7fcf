//! Reads a file of RDB as it comes: those of Redis up to version 14, and Valkey's.
//!
//! ```text
//! REDIS0012 | what is said of the file, of a database or of the next key… | kind, key, value | … | ff | checksum 8
//! ```
//! A small value is handed on as it is, for RESTORE. A large one is cut between its elements, so that no more is held
//! than a part, one string, or the groups of one stream.

use std::io::{self, BufRead};

use bytes::Bytes;
use resp::number;
use storage::Millis;

use super::convert::EARLY_HASH_HEADER;
use super::input::Input;
use super::part::{Key, PART_WEIGHT, Part, Record, sealed, steps};
use super::scanner::Scanner;
use super::stream::{self, Version};
use super::*;

const REDIS_VERSION_MAX: u64 = 14;
/// The first version with a checksum.
const SUMMED_SINCE: u64 = 5;

/// What stands in the place of a kind of value. Valkey has given the first number another meaning.
const KEY_METADATA: u8 = 243;
const SLOT_INFO: u8 = 244;
const MODULE_STATE: u8 = 247;
const IDLE: u8 = 248;
const FREQUENCY: u8 = 249;
const AUXILIARY: u8 = 250;
const DATABASE_SIZE: u8 = 251;
const DEADLINE_MS: u8 = 252;
const DEADLINE_S: u8 = 253;
const DATABASE: u8 = 254;
const END: u8 = 255;

/// Gives all that is in a file to `each`, and reads no further than its end. Returns the database in which the
/// commands begin that a master sends after it.
///
/// # Errors
/// Those of `input` and of `each`; `UnexpectedEof` or `InvalidData` with what is wrong, and where. The checksum comes
/// last: `each` has had everything by then.
pub fn read_file(
    input: impl BufRead,
    string_bytes_max: u64,
    each: &mut dyn FnMut(Record) -> io::Result<()>,
) -> io::Result<u32> {
    let mut scanner = Scanner::new(input, string_bytes_max);
    let version = version(&mut scanner)?;
    let mut file =
        File { scanner, version, db: 0, deadline: None, has_metadata: false, next_db: 0, each };
    while file.next()? {}
    file.check_sum().map(|()| file.next_db)
}

/// Whether a file begins as one of RDB.
pub fn is_rdb(beginning: &[u8]) -> bool {
    beginning.starts_with(b"REDIS") || beginning.starts_with(b"VALKEY")
}

fn version(scanner: &mut Scanner<impl BufRead>) -> io::Result<u64> {
    let magic = scanner.array::<9>()?;
    let digits = magic.strip_prefix(b"REDIS").or_else(|| magic.strip_prefix(b"VALKEY"));
    let version = digits.and_then(|digits| str::from_utf8(digits).ok()?.parse().ok());
    match version {
        Some(version @ 1..=REDIS_VERSION_MAX) if magic[0] == b'R' => Ok(version),
        Some(version) if magic[0] == b'V' && version == u64::from(VERSION_MAX) => Ok(version),
        Some(version) => Err(scanner.damage(format!("version {version} of RDB is not known"))),
        None => Err(scanner.damage("this is not RDB")),
    }
}

struct File<'e, R> {
    scanner: Scanner<R>,
    version: u64,
    db: u32,
    /// Of the next key.
    deadline: Option<Millis>,
    has_metadata: bool,
    next_db: u32,
    each: &'e mut dyn FnMut(Record) -> io::Result<()>,
}

impl<R: BufRead> File<'_, R> {
    fn is_valkey(&self) -> bool {
        self.version > REDIS_VERSION_MAX
    }

    /// False at the end.
    fn next(&mut self) -> io::Result<bool> {
        let is_valkey = self.is_valkey();
        let scanner = &mut self.scanner;
        scanner.forget();
        match scanner.byte()? {
            END => return Ok(false),
            DATABASE => self.db = scanner.length()?.try_into().unwrap_or(u32::MAX),
            DEADLINE_S => {
                self.deadline = deadline(i64::from(i32::from_le_bytes(scanner.array()?)) * 1000)
            }
            DEADLINE_MS => self.deadline = deadline(i64::from_le_bytes(scanner.array()?)),
            DATABASE_SIZE => scanner.lengths(2)?,
            AUXILIARY => self.auxiliary()?,
            FREQUENCY => scanner.bytes(1)?,
            IDLE => scanner.lengths(1)?,
            MODULE_STATE => self.module_state()?,
            LIBRARY => (self.each)(Record::Library(scanner.text()?))?,
            SLOT_INFO => scanner.lengths(3)?,
            KEY_METADATA if is_valkey => {
                return Err(scanner.damage("slots were on their way to this Valkey; let that end"));
            }
            KEY_METADATA => scanner.each(|it| {
                self.has_metadata = true;
                it.bytes(4).and_then(|()| it.skip_module_items())
            })?,
            kind => self.key(kind)?,
        }
        Ok(true)
    }

    fn auxiliary(&mut self) -> io::Result<()> {
        let (name, value) = (self.scanner.text()?, self.scanner.text()?);
        if name == "repl-stream-db" {
            self.next_db = number::parse_u64(&value).and_then(|db| db.try_into().ok()).unwrap_or(0);
        }
        Ok(())
    }

    fn module_state(&mut self) -> io::Result<()> {
        let module = module::describe(self.scanner.length()?);
        self.scanner.lengths(2)?;
        if !self.scanner.skip_module_state()? {
            return Ok(());
        }
        (self.each)(Record::Omitted(format!("module data of {module}, such as search indexes")))
    }

    fn check_sum(&mut self) -> io::Result<()> {
        let found = self.scanner.checksum;
        let told =
            if self.version < SUMMED_SINCE { 0 } else { u64::from_le_bytes(self.scanner.array()?) };
        // With `rdbchecksum no` it is 0.
        if told == 0 || told == found {
            Ok(())
        } else {
            Err(self.scanner.damage("the checksum is wrong"))
        }
    }

    fn key(&mut self, kind: u8) -> io::Result<()> {
        let key = Key { db: self.db, name: self.scanner.text()?, deadline: self.deadline.take() };
        if std::mem::take(&mut self.has_metadata) {
            (self.each)(Record::LeftOut(
                key.clone(),
                "only the metadata that a module attached to it".into(),
            ))?;
        }
        let two_strings = |it: &mut Scanner<R>| it.string().and_then(|()| it.string());
        match kind {
            STRING => {
                let records = Part::String(self.scanner.text()?).into_records(key);
                records.into_iter().try_for_each(&mut self.each)
            }
            LIST | SET | QUICKLIST_1 => self.collection(key, kind, Scanner::string),
            QUICKLIST_2 => {
                self.collection(key, kind, |it| it.lengths(1).and_then(|()| it.string()))
            }
            HASH => self.collection(key, kind, two_strings),
            SORTED_SET => self.collection(key, kind, |it| it.string().and_then(|()| it.bytes(8))),
            SORTED_SET_1 => self.collection(key, kind, member_with_text),
            HASH_ZIPMAP..=HASH_ZIPLIST | HASH_LISTPACK | SORTED_SET_LISTPACK | SET_LISTPACK => {
                self.packed(key, kind)
            }
            STREAM_1 | STREAM_2 | STREAM_3 => self.stream(key, kind),
            MODULE => self.module(key),
            HASH_2 if self.is_valkey() => {
                self.collection(key, kind, |it| two_strings(it).and_then(|()| it.bytes(8)))
            }
            _ if self.is_valkey() => Err(self.unknown(kind)),
            HASH_METADATA | EARLY_HASH_METADATA => {
                self.hash_header(kind)?;
                self.collection(key, HASH_METADATA, |it| {
                    it.lengths(1).and_then(|()| two_strings(it))
                })
            }
            HASH_LISTPACK_EX | EARLY_HASH_LISTPACK => {
                self.hash_header(kind).and_then(|()| self.packed(key, HASH_LISTPACK_EX))
            }
            STREAM_4 | STREAM_5 => self.stream(key, kind),
            ARRAY => {
                self.scanner.skip_array()?;
                (self.each)(Record::LeftOut(key, "arrays are unsupported".into()))
            }
            _ => Err(self.unknown(kind)),
        }
    }

    /// Reads the base expiry time of a hash, or supplies one if the format has none.
    fn hash_header(&mut self, kind: u8) -> io::Result<()> {
        if kind >= HASH_METADATA {
            return self.scanner.bytes(8);
        }
        self.scanner.kept.extend(EARLY_HASH_HEADER);
        Ok(())
    }

    fn unknown(&self, kind: u8) -> io::Error {
        self.scanner.damage(format!("values of the kind {kind} are not known"))
    }

    fn damaged(&self, key: &Key) -> io::Error {
        self.scanner.damage(format!("the value of {key} is damaged"))
    }

    /// A payload of what the scanner has kept, behind what `head` writes.
    fn payload(&mut self, kind: u8, head: impl FnOnce(&mut Output)) -> Bytes {
        let payload = sealed(kind, |output| {
            head(output);
            output.raw(&self.scanner.kept);
        });
        self.scanner.forget();
        payload
    }

    fn packed(&mut self, key: Key, kind: u8) -> io::Result<()> {
        self.scanner.string()?;
        let payload = self.payload(kind, |_| ());
        (self.each)(Record::Whole(key, Part::Dump(payload)))
    }

    /// Reads elements until they are a part, or none are `left`. Returns how many.
    fn some(
        &mut self,
        left: &mut u64,
        element: impl Fn(&mut Scanner<R>) -> io::Result<()>,
    ) -> io::Result<u64> {
        let before = *left;
        while *left > 0 && self.scanner.weight < PART_WEIGHT {
            element(&mut self.scanner)?;
            *left -= 1;
        }
        Ok(before - *left)
    }

    /// What the scanner has kept stands before the number of elements.
    fn collection(
        &mut self,
        key: Key,
        kind: u8,
        element: impl Fn(&mut Scanner<R>) -> io::Result<()>,
    ) -> io::Result<()> {
        let before = self.scanner.take();
        // Redis passes over empty ones, too.
        let all @ 1.. = self.scanner.aside(Scanner::length)? else { return Ok(()) };
        let mut left = all;
        while left > 0 {
            let count = self.some(&mut left, &element)?;
            let payload = self.payload(kind, |output| {
                output.raw(&before);
                output.length(count);
            });
            if count == all {
                return (self.each)(Record::Whole(key, Part::Dump(payload)));
            }
            let part = Part::decode(&payload).ok_or_else(|| self.damaged(&key))?;
            self.parts(&key, [part])?;
        }
        (self.each)(Record::End(key))
    }

    fn parts(&mut self, key: &Key, parts: impl IntoIterator<Item = Part>) -> io::Result<()> {
        let mut parts = parts.into_iter().flat_map(Part::split);
        parts.try_for_each(|part| (self.each)(Record::Part(key.clone(), part)))
    }

    fn stream(&mut self, key: Key, kind: u8) -> io::Result<()> {
        let all = self.scanner.aside(Scanner::length)?;
        let mut left = all;
        loop {
            let count = self.some(&mut left, |it| it.string().and_then(|()| it.string()))?;
            let nodes = self.scanner.take();
            if left > 0 {
                self.entries(&key, count, nodes)?;
                continue;
            }
            self.scanner.stream_end(kind, false)?;
            if count < all || self.scanner.kept.len() > PART_WEIGHT {
                self.entries(&key, count, nodes)?;
                return self.stream_end(key, kind);
            }
            let payload = self.payload(kind, |output| {
                output.length(count);
                output.raw(&nodes);
            });
            return (self.each)(Record::Whole(key, Part::Dump(payload)));
        }
    }

    fn entries(&mut self, key: &Key, count: u64, nodes: Bytes) -> io::Result<()> {
        let steps = steps();
        let input = &mut Input::new(nodes, &steps);
        let nodes = (0..count).map(|_| stream::node(input)).collect::<Option<Vec<_>>>();
        let entries = nodes.ok_or_else(|| self.damaged(key))?.concat();
        self.parts(key, [Part::Entries(entries)])
    }

    fn stream_end(&mut self, key: Key, kind: u8) -> io::Result<()> {
        let version = match kind {
            STREAM_1 => Version::Redis5,
            STREAM_2 => Version::Redis7,
            STREAM_3 => Version::Redis7_2,
            STREAM_4 => Version::Redis8_6,
            _ => Version::Redis8_8,
        };
        let end = stream::read_end(&mut Input::new(self.scanner.take(), &steps()), version);
        let (_, end) = end.ok_or_else(|| self.damaged(&key))?;
        self.parts(&key, end.into_end())?;
        (self.each)(Record::End(key))
    }

    fn module(&mut self, key: Key) -> io::Result<()> {
        let id = self.scanner.length()?;
        let unknown = format!("{} is unsupported", module::describe(id));
        if module::known(id).is_none() {
            self.scanner.skip_module_items()?;
            return (self.each)(Record::LeftOut(key, unknown));
        }
        while self.scanner.module_item()? {}
        let payload = self.payload(MODULE, |_| ());
        (self.each)(match Part::decode(&payload) {
            Some(_) => Record::Whole(key, Part::Dump(payload)),
            None => Record::LeftOut(key, format!("this form of {unknown}")),
        })
    }
}

/// 0 would mean none to RESTORE.
fn deadline(millis: i64) -> Option<Millis> {
    Some(millis.max(1).cast_unsigned())
}

fn member_with_text(scanner: &mut Scanner<impl BufRead>) -> io::Result<()> {
    scanner.string()?;
    match scanner.byte()? {
        // Not a number, and the infinities.
        0xfd.. => Ok(()),
        length => scanner.bytes(length.into()),
    }
}
