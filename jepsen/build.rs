//! Lists the golden histories, so that the binary carries all that there are.

use std::path::Path;
use std::{env, fs, io};

fn main() -> io::Result<()> {
    println!("cargo:rerun-if-changed=histories");
    let mut rows = Vec::new();
    for file in fs::read_dir("histories")? {
        let name = file?.file_name();
        rows.push(format!("history!({name:?})"));
    }
    rows.sort();
    let dir = env::var("OUT_DIR").expect("cargo says where");
    fs::write(Path::new(&dir).join("histories.rs"), format!("&[{}]", rows.join(",\n")))
}
