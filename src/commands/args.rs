//! A cursor over the words of a request, from the first argument to the last.
//!
//! Parsing says everything a client can get wrong before anything is proposed to the log. The
//! errors are Redis's, word for word, which is why the cursor knows the command it reads for.

use bytes::Bytes;
use resp::{ReplyError, number};

use super::errors::refuse;
use super::strings::float_cost;
use super::{COMPATIBILITY_LEVEL, Command, Group, Handler, databases};

/// The arguments of one request that have not been read yet.
#[derive(Debug, Clone)]
pub struct Args<'a> {
    command: &'static Command,
    request: &'a [Bytes],
    rest: &'a [Bytes],
    is_from_script: bool,
    has_deferred_error: bool,
    databases: u32,
    level: u32,
}

impl<'a> Args<'a> {
    /// The arguments of `request`, which is a call of `command`.
    pub fn new(command: &'static Command, request: &'a [Bytes]) -> Self {
        let rest = request.get(command.words()..).unwrap_or_default();
        Self {
            command,
            request,
            rest,
            is_from_script: false,
            has_deferred_error: false,
            databases: databases::MAX,
            level: u32::MAX,
        }
    }

    /// The same for a call that a script makes.
    pub fn from_script(command: &'static Command, request: &'a [Bytes]) -> Self {
        Self { is_from_script: true, ..Self::new(command, request) }
    }

    /// Sets the number of databases that the arguments may name.
    #[doc(hidden)]
    pub fn limit_databases(&mut self, count: u32) {
        self.databases = count;
    }

    /// Restricts the syntax to that of a feature level. By default, all known options are accepted.
    #[doc(hidden)]
    pub fn set_level(&mut self, level: u32) {
        self.level = level;
    }

    /// Whether the options of Redis 8 and Valkey 9 are accepted. If not, parse exactly as feature level 4 does.
    pub(crate) fn has_new_options(&self) -> bool {
        self.level >= COMPATIBILITY_LEVEL
    }

    /// The index of a database, if it exists.
    pub(crate) fn existing_database(&self, db: impl TryInto<u32>) -> Option<u32> {
        db.try_into().ok().filter(|&db| db < self.databases)
    }

    /// The highest database index.
    pub(crate) fn last_database(&self) -> u32 {
        self.databases.saturating_sub(1)
    }

    /// Whether a script makes the call.
    pub fn is_from_script(&self) -> bool {
        self.is_from_script
    }

