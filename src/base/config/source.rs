//! Reading a configuration file: TOML, or Redis's `name value` lines. Either way the result is
//! a list of assignments with their lines, and every problem of the file, not only the first.

use super::problem::{Problem, nearest};
use super::settings::{SECTIONS, SETTINGS, Setting};
use super::{pika, redis_conf, text};
use std::path::Path;
use toml_edit::{Document, Item, Key, TableLike, Value};

/// One setting as a source says it.
pub struct Assignment {
    /// Which.
    pub setting: &'static Setting,
    /// To what.
    pub text: String,
    /// Where: `FILE:LINE`, a variable, an option.
    pub place: String,
}

/// What a file says.
#[derive(Default)]
pub struct Contents {
    /// Its settings, in order.
    pub assignments: Vec<Assignment>,
    /// What keeps it from being used.
    pub problems: Vec<Problem>,
    /// What it says without effect.
    pub warnings: Vec<String>,
}

impl Contents {
    pub(super) fn refuse(&mut self, place: &str, message: impl Into<String>, help: Option<&str>) {
        let (place, help) = (Some(place.into()), help.map(String::from));
        self.problems.push(Problem { place, message: message.into(), help });
    }

    pub(super) fn warn(&mut self, place: &str, message: impl std::fmt::Display) {
        self.warnings.push(format!("{place}: {message}"));
    }

    fn refusal(place: &str, message: impl Into<String>, help: Option<&str>) -> Self {
        let mut contents = Self::default();
        contents.refuse(place, message, help);
        contents
    }
}

/// How a file is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Syntax {
    /// `[section]` and `key = value`.
    Toml,
    /// `name value`, as in a `redis.conf`.
    Redis,
}

impl Syntax {
    /// `*.conf` is Redis's, everything else TOML.
    pub fn of(name: &str) -> Syntax {
        if name.ends_with(".conf") { Syntax::Redis } else { Syntax::Toml }
    }

    /// Decides by the first statement, or by the name if that is ambiguous.
    pub(super) fn detect(name: &str, bytes: &[u8]) -> Syntax {
        match text::statements(bytes).next() {
            Some([b'[', ..]) => Syntax::Toml,
            Some(line) if !line.contains(&b'=') && !name.ends_with(".toml") => Syntax::Redis,
            _ => Syntax::of(name),
        }
    }
}

/// Reads `text`, the contents of the file `name`. It opens no files, so `include` is an error.
pub fn read(name: &str, text: &str) -> Contents {
    parse(name, &text::decode(text.as_bytes()), None, refuse_pika)
}

/// Handles a file in Pika's syntax, given its name and bytes.
type OnPika = fn(&str, &[u8]) -> Contents;

/// Reads `file` and the files that it includes.
pub(super) fn read_file(file: &Path, on_pika: OnPika) -> Contents {
    let name = file.display().to_string();
    match text::read(file) {
        Ok(bytes) => parse(&name, &bytes, Some(file), on_pika),
        Err(error) => Contents::refusal(&name, error.to_string(), None),
    }
}

pub(super) fn refuse_pika(name: &str, _: &[u8]) -> Contents {
    let help = format!("convert it: talus config convert {name} > talus.toml");
    Contents::refusal(name, "this file has Pika's `name : value` syntax", Some(&help))
}

fn parse(name: &str, bytes: &[u8], file: Option<&Path>, on_pika: OnPika) -> Contents {
    if bytes.iter().take(4).any(|byte| *byte == 0) {
        let message = "the file is binary, or UTF-16 without a byte order mark";
        return Contents::refusal(name, message, Some("save it as UTF-8 text"));
    }
    match Syntax::detect(name, bytes) {
        Syntax::Redis if pika::is_pika(bytes) => on_pika(name, bytes),
        Syntax::Redis => redis_conf::read(name, bytes, file),
        Syntax::Toml => {
            let text = &String::from_utf8_lossy(bytes).replace(text::line_ending(bytes), "\n");
            let is_lossy = str::from_utf8(bytes).is_err();
            let mut reader = Reader { name, text, is_lossy, contents: Contents::default() };
            reader.toml();
            reader.contents
        }
    }
}

struct Reader<'a> {
    name: &'a str,
    text: &'a str,
    /// Whether `text` has replacements for invalid bytes, which are harmless in comments.
    is_lossy: bool,
    contents: Contents,
}

