//! The internal commands that plans use. Their arguments are part of the log from feature level 5.
//!
//! An *excerpt* describes a key to another shard. It is empty for a missing key. Otherwise its first byte says what the
//! rest is: the image of the value, or the contents of a small substitute.

use bytes::Bytes;
use resp::{Reply, ReplyError, number};
use storage::{Kind, Txn, View};

use crate::command::at_least;
use crate::errors::refuse;
use crate::key_specs::NO_KEYS;
use crate::{Args, COMPATIBILITY_LEVEL, Command, Error, Group, Parse, Read, Result, Write};

pub(super) const EXCERPT: &str = "talus.excerpt";
pub(super) const TRY: &str = "talus.try";
pub(super) const WITH: &str = "talus.with";

const IMAGE: u8 = b'i';
const LIST: u8 = b'l';
const SET: u8 = b'm';
const STRING: u8 = b's';

pub(crate) static TABLE: &[Command] = &Command::family(
    Group::Transactions,
    [
        Command::read::<Excerpt>(EXCERPT, at_least(4), NO_KEYS)
            .internal()
            .since_level(COMPATIBILITY_LEVEL)
            .docs(
                "7.4.0",
                "O(N) where N is the size of the excerpts",
                "Returns what another shard needs to know about keys, or null if that exceeds a limit.",
                "bytes:integer {name need}...",
            ),
        Command::write::<Try>(TRY, at_least(4), NO_KEYS)
            .internal()
            .since_level(COMPATIBILITY_LEVEL)
            .docs(
                "7.4.0",
                "Depends on the commands",
                "Runs commands and rolls them back; reports the first one that fails or replies 0.",
                "label:integer words:integer word...",
            ),
        Command::write::<With>(WITH, at_least(5), NO_KEYS)
            .internal()
            .since_level(COMPATIBILITY_LEVEL)
            .docs(
                "7.4.0",
                "Depends on the command",
                "Runs a command with temporary keys that are created from excerpts.",
                "copies:integer {name excerpt}... word...",
            ),
    ],
);

/// Whether a request names one of these commands. Images are trusted, so only a coordinator may send them.
pub(crate) fn is_internal(request: &[Bytes]) -> bool {
    let Some(name) = request.first() else { return false };
    TABLE.iter().any(|row| name.eq_ignore_ascii_case(row.name.as_bytes()))
}

/// What a command needs to know about a key.
pub(super) enum Need {
    /// Its value and TTL.
    Whole,
    /// Whether it is a list, a set, another type or missing. The following variants include this.
    Type,
    /// The first element of a list.
    First,
    /// The last element of a list.
    Last,
    /// Whether a set has this member.
    Member(Bytes),
}

impl Need {
    pub fn encode(&self) -> Bytes {
        match self {
            Self::Whole => "w".into(),
            Self::Type => "t".into(),
            Self::First => "f".into(),
            Self::Last => "l".into(),
            Self::Member(member) => [&b"m"[..], &member[..]].concat().into(),
        }
    }

    fn decode(word: &Bytes) -> Result<Self, ReplyError> {
        Ok(match &word[..] {
            b"w" => Self::Whole,
            b"t" => Self::Type,
            b"f" => Self::First,
            b"l" => Self::Last,
            [b'm', ..] => Self::Member(word.slice(1..)),
            _ => return Err(ReplyError::Syntax),
        })
    }

    fn excerpt(&self, view: &View<'_>, key: &[u8], bytes_max: u64) -> storage::Result<Vec<u8>> {
        let Some(header) = view.header(key)? else { return Ok(Vec::new()) };
        let (tag, content) = match (self, header.kind) {
            (Self::Whole, _) => {
                let mut image = vec![IMAGE];
                view.write_image(key, bytes_max, &mut image)?;
                return Ok(image);
            }
            (Self::First, Kind::List) => (LIST, view.list(key)?.get(0)?),
            (Self::Last, Kind::List) => (LIST, view.list(key)?.get(header.size - 1)?),
            (Self::Member(member), Kind::Set) if view.set(key)?.contains(member)? => {
                (SET, Some(member.clone()))
            }
            // Any other member will do, and the default one is empty.
            (Self::Member(member), Kind::Set) if member.is_empty() => (SET, Some("-".into())),
            (_, Kind::List) => (LIST, None),
            (_, Kind::Set) => (SET, None),
            _ => (STRING, None),
        };
        Ok([&[tag][..], &content.unwrap_or_default()[..]].concat())
    }
}

