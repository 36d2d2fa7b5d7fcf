//! Which Redis commands are audited, and which parts of a request and its reply are safe to record.

use std::sync::LazyLock;

use bytes::Bytes;
use resp::Reply;

use super::TEXT_BYTES_MAX;
use talus_base::config::redis::setting;
use talus_commands::{Category, Command};

/// Commands in `@admin` that change nothing beyond their own connection. Every other one is audited.
const EXEMPT: &[&str] = &[
    "acl|dryrun",
    "acl|getuser",
    "acl|list",
    "acl|users",
    "cache|randomkey",
    "client|list",
    "client|no-evict",
    "cluster|replicas",
    "cluster|slaves",
    "commandlog|get",
    "commandlog|len",
    "config|get",
    "hotkeys|get",
    "lastsave",
    "latency|doctor",
    "latency|graph",
    "latency|histogram",
    "latency|history",
    "latency|latest",
    "module|list",
    "pfdebug",
    "pfselftest",
    "psync",
    "replconf",
    "role",
    "slowlog|get",
    "slowlog|len",
    "sync",
];

/// Commands whose ACL categories do not show that they are destructive.
const ADDITIONAL: &[&str] = &["function|kill", "migrate", "script|flush", "script|kill"];

const SUBJECT_WORDS_MAX: usize = 32;

/// Indexed by command ID, so that other commands pay for one lookup.
static AUDITED: LazyLock<Vec<bool>> =
    LazyLock::new(|| (0..).map_while(talus_commands::by_id).map(classify).collect());

/// A write without keys affects a whole database or the function libraries.
fn classify(command: &Command) -> bool {
    let is_in = |category| command.categories().any(|it| it == category);
    let is_global_write = is_in(Category::Write) && command.keys.0.is_empty();
    (is_in(Category::Admin) || is_global_write || ADDITIONAL.contains(&command.name))
        && !EXEMPT.contains(&command.name)
}

#[inline]
pub fn is_audited(command: &Command, request: &[Bytes]) -> bool {
    let resets = || request.get(2).is_some_and(|word| word.eq_ignore_ascii_case(b"reset"));
    AUDITED.get(command.id) == Some(&true) && (command.name != "acl|log" || resets())
}

/// What a request concerns. Until it has succeeded, any argument may be a misplaced secret.
pub fn subject(command: &Command, request: &[Bytes], db: u32, succeeded: bool) -> String {
    let first = if command.name.contains('|') { 2 } else { 1 };
    let args = request.iter().skip(first).take(SUBJECT_WORDS_MAX);
    let is_setting = |word: &Bytes| str::from_utf8(word).is_ok_and(|it| setting(it).is_some());
    let is_password_rule = |word: &Bytes| word.iter().any(|byte| b"><#!".contains(byte));
    let words: Vec<&Bytes> = match command.name {
        "flushdb" => return format!("db {db}"),
        "config|set" => args.step_by(2).filter(|it| succeeded || is_setting(it)).collect(),
        "acl|setuser" => args.take(1).filter(|it| !is_password_rule(it)).collect(),
        "acl|deluser" => args.filter(|it| !is_password_rule(it)).collect(),
        _ if !succeeded => Vec::new(),
        "debug" | "pkpatternmatchdel" => args.take(1).collect(),
        "migrate" => args.take(3).collect(),
        "acl|log" | "client|kill" | "client|pause" | "client|unblock" | "failover"
        | "function|delete" | "replicaof" | "slaveof" | "swapdb" | "talus|backlog" => {
            args.collect()
        }
        _ => Vec::new(),
    };
    Vec::from_iter(words.into_iter().map(|word| text(word))).join(" ")
}

/// Errors are reduced to their code, because their text can quote the request.
pub fn outcome(command: &Command, reply: &Reply) -> String {
    match (command.name, reply) {
        (_, Reply::Attribute { reply, .. }) => outcome(command, reply),
        (_, Reply::Error(error)) => match error.code().as_str() {
            code @ ("UNCERTAIN" | "IOERR") => format!("unknown: {code}"),
            code => format!("error: {code}"),
        },
        ("bgsave" | "bgrewriteaof", _) => "started".into(),
        ("function|load", Reply::Bulk(library)) => format!("done: {}", text(library)),
        ("migrate", Reply::Simple(status)) if &status[..] == "NOKEY" => "no effect".into(),
        (_, Reply::Integer(count)) => format!("done: {count}"),
        _ => "done".into(),
    }
}

pub fn text(word: &[u8]) -> String {
    String::from_utf8_lossy(&word[..word.len().min(TEXT_BYTES_MAX)]).escape_debug().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &'static str) -> (&'static Command, Vec<Bytes>) {
        let request = Vec::from_iter(line.split(' ').map(Bytes::from));
        (talus_commands::find(&request).expect(line), request)
    }

    #[test]
    fn the_command_table_decides_what_is_audited() {
        for name in EXEMPT.iter().chain(ADDITIONAL) {
            assert!(talus_commands::lookup_path(name.as_bytes()).is_some(), "{name}");
        }
        let audited = "FLUSHALL,FLUSHDB,SWAPDB,FUNCTION FLUSH,FUNCTION LOAD,FUNCTION DELETE,\
            FUNCTION RESTORE,SCRIPT FLUSH,ACL LOG reset,ACL LOAD,REPLICAOF,TALUS BACKLOG,MIGRATE";
        let others =
            "SET,DEL,SORT,RESTORE,EVAL,FCALL,SCRIPT LOAD,PUBLISH,INFO,ACL LOG 5,TALUS MEMBERS";
        for (lines, expected) in [(audited, true), (others, false)] {
            for (command, request) in lines.split(',').map(parse) {
                assert_eq!(is_audited(command, &request), expected, "{}", command.name);
            }
        }
    }

    #[test]
    fn subjects_omit_secrets() {
        for (line, succeeded, expected) in [
            ("CONFIG SET requirepass secret timeout 5", true, "requirepass timeout"),
            ("CONFIG SET timeout requirepass secret 5", false, "timeout"),
            ("ACL SETUSER >secret", true, ""),
            ("ACL SETUSER a\nb >secret", false, r"a\nb"),
            ("MIGRATE host 1 key 0 10 AUTH secret", true, "host 1 key"),
            ("REPLICAOF redis://:secret@host 1", false, ""),
            ("FUNCTION LOAD secret", true, ""),
        ] {
            let (command, request) = parse(line);
            assert_eq!(subject(command, &request, 0, succeeded), expected, "{line}");
        }
    }

    #[test]
    fn an_uncertain_write_is_not_reported_as_failed() {
        let reply = talus_replication::router::uncertain().into();
        assert_eq!(outcome(parse("FLUSHALL").0, &reply), "unknown: UNCERTAIN");
    }
}