impl Reader<'_> {
    fn place(&self, line: usize) -> String {
        format!("{}:{line}", self.name)
    }

    fn place_of(&self, key: &Key) -> String {
        self.place(line_at(self.text, key.span().map_or(0, |span| span.start)))
    }

    fn problem(&mut self, place: String, message: String, help: Option<String>) {
        self.contents.problems.push(Problem { place: Some(place), message, help });
    }

    fn toml(&mut self) {
        let document = match Document::parse(self.text) {
            Ok(document) => document,
            Err(error) => {
                let line = line_at(self.text, error.span().map_or(0, |span| span.start));
                let is_pasted =
                    self.text.lines().nth(line - 1).is_some_and(|it| it.contains('\u{a0}'));
                let help = is_pasted.then(|| "replace the no-break space on this line".into());
                return self.problem(self.place(line), error.message().replace('\n', ", "), help);
            }
        };
        for (name, item) in document.iter() {
            let key = document.key(name).expect("iterated names are keys");
            match item.as_table_like() {
                Some(table) if is_section(name) => self.section(name, table),
                _ => self.unknown_section(key, item),
            }
        }
    }

    fn unknown_section(&mut self, key: &Key, item: &Item) {
        let name = key.get();
        let message = match item.is_table() {
            true => format!("unknown section [{name}]"),
            false if is_section(name) => format!("[{name}] is a section"),
            false => format!("'{name}' is outside of any section"),
        };
        let sections = SECTIONS.iter().map(|(section, _)| format!("[{section}]"));
        let paths = SETTINGS.iter().map(|row| row.key.to_string() + " in [" + row.section + "]");
        let near = if item.is_table() {
            nearest(&format!("[{name}]"), sections)
        } else {
            paths.into_iter().find(|path| path.starts_with(&format!("{name} ")))
        };
        self.problem(self.place_of(key), message, near.map(|near| format!("did you mean {near}?")));
    }

    fn section(&mut self, section: &str, table: &dyn TableLike) {
        for (name, item) in table.iter() {
            let key = table.key(name).expect("iterated names are keys");
            let place = self.place_of(key);
            let row = SETTINGS.iter().find(|row| row.section == section && row.key == name);
            let separator = if row.is_some_and(Setting::is_multiline) { "\n" } else { " " };
            match (row, item.as_value().and_then(|value| scalar(value, separator))) {
                (Some(_), Some(text)) if self.is_lossy && text.contains('\u{fffd}') => {
                    let message = format!("the value of '{section}.{name}' is not UTF-8 text");
                    self.problem(place, message, Some("save the file as UTF-8".into()));
                }
                (Some(setting), Some(text)) => {
                    self.contents.assignments.push(Assignment { setting, text, place });
                }
                (Some(_), None) => {
                    let message = format!("'{section}.{name}' takes one value or a list of words");
                    self.problem(place, message, None);
                }
                (None, _) => {
                    let problem = Problem::unknown(&format!("{section}.{name}"));
                    self.problem(place, problem.message, problem.help);
                }
            }
        }
    }
}

pub(super) fn is_section(name: &str) -> bool {
    SECTIONS.iter().any(|(section, _)| *section == name)
}

/// A value as the text a setting reads; lists of words may be written as arrays.
fn scalar(value: &Value, separator: &str) -> Option<String> {
    match value {
        Value::String(text) => Some(text.value().clone()),
        Value::Integer(number) => Some(number.value().to_string()),
        Value::Boolean(flag) => Some(flag.value().to_string()),
        Value::Array(items) => {
            let words: Option<Vec<&str>> = items.iter().map(Value::as_str).collect();
            words.map(|words| words.join(separator))
        }
        _ => None,
    }
}

fn line_at(text: &str, offset: usize) -> usize {
    text.bytes().take(offset).filter(|byte| *byte == b'\n').count() + 1
}

/// Splits a line of Redis's syntax: blanks separate words; quotes, double ones with escapes,
/// keep them together. Nothing if quotes are unbalanced.
pub fn words(line: &str) -> Option<Vec<String>> {
    let words = resp::split_arguments(line.as_bytes())?;
    Some(words.iter().map(|word| String::from_utf8_lossy(word).into_owned()).collect())
}
