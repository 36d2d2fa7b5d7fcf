//! COMMAND DOCS: a row as people read it, and as redis-cli prints its hints from.

use resp::{Reply, ReplyError};

use super::info::{few, visible, words};
use super::syntax::{Argument, Kind, parse};
use crate::command::{Command, Local, Parse};
use crate::key_specs::{Find, KeySpec};
use crate::{Args, Result, all};

/// COMMAND DOCS [command-name ...]
pub(super) struct Docs {
    commands: Vec<&'static Command>,
}

impl Parse for Docs {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let commands = match few(args.rest())? {
            [] => all().collect(),
            names => names.iter().filter_map(|name| visible(name)).collect(),
        };
        Ok(Self { commands })
    }
}

impl Local for Docs {
    fn answer(&self) -> Result<Reply, ReplyError> {
        Ok(documents(self.commands.iter().copied()))
    }
}

fn documents<'c>(commands: impl Iterator<Item = &'c Command>) -> Reply {
    Reply::named(commands.map(|command| (command.name, document(command))))
}

fn document(command: &Command) -> Reply {
    let (docs, module) = (&command.docs, command.group.module());
    let mut facts = vec![
        ("summary", Reply::bulk(docs.summary)),
        ("since", Reply::bulk(docs.since)),
        ("group", Reply::bulk(module.map_or(command.group.name(), |_| "module"))),
        ("complexity", Reply::bulk(docs.complexity)),
    ];
    facts.extend(module.map(|module| ("module", Reply::bulk(module.name))));
    if let Some((since, instead)) = docs.deprecated {
        facts.push(("doc_flags", words(["deprecated"].into_iter())));
        facts.push(("deprecated_since", Reply::bulk(since)));
        facts.push(("replaced_by", Reply::bulk(instead)));
    }
    let arguments = parse(docs.syntax);
    if !arguments.is_empty() {
        let mut keys = KeyCount { specs: command.keys.0, seen: 0 };
        facts.push(("arguments", argument_list(&arguments, &mut keys)));
    }
    if !command.subcommands.is_empty() {
        facts.push(("subcommands", documents(command.subcommands.iter())));
    }
    Reply::named(facts)
}

/// Which key specification the next key argument is found by.
struct KeyCount {
    specs: &'static [KeySpec],
    seen: usize,
}

impl KeyCount {
    fn next(&mut self, kind: Kind) -> Option<usize> {
        let last = self.specs.len().checked_sub(1)?;
        // Keys that nobody can tell from a request are those that its patterns name.
        let next = self.specs.get(self.seen);
        let are_named = next.is_some_and(|spec| matches!(spec.find, Find::Unnamed(_)));
        match kind {
            Kind::Pattern => are_named.then_some(self.seen),
            Kind::Key => {
                self.seen += 1 + usize::from(are_named);
                Some(last.min(self.seen - 1))
            }
            _ => None,
        }
    }
}

fn argument_list(arguments: &[Argument], keys: &mut KeyCount) -> Reply {
    Reply::Array(arguments.iter().map(|argument| describe(argument, keys)).collect())
}

fn describe(argument: &Argument, keys: &mut KeyCount) -> Reply {
    let mut facts = vec![
        ("name", Reply::bulk(argument.name.clone())),
        ("type", Reply::bulk(argument.kind.name())),
    ];
    if argument.parts.is_empty() {
        facts.push(("display_text", Reply::bulk(argument.name.clone())));
    }
    if let Some(spec) = keys.next(argument.kind) {
        facts.push(("key_spec_index", Reply::count(spec)));
    }
    if let Some(token) = argument.token {
        facts.push(("token", Reply::bulk(token)));
    }
    let flags = [(argument.optional, "optional"), (argument.multiple, "multiple")];
    let mut flags = flags.into_iter().filter(|(set, _)| *set).map(|(_, name)| name).peekable();
    if flags.peek().is_some() {
        facts.push(("flags", words(flags)));
    }
    if !argument.parts.is_empty() {
        facts.push(("arguments", argument_list(&argument.parts, keys)));
    }
    Reply::named(facts)
}
