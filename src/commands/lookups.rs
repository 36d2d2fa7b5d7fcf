//! What a request is going to look up, told before it is carried out, so that it can be fetched.
//!
//! Its keys follow from the row's specifications, fields and members from its documented syntax. No answer
//! depends on it: what is told wrongly costs time and nothing else.

use std::borrow::Cow;
use std::sync::OnceLock;

use bytes::Bytes;
use resp::number;
use storage::{BATCHED_KEYS_MIN, Lookup, View};

use super::introspection::syntax::{self, Argument};
use super::{Command, by_id, names, table};

/// Arguments that say which element is meant.
const NAMES: [&str; 2] = ["field", "member"];

/// Where the names of elements are among the words of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    /// It names none.
    Nowhere,
    /// One word.
    At(usize),
    /// One word in each group of so many, up to the end.
    InGroups { words: usize, at: usize },
}

/// The keys of a request, and the elements that it names under the first of them.
pub fn lookups<'r>(db: u32, request: &'r [Bytes]) -> impl Iterator<Item = Lookup<'r>> {
    let command = request.first().and_then(|name| table::lookup(name));
    let keys =
        move || command.into_iter().flat_map(move |it| it.keys_of(request)).map(|(key, _)| key);
    let place = command.map_or(Place::Nowhere, place_of);
    let of_key =
        move |key: &'r Bytes| Lookup { db, key: Cow::Borrowed(key), name: None, score: None };
    let of_name = move |key, at: usize| {
        let score = request.get(at - 1).filter(|_| place == Place::SCORED);
        // Nothing has been charged yet.
        let score = score.filter(|it| number::rounding_steps(it) == 0);
        let name = request.get(at).map(|name| &name[..]);
        Lookup { name, score: score.and_then(|it| number::parse_f64(it)), ..of_key(key) }
    };
    let named = move |key| place.words(request.len()).map(move |at| of_name(key, at));
    keys().map(of_key).chain(keys().take(1).flat_map(named))
}

/// Whether a request is long enough for [`expect_keys`] to have an effect.
pub(crate) fn may_have_many_keys(request: &[Bytes]) -> bool {
    request.len() > BATCHED_KEYS_MIN
}

/// Announces the keys of requests, so that the store can read them from disk in batches.
#[doc(hidden)]
pub fn expect_keys<'r>(view: &View<'_>, requests: impl IntoIterator<Item = &'r [Bytes]>) {
    view.expect_keys(requests.into_iter().flat_map(table::keys_of).map(|key| (view.db(), key)));
}

/// What is the key of nearly all requests, told without a look at their rows.
pub fn likely_key(request: &[Bytes]) -> Option<&[u8]> {
    request.get(1).map(Bytes::as_ref)
}

impl Place {
    /// score member [score member ...]
    const SCORED: Self = Self::InGroups { words: 2, at: 1 };

    /// The places in a request of so many words.
    fn words(self, len: usize) -> impl Iterator<Item = usize> {
        let (begin, end, step) = match self {
            Self::Nowhere => (0, 0, 1),
            Self::At(at) => (at, at + 1, 1),
            // The first two words are the command's name and the key.
            Self::InGroups { words, at } => (2 + len.saturating_sub(2) % words + at, len, words),
        };
        (begin..end).step_by(step)
    }

    fn new(command: &Command) -> Self {
        let arguments = syntax::parse(command.docs.syntax);
        let is_name = |argument: &Argument| NAMES.contains(&argument.name.as_str());
        let fixed =
            arguments.iter().take_while(|argument| !argument.optional && !argument.multiple);
        if let Some(at) = fixed.clone().position(is_name) {
            return Self::At(command.words() + at);
        }
        let mut last = arguments.last();
        while let Some(group) = last.filter(|last| !last.multiple) {
            last = group.parts.last();
        }
        match last.map(|last| (last, last.parts.iter().position(is_name))) {
            Some((last, None)) if is_name(last) => Self::InGroups { words: 1, at: 0 },
            Some((last, Some(at))) => Self::InGroups { words: last.parts.len(), at },
            _ => Self::Nowhere,
        }
    }
}

fn place_of(command: &Command) -> Place {
    static PLACES: OnceLock<Vec<Place>> = OnceLock::new();
    let all = || (0..names().count()).filter_map(by_id).map(Place::new).collect();
    PLACES.get_or_init(all)[command.id]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What is looked up, as `key` or `key/name`.
    fn looked_up(request: &str) -> Vec<String> {
        let request: Vec<_> = request.split(' ').map(|word| Bytes::from(word.to_owned())).collect();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let said = |lookup: Lookup<'_>| match lookup.name {
            None => text(&lookup.key),
            Some(name) => format!("{}/{}", text(&lookup.key), text(name)),
        };
        lookups(0, &request).map(said).collect()
    }

    #[test]
    fn keys_and_names_are_told_apart() {
        for (request, expected) in [
            ("GET k", "k"),
            ("DEL a b c", "a b c"),
            ("MSET a 1 b 2", "a b"),
            ("HSET h f v g w", "h h/f h/g"),
            ("HDEL h f g", "h h/f h/g"),
            ("HINCRBY h f 1", "h h/f"),
            ("SADD s a b", "s s/a s/b"),
            ("ZADD z GT 1 a 2 b", "z z/a z/b"),
            ("HEXPIRE h 9 FIELDS 2 f g", "h h/9 h/FIELDS h/2 h/f h/g"),
            ("ZINCRBY z 1 a", "z z/a"),
            ("LPUSH l a b", "l"),
            ("PING", ""),
            ("nonsense", ""),
        ] {
            assert_eq!(looked_up(request).join(" "), expected, "{request}");
        }
    }
}
