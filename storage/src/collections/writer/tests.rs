//! The two ways to write a leaf must agree, because the page layout is replicated.

use super::*;
use crate::collections::tests::Here;

#[test]
fn a_long_leaf_gets_the_same_rows_without_being_joined() {
    let keys: Vec<_> = (0..60_u32).map(u32::to_be_bytes).collect();
    let old = page::of(keys.iter().map(|key| (&key[..], &[7; 25][..])));
    let new = page::of([(&[0, 0, 0, 20, 1][..], &vec![9; LONG_BYTES][..])]);
    let (old, new) = (Page::new(&old), Page::new(&new));
    let home = Home { slot: 0, space: 0, generation: 1 };
    Here::new().write(|txn| {
        for grows in [Grows::Left, Grows::Right, Grows::Within] {
            for (from, to) in [(21, 21), (0, 21), (21, 60), (0, 60)] {
                let parts = [(old, 0..from), (new, 0..1), (old, to..60)];
                let [joined, direct] = [true, false].map(|joins| {
                    let mut writer = Writer { txn, home, next: &mut 1 };
                    let children = match joins {
                        true => writer.put(0, &page::join(&parts), 0, grows),
                        false => writer.put_long_leaf(0, &parts, grows),
                    };
                    let row = |child: &Child| txn.page(&home, child.id).unwrap().value().to_vec();
                    (Vec::from_iter(children.iter().map(row)), children)
                });
                assert!(joined == direct, "{from}..{to}");
            }
        }
    });
}
