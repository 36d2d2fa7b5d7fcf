//! Compatibility with released versions: their data, their external interface and their Rust paths.
//!
//! Each `format-5` archive was written by commit 806a00f. It holds `data/`, the directory of a
//! single node that was killed while its last writes were only in the Raft log, and `backups/`, the
//! backup location of that node. `format-5-shards` has four shards. Never regenerate an archive: add a
//! new one when a new format is released.
//!
//! Commit d5046aa wrote the `format-1` archives. That release had no backups.

mod data;
mod format1;
mod format1_cluster;
mod format1_paths;
mod interface;
mod paths;

use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

/// Extracts an archive into a temporary directory.
fn unpack(name: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let archive = format!("tests/released/{name}.tar.xz");
    output(Command::new("tar").args(["--no-same-owner", "-xf", &archive, "-C"]).arg(dir.path()));
    dir
}

/// Runs `talus ARGS` in `dir` and returns its standard output.
fn talus_in(dir: &Path, args: &str) -> String {
    output(Command::new(env!("CARGO_BIN_EXE_talus")).args(args.split(' ')).current_dir(dir))
}

/// The standard output of a command that must succeed.
fn output(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}
