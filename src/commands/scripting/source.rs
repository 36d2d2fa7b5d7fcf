//! What the source of a script or a library says of itself.

use bincode::{Decode, Encode};
use lua::{Flags, Registered};
use resp::ReplyError;
use storage::Restrictions;

use crate::errors::refuse;
use crate::{COMPATIBILITY_LEVEL, Handler, lookup, restrictions};

/// The SHA-1 of a source, in hexadecimal digits of lower case.
pub type Digest = [u8; 40];

/// Whether a script or a function writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Access {
    /// The bits of its [`Flags`]; none for a script without a `#!` line.
    pub flags: Option<u8>,
    /// See [`only_reads`].
    pub only_reads: bool,
}

impl Access {
    /// That of a script.
    pub fn of(source: &[u8], level: u32) -> Result<Self, ReplyError> {
        let flags = flags(source)?.map(|flags| flags.0);
        // Flags are taken at their word: who does not declare `no-writes` is refused where writes are.
        Ok(Self { flags, only_reads: flags.is_none() && only_reads(source, level) })
    }

    /// What its flags say, if it has any.
    pub fn declares_writes(self) -> Option<bool> {
        self.flags.map(|flags| !Flags(flags).forbids_writes())
    }

    /// The restrictions that are left for its calls. One with flags is refused as a whole, or not at all.
    pub fn admit(self, restrictions: Restrictions) -> Result<Restrictions, ReplyError> {
        if self.flags.is_none() {
            return Ok(restrictions);
        }
        if self.may_write() {
            restrictions::admit_write(restrictions, !self.allows_oom())?;
        }
        Ok(Restrictions::default())
    }

    pub fn allows_oom(self) -> bool {
        self.flags.is_some_and(|flags| Flags(flags).names().any(|name| name == "allow-oom"))
    }

    pub fn may_write(self) -> bool {
        !self.only_reads && self.declares_writes() != Some(false)
    }
}

/// The flags in the first line of a script.
fn flags(source: &[u8]) -> Result<Option<Flags>, ReplyError> {
    if !source.starts_with(b"#!") {
        return Ok(None);
    }
    let (engine, options) = shebang(source).ok_or_else(|| refuse("ERR Invalid script shebang"))?;
    if engine != "lua" {
        return Err(refuse(format!("ERR Unexpected engine in script shebang: #!{engine}")));
    }
    let mut flags = Flags::default();
    for option in options {
        let unknown = || refuse(format!("ERR Unknown lua shebang option: {option}"));
        for name in option.strip_prefix("flags=").ok_or_else(unknown)?.split_terminator(',') {
            let unknown = || refuse(format!("ERR Unexpected flag in script shebang: {name}"));
            flags = flags.with(name.as_bytes()).ok_or_else(unknown)?;
        }
    }
    Ok(Some(flags))
}

/// The name in the first line of a library.
pub fn library_name(source: &[u8]) -> Result<String, ReplyError> {
    if !source.starts_with(b"#!") {
        return Err(refuse("ERR Missing library metadata"));
    }
    let (engine, options) =
        shebang(source).ok_or_else(|| refuse("ERR Invalid library metadata"))?;
    let mut name = None;
    for option in &options {
        let given = option.split_once('=').filter(|(key, _)| key.eq_ignore_ascii_case("name"));
        let (_, given) =
            given.ok_or_else(|| refuse(format!("ERR Invalid metadata value given: {option}")))?;
        if name.replace(given).is_some() {
            return Err(refuse(
                "ERR Invalid metadata value, name argument was given multiple times",
            ));
        }
    }
    let name = name.ok_or_else(|| refuse("ERR Library name was not given"))?;
    Registered::check_name(name.as_bytes()).map_err(|why| refuse(format!("ERR {why}")))?;
    if !engine.eq_ignore_ascii_case("lua") {
        return Err(refuse(format!("ERR Engine '{engine}' not found")));
    }
    Ok(name.to_owned())
}

/// All but the `#!` line. Its end stays, so that lines keep their numbers.
pub fn body(source: &[u8]) -> &[u8] {
    &source[shebang_end(source).unwrap_or(0)..]
}

