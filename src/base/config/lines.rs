//! Settings that a `redis.conf` builds from repeated directives, such as `user`.

use super::value::Value;

/// The arguments of each directive, unquoted. No line is empty.
///
/// The text form has one directive per line, without the directive's name and with Redis's quoting.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Lines(pub Vec<Vec<Vec<u8>>>);

impl Value for Lines {
    fn assign(&mut self, text: &str) -> Result<(), String> {
        let lines: Option<Vec<_>> =
            text.lines().map(|line| resp::split_arguments(line.as_bytes())).collect();
        self.0 = lines.ok_or("unbalanced quotes")?;
        self.0.retain(|words| !words.is_empty());
        Ok(())
    }

    fn text(&self) -> String {
        Vec::from_iter(self.0.iter().map(|words| join(words))).join("\n")
    }

    fn is_multiline(&self) -> bool {
        true
    }
}

/// The inverse of [`resp::split_arguments`]. The result is ASCII.
pub(super) fn join(words: &[impl AsRef<[u8]>]) -> String {
    Vec::from_iter(words.iter().map(|word| quote(word.as_ref()))).join(" ")
}

fn quote(word: &[u8]) -> String {
    let escaped = word.escape_ascii().to_string();
    let is_plain = !word.is_empty() && escaped.len() == word.len() && !word.contains(&b' ');
    if is_plain { escaped } else { format!("\"{escaped}\"") }
}
