//! The dry run of `talus cluster split`, and its confirmation on a terminal.

use std::io::{self, BufRead, IsTerminal};

use serde_json::Value;
use ureq::http::Method;

use super::client::Client;
use talus_admin::failure::Failure;
use talus_admin::shards::{SPLIT_PREVIEW_PATH, SplitPreview};

/// Asks the cluster what a split request would do.
pub fn preview(client: &Client, body: Option<Value>) -> Result<SplitPreview, Failure> {
    client.ask(Method::POST, SPLIT_PREVIEW_PATH, body)
}

/// On a terminal, shows the preview and fails unless the user agrees. Scripts are not asked.
pub fn confirm(client: &Client, body: Option<Value>) -> Result<(), Failure> {
    if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        return Ok(());
    }
    match preview(client, body) {
        Ok(preview) if preview.splits.is_empty() => return Ok(()),
        Ok(preview) => eprint!("{preview}"),
        // An older node can split, but reports the path of the preview as unknown.
        Err(failure) if failure.lines().contains(SPLIT_PREVIEW_PATH) => {
            eprintln!("A split cannot be undone.");
        }
        Err(failure) => return Err(failure),
    }
    eprint!("Split the cluster? [y/N] ");
    match agrees(io::stdin().lock()) {
        true => Ok(()),
        false => Err(Failure::new("the split was not confirmed; nothing has changed")),
    }
}

fn agrees(mut input: impl BufRead) -> bool {
    let mut line = String::new();
    input.read_line(&mut line).is_ok() && matches!(line.trim().to_lowercase().as_str(), "y" | "yes")
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_yes_confirms() {
        let answers = ["y\n", " YES\r\n", "\n", "", "no\n", "yes?\n"];
        let agreed = answers.map(|it| super::agrees(it.as_bytes()));
        assert_eq!(agreed, [true, true, false, false, false, false]);
    }
}
