//! Scripts and functions. The language is in the crate `lua`; here is what they can call, and where they are kept.
//!
//! Invariants
//! * A script is one request of the log, and every replica runs it. One that cannot write is a read instead
//!   ([`is_query`]), with the same answer. One that needs several shards runs on its coordinator.
//! * What it wrote before an error of its own stays, as in Redis. Of one that exceeds a limit nothing stays.
//! * Scripts and libraries are replicated state, in rows of the keyspace's own.

mod compiled;
mod control;
#[doc(hidden)]
pub mod coordinated;
mod eval;
mod function;
mod host;
mod libraries;
mod memory;
mod routing;
mod rows;
mod script;
mod scripts;
mod source;
mod steps;

use super::command::{Command, at_least, exactly};
use super::hints::{Group, Hints};
use super::introspection::Help;
use super::key_specs::{self, Keys, NO_KEYS};
use super::{AdminVerb, Arity, Write};
pub use compiled::Kind;
pub use control::Control;
use eval::Eval;
pub(super) use eval::answer;
pub use function::stats;
pub use libraries::ROWS as LIBRARY_ROWS;
pub(super) use libraries::sources as library_sources;
pub use routing::{LogNeed, changes_no_data, is_query, log_need};
pub use rows::Usage;
pub(crate) use script::no_source;
#[doc(hidden)]
pub use steps::{marked_call, run_step};

const KEEP: &str = "talus.keepscript";
const ALL_NODES: &[&str] = &["request_policy:all_nodes", "response_policy:all_succeeded"];
const ALL_SHARDS: &[&str] = &["request_policy:all_shards", "response_policy:all_succeeded"];
const ANY_SHARD: &[&str] = &["request_policy:all_shards", "response_policy:one_succeeded"];
const DEPENDS: &str = "Depends on the script.";
const BY_SOURCE: &str = "script numkeys:integer [key [key ...]] [arg [arg ...]]";
const BY_DIGEST: &str = "sha1 numkeys:integer [key [key ...]] [arg [arg ...]]";
const BY_NAME: &str = "function numkeys:integer [key [key ...]] [arg [arg ...]]";

/// A row that runs a script or a function.
const fn runs(name: &'static str, keys: Keys) -> Command {
    Command::write::<Eval>(name, at_least(3), keys).no_script().stale().read_budget().runs_script()
}

/// A row that changes which ones there are.
const fn changes<C: Write>(name: &'static str, arity: Arity) -> Command {
    Command::write::<C>(name, arity, NO_KEYS).no_script().tips(ALL_SHARDS)
}

pub(super) static TABLE: &[Command] = &Command::family(
    Group::Scripting,
    [
        runs("eval", key_specs::SCRIPT).docs("2.6.0", DEPENDS, "Runs a Lua script.", BY_SOURCE),
        runs("eval_ro", key_specs::SCRIPT_RO).docs(
            "7.0.0",
            DEPENDS,
            "Runs a Lua script that only reads.",
            BY_SOURCE,
        ),
        runs("evalsha", key_specs::SCRIPT).docs(
            "2.6.0",
            DEPENDS,
            "Runs a script by its SHA-1 digest.",
            BY_DIGEST,
        ),
        runs("evalsha_ro", key_specs::SCRIPT_RO).docs(
            "7.0.0",
            DEPENDS,
            "Runs a script that only reads, by its SHA-1 digest.",
            BY_DIGEST,
        ),
        runs("fcall", key_specs::SCRIPT).docs("7.0.0", DEPENDS, "Calls a function.", BY_NAME),
        runs("fcall_ro", key_specs::SCRIPT_RO).docs(
            "7.0.0",
            DEPENDS,
            "Calls a function that only reads.",
            BY_NAME,
        ),
        Command::container("function", FUNCTION).docs(
            "7.0.0",
            "Depends on the subcommand.",
            "Manages libraries of functions.",
            "",
        ),
        Command::container("script", SCRIPT).docs(
            "2.6.0",
            "Depends on the subcommand.",
            "Manages the script cache.",
            "",
        ),
        Command::write::<script::Keep>(KEEP, exactly(2), NO_KEYS).internal().docs(
            "7.2.0",
            "O(N)",
            "Keeps a script as EVAL does, without running it.",
            "script",
        ),
    ],
);

