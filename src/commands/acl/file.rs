//! Redis's `aclfile`: a line `user NAME RULE…` for each user. Lines that begin with `#` are comments.

use std::collections::BTreeMap;

use super::rule::{Defaults, words};
use super::user::{DEFAULT_USER, User, UserError};
use super::users::{self, Users};

/// No file is longer.
pub const BYTES_MAX: usize = 2 * users::BYTES_MAX;

/// The users of a file, by name. The default one is as at the beginning, unless the file has it.
///
/// # Errors
/// The number of the first wrong line, and what is wrong. No rule is quoted: it may be a password.
pub fn parse(text: &[u8], defaults: Defaults) -> Result<BTreeMap<Vec<u8>, User>, String> {
    // A lone CR also ends a line. Otherwise, a comment would hide the users after it.
    let lines = text.split(|byte| *byte == b'\n').map(|it| it.strip_suffix(b"\r").unwrap_or(it));
    let lines = lines.flat_map(|line| line.split(|byte| *byte == b'\r'));
    collect(lines.map(|line| parse_line(line, defaults)))
}

/// The same for the `user` directives of a configuration file, each as a name followed by rules.
#[doc(hidden)]
pub fn parse_directives(
    directives: &[Vec<Vec<u8>>],
    defaults: Defaults,
) -> Result<BTreeMap<Vec<u8>, User>, String> {
    collect(directives.iter().map(|words| {
        words.split_first().map(|(name, rules)| parse_user(name, rules, defaults)).transpose()
    }))
}

fn collect(
    lines: impl Iterator<Item = Result<Option<User>, String>>,
) -> Result<BTreeMap<Vec<u8>, User>, String> {
    let mut users = BTreeMap::new();
    for (number, line) in (1..).zip(lines) {
        let user = line.map_err(|why| format!("{number}: {why}"))?;
        if let Some(twice) = user.and_then(|user| users.insert(user.name.clone(), user)) {
            let name = String::from_utf8_lossy(&twice.name);
            return Err(format!("{number}: Duplicate user '{name}' found"));
        }
    }
    users.entry(DEFAULT_USER.to_vec()).or_insert_with(User::initial);
    Ok(users)
}

fn parse_line(line: &[u8], defaults: Defaults) -> Result<Option<User>, String> {
    match &words(line).collect::<Vec<_>>()[..] {
        [] | [[b'#', ..], ..] => Ok(None),
        [keyword, name, rules @ ..] if keyword.eq_ignore_ascii_case(b"user") => {
            parse_user(name, rules, defaults).map(Some)
        }
        _ => Err("should start with user keyword followed by the username".into()),
    }
}

fn parse_user(name: &[u8], rules: &[impl AsRef<[u8]>], defaults: Defaults) -> Result<User, String> {
    User::new(name, defaults).with(rules, defaults).map_err(|error| match error {
        UserError::Rule(rule, _) if rule == "#" => "A comment must be on a line of its own".into(),
        UserError::Rule(_, error) => error.to_string(),
        error => error.to_string(),
    })
}

/// The file that has these users.
pub fn print(users: &Users) -> Vec<u8> {
    users.iter().flat_map(|user| user.line().into_iter().chain(*b"\n")).collect()
}
