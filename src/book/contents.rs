//! The pages of the book, in their order. Adding a page = adding a line.

use super::{CommandLine, errors, reference};

/// What a page is made of.
pub struct Source {
    /// In the source tree.
    pub path: &'static str,
    /// What is written there.
    pub text: &'static str,
    /// Prints the Markdown that follows it.
    pub printed: Option<fn(CommandLine) -> String>,
}

macro_rules! page {
    ($name:literal) => {
        page!($name, None)
    };
    ($name:literal, $printed:expr) => {
        Source {
            path: concat!("docs/", $name, ".md"),
            text: include_str!(concat!("../../docs/", $name, ".md")),
            printed: $printed,
        }
    };
}

const README: Source =
    Source { path: "README.md", text: include_str!("../../README.md"), printed: None };

/// The parts of the book, with their pages.
#[rustfmt::skip]
pub const PARTS: &[(&str, &[Source])] = &[
    ("Begin", &[
        README,
        page!("install"),
        page!("start"),
        page!("security"),
        page!("migrate"),
    ]),
    ("Run", &[
        page!("console"),
        page!("monitoring"),
        page!("grow"),
        page!("shards"),
        page!("upgrade"),
        page!("backup"),
        page!("tune"),
    ]),
    ("Repair", &[
        page!("troubleshoot"),
        page!("lose-a-node"),
        page!("replace-a-disk"),
        page!("lose-the-quorum"),
        page!("restore"),
    ]),
    ("Build on it", &[
        page!("clients"),
        page!("differences"),
        page!("changes"),
        page!("export"),
    ]),
    ("Look up", &[
        page!("commands", Some(|_| reference::commands())),
        page!("errors", Some(|_| errors::all())),
        page!("settings", Some(|_| reference::settings())),
        page!("metrics", Some(|_| reference::metrics())),
        page!("command-line", Some(reference::command_line)),
    ]),
];
