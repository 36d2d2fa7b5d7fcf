//! `talus export`: a snapshot of all data, to a file that gets its name only when it is whole.

use super::client::Download;
use super::cluster::Remote;
use super::progress;
use clap::Args;
use indicatif::HumanBytes;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use talus_admin::data::{CURSOR, LOG_INDEX};
use talus_admin::failure::Failure;

#[derive(Args)]
pub struct Export {
    /// Output format: an RDB file, one line of JSON per key, or commands for `redis-cli --pipe`
    #[arg(value_parser = ["rdb", "json", "resp"])]
    format: String,
    /// Output file [default: standard output]
    file: Option<PathBuf>,
    /// Server that will load the RDB file; matters only if hash fields have TTLs
    #[arg(long, value_name = "NAME", value_parser = ["redis", "valkey"], default_value = "redis")]
    target: String,
    #[command(flatten)]
    remote: Remote,
}

impl Export {
    pub fn run(self) -> Result<(), Failure> {
        let path = format!("/v1/export?format={}&target={}", self.format, self.target);
        let download = self.remote.client()?.download(&path)?;
        let (index, cursor) = (download.header(LOG_INDEX), download.header(CURSOR));
        let copied = match &self.file {
            Some(file) => save(download, file),
            None => copy(download, &mut io::stdout().lock()),
        };
        let bytes = copied.map_err(|error| {
            let to = self.file.as_ref().map(|file| format!(" to {}", file.display()));
            Failure::new(format!("the export{} has failed: {error}", to.unwrap_or_default()))
        })?;
        let state =
            if index.is_empty() { "of all shards".into() } else { format!("at log index {index}") };
        eprintln!("exported {} {state}", HumanBytes(bytes));
        if index.is_empty() && !cursor.is_empty() {
            eprintln!("change feed cursor: {cursor}");
        }
        Ok(())
    }
}

fn save(download: Download, path: &Path) -> io::Result<u64> {
    if fs::metadata(path).is_ok_and(|there| !there.is_file()) {
        return Err(io::Error::other("the destination is not a regular file"));
    }
    let part = path.with_added_extension("part");
    let mut file =
        File::options().write(true).create(true).truncate(true).mode(0o600).open(&part)?;
    let saved = copy(download, &mut file).and_then(|bytes| {
        file.sync_all()?;
        fs::rename(&part, path).map(|()| bytes)
    });
    saved.inspect_err(|_| drop(fs::remove_file(&part)))
}

fn copy(download: Download, to: &mut impl Write) -> io::Result<u64> {
    let progress = progress::bytes();
    while let Some(piece) = download.next_piece()? {
        to.write_all(&piece)?;
        progress.inc(piece.len() as u64);
    }
    to.flush().map(|()| progress.position())
}