static SCRIPT: &[Command] = &Command::family(
    Group::Scripting,
    [
        Command::local::<script::Debug>("script|debug", exactly(3)).no_script().docs(
            "3.2.0",
            "O(1)",
            "Accepts NO: there is no debugger.",
            "<YES | SYNC | NO>",
        ),
        Command::read::<script::Exists>("script|exists", at_least(3), NO_KEYS)
            .no_script()
            .no_data()
            .tips(&["request_policy:all_shards", "response_policy:agg_logical_and"])
            .docs(
                "2.6.0",
                "O(N)",
                "Checks which of the given scripts are cached.",
                "sha1 [sha1 ...]",
            ),
        changes::<script::Flush>("script|flush", at_least(2)).no_data().tips(ALL_NODES).docs(
            "2.6.0",
            "O(N)",
            "Empties the script cache.",
            "[ASYNC | SYNC]",
        ),
        Command::local::<Help>("script|help", exactly(2)).any_time().docs(
            "5.0.0",
            "O(1)",
            "Prints this help.",
            "",
        ),
        Command::admin("script|kill", exactly(2), |_| Ok(AdminVerb::KillScripts(Kind::Script)))
            .no_script()
            .allow_busy()
            .tips(ANY_SHARD)
            .docs("2.6.0", "O(1)", "Stops read-only scripts running on this node.", ""),
        changes::<script::Load>("script|load", exactly(3)).no_data().stale().tips(ALL_NODES).docs(
            "2.6.0",
            "O(N)",
            "Caches a script and returns its SHA-1 digest.",
            "script",
        ),
        Command::read::<script::Show>("script|show", exactly(3), NO_KEYS)
            .no_script()
            .no_data()
            .stale()
            .since_level(super::COMPATIBILITY_LEVEL)
            .docs("8.0.0", "O(1)", "Returns the source of a cached script.", "sha1"),
    ],
);

static FUNCTION: &[Command] = &Command::family(
    Group::Scripting,
    [
        changes::<function::Delete>("function|delete", exactly(3)).docs(
            "7.0.0",
            "O(N)",
            "Deletes a library and its functions.",
            "library-name",
        ),
        Command::read::<function::Dump>("function|dump", exactly(2), NO_KEYS)
            .no_script()
            .no_data()
            .docs("7.0.0", "O(N)", "Returns all libraries as FUNCTION RESTORE takes them.", ""),
        changes::<function::Flush>("function|flush", at_least(2)).docs(
            "7.0.0",
            "O(N)",
            "Deletes all libraries.",
            "[ASYNC | SYNC]",
        ),
        Command::local::<Help>("function|help", exactly(2)).any_time().docs(
            "7.0.0",
            "O(1)",
            "Prints this help.",
            "",
        ),
        Command::admin("function|kill", exactly(2), |_| Ok(AdminVerb::KillScripts(Kind::Library)))
            .no_script()
            .allow_busy()
            .tips(ANY_SHARD)
            .docs("7.0.0", "O(1)", "Stops read-only functions running on this node.", ""),
        Command::read::<function::List>("function|list", at_least(2), NO_KEYS)
            .no_script()
            .no_data()
            .tips(&["nondeterministic_output_order"])
            .docs(
                "7.0.0",
                "O(N)",
                "Returns the libraries and their functions.",
                "[LIBRARYNAME library-name-pattern] [WITHCODE]",
            ),
        changes::<function::Load>("function|load", at_least(3)).denies_oom().docs(
            "7.0.0",
            "O(N)",
            "Creates a library.",
            "[REPLACE] function-code",
        ),
        changes::<function::Restore>("function|restore", at_least(3)).denies_oom().docs(
            "7.0.0",
            "O(N)",
            "Restores libraries from a dump.",
            "serialized-value [FLUSH | APPEND | REPLACE]",
        ),
        Command::admin("function|stats", exactly(2), |_| Ok(AdminVerb::FunctionStats))
            .no_script()
            .allow_busy()
            .tips(&[
                "nondeterministic_output",
                "request_policy:all_shards",
                "response_policy:special",
            ])
            .docs("7.0.0", "O(N)", "Reports the running function and function counts.", ""),
    ],
);

impl Command {
    /// Whether it is EVAL or one of its like: whether it writes depends on the request.
    pub const fn is_script(&self) -> bool {
        self.hints.contains(Hints::SCRIPT)
    }

    /// Whether scripts may not call it.
    pub const fn is_refused_in_scripts(&self) -> bool {
        self.hints.contains(Hints::NO_SCRIPT)
    }

    /// Whether it is allowed while a script is over its time.
    pub const fn is_allowed_when_busy(&self) -> bool {
        self.hints.contains(Hints::ALLOW_BUSY)
    }

    const fn runs_script(self) -> Self {
        self.hint(Hints::SCRIPT).no_data()
    }

    /// It touches no key by itself, so neither flags nor categories say that it reads or writes.
    const fn no_data(self) -> Self {
        self.hint(Hints::NO_DATA)
    }
}
