//! The complete list of what an import leaves out. The summary names only the first few items.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use crate::{Tally, about};

/// An optional file with one line per item, shared by all threads of an import.
#[derive(Default)]
pub struct Omissions(Option<File>);

impl Omissions {
    /// Appends to a file, so that a resumed import keeps the earlier lines.
    pub fn append_to(path: &Path) -> io::Result<Self> {
        let file = File::options().append(true).create(true).mode(0o600).open(path);
        Ok(Self(Some(file.map_err(about(path.display()))?)))
    }

    /// Counts an item in `tally` and lists it.
    pub(crate) fn note(&self, tally: &mut Tally, what: impl Display) -> io::Result<()> {
        tally.note(&what);
        let Some(mut file) = self.0.as_ref() else { return Ok(()) };
        file.write_all(format!("{what}\n").as_bytes()).map_err(about("--left-out-file"))
    }
}
