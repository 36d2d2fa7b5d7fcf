//! Redis's HOTKEYS.

use std::collections::BTreeSet;

use resp::ReplyError;
use storage::SLOTS;

use crate::cluster::any_slot;
use crate::command::{Command, at_least, exactly};
use crate::errors::refuse;
use crate::hints::Group;
use crate::introspection::Help;
use crate::{AdminVerb, Args, Arity, COMPATIBILITY_LEVEL, Result};

/// An operation on a node's tracking session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HotKeysVerb {
    /// Starts a session and discards the previous results.
    Start(HotKeysOptions),
    /// Stops the session and keeps its results.
    Stop,
    /// Returns the results.
    Get,
    /// Discards the results.
    Reset,
}

/// The options of HOTKEYS START.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HotKeysOptions {
    /// Whether keys are ranked by execution time.
    pub by_time: bool,
    /// Whether keys are ranked by network traffic.
    pub by_bytes: bool,
    /// The length of each ranking.
    pub count: usize,
    /// The session stops after this many seconds.
    pub duration_s: Option<u64>,
    /// One in this many requests is sampled.
    pub sample_ratio: u32,
    /// The tracked slots; empty means all.
    pub slots: BTreeSet<u16>,
}

const START_SYNTAX: &str = "[METRICS count:integer [CPU] [NET]] [COUNT k:integer] \
     [DURATION seconds:integer] [SAMPLE ratio:integer] [SLOTS count:integer slot:integer...]";

pub(super) static TABLE: &[Command] = &Command::family(
    Group::Server,
    [
        row("hotkeys|get", exactly(2), |_| Ok(AdminVerb::HotKeys(HotKeysVerb::Get)))
            .tips(&["nondeterministic_output", "request_policy:special", "response_policy:special"])
            .docs("8.6.0", "O(1)", "Returns the results of hot key tracking.", ""),
        Command::local::<Help>("hotkeys|help", exactly(2))
            .any_time()
            .since_level(COMPATIBILITY_LEVEL)
            .docs("8.6.0", "O(1)", "Prints this help.", ""),
        row("hotkeys|reset", exactly(2), |_| Ok(AdminVerb::HotKeys(HotKeysVerb::Reset))).docs(
            "8.6.0",
            "O(1)",
            "Discards the results of hot key tracking.",
            "",
        ),
        row("hotkeys|start", at_least(2), start).docs(
            "8.6.0",
            "O(1)",
            "Starts hot key tracking on this node; METRICS is required.",
            START_SYNTAX,
        ),
        row("hotkeys|stop", exactly(2), |_| Ok(AdminVerb::HotKeys(HotKeysVerb::Stop))).docs(
            "8.6.0",
            "O(1)",
            "Stops hot key tracking and keeps the results.",
            "",
        ),
    ],
);

const fn row(
    name: &'static str,
    arity: Arity,
    parse: fn(&mut Args<'_>) -> Result<AdminVerb, ReplyError>,
) -> Command {
    let row = Command::admin(name, arity, parse).for_admins().no_script();
    row.tips(&["request_policy:special"]).since_level(COMPATIBILITY_LEVEL)
}

fn start(args: &mut Args<'_>) -> Result<AdminVerb, ReplyError> {
    let mut options = HotKeysOptions { count: 10, sample_ratio: 1, ..HotKeysOptions::default() };
    metrics(args, &mut options)?;
    while !args.is_empty() {
        if args.keyword_with_value("COUNT") {
            options.count = positive(args, 64, "ERR COUNT must be between 1 and 64")? as usize;
        } else if args.keyword_with_value("DURATION") {
            let seconds = positive(args, 1_000_000, "ERR DURATION must be between 1 and 1000000")?;
            options.duration_s = Some(seconds.into());
        } else if args.keyword_with_value("SAMPLE") {
            options.sample_ratio =
                positive(args, i32::MAX as u32, "ERR SAMPLE ratio must be positive")?;
        } else if args.keyword_with_value("SLOTS") {
            slots(args, &mut options.slots)?;
        } else {
            return Err(ReplyError::Syntax);
        }
    }
    Ok(AdminVerb::HotKeys(HotKeysVerb::Start(options)))
}

fn metrics(args: &mut Args<'_>, options: &mut HotKeysOptions) -> Result<(), ReplyError> {
    if !args.keyword_with_value("METRICS") {
        return Err(refuse("ERR METRICS parameter is required"));
    }
    let count = positive(args, 2, "ERR METRICS count must be > 0 and <= 2")?;
    if args.len() < count as usize {
        return Err(refuse("ERR METRICS count does not match number of metric types provided"));
    }
    for _ in 0..count {
        let name = args.text()?.to_ascii_uppercase();
        let is_chosen = match name.as_str() {
            "CPU" => &mut options.by_time,
            "NET" => &mut options.by_bytes,
            _ => continue,
        };
        if std::mem::replace(is_chosen, true) {
            return Err(refuse(format!("ERR METRICS {name} defined more than once!")));
        }
    }
    if !options.by_time && !options.by_bytes {
        return Err(refuse("ERR METRICS no valid metrics passed. Supported: CPU|NET"));
    }
    Ok(())
}

fn slots(args: &mut Args<'_>, slots: &mut BTreeSet<u16>) -> Result<(), ReplyError> {
    if !slots.is_empty() {
        return Err(refuse("ERR SLOTS parameter already specified"));
    }
    let count = positive(args, SLOTS.into(), "ERR SLOTS count must be between 1 and 16384")?;
    if args.len() < count as usize {
        return Err(refuse("ERR not enough slot numbers provided"));
    }
    for _ in 0..count {
        if !slots.insert(any_slot(args)?) {
            return Err(refuse("ERR duplicate slot number"));
        }
    }
    Ok(())
}

fn positive(args: &mut Args<'_>, max: u32, otherwise: &str) -> Result<u32, ReplyError> {
    let number: u32 = args.number_or(refuse(otherwise))?;
    if (1..=max).contains(&number) { Ok(number) } else { Err(refuse(otherwise)) }
}
