//! The pages of the book, in their order. Adding a page = adding a line.

use super::{CommandLine, errors, reference};

/// Separates the introduction of a reference page from its generated entries.
pub const MARKER: &str = "<!-- The rest of this page is generated. Run the tests with UPDATE_SNAPSHOTS=1 to update it. -->";

/// What a page is made of.
pub struct Source {
    /// In the source tree.
    pub path: &'static str,
    /// What is written there.
    pub text: &'static str,
    /// Generates the Markdown that follows [`MARKER`].
    pub printed: Option<fn(CommandLine) -> String>,
}

impl Source {
    /// The handwritten text, and the entries generated from the current code.
    pub fn parts(&self, command_line: CommandLine) -> (&'static str, String) {
        let written = self.text.split_once(MARKER).map_or(self.text, |(written, _)| written);
        (written, self.printed.map(|print| print(command_line)).unwrap_or_default())
    }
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
    ("Getting started", &[
        README,
        page!("guarantees"),
        page!("install"),
        page!("start"),
        page!("configuration"),
        page!("security"),
        page!("replicated-settings"),
        page!("migrate"),
        page!("migrate-pika"),
    ]),
    ("Operations", &[
        page!("console"),
        page!("monitoring"),
        page!("health"),
        page!("grow"),
        page!("zones"),
        page!("shards"),
        page!("upgrade"),
        page!("upgrade-format-1"),
        page!("backup"),
        page!("tune"),
        page!("limits"),
        page!("scans"),
    ]),
    ("Runbooks", &[
        page!("troubleshoot"),
        page!("lose-a-node"),
        page!("replace-a-disk"),
        page!("damaged-replica"),
        page!("lose-the-quorum"),
        page!("restore"),
    ]),
    ("Application development", &[
        page!("clients"),
        page!("differences"),
        page!("probabilistic"),
        page!("locks"),
        page!("transactions"),
        page!("changes"),
        page!("export"),
    ]),
    ("Reference", &[
        page!("commands", Some(|_| reference::commands())),
        page!("errors", Some(|_| errors::all())),
        page!("settings", Some(|_| reference::settings())),
        page!("metrics", Some(|_| reference::metrics())),
        page!("command-line", Some(reference::command_line)),
    ]),
];