    /// The command these arguments were given to.
    pub fn command(&self) -> &'static Command {
        self.command
    }

    /// All words, whether they have been read or not.
    pub fn request(&self) -> &'a [Bytes] {
        self.request
    }

    /// What it may cost to round those that are scores, coordinates or the numbers of INCREX.
    pub fn rounding_steps(&self) -> u64 {
        if self.command.name == "increx" {
            return self
                .rest
                .iter()
                .skip(1)
                .map(|word| float_cost(word))
                .fold(0, u64::saturating_add);
        }
        if !matches!(self.command.group, Group::SortedSet | Group::Geo | Group::TDigest) {
            return 0;
        }
        let numbers = self.rest.iter().map(|word| word.strip_prefix(b"(").unwrap_or(word));
        numbers.map(number::rounding_steps).sum()
    }

    /// The command's name as the client wrote it.
    pub fn name_as_said(&self) -> String {
        String::from_utf8_lossy(&self.request[0]).into_owned()
    }

    /// The next argument. Its absence is a syntax error: arity was checked before.
    #[expect(clippy::should_implement_trait, reason = "an iterator does not say what is missing")]
    pub fn next(&mut self) -> Result<&'a Bytes, ReplyError> {
        let (first, rest) = self.rest.split_first().ok_or(ReplyError::Syntax)?;
        self.rest = rest;
        Ok(first)
    }

    /// The next argument, shared with the buffer it was read into.
    pub fn bytes(&mut self) -> Result<Bytes, ReplyError> {
        self.next().cloned()
    }

    /// So many of the next arguments. Fewer are a syntax error.
    pub fn take(&mut self, count: usize) -> Result<Vec<Bytes>, ReplyError> {
        let (taken, rest) = self.rest.split_at_checked(count).ok_or(ReplyError::Syntax)?;
        self.rest = rest;
        Ok(taken.to_vec())
    }

    /// The next argument as text; bytes that are not UTF-8 are replaced.
    pub fn text(&mut self) -> Result<String, ReplyError> {
        Ok(String::from_utf8_lossy(self.next()?).into_owned())
    }

    /// The next argument as a signed 64-bit integer.
    pub fn integer(&mut self) -> Result<i64, ReplyError> {
        number::parse_i64(self.next()?).ok_or(ReplyError::NotAnInteger)
    }

    /// The next argument as an integer; `otherwise` is the error when it is none.
    pub fn integer_or(&mut self, otherwise: ReplyError) -> Result<i64, ReplyError> {
        number::parse_i64(self.next()?).ok_or(otherwise)
    }

    /// The next argument as an integer whose opposite is one, too: counts from either end.
    pub fn integer_with_opposite(&mut self) -> Result<i64, ReplyError> {
        let (min, max) = (-i64::MAX, i64::MAX);
        let integer = self.integer()?;
        if integer < min { Err(ReplyError::NotBetween { min, max }) } else { Ok(integer) }
    }

    /// The next argument as an integer of another type; `otherwise` is the error when it is none
    /// or does not fit.
    pub fn number_or<N: TryFrom<i64>>(&mut self, otherwise: ReplyError) -> Result<N, ReplyError> {
        let integer = number::parse_i64(self.next()?);
        integer.and_then(|integer| N::try_from(integer).ok()).ok_or(otherwise)
    }

    /// The next argument as a number of keys or fields: a positive 32-bit integer.
    pub(crate) fn positive_count(&mut self) -> Option<usize> {
        let count: i32 = self.number_or(ReplyError::Syntax).ok()?;
        usize::try_from(count).ok().filter(|count| *count > 0)
    }

    /// The next argument as a time to wait, in milliseconds.
    pub fn timeout_ms(&mut self) -> Result<u64, ReplyError> {
        let timeout = self.integer_or(ReplyError::TimeoutNotAnInteger)?;
        u64::try_from(timeout).map_err(|_| ReplyError::TimeoutNegative)
    }

    /// The next argument as the number of a database that exists.
    pub fn database(&mut self) -> Result<u32, ReplyError> {
        let (min, max) = (i32::MIN.into(), i32::MAX.into());
        let db = self.integer()?;
        if !(min..=max).contains(&db) {
            return Err(ReplyError::NotBetween { min, max });
        }
        self.existing_database(db).ok_or(ReplyError::DbIndexOutOfRange)
    }

    /// The next argument as a double.
    pub fn float(&mut self) -> Result<f64, ReplyError> {
        number::parse_f64(self.next()?).ok_or(ReplyError::NotAFloat)
    }

    /// Reads the next argument if it is `word`, in any case.
    pub fn keyword(&mut self, word: &str) -> bool {
        let found = self.rest.first().is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()));
        if found {
            self.rest = &self.rest[1..];
        }
        found
    }

    /// Reads the next argument if it is `word` and something follows it.
    pub fn keyword_with_value(&mut self, word: &str) -> bool {
        self.rest.len() > 1 && self.keyword(word)
    }

    /// `Some(true)` for `yes`, `Some(false)` for `no`, after reading it; `None` for anything else.
    pub fn either(&mut self, yes: &str, no: &str) -> Option<bool> {
        if self.keyword(yes) { Some(true) } else { self.keyword(no).then_some(false) }
    }

    /// Reads all that is left by `parse`. What is wrong with it is for the caller to tell: some words
    /// Redis looks at only once it has found the key.
    pub fn rest_by<T>(
        &mut self,
        parse: impl FnOnce(&mut Self) -> Result<T, ReplyError>,
    ) -> Result<T, ReplyError> {
        let mut rest = self.clone();
        self.rest();
        self.defer(parse(&mut rest).and_then(|parsed| rest.finish().map(|()| parsed)))
    }

    /// Notes a result whose error the command reports only after it has looked up the key.
    pub(crate) fn defer<T>(&mut self, parsed: Result<T, ReplyError>) -> Result<T, ReplyError> {
        self.has_deferred_error |= parsed.is_err();
        parsed
    }

    /// Whether the arguments of a write parse, including those whose errors are deferred.
    #[doc(hidden)]
    pub fn are_valid(mut self) -> bool {
        let Handler::Write { check, .. } = self.command.handler else { return true };
        check(&mut self).is_ok() && !self.has_deferred_error
    }

    /// Checks a write before it is proposed. If only the feature level makes it invalid, the error says so.
    #[doc(hidden)]
    pub fn check_write(&self, level: u32) -> Result<(), ReplyError> {
        let Handler::Write { check, .. } = self.command.handler else { return Ok(()) };
        let mut args = Self { level, ..self.clone() };
        let checked = check(&mut args);
        let is_invalid = checked.is_err() || args.has_deferred_error;
        if is_invalid && !args.has_new_options() && self.clone().are_valid() {
            let name = self.command.name;
            return Err(refuse(format!(
                "ERR this form of '{name}' needs feature level {COMPATIBILITY_LEVEL}, but the \
                 cluster is at {level}; upgrade every node and finalize the upgrade"
            )));
        }
        checked
    }

    /// The next argument, left in place.
    pub fn peek(&self) -> Option<&'a Bytes> {
        self.rest.first()
    }

    /// All that is left, which is thereby read.
    pub fn rest(&mut self) -> &'a [Bytes] {
        std::mem::take(&mut self.rest)
    }

    /// How many arguments are left.
    pub fn len(&self) -> usize {
        self.rest.len()
    }

    /// Whether everything was read.
    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// Refuses more arguments than `count`, before any of them is looked at: so Redis does where a
    /// subcommand counts its words itself.
    pub fn at_most(&self, count: usize) -> Result<(), ReplyError> {
        if self.len() <= count {
            return Ok(());
        }
        let container = self.command.name.split('|').next().unwrap_or_default();
        let verb = self.request.get(1).map(AsRef::as_ref).unwrap_or_default();
        Err(ReplyError::subcommand_syntax(container, verb))
    }

    /// Refuses arguments nobody asked for.
    pub fn finish(&self) -> Result<(), ReplyError> {
        if self.rest.is_empty() { Ok(()) } else { Err(ReplyError::Syntax) }
    }
}