fn shebang_end(source: &[u8]) -> Option<usize> {
    source.iter().position(|byte| *byte == b'\n').filter(|_| source.starts_with(b"#!"))
}

/// Engine and options.
fn shebang(source: &[u8]) -> Option<(String, Vec<String>)> {
    let words = resp::split_arguments(&source[..shebang_end(source)?])?;
    let mut words = words.iter().map(|word| String::from_utf8_lossy(word).into_owned());
    Some((words.next()?.strip_prefix("#!")?.to_owned(), words.collect()))
}

/// Whether every command that a source can call is spelled out, and a read. Few scripts declare `no-writes`.
///
/// Commands are reached only through the variables `redis` and `server`, and those only by name, `_G` or `load…`. Words
/// in strings and comments count, too: that only errs on the safe side.
pub fn only_reads(source: &[u8], level: u32) -> bool {
    let text = String::from_utf8_lossy(source);
    let is_indirect = |word| matches!(word, "_G" | "load" | "loadstring");
    let mut words = text.split(|it: char| !is_letter(it));
    !words.any(is_indirect)
        && text.split("redis").skip(1).all(is_harmless)
        && !may_write_through_server(source, level)
}

/// Whether a source uses `server`, Valkey's alias of `redis`, for anything but reads.
pub fn may_write_through_server(source: &[u8], level: u32) -> bool {
    if level < COMPATIBILITY_LEVEL {
        return false;
    }
    let text = String::from_utf8_lossy(source);
    let mut neighbors = text.split("server").zip(text.split("server").skip(1));
    neighbors.any(|(before, after)| {
        !before.ends_with(is_letter) && !after.starts_with(is_letter) && !is_harmless(after)
    })
}

fn is_letter(letter: char) -> bool {
    letter.is_ascii_alphabetic() || letter == '_'
}

/// Whether the text that follows `redis` or `server` cannot reach a write command.
fn is_harmless(used: &str) -> bool {
    const HARMLESS: [&str; 4] = [".error_reply", ".status_reply", ".sha1hex", ".register_function"];
    let call = used.strip_prefix(".call(").or_else(|| used.strip_prefix(".pcall("));
    call.is_some_and(names_a_read) || HARMLESS.iter().any(|it| used.starts_with(it))
}

/// Whether the first of these arguments is nothing but the name of a read, in quotes.
fn names_a_read(arguments: &str) -> bool {
    let first = arguments.split_once([',', ')']).map_or("", |(first, _)| first.trim());
    let name = ['\'', '"'].into_iter().find_map(|it| first.strip_prefix(it)?.strip_suffix(it));
    // The verdict is stored, so all versions must come to it.
    let row = name.and_then(|name| lookup(name.as_bytes()));
    let row = row.filter(|row| row.since_level == storage::FIRST_LEVEL);
    row.is_some_and(|row| row.is_read() || matches!(row.handler, Handler::Local(_)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_server_variable_counts_from_level_5() {
        for (source, expected) in [
            ("server.call('get', 'k')", true),
            ("local observer, servers, server_id", true),
            ("server.call('get', 'k') server.call('del', 'k')", false),
            ("local api = server", false),
        ] {
            let verdicts = [4, 5].map(|level| only_reads(source.as_bytes(), level));
            assert_eq!(verdicts, [true, expected], "{source}");
        }
    }

    #[test]
    fn a_script_only_reads_if_it_has_no_way_to_anything_else() {
        for reads in
            ["return 1", "local payload = redis.call('get', 'k')", "redis.pcall( \"DBSIZE\" )"]
        {
            assert!(only_reads(reads.as_bytes(), 5), "{reads}");
        }
        for may_write in [
            "redis.call('get', 'k') redis.call('del', 'k')",
            "redis.call('get' .. 'del', 'k')",
            "redis.call('get' and 'del', 'k')",
            "redis.call(ARGV[1], 'k')",
            "redis.call('publish', 'a', 'b')",
            "local call = redis.call call('del', 'k')",
            "_G['re' .. 'dis'].call('del', 'k')",
            "loadstring(ARGV[1])()",
        ] {
            assert!(!only_reads(may_write.as_bytes(), 5), "{may_write}");
        }
    }
}
