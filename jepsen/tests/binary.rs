//! Locates the server for this crate's tests. The harness does not link it, so cargo cannot name it.

use std::path::PathBuf;

/// The binary that `TALUS` names, or else the one in this test's target directory.
pub fn talus() -> PathBuf {
    let test = std::env::current_exe().expect("the test has a path");
    let built = test.parent().expect("the test is in deps/").with_file_name("talus");
    let talus = std::env::var_os("TALUS").map_or(built, PathBuf::from);
    assert!(talus.is_file(), "{} is missing: run `cargo build`, or set TALUS", talus.display());
    talus
}
