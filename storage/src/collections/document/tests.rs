//! The stored form of large documents: its bytes, and that no page is lost or leaked.

use rand::{RngExt, SeedableRng};

use super::*;
use crate::row::Column;
use crate::{Options, Shared, Store, Txn, TxnRng};

fn with_store<T>(test: impl FnOnce(&Store) -> Result<T>) -> T {
    let dir = tempfile::tempdir().expect("a directory");
    let options = Options { background: false, ..Options::default() };
    let store = Store::open(dir.path(), &options, &Shared::new(8 << 20)).expect("opens");
    test(&store).expect("no fault")
}

fn write(store: &Store, change: impl FnOnce(&mut Txn<'_>) -> Result<()>) -> Result<()> {
    let mut txn = store.begin();
    txn.set_level(5);
    txn.set_entry(1, 1, 77);
    change(&mut txn)?;
    store.commit(txn, Bytes::new())?;
    Ok(())
}

fn edit(store: &Store, edit: impl FnOnce(&mut BranchMut<'_, '_>) -> Result<()>) -> Result<()> {
    write(store, |txn| {
        let root = txn.view().json(b"k")?.expect("a document");
        txn.edit_json(b"k", &root, edit)
    })
}

fn object(len: usize) -> String {
    format!(r#"{{"a":[1,"{}"],"b":null}}"#, "x".repeat(len))
}

fn pages_on_disk(store: &Store) -> Result<usize> {
    store.compact()?;
    let (rocks, mut count) = (store.core.rocks.readable()?, 0);
    let mut rows = rocks.rows(Column::Pages, b"", None);
    while rows.valid() {
        count += 1;
        rows.next();
    }
    Ok(count)
}

#[test]
fn the_records_of_an_object_have_the_documented_bytes() {
    with_store(|store| {
        write(store, |txn| txn.set_json(b"k", object(20_000).as_bytes()))?;
        let view = store.view(0, 0);
        let Some(Node::Branch(root)) = view.json(b"k")? else { panic!("not split") };
        let mut array = b"\"a\":\x01".to_vec();
        // Children, content bytes, counter and root page; then the height.
        [2, 20_003, 0, 1].into_iter().for_each(|number| array.put_u64(number));
        array.push(0);
        let keys = [0, 1].map(u64::to_be_bytes);
        let expected: [(&[u8], &[u8]); 2] = [(&keys[0], &array), (&keys[1], b"\"b\":null")];
        assert_eq!(root.place(&view, 0)?.leaf.elements(), expected);
        Ok(())
    });
}

#[test]
fn text_and_branches_have_the_same_digest() {
    let digest = |is_split: bool, text: &str| {
        with_store(|store| {
            write(store, |txn| match is_split {
                true => txn.set_json(b"k", text.as_bytes()),
                false => txn.set_blob(b"k", Kind::Json, text.as_bytes()),
            })?;
            Ok((store.digest()?, store.view(0, 0).value_digest(b"k")?))
        })
    };
    let text = object(100_000);
    let split = digest(true, &text);
    assert_eq!(split, digest(false, &text));
    assert_ne!(split.0, digest(true, &text.replace('1', "2")).0);
}

#[test]
fn edits_leave_exactly_the_reachable_pages() {
    with_store(|store| {
        let (mut rng, mut model) = (TxnRng::seed_from_u64(1), vec![object(20_000)]);
        write(store, |txn| txn.set_json(b"k", format!("[{}]", model[0]).as_bytes()))?;
        for _ in 0..300 {
            let (at, new) = (rng.random_range(1..=model.len()), object(rng.random_range(0..6000)));
            edit(store, |root| match rng.random_range(0..8) {
                0 if at < model.len() => {
                    model.remove(at);
                    root.set_children(&[(at, None)])
                }
                1 if at + 2 < model.len() => {
                    model.drain(at..at + 2);
                    root.remove(at..at + 2)
                }
                2 if at < model.len() => {
                    model[at].clone_from(&new);
                    root.set_children(&[(at, Some(Node::Text(new.into())))])
                }
                3 if at < model.len() => {
                    let child = root.branch().child(&root.view(), at)?;
                    let Node::Branch(child) = child.node else { return Ok(()) };
                    let mut child = root.open(child);
                    child.set_children(&[(0, None)])?;
                    model[at] = r#"{"b":null}"#.into();
                    let shrunk = child.finish();
                    root.set_children(&[(at, shrunk)])
                }
                _ => {
                    model.insert(at, new.clone());
                    root.insert(at, &[new.into()])
                }
            })?;
        }
        let (view, mut reachable) = (store.view(0, 0), Vec::new());
        let Some(Node::Branch(root)) = view.json(b"k")? else { panic!("not split") };
        assert!(root.text(&view)? == format!("[{}]", model.join(",")));
        root.list_pages(&view, &mut reachable)?;
        drop(view);
        assert_eq!(pages_on_disk(store)?, reachable.len());
        write(store, |txn| txn.delete(b"k").map(drop))?;
        assert_eq!(pages_on_disk(store)?, 0);
        Ok(())
    });
}

#[test]
fn a_conversion_that_is_not_kept_leaves_no_pages() {
    with_store(|store| {
        write(store, |txn| txn.set_blob(b"k", Kind::Json, object(100_000).as_bytes()))?;
        edit(store, |_| Ok(()))?;
        edit(store, |root| root.set_children(&[(0, None)]))?;
        assert_eq!(store.view(0, 0).whole_blob(b"k", Kind::Json)?, Some(r#"{"b":null}"#.into()));
        assert_eq!(pages_on_disk(store)?, 0);
        Ok(())
    });
}
