//! Translates a `pika.conf` into settings, for `talus config convert`.

use super::redis_conf::{ignored, split_name, values};
use super::source::{Assignment, Contents};
use super::{lines, redis, text};

/// Options that mean what they mean in Redis.
const SHARED: [&str; 13] = [
    "acl-pubsub-default",
    "aclfile",
    "acllog-max-len",
    "databases",
    "masterauth",
    "maxclients",
    "port",
    "proto-max-bulk-len",
    "requirepass",
    "slave-priority",
    "slowlog-log-slower-than",
    "slowlog-max-len",
    "timeout",
];

struct Entry<'a> {
    place: String,
    name: String,
    value: &'a [u8],
}

/// Whether most lines have the form `name : value`. A value in a `redis.conf` can also start with a colon.
pub(super) fn is_pika(bytes: &[u8]) -> bool {
    let has_colon = |line: &&[u8]| {
        let line = String::from_utf8_lossy(line);
        let (_, rest) = split_name(&line);
        rest.starts_with(':') || rest.split_whitespace().next() == Some(":")
    };
    2 * text::statements(bytes).filter(has_colon).count() > text::statements(bytes).count()
}

pub(super) fn read(file: &str, bytes: &[u8]) -> Contents {
    let mut contents = Contents::default();
    let entries = entries(file, bytes, &mut contents);
    let mut unused = Vec::new();
    for entry in entries.iter().filter(|entry| !entry.value.is_empty()) {
        let Entry { place, name, value } = entry;
        match name.as_str() {
            "user" | "rename-command" => {
                let words = value.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
                entry.assign(name, lines::join(&Vec::from_iter(words)).as_bytes(), &mut contents);
            }
            "max-conn-rbuf-size" => entry.assign("client-query-buffer-limit", value, &mut contents),
            "timeout" if value.starts_with(b"-") => unused.push("timeout"),
            "db-path" => {
                let path = [value.strip_suffix(b"/").unwrap_or(value), b"-talus"].concat();
                entry.assign("dir", &path, &mut contents);
                contents.warn(place, "Talus cannot open Pika's files, so node.data_dir is a new directory; copy the data with `talus import scan`");
            }
            "userpass" | "userblacklist" => {}
            name if SHARED.contains(&name) => entry.assign(name, value, &mut contents),
            name => match ignored::advice(name, &String::from_utf8_lossy(value)) {
                Some(advice) => {
                    contents.warn(place, format!("'{name}' has no effect here: {advice}"))
                }
                None => unused.push(name),
            },
        }
    }
    restricted_user(&entries, &mut contents);
    contents.warn(file, "unlike Pika, Talus listens only on loopback until you set server.bind");
    if !unused.is_empty() {
        contents.warnings.insert(0, format!("{file}: not converted: {}", unused.join(", ")));
    }
    contents
}

/// As in Pika, the first use of an option wins, and values have no quoting.
fn entries<'a>(file: &str, bytes: &'a [u8], contents: &mut Contents) -> Vec<Entry<'a>> {
    let mut entries: Vec<Entry> = Vec::new();
    for (index, line) in text::lines(bytes).map(<[u8]>::trim_ascii).enumerate() {
        if line.is_empty() || line.starts_with(b"#") {
            continue;
        }
        let place = format!("{file}:{}", index + 1);
        let Some(colon) = line.iter().position(|byte| *byte == b':') else {
            contents.warn(&place, "skipped, as in Pika, because the line has no colon");
            continue;
        };
        let name = line[..colon].trim_ascii().escape_ascii().to_string();
        let is_list = matches!(name.as_str(), "user" | "rename-command");
        if is_list || entries.iter().all(|entry| entry.name != name) {
            entries.push(Entry { place, name, value: line[colon + 1..].trim_ascii() });
        } else {
            contents.warn(&place, format!("skipped, as in Pika, because '{name}' is already set"));
        }
    }
    entries
}

/// Pika's second password and its list of forbidden commands become an ACL user.
fn restricted_user(entries: &[Entry], contents: &mut Contents) {
    let find = |name: &str| entries.iter().find(|it| it.name == name && !it.value.is_empty());
    let (admin, forbidden) = (find("requirepass").map(|it| it.value), find("userblacklist"));
    let Some(password) = find("userpass").filter(|it| Some(it.value) != admin) else {
        if let Some(entry) = forbidden {
            let message = "'userblacklist' is NOT enforced without a distinct 'userpass'; define server.users";
            contents.warn(&entry.place, message);
        }
        return;
    };
    // Without an administrator's password, the default user would be unrestricted and open to anyone.
    let name = if admin.is_some() { "limit" } else { "default" };
    let mut rules = Vec::from([name, "on", "~*", "&*", "+@all"].map(Vec::<u8>::from));
    rules.push([b">", password.value].concat());
    if let Some(forbidden) = forbidden {
        let commands = forbidden.value.split(|byte| b", \t".contains(byte));
        let commands = commands.filter(|command| !command.is_empty());
        rules.extend(commands.map(|command| [b"-", command].concat().to_ascii_lowercase()));
    }
    password.assign("user", lines::join(&rules).as_bytes(), contents);
    let message = format!(
        "'userpass' is now the ACL user '{name}'; clients log in with AUTH {name} PASSWORD"
    );
    contents.warn(&password.place, message);
}

impl Entry<'_> {
    fn assign(&self, directive: &str, value: &[u8], contents: &mut Contents) {
        let Self { place, name, .. } = self;
        let setting =
            redis::setting(directive).expect("options are translated to existing settings");
        let Ok(mut text) = String::from_utf8(value.to_vec()) else {
            let message = format!("the value of '{name}' is not UTF-8 text");
            return contents.refuse(place, message, Some("save the file as UTF-8"));
        };
        if setting.bounds.is_some() || directive == "slowlog-log-slower-than" {
            text = number(&text, setting.key.contains("bytes")).unwrap_or(text);
        }
        let text = values::supported(directive, setting, text, place, contents);
        contents.assignments.push(Assignment { setting, text, place: place.clone() });
    }
}

/// Pika reads the leading digits and ignores the rest, except for a final unit, which is a power of 1024.
fn number(text: &str, is_size: bool) -> Option<String> {
    let digits = text.trim_start().split(|c: char| !c.is_ascii_digit() && c != '-').next()?;
    let number: i64 = digits.parse().ok()?;
    let unit = text.chars().next_back().filter(|last| is_size && "KMGkmg".contains(*last));
    Some(unit.map_or_else(|| number.to_string(), |unit| format!("{number}{unit}b")))
}
