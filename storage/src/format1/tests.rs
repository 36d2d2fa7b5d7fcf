//! Verification rejects a copy that differs from the original. `tests/released/` converts real stores.

use super::*;

/// A store with the key `k` in database 3, whose root row counts `counted` keys.
fn original(dir: &Path, value: &[u8], version: u64, counted: u64) -> Format1Store {
    let mut options = rocksdb::Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    let db = rocksdb::DB::open_cf(&options, dir, source::FAMILIES).expect("opens");
    let put = |family: &str, key: &[u8], parts: &[&[u8]]| {
        db.put_cf(db.cf_handle(family).expect("exists"), key, parts.concat()).expect("writes");
    };
    let [one, three] = [1, 3].map(u32::to_be_bytes);
    let space = [&three[..], &[0; 4], &counted.to_be_bytes(), &[0; 8]].concat();
    put("system", b"f", &[&one]);
    put("system", b"r", &[&[1], &[0; 8], &one, &[0; 8], &one, &space, b"\x01record"]);
    put("meta", RowKey::meta(0, b"k").bytes(), &[b"\x11\x02", &version.to_be_bytes(), value]);
    drop(db);
    Format1Store::open(dir).expect("opens")
}

#[test]
fn verification_notices_changed_and_missing_keys() {
    let (dir, shared) = (tempfile::tempdir().expect("creates"), Shared::new(8 * MIB));
    let at = |name: &str| dir.path().join(name);
    original(&at("a"), b"one", 7, 1).convert(&at("copy"), b"", &shared).expect("converts");
    for (result, expected) in [
        (original(&at("b"), b"two", 7, 1).verify(&at("copy"), b"", &shared), "a value"),
        (original(&at("c"), b"one", 8, 1).verify(&at("copy"), b"", &shared), "metadata"),
        (original(&at("d"), b"one", 7, 2).convert(&at("short"), b"", &shared), "key counts"),
    ] {
        let error = result.expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
}
