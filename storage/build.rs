//! Lets binaries find a shared RocksDB library at run time. Every crate that links RocksDB uses this script,
//! because Cargo does not pass linker arguments on to dependents.

use std::env;

pub(crate) fn main() {
    println!("cargo::rerun-if-env-changed=ROCKSDB_LIB_DIR");
    println!("cargo::rerun-if-env-changed=ROCKSDB_STATIC");
    if let (Ok(dir), None) = (env::var("ROCKSDB_LIB_DIR"), env::var_os("ROCKSDB_STATIC")) {
        println!("cargo::rustc-link-arg=-Wl,-rpath,{dir}");
    }
}