/// TALUS.EXCERPT bytes key need [key need ...]
struct Excerpt {
    bytes_max: u64,
    needs: Vec<(Bytes, Need)>,
}

impl Parse for Excerpt {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let bytes_max = number::parse_u64(args.next()?).ok_or(ReplyError::Syntax)?;
        let mut needs = Vec::new();
        while !args.is_empty() {
            needs.push((args.bytes()?, Need::decode(args.next()?)?));
        }
        Ok(Self { bytes_max, needs })
    }
}

impl Read for Excerpt {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let (mut left, mut excerpts) = (self.bytes_max, Vec::new());
        for (key, need) in &self.needs {
            match need.excerpt(view, key, left) {
                Ok(excerpt) if excerpt.len() as u64 <= left => {
                    left -= excerpt.len() as u64;
                    excerpts.push(Reply::bulk(excerpt));
                }
                Ok(_) | Err(storage::Error::TooLong) => return Ok(Reply::Null),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(Reply::Array(excerpts))
    }
}

/// TALUS.TRY label words word... [label words word... ...]
struct Try(Vec<(i64, Vec<Bytes>)>);

impl Parse for Try {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let mut requests = Vec::new();
        while !args.is_empty() {
            let (label, words) = (args.integer()?, args.number_or::<usize>(ReplyError::Syntax)?);
            let request = args.take(words)?;
            wrapped(&request)?;
            requests.push((label, request));
        }
        Ok(Self(requests))
    }
}

impl Write for Try {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        txn.keep_if(|_: &Result<Reply>| false, |txn| self.first_failure(txn))
    }
}

impl Try {
    fn first_failure(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        for (label, request) in &self.0 {
            let reply = match crate::run(txn, request) {
                Err(Error::Reply(error)) => Reply::Error(error),
                reply => reply?,
            };
            if matches!(reply, Reply::Error(_) | Reply::Integer(0)) {
                return Ok(Reply::Array(vec![Reply::Integer(*label), reply]));
            }
        }
        Ok(Reply::Null)
    }
}

/// TALUS.WITH copies name excerpt [name excerpt ...] command [argument ...]
struct With {
    copies: Vec<(Bytes, Bytes)>,
    request: Vec<Bytes>,
    writes: bool,
}

impl Parse for With {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let mut copies = Vec::new();
        for _ in 0..args.integer()? {
            copies.push((args.bytes()?, args.bytes()?));
        }
        let request = args.rest().to_vec();
        Ok(Self { copies, writes: wrapped(&request)?.is_write(), request })
    }
}

impl Write for With {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let names = Vec::from_iter(self.copies.iter().map(|(name, _)| name.clone()));
        txn.keep_if(
            |_: &Result<Reply>| self.writes,
            |txn| txn.with_temporary_keys(names, |txn| self.run(txn)),
        )
    }
}

impl With {
    fn run(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        for (name, excerpt) in &self.copies {
            if txn.exists(name)? {
                return Err(refuse("ERR the name of a temporary key is in use; retry").into());
            }
            match &excerpt[..] {
                [] => {}
                [IMAGE, image @ ..] => {
                    txn.put_image(name, image)?.then_some(()).ok_or(ReplyError::Syntax)?;
                }
                [LIST, element @ ..] => txn.list(name)?.insert(0, &[element])?,
                [SET, ..] => {
                    txn.set(name)?.insert_all(&[excerpt.slice(1..)])?;
                }
                [STRING] => txn.set_string(name, b"", None)?,
                _ => return Err(ReplyError::Syntax.into()),
            }
        }
        crate::run(txn, &self.request)
    }
}

/// The command of a wrapped request. It is an ordinary command with keys, so wrappers cannot nest.
fn wrapped(request: &[Bytes]) -> Result<&'static Command, ReplyError> {
    let command = crate::resolve(request).ok();
    command.filter(|it| !it.keys.is_empty() && !it.is_script()).ok_or(ReplyError::Syntax)
}
