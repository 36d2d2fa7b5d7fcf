//! One user: how rules change it, what it may do, and how it is printed.

use std::sync::Arc;

use bytes::Bytes;
use resp::Reply;

use super::ClusterConfig;
use super::credentials::{Credentials, hash, parse_hash};
use super::denial::Denial;
use super::rule::{Defaults, RuleError, join_selectors, one_word};
use super::selector::Selector;
use crate::verbs::Topic;
use crate::{Command, Group, lookup};

/// The user that a new connection has.
pub const DEFAULT_USER: &[u8] = b"default";

/// Of the name and the rules of one user: a request may be compared with all of them.
const BYTES_MAX: usize = 16 << 10;

/// A user as it is at one time.
#[derive(Debug, Clone, Default)]
pub struct User {
    /// Without spaces.
    pub name: Vec<u8>,
    /// Its first revision. A user that is deleted and created again is another one.
    pub id: u64,
    /// Names the user with exactly these rules, in the whole cluster and for ever.
    pub revision: u64,
    /// Who may log in.
    pub credentials: Credentials,
    /// The replicated settings during this revision.
    #[doc(hidden)]
    pub config: Arc<ClusterConfig>,
    /// Only kept and shown: what RESTORE is given is always checked.
    skips_sanitizing: bool,
    root: Selector,
    selectors: Vec<Selector>,
}

/// Why a user cannot be made, in Redis's words.
#[derive(Debug, thiserror::Error)]
pub(super) enum UserError {
    #[error("Usernames can't contain spaces or null characters")]
    Name,
    #[error("Unmatched parenthesis in acl selector starting at '{0}'.")]
    Unmatched(String),
    #[error("Error in ACL SETUSER modifier '{0}': {1}")]
    Rule(String, RuleError),
    #[error("The name and the rules of a user may take {BYTES_MAX} bytes")]
    TooLong,
}

impl User {
    /// The default user until it is changed, with revision 0: everybody may do everything.
    pub fn initial() -> Self {
        Self::decode(DEFAULT_USER, b"on\nnopass\n~*\n&*\n+@all")
    }

    /// One that is off, and may do nothing.
    pub(super) fn new(name: &[u8], defaults: Defaults) -> Self {
        Self { name: name.to_vec(), root: Selector::new(defaults), ..Self::default() }
    }

