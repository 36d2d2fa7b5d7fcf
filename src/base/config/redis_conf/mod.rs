//! Reads the configuration files of Redis and Valkey.
//!
//! A file and its includes are first split into directives. Each directive then becomes an assignment, a warning
//! or a problem. Messages never contain the arguments of a directive that could hold a secret.

mod host;
pub(super) mod ignored;
#[cfg(test)]
mod tests;
pub(super) mod values;

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use super::problem::Problem;
use super::settings::Setting;
use super::source::{Assignment, Contents, is_section};
use super::{lines, redis, text};

struct Directive {
    place: String,
    /// In lower case.
    name: String,
    arguments: Vec<Vec<u8>>,
}

#[derive(Default)]
struct Reader {
    directives: Vec<Directive>,
    contents: Contents,
    /// The chain of includes that leads to the current file; empty if the text is not from a file.
    open_files: Vec<PathBuf>,
}

/// Reads `bytes`. The file system and the name resolver are used only if the bytes come from a `file`.
pub(super) fn read(name: &str, bytes: &[u8], file: Option<&Path>) -> Contents {
    let mut reader = Reader::default();
    reader.open_files.extend(file.map(host::canonical));
    reader.parse(name, bytes);
    let dir = reader.dir();
    let mut contents = reader.interpret();
    if file.is_some() {
        host::adapt(&mut contents, dir.as_deref());
    }
    contents
}

/// Splits a line into words. A comment has none, and unbalanced quotes give `None`.
pub(super) fn split(line: &[u8]) -> Option<Vec<Vec<u8>>> {
    // Pasted text has no-break spaces, and concatenated files have byte order marks in the middle.
    let is_blank = |c: char| c.is_whitespace() || c == '\u{feff}';
    let text = str::from_utf8(line).map(|it| it.trim_matches(is_blank).replacen(is_blank, " ", 1));
    let line = text.as_ref().map_or(line.trim_ascii(), String::as_bytes);
    if line.starts_with(b"#") {
        return Some(Vec::new());
    }
    resp::split_arguments(line).or_else(|| {
        // Unlike Redis, Talus accepts a lone quote inside a word.
        let words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
        words.map(|word| (!matches!(word[0], b'"' | b'\'')).then(|| word.to_vec())).collect()
    })
}

/// Splits `text` after the characters that a directive's name can have.
pub(super) fn split_name(text: &str) -> (&str, &str) {
    let end = text.find(|c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c));
    text.split_at(end.unwrap_or(text.len()))
}

impl Reader {
    fn parse(&mut self, file: &str, bytes: &[u8]) {
        for (index, line) in text::lines(bytes).enumerate() {
            let place = format!("{file}:{}", index + 1);
            let Some(words) = split(line) else {
                self.contents.refuse(&place, "unbalanced quotes", None);
                continue;
            };
            let Some((name, arguments)) = words.split_first() else { continue };
            let name = String::from_utf8_lossy(name).to_ascii_lowercase();
            if let Some(unexpected) = split_name(&name).1.chars().next() {
                let message = format!("unexpected {unexpected:?} in the name of a directive");
                let help = "write each line as `name value`, and start comments with #";
                self.contents.refuse(&place, message, Some(help));
            } else if name != "include" {
                self.directives.push(Directive { place, name, arguments: arguments.to_vec() });
            } else if let Err(why) = self.include(arguments) {
                self.contents.refuse(&place, format!("'include' failed: {why}"), None);
            }
        }
    }

    /// The directory that Redis would have changed to at this point.
    fn dir(&self) -> Option<PathBuf> {
        let directive = self.directives.iter().rfind(|it| it.name == "dir")?;
        String::from_utf8(directive.arguments.join(&b' ')).ok().map(PathBuf::from)
    }

    fn include(&mut self, arguments: &[Vec<u8>]) -> Result<(), String> {
        let [pattern] = arguments else { return Err("it takes one file name".into()) };
        let current = self.open_files.last().ok_or("this configuration is not a file")?;
        let bases = [self.dir(), Some(PathBuf::new()), current.parent().map(Path::to_owned)];
        for file in host::find(&String::from_utf8_lossy(pattern), bases.into_iter().flatten())? {
            let (name, canonical) = (file.display().to_string(), host::canonical(&file));
            if self.open_files.contains(&canonical) {
                return Err(format!("{name} includes itself"));
            }
            let bytes = text::read(&file).map_err(|error| format!("{name}: {error}"))?;
            self.open_files.push(canonical);
            self.parse(&name, &bytes);
            self.open_files.pop();
        }
        Ok(())
    }

    fn interpret(self) -> Contents {
        let Self { directives, mut contents, .. } = self;
        let has_modules = directives.iter().any(|it| it.name == "loadmodule");
        let mut unused = Vec::new();
        for directive in &directives {
            let Directive { place, name, .. } = directive;
            let is_for_module =
                has_modules && name.split_once('.').is_some_and(|(start, _)| !is_section(start));
            if let Some(setting) = redis::directive(name) {
                directive.assign(setting, &mut contents);
            } else if redis::is_without_effect(name) || is_for_module {
                unused.push(directive);
            } else if name == "sentinel" {
                let help = "use the Redis server's file; every node also answers Sentinel clients \
                            (server.sentinel_name, server.sentinel_port)";
                contents.refuse(place, "this is a Sentinel directive", Some(help));
            } else {
                let place = Some(place.clone());
                contents.problems.push(Problem { place, ..Problem::unknown(name) });
            }
        }
        contents.warnings.splice(..0, warnings(&unused));
        contents
    }
}

/// One warning per name, for its last use. Those with advice come last, where they are noticed.
fn warnings(unused: &[&Directive]) -> Vec<String> {
    let mut seen = HashSet::new();
    let last_uses = Vec::from_iter(unused.iter().rev().filter(|it| seen.insert(it.name.clone())));
    let (mut plain, mut advised) = (Vec::new(), Vec::new());
    for Directive { place, name, arguments } in last_uses.into_iter().rev() {
        let warning = format!("{place}: '{name}' has no effect here");
        match ignored::advice(name, &String::from_utf8_lossy(&arguments.join(&b' '))) {
            Some(advice) => advised.push(format!("{warning}: {advice}")),
            None => plain.push(warning),
        }
    }
    [plain, advised].concat()
}

impl Directive {
    fn assign(&self, setting: &'static Setting, contents: &mut Contents) {
        let Self { place, name, arguments } = self;
        if arguments.is_empty() {
            return contents.refuse(place, format!("'{name}' has no value"), None);
        }
        let text = if setting.is_multiline() {
            lines::join(arguments)
        } else if let Ok(text) = String::from_utf8(arguments.join(&b' ')) {
            let has_comment = arguments[1..].iter().any(|word| word.starts_with(b"#"));
            if has_comment || (setting.is_secret && arguments.len() > 1) {
                let note = "is the whole rest of the line; a comment needs its own line";
                contents.warn(place, format!("the value of '{name}' {note}"));
            }
            values::supported(name, setting, text, place, contents)
        } else {
            let message = format!("the value of '{name}' is not UTF-8 text");
            let help = "save the file as UTF-8; only a `user` line can hold a binary password";
            return contents.refuse(place, message, Some(help));
        };
        contents.assignments.push(Assignment { setting, text, place: place.clone() });
    }
}
