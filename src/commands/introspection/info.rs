//! COMMAND and COMMAND INFO: a row as cluster clients read it.

use bytes::Bytes;
use resp::{Reply, ReplyError};

use crate::command::{Command, Local, Parse};
use crate::errors::refuse;
use crate::key_specs::{Begin, Find, KeySpec};
use crate::{Args, Result, all, lookup_path};

/// COMMAND
pub(super) struct All;

impl Parse for All {
    fn parse(_: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self)
    }
}

impl Local for All {
    fn answer(&self) -> Result<Reply, ReplyError> {
        Ok(Reply::Array(all().map(describe).collect()))
    }
}

/// COMMAND INFO [command-name ...]
pub(super) struct Info {
    /// `None` for a name that is no command.
    commands: Vec<Option<&'static Command>>,
}

impl Parse for Info {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let commands = match few(args.rest())? {
            [] => all().map(Some).collect(),
            names => names.iter().map(|name| visible(name)).collect(),
        };
        Ok(Self { commands })
    }
}

impl Local for Info {
    fn answer(&self) -> Result<Reply, ReplyError> {
        let commands = self.commands.iter();
        Ok(Reply::Array(commands.map(|row| row.map_or(Reply::Null, describe)).collect()))
    }
}

/// Refuses more names than there are commands: each is answered at length.
pub(super) fn few(names: &[Bytes]) -> Result<&[Bytes], ReplyError> {
    let there_are: usize = all().map(|command| 1 + command.subcommands.len()).sum();
    if names.len() <= there_are {
        Ok(names)
    } else {
        Err(refuse("ERR there are not so many commands"))
    }
}

/// The command of that name or path, unless clients must not know of it.
pub(super) fn visible(name: &[u8]) -> Option<&'static Command> {
    lookup_path(name).filter(|command| !command.is_internal())
}

fn describe(command: &Command) -> Reply {
    let (first, last, step) = command.keys.range();
    let categories = command.categories().map(|category| format!("@{}", category.name()));
    let subcommands: Vec<Reply> = command.subcommands.iter().map(describe).collect();
    Reply::Array(vec![
        Reply::bulk(command.name),
        Reply::Integer(command.arity.signed()),
        words(command.flags()),
        Reply::Integer(first),
        Reply::Integer(last),
        Reply::Integer(step),
        Reply::Set(categories.map(Reply::simple).collect()),
        Reply::Set(command.tips.iter().copied().map(Reply::bulk).collect()),
        Reply::Set(command.keys.0.iter().map(key_spec).collect()),
        if subcommands.is_empty() { Reply::Set(subcommands) } else { Reply::Array(subcommands) },
    ])
}

pub(super) fn words(words: impl Iterator<Item = &'static str>) -> Reply {
    Reply::Set(words.map(Reply::simple).collect())
}

fn key_spec(spec: &KeySpec) -> Reply {
    Reply::named([
        ("flags", words(spec.flags.names())),
        ("begin_search", begin_search(spec.begin)),
        ("find_keys", find_keys(spec.find)),
    ])
}

fn begin_search(begin: Begin) -> Reply {
    match begin {
        Begin::Word(word) => typed("index", Reply::named([("index", Reply::count(word))])),
        Begin::After(word, from) => {
            let spec =
                Reply::named([("keyword", Reply::bulk(word)), ("startfrom", Reply::count(from))]);
            typed("keyword", spec)
        }
        Begin::Unknown => typed("unknown", Reply::named([])),
    }
}

fn find_keys(find: Find) -> Reply {
    match find {
        Find::Range { last, step } => range(last, step, 0),
        Find::FirstHalf => range(-1, 1, 2),
        counted @ (Find::Counted | Find::CountedPairs) => typed(
            "keynum",
            Reply::named([
                ("keynumidx", Reply::Integer(0)),
                ("firstkey", Reply::Integer(1)),
                ("keystep", Reply::count(counted.step())),
            ]),
        ),
        Find::One(_) | Find::Run(_) | Find::Unnamed(_) => typed("unknown", Reply::named([])),
    }
}

/// Keys up to a word, or in one part of so many of the words if `limit` is not 0.
fn range(last: isize, step: usize, limit: i64) -> Reply {
    let spec = [
        ("lastkey", Reply::Integer(last as i64)),
        ("keystep", Reply::count(step)),
        ("limit", Reply::Integer(limit)),
    ];
    typed("range", Reply::named(spec))
}

fn typed(name: &'static str, spec: Reply) -> Reply {
    Reply::named([("type", Reply::bulk(name)), ("spec", spec)])
}