    /// The user after the arguments of ACL SETUSER.
    pub(super) fn with(
        mut self,
        words: &[impl AsRef<[u8]>],
        defaults: Defaults,
    ) -> Result<Self, UserError> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        self.check_length(words.iter().map(|word| word.as_ref().len()).sum())?;
        one_word(&self.name).ok().filter(|name| !name.is_empty()).ok_or(UserError::Name)?;
        for rule in join_selectors(words).map_err(|word| UserError::Unmatched(text(word)))? {
            self.apply(&rule, defaults).map_err(|error| UserError::Rule(text(&rule), error))?;
        }
        self.check_length(self.encode().len())?;
        Ok(self)
    }

    fn check_length(&self, rules_bytes: usize) -> Result<(), UserError> {
        if self.name.len() + rules_bytes > BYTES_MAX { Err(UserError::TooLong) } else { Ok(()) }
    }

    fn apply(&mut self, rule: &[u8], defaults: Defaults) -> Result<(), RuleError> {
        let credentials = &mut self.credentials;
        match (&rule.to_ascii_lowercase()[..], rule) {
            (b"", _) => {}
            (b"on", _) => credentials.is_on = true,
            (b"off", _) => credentials.is_on = false,
            (b"nopass", _) => credentials.forget_passwords(true),
            (b"resetpass", _) => credentials.forget_passwords(false),
            (b"sanitize-payload", _) => self.skips_sanitizing = false,
            (b"skip-sanitize-payload", _) => self.skips_sanitizing = true,
            (b"clearselectors", _) => self.selectors.clear(),
            (b"reset", _) => *self = Self::new(&self.name, defaults),
            (_, [b'>', password @ ..]) => credentials.add(hash(password)),
            (_, [b'<', password @ ..]) => credentials.remove(&hash(password))?,
            (_, [b'#', hash @ ..]) => credentials.add(parse_hash(hash)?),
            (_, [b'!', hash @ ..]) => credentials.remove(&parse_hash(hash)?)?,
            (_, [b'(', rules @ .., b')']) => self.selectors.push(Selector::parse(rules, defaults)?),
            _ => self.root.apply(rule, defaults)?,
        }
        Ok(())
    }

    /// Whether it may make a request, whose number of words is right, in database 0.
    ///
    /// # Errors
    /// What it lacks.
    #[inline]
    pub fn check(&self, command: &'static Command, request: &[Bytes]) -> Result<(), Denial> {
        self.check_in(0, command, request)
    }

    /// The same with `db` selected.
    #[doc(hidden)]
    #[inline]
    pub fn check_in(
        &self,
        db: u32,
        command: &'static Command,
        request: &[Bytes],
    ) -> Result<(), Denial> {
        if self.is_unrestricted() { Ok(()) } else { self.check_selectors(db, command, request) }
    }

    fn check_selectors(
        &self,
        db: u32,
        command: &'static Command,
        request: &[Bytes],
    ) -> Result<(), Denial> {
        self.selectors.iter().fold(self.root.check(db, command, request), |so_far, selector| {
            so_far.or_else(|denial| {
                selector.check(db, command, request).map_err(|other| other.max(denial))
            })
        })
    }

    /// What [`User::check`] costs at most in a script, which can name one channel at a time.
    pub(super) fn check_steps(&self, command: &Command, request: &[Bytes]) -> u64 {
        let channel = request.get(1).filter(|_| command.group == Group::PubSub);
        let names = command.keys_of(request).map(|(key, _)| key).chain(channel);
        let (count, bytes) = names.fold((0, 0), |(count, bytes), it| (count + 1, bytes + it.len()));
        self.all_selectors().map(|it| it.check_steps(request.len(), count, bytes) as u64).sum()
    }

    /// Whether it may do everything.
    pub fn is_unrestricted(&self) -> bool {
        self.root.allows_all()
    }

    /// Whether it may keep a subscription.
    pub fn may_hear(&self, topic: Topic, name: &[u8]) -> bool {
        self.all_selectors().any(|selector| selector.allows_channel(topic, name))
    }

    /// Whether it may read a key, by whichever command.
    pub fn may_read(&self, key: &[u8]) -> bool {
        self.all_selectors().any(|selector| selector.allows_reading(key))
    }

    /// The same for a key in one database.
    #[doc(hidden)]
    pub fn may_read_in(&self, db: u32, key: &[u8]) -> bool {
        self.all_selectors().any(|it| it.databases.allow(db) && it.allows_reading(key))
    }

    /// Whether its permissions depend on the database.
    #[doc(hidden)]
    pub fn has_database_rules(&self) -> bool {
        self.all_selectors().any(|selector| !selector.databases.allow_all())
    }

    /// The commands and categories in its rules that Talus does not implement.
    #[doc(hidden)]
    pub fn unsupported(&self) -> impl Iterator<Item = &[u8]> {
        self.all_selectors().flat_map(|selector| selector.commands.unsupported())
    }

    /// Checks that every member of a cluster at a feature level understands its rules.
    #[doc(hidden)]
    pub fn check_level(&self, level: u32) -> Result<(), String> {
        let defaults = Defaults { level, ..Defaults::STORED };
        let parsed = Self::new(&self.name, defaults).with(&self.rules(), defaults);
        parsed.map(drop).map_err(|error| format!("user {}: {error}", self.name.escape_ascii()))
    }

    /// Whether it may learn the name of any key: it may read them all, and SCAN.
    pub fn may_list_keys(&self) -> bool {
        let may_scan =
            |row: &'static Command| self.check(row, &[row.name.into(), "0".into()]).is_ok();
        self.all_selectors().any(Selector::allows_reading_all)
            && lookup(b"scan").is_some_and(may_scan)
    }

    /// Whether it may stay a monitor.
    pub fn may_monitor(&self) -> bool {
        lookup(b"monitor").is_some_and(|row| self.check(row, &[row.name.into()]).is_ok())
    }

    fn all_selectors(&self) -> impl Iterator<Item = &Selector> {
        std::iter::once(&self.root).chain(&self.selectors)
    }

    /// Its rules as the log and the store have them: one a line.
    pub fn encode(&self) -> Vec<u8> {
        self.rules().join(&b'\n')
    }

    /// Reads what [`User::encode`] wrote. Anything else makes a user that is off and may do nothing.
    pub fn decode(name: &[u8], rules: &[u8]) -> Self {
        let mut user = Self::new(name, Defaults::STORED);
        let mut rules = rules.split(|byte| *byte == b'\n');
        match rules.try_for_each(|rule| user.apply(rule, Defaults::STORED)) {
            Ok(()) => user,
            Err(_) => Self::new(name, Defaults::STORED),
        }
    }

    /// Its line in ACL LIST and in a file.
    pub fn line(&self) -> Vec<u8> {
        ["user".into(), self.name.clone(), self.rules().join(&b' ')].join(&b' ')
    }

    /// The reply to ACL GETUSER.
    pub fn describe(&self) -> Reply {
        let hashes = self.credentials.hashes.iter().cloned().map(Reply::bulk);
        let selectors = self.selectors.iter().map(|selector| Reply::Map(selector.fields()));
        let mut fields = vec![
            (Reply::bulk("flags"), Reply::Set(self.flags().map(Reply::bulk).collect())),
            (Reply::bulk("passwords"), Reply::Array(hashes.collect())),
        ];
        fields.extend(self.root.fields());
        fields.push((Reply::bulk("selectors"), Reply::Array(selectors.collect())));
        Reply::Map(fields)
    }

    fn flags(&self) -> impl Iterator<Item = &'static str> {
        let state = if self.credentials.is_on { "on" } else { "off" };
        let payload =
            if self.skips_sanitizing { "skip-sanitize-payload" } else { "sanitize-payload" };
        [Some(state), self.credentials.is_nopass.then_some("nopass"), Some(payload)]
            .into_iter()
            .flatten()
    }

    fn rules(&self) -> Vec<Vec<u8>> {
        let hashes = self.credentials.hashes.iter().map(|hash| [b"#", &hash[..]].concat());
        let selectors =
            self.selectors.iter().map(|it| [b"(", &it.rules().join(&b' ')[..], b")"].concat());
        self.flags()
            .map(Vec::from)
            .chain(hashes)
            .chain(self.root.rules())
            .chain(selectors)
            .collect()
    }
}
