//! Staged fragments: the parts of a large request, stored until all of them have arrived.
//!
//! Fragments are written once and read once, so they bypass both caches. They are not charged to a request's budget.

use crate::error::{Result, damaged};
use crate::layout::STAGED_TAG;
use crate::row::{Column, Row, hash};
use crate::txn::Txn;

fn row_key(upload: u64, number: u32) -> Vec<u8> {
    [&[STAGED_TAG][..], &upload.to_be_bytes(), &number.to_be_bytes()].concat()
}

#[doc(hidden)]
impl Txn<'_> {
    /// Stores one fragment of an upload. Fragments are numbered from 0.
    pub fn stage(&mut self, upload: u64, number: u32, fragment: &[u8]) {
        self.put_row(Column::System, Row::of(&row_key(upload, number), fragment));
    }

    /// Appends the first `count` fragments of an upload to `out`.
    pub fn read_staged(&self, upload: u64, count: u32, out: &mut Vec<u8>) -> Result<()> {
        let (rocks, column) = (self.core.rocks.readable()?, Column::System);
        let snapshot = rocks.snapshot();
        for number in 0..count {
            let key = row_key(upload, number);
            let changed = self.overlay.get(column, hash(&key), &key);
            let missing = || damaged("upload", "a fragment is missing");
            match changed.or_else(|| self.published.dirty(column, hash(&key), &key)) {
                Some(row) if row.is_present() => out.extend_from_slice(row.value()),
                Some(_) => return Err(missing()),
                None => out.extend_from_slice(
                    &rocks.get_in(&snapshot, column, &key)?.ok_or_else(missing)?,
                ),
            }
        }
        Ok(())
    }

    /// Deletes the first `count` fragments of an upload.
    pub fn delete_staged(&mut self, upload: u64, count: u32) {
        for number in 0..count {
            self.put_row(Column::System, Row::absent(&row_key(upload, number)));
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::{Options, Shared, Store};

    #[test]
    fn fragments_are_read_from_every_layer_and_their_disk_space_is_reclaimed() {
        let dir = tempfile::tempdir().expect("creates");
        let options = Options { background: false, ..Options::default() };
        let store = Store::open(dir.path(), &options, &Shared::new(64 << 20)).expect("opens");
        let noise = (0..30_000_u64).flat_map(|it| hash(&it.to_be_bytes()).to_be_bytes());
        let noise = Vec::from_iter(noise);
        let mut txn = store.begin();
        txn.stage(7, 0, &noise);
        store.commit(txn, Bytes::new()).expect("commits");
        store.flush().expect("flushes");
        assert!(store.file_bytes() > 200_000);
        let mut txn = store.begin();
        txn.stage(7, 1, b"dirty");
        store.commit(txn, Bytes::new()).expect("commits");
        let (mut txn, mut read) = (store.begin(), Vec::new());
        txn.stage(7, 2, b"uncommitted");
        txn.read_staged(7, 3, &mut read).expect("reads");
        assert!(read == [&noise[..], b"dirty", b"uncommitted"].concat());
        txn.delete_staged(7, 3);
        assert!(txn.read_staged(7, 3, &mut read).is_err());
        store.commit(txn, Bytes::new()).expect("commits");
        store.compact().expect("compacts");
        assert!(store.file_bytes() < 50_000, "{}", store.file_bytes());
    }
}
