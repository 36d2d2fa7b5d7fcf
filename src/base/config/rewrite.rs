//! Putting changed settings back into a configuration file without touching the rest of it.
//!
//! The file is replaced as a whole: whoever reads it finds the old or the new one.

use super::settings::{Config, Setting};
use super::source::Syntax;
use super::value::Notation;
use super::{lines, redis_conf, text};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use toml_edit::{DocumentMut, Item, Table, Value};

/// Why the file was not rewritten; Display is the text for the client.
#[derive(Debug, thiserror::Error)]
pub enum RewriteError {
    /// The node was started without one.
    #[error("ERR The server is running without a config file")]
    NoFile,
    /// It could not be read or written.
    #[error("ERR Rewriting config file: {0}")]
    Io(#[from] io::Error),
    /// It is no longer what it was when the node started.
    #[error("ERR Rewriting config file: {0}")]
    Unreadable(String),
}

/// Puts the values of `rows` in `config` into `file`.
pub fn rewrite(file: &Path, config: &Config, rows: &[&Setting]) -> Result<(), RewriteError> {
    let old = text::read(file)?;
    let ending = text::line_ending(&old);
    let new = match Syntax::detect(&file.to_string_lossy(), &old) {
        Syntax::Toml => {
            let message = "the file is not UTF-8 text; save it as UTF-8";
            let old = str::from_utf8(&old).map_err(|_| RewriteError::Unreadable(message.into()))?;
            let new = toml(&old.replace(ending, "\n"), config, rows)?;
            new.replace('\n', ending).into_bytes()
        }
        Syntax::Redis => redis(&old, config, rows).join(ending.as_bytes()),
    };
    // A symbolic link must keep pointing to the file.
    Ok(replace(&file.canonicalize()?, &new)?)
}

fn toml(text: &str, config: &Config, rows: &[&Setting]) -> Result<String, RewriteError> {
    let unreadable =
        |error: toml_edit::TomlError| RewriteError::Unreadable(error.message().replace('\n', ", "));
    let mut document: DocumentMut = text.parse().map_err(unreadable)?;
    for row in rows {
        let section = document.entry(row.section).or_insert_with(|| Item::Table(Table::new()));
        let section = section.as_table_like_mut().ok_or_else(|| {
            RewriteError::Unreadable(format!("[{}] is not a section", row.section))
        })?;
        let mut value = toml_value(row, config);
        // In place: the comments above a line belong to its key, which `insert` would replace.
        let item = section.entry(row.key).or_insert(Item::Value(value.clone()));
        if let Some(old) = item.as_value() {
            *value.decor_mut() = old.decor().clone();
        }
        *item = Item::Value(value);
    }
    Ok(document.to_string())
}

/// The value of `row` as TOML has it.
pub fn toml_value(row: &Setting, config: &Config) -> Value {
    let value = row.value(config);
    let text = value.text();
    match value.notation() {
        _ if value.is_multiline() => text.lines().collect(),
        Notation::Quoted => Value::from(text),
        Notation::Bare => text.parse().expect("numbers and booleans are TOML"),
    }
}

/// Replaces the last line of each setting and drops its others. Appends the setting instead if it has no line,
/// or if a later `include` could override it. The last line of the result is empty.
fn redis(old: &[u8], config: &Config, rows: &[&Setting]) -> Vec<Vec<u8>> {
    let mut lines = Vec::from_iter(text::lines(old).map(|line| (subject(line), line.to_vec())));
    for row in rows {
        let path = row.path();
        let last = lines.iter().rposition(|(name, _)| *name == path || name == "include");
        let at = last.filter(|at| lines[*at].0 == path).unwrap_or(lines.len());
        // Some settings would be ignored under the name that Redis has for them.
        let is_read = super::redis::directive(&row.config_name()).is_some();
        let name = if is_read { row.config_name() } else { row.path() };
        let value = redis_value(row, config);
        let new = value.lines().map(|it| (String::new(), format!("{name} {it}").into_bytes()));
        lines.splice(at..at, new);
        lines.retain(|(name, _)| *name != path);
    }
    lines.into_iter().map(|(_, line)| line).chain([Vec::new()]).collect()
}

/// The path of the setting on a line, or else the name of its directive.
fn subject(line: &[u8]) -> String {
    let name = redis_conf::split(line).into_iter().flatten().next().unwrap_or_default();
    let name = String::from_utf8_lossy(&name).to_ascii_lowercase();
    super::redis::setting(&name).map_or(name, Setting::path)
}

fn redis_value(row: &Setting, config: &Config) -> String {
    let value = row.value(config);
    // Redis has no word for some values, such as the log level `trace`.
    let mut reread = config.clone();
    let is_exact = row.assign(&mut reread, &value.redis()).is_ok() && reread == *config;
    let text = if is_exact { value.redis() } else { value.text() };
    match row.redis_name {
        _ if value.is_multiline() => text,
        Some("bind" | "client-output-buffer-limit") => text,
        _ => lines::join(&[text]),
    }
}

fn replace(file: &Path, contents: &[u8]) -> io::Result<()> {
    let directory = match file.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let temporary = directory.join(format!(".{name}.{}", std::process::id()));
    let written = write_durably(&temporary, contents, fs::metadata(file)?.permissions());
    let renamed = written.and_then(|()| fs::rename(&temporary, file));
    if renamed.is_err() {
        // What is left of the attempt is of no use; the error that matters is the first one.
        let _ = fs::remove_file(&temporary);
    }
    renamed?;
    File::open(directory)?.sync_all()
}

fn write_durably(file: &Path, contents: &[u8], permissions: fs::Permissions) -> io::Result<()> {
    let mut output =
        File::options().write(true).create(true).truncate(true).mode(0o600).open(file)?;
    output.set_permissions(permissions)?;
    output.write_all(contents)?;
    output.sync_all()
}
