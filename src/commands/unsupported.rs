//! Explains commands of Redis and Valkey that Talus does not implement.
//!
//! The errors start like those for any unknown command, because clients detect missing features by that prefix.
//! They are only sent by the receiving node, so they do not depend on the feature level.

use bytes::Bytes;
use resp::ReplyError;

use crate::errors::refuse;

const NAME_BYTES_MAX: usize = 32;

/// Names, or prefixes that end with a dot, and their explanation.
const FEATURES: &[(&str, &str)] = &[
    ("ft. _ft. search.", "search commands are not supported by Talus"),
    ("ts. timeseries.", "time series are not supported by Talus"),
    (
        "vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim",
        "vector sets are not supported by Talus",
    ),
    (
        "arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget \
         armset arnext arop arring arscan arseek arset",
        "arrays are not supported by Talus",
    ),
    ("module|load module|loadex module|unload", "loadable modules are not supported by Talus"),
    ("client|import-source", "import mode is not supported by Talus; use `talus migrate`"),
    (
        "cluster|bumpepoch cluster|cancelslotmigrations cluster|count-failure-reports \
         cluster|delslotsrange cluster|flushslot cluster|flushslots cluster|getslotmigrations \
         cluster|migrateslots cluster|migration cluster|saveconfig cluster|set-config-epoch \
         cluster|syncslots sflush trimslots",
        "Redis Cluster administration is not supported by Talus; see `talus cluster --help`",
    ),
];

/// The error for a request whose command or subcommand is not in the table, if there is an explanation.
pub(crate) fn explain(request: &[Bytes]) -> Option<ReplyError> {
    let first = plain(request.first()?)?;
    let (what, said, path) = match crate::lookup(first.as_bytes()) {
        Some(container) => {
            let verb = plain(request.get(1)?)?;
            ("subcommand", verb, format!("{}|{verb}", container.name))
        }
        None => ("command", first, first.to_owned()),
    };
    let path = path.to_ascii_lowercase();
    let covers = |name: &str| path == name || (name.ends_with('.') && path.starts_with(name));
    let (_, why) = FEATURES.iter().find(|(names, _)| names.split(' ').any(covers))?;
    Some(refuse(format!("ERR unknown {what} '{said}': {why}")))
}

/// A word that is safe to repeat in an error.
fn plain(word: &[u8]) -> Option<&str> {
    let is_plain = word.len() <= NAME_BYTES_MAX && word.iter().all(u8::is_ascii_graphic);
    is_plain.then(|| str::from_utf8(word).ok())?
}
