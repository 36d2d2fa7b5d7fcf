//! Values that Redis or Valkey accept and Talus does not.

use crate::config::Setting;
use crate::config::source::Contents;
use crate::config::value::Bytes;

/// Classes of `notify-keyspace-events` that Talus lacks.
const NEWER_EVENTS: [char; 1] = ['r'];

/// Returns `text`, or replaces such a value of the directive `name` and adds a warning.
pub(in crate::config) fn supported(
    name: &str,
    setting: &Setting,
    text: String,
    place: &str,
    contents: &mut Contents,
) -> String {
    let Some(nearest) = nearest_supported(name, setting, &text) else { return text };
    contents.warn(place, format!("'{name}' cannot be {text:?} here; using {nearest:?}"));
    nearest
}

fn nearest_supported(name: &str, setting: &Setting, text: &str) -> Option<String> {
    match (name, text.to_ascii_lowercase().as_str()) {
        ("loglevel", "nothing") => Some("error".into()),
        ("log-format", "legacy" | "logfmt") => Some("text".into()),
        ("maxmemory-policy", "allkeys-lrm") => Some("allkeys-lru".into()),
        ("maxmemory-policy", "volatile-lrm") => Some("volatile-lru".into()),
        ("notify-keyspace-events", _) => {
            text.contains(NEWER_EVENTS).then(|| text.replace(NEWER_EVENTS, ""))
        }
        ("tcp-backlog", "0") => Some("1".into()),
        _ if name == "port" || name == setting.path() => None,
        _ => {
            let (_, max) = setting.bounds?;
            // The suffix of a duration is not that of a size.
            let is_size = setting.key.contains("bytes");
            let number = if is_size { Bytes::parse(text)?.0 } else { text.parse().ok()? };
            (number > max).then(|| max.to_string())
        }
    }
}
