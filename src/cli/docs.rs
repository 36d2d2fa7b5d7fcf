//! `talus docs`: the book, as files.

use super::say;
use crate::book;
use clap::Args;
use std::fs;
use std::path::PathBuf;
use talus_admin::failure::Failure;

#[derive(Args)]
pub struct Docs {
    /// Output directory; created if it does not exist
    dir: PathBuf,
}

impl Docs {
    pub fn run(self) -> Result<(), Failure> {
        let write = |(name, text): (String, String)| fs::write(self.dir.join(name), text);
        fs::create_dir_all(&self.dir)
            .and_then(|()| book::files(super::command).into_iter().try_for_each(write))
            .map_err(|error| Failure::new(format!("{}: {error}", self.dir.display())))?;
        say(format!("open {}\n", self.dir.join(book::INDEX).display()));
        Ok(())
    }
}
