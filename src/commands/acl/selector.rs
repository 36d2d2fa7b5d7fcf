//! A selector: commands, keys and channels that may be used together. One selector must allow all of a request.

use bytes::Bytes;
use resp::Reply;

use super::command_rules::CommandRules;
use super::database_rules::DatabaseRules;
use super::denial::Denial;
use super::rule::{Defaults, RuleError, one_word, words};
use crate::verbs::{AdminVerb, SessionVerb, Topic};
use crate::{Args, Command, Group, Handler, KeyFlags};

/// What may be done with a key, as bits.
type Access = u8;
const READ: Access = 1;
const WRITE: Access = 2;

/// What it costs to look at one rule, in [`storage::Steps`].
const RULE_STEPS: usize = 10;

#[derive(Debug, Clone, Default)]
pub(super) struct Selector {
    pub commands: CommandRules,
    pub databases: DatabaseRules,
    keys: Vec<(Pattern, Access)>,
    channels: Vec<Pattern>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Pattern {
    text: Vec<u8>,
    /// So many bytes at its start stand for themselves. In most patterns only a `*` follows.
    literal: usize,
}

impl Pattern {
    fn new(text: Vec<u8>) -> Self {
        Self { literal: text.iter().take_while(|byte| !b"*?[\\".contains(byte)).count(), text }
    }

    fn matches(&self, name: &[u8]) -> bool {
        let (prefix, glob) = self.text.split_at(self.literal);
        name.strip_prefix(prefix).is_some_and(|rest| glob == b"*" || resp::glob(glob, rest, false))
    }

    /// What matching so many names, of so many bytes together, costs at most.
    fn steps(&self, names: usize, bytes: usize) -> usize {
        let glob = &self.text[self.literal..];
        names * (RULE_STEPS + self.text.len()) + if glob == b"*" { 0 } else { glob.len() * bytes }
    }

    fn matches_all(&self) -> bool {
        self.text == b"*"
    }
}

impl Selector {
    /// One that allows no command and no key.
    pub fn new(defaults: Defaults) -> Self {
        let channels = defaults.all_channels.then(|| Pattern::new("*".into()));
        Self { channels: channels.into_iter().collect(), ..Self::default() }
    }

    /// From the rules between its parentheses.
    pub fn parse(rules: &[u8], defaults: Defaults) -> Result<Self, RuleError> {
        let mut selector = Self::new(defaults);
        words(rules).try_for_each(|rule| selector.apply(rule, defaults))?;
        Ok(selector)
    }

    pub fn apply(&mut self, rule: &[u8], defaults: Defaults) -> Result<(), RuleError> {
        match &rule.to_ascii_lowercase()[..] {
            b"allkeys" => self.apply(b"~*", defaults)?,
            b"allchannels" => self.apply(b"&*", defaults)?,
            b"allcommands" => self.apply(b"+@all", defaults)?,
            b"nocommands" => self.apply(b"-@all", defaults)?,
            b"resetkeys" => self.keys.clear(),
            b"resetchannels" => self.channels.clear(),
            b"alldbs" => self.databases = DatabaseRules::default(),
            b"resetdbs" => {
                self.databases = DatabaseRules::only(std::iter::empty(), defaults.level)?
            }
            [b'd', b'b', b'=', list @ ..] => {
                self.databases = DatabaseRules::only(list.split(|it| *it == b','), defaults.level)?
            }
            [b'~' | b'%', ..] => self.add_keys(rule)?,
            [b'&', ..] => self.add_channels(Pattern::new(one_word(&rule[1..])?))?,
            [b'+', name @ ..] => self.commands.add(true, name, defaults.level)?,
            [b'-', name @ ..] => self.commands.add(false, name, defaults.level)?,
            _ => return Err(RuleError::Syntax),
        }
        Ok(())
    }

    fn add_keys(&mut self, rule: &[u8]) -> Result<(), RuleError> {
        let (pattern, access) = parse_key_rule(rule)?;
        let known = self.keys.iter().position(|(known, _)| *known == pattern);
        let access = access | known.map_or(0, |at| self.keys[at].1);
        match known {
            _ if pattern.matches_all() && access == READ | WRITE => {
                self.keys = vec![(pattern, access)]
            }
            _ if self.has_all_keys() => return Err(RuleError::AfterAllKeys),
            Some(at) => self.keys[at].1 = access,
            None => self.keys.push((pattern, access)),
        }
        Ok(())
    }

    fn add_channels(&mut self, pattern: Pattern) -> Result<(), RuleError> {
        if pattern.matches_all() {
            self.channels = vec![pattern];
        } else if self.has_all_channels() {
            return Err(RuleError::AfterAllChannels);
        } else if !self.channels.contains(&pattern) {
            self.channels.push(pattern);
        }
        Ok(())
    }

    fn has_all_keys(&self) -> bool {
        matches!(&self.keys[..], [(only, access)] if only.matches_all() && *access == READ | WRITE)
    }

    fn has_all_channels(&self) -> bool {
        self.channels.first().is_some_and(Pattern::matches_all)
    }

    pub fn allows_all(&self) -> bool {
        self.commands.allow_all()
            && self.databases.allow_all()
            && self.has_all_keys()
            && self.has_all_channels()
    }

