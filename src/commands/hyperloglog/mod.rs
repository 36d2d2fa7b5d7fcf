//! HyperLogLogs: one row per command, and the files they are in.
//!
//! A HyperLogLog estimates how many different elements it was given, in 12 KB at most, and is off by 0.8
//! percent on average. It is a string, and Redis's to the byte ([`value`]). From elements to registers:
//! [`element`]; from registers to numbers: [`estimate`].

use super::command::{Command, at_least, exactly};
use super::hints::Group;
use super::key_specs;

mod commands;
mod debug;
mod element;
mod estimate;
mod recent;
mod runs;
mod value;

use commands::{PfAdd, PfCount, PfMerge};
use debug::{PfDebug, PfSelfTest};

pub(super) static TABLE: &[Command] = &Command::family(
    Group::HyperLogLog,
    [
        Command::write::<PfAdd>("pfadd", at_least(2), key_specs::INSERT).denies_oom().fast().docs(
            "2.8.9",
            "O(1) for every element",
            "Adds elements to a HyperLogLog, creating it.",
            "key [element...]",
        ),
        Command::read::<PfCount>("pfcount", at_least(2), key_specs::READ_ALL).docs(
            "2.8.9",
            "O(N) where N is the number of keys",
            "Estimates how many different elements were added to HyperLogLogs.",
            "key...",
        ),
        Command::write::<PfDebug>("pfdebug", exactly(3), key_specs::REFORM_SECOND)
            .denies_oom()
            .for_admins()
            .no_event()
            .docs(
                "2.8.9",
                "O(1)",
                "Shows the registers or encoding of a HyperLogLog.",
                "subcommand key",
            ),
        Command::write::<PfMerge>("pfmerge", at_least(2), key_specs::MERGE)
            .denies_oom()
            .event("pfadd")
            .docs(
                "2.8.9",
                "O(N) where N is the number of keys",
                "Stores the union of HyperLogLogs.",
                "destkey:key [sourcekey:key...]",
            ),
        Command::local::<PfSelfTest>("pfselftest", exactly(1)).for_admins().docs(
            "2.8.9",
            "O(1)",
            "Runs a HyperLogLog self-test.",
            "",
        ),
    ],
);