    pub fn check(
        &self,
        db: u32,
        command: &'static Command,
        request: &[Bytes],
    ) -> Result<(), Denial> {
        if !self.commands.allow(command, request) && !command.needs_no_auth() {
            return Err(Denial::Command(command.name));
        }
        self.databases.check(db, command, request)?;
        if command.group == Group::PubSub && !self.has_all_channels() {
            self.check_channels(command, request)?;
        }
        if self.has_all_keys() { Ok(()) } else { self.check_keys(command, request) }
    }

    /// What [`Selector::check`] costs at most, for so many keys or channels of so many bytes together.
    pub fn check_steps(&self, words: usize, names: usize, bytes: usize) -> usize {
        let patterns = self.keys.iter().map(|(pattern, _)| pattern).chain(&self.channels);
        let matching: usize = patterns.map(|it| RULE_STEPS + it.steps(names, bytes)).sum();
        (words + self.commands.count()) * RULE_STEPS + matching
    }

    fn check_keys(&self, command: &Command, request: &[Bytes]) -> Result<(), Denial> {
        for (at, (key, flags)) in command.keys_of(request).enumerate() {
            if !self.patterns_for(flags).any(|pattern| pattern.matches(key)) {
                return Err(Denial::Key(at, key.clone()));
            }
        }
        match command.keys.unnamed(request) {
            Some((what, flags)) if !self.patterns_for(flags).any(Pattern::matches_all) => {
                Err(Denial::AnyKey(what))
            }
            _ => Ok(()),
        }
    }

    pub fn allows_reading(&self, key: &[u8]) -> bool {
        self.keys.iter().any(|(pattern, access)| access & READ != 0 && pattern.matches(key))
    }

    pub fn allows_reading_all(&self) -> bool {
        self.databases.allow_all()
            && self.keys.iter().any(|(pattern, access)| access & READ != 0 && pattern.matches_all())
    }

    /// The patterns of keys that may be used in this way.
    fn patterns_for(&self, flags: KeyFlags) -> impl Iterator<Item = &Pattern> {
        let read = if flags.reveals() { READ } else { 0 };
        let needed = if flags.modifies() { read | WRITE } else { read };
        self.keys
            .iter()
            .filter(move |(_, access)| access & needed == needed)
            .map(|(pattern, _)| pattern)
    }

    fn check_channels(&self, command: &'static Command, request: &[Bytes]) -> Result<(), Denial> {
        let Some((topic, names)) = channels_of(command, request) else { return Ok(()) };
        let denied =
            names.into_iter().enumerate().find(|(_, name)| !self.allows_channel(topic, name));
        denied.map_or(Ok(()), |(at, name)| Err(Denial::Channel(at, name)))
    }

    /// A pattern may be subscribed to only if the rules have it letter for letter.
    pub fn allows_channel(&self, topic: Topic, name: &[u8]) -> bool {
        self.channels.iter().any(|pattern| match topic {
            Topic::Pattern => pattern.matches_all() || pattern.text == name,
            Topic::Channel | Topic::ShardChannel => pattern.matches(name),
        })
    }

    /// The rules that make it, whatever the defaults are.
    pub fn rules(&self) -> Vec<Vec<u8>> {
        let reset = if self.has_all_channels() { vec![] } else { vec!["resetchannels".into()] };
        let databases = Vec::from_iter(self.databases.rule());
        [self.key_rules(), reset, self.channel_rules(), databases, self.commands.rules()].concat()
    }

    /// Its fields in ACL GETUSER.
    pub fn fields(&self) -> Vec<(Reply, Reply)> {
        let field = |name, rules: Vec<Vec<u8>>| (Reply::bulk(name), Reply::bulk(rules.join(&b' ')));
        let mut fields = vec![
            field("commands", self.commands.rules()),
            field("keys", self.key_rules()),
            field("channels", self.channel_rules()),
        ];
        fields.extend(self.databases.rule().map(|rule| field("databases", vec![rule])));
        fields
    }

    fn key_rules(&self) -> Vec<Vec<u8>> {
        let sign = |access| match access {
            READ => "%R~",
            WRITE => "%W~",
            _ => "~",
        };
        self.keys.iter().map(|(it, access)| [sign(*access).as_bytes(), &it.text].concat()).collect()
    }

    fn channel_rules(&self) -> Vec<Vec<u8>> {
        self.channels.iter().map(|pattern| [b"&", &pattern.text[..]].concat()).collect()
    }
}

/// `~pattern`, `%R~pattern`, `%W~pattern`, `%RW~pattern`
fn parse_key_rule(rule: &[u8]) -> Result<(Pattern, Access), RuleError> {
    let tilde = rule.iter().position(|byte| *byte == b'~').ok_or(RuleError::Syntax)?;
    let access = match &rule[..tilde].to_ascii_uppercase()[..] {
        b"%R" => READ,
        b"%W" => WRITE,
        b"" | b"%RW" | b"%WR" => READ | WRITE,
        _ => return Err(RuleError::Syntax),
    };
    Ok((Pattern::new(one_word(&rule[tilde + 1..])?), access))
}

/// What a request publishes or subscribes to. Everybody may unsubscribe.
fn channels_of(command: &'static Command, request: &[Bytes]) -> Option<(Topic, Vec<Bytes>)> {
    let args = &mut Args::new(command, request);
    match command.handler {
        Handler::Admin(verb) if let Ok(AdminVerb::Publish { channel, .. }) = verb.parse(args) => {
            Some((Topic::Channel, vec![channel]))
        }
        Handler::Session(verb) if let Ok(SessionVerb::Subscribe(asked)) = verb.parse(args) => {
            (!asked.ends).then_some((asked.topic, asked.names))
        }
        _ => None,
    }
}
