//! What DUMP returns holds everything that a value is, whatever its kind and size.

use resp::Reply;
use storage::Txn;

use super::Keyspace;
use crate::modules::Dumped;
use crate::{Result, bloom, count_min};

/// A collection of each kind, with so many elements in no particular order.
fn fill(txn: &mut Txn<'_>, len: u64) -> Result<Reply> {
    for number in (0..len).map(|number| number * 7919 % len) {
        let name = format!("element {number}");
        let mut list = txn.list(b"list")?;
        let end = list.read().len();
        list.insert(end, &[&name])?;
        drop(list);
        txn.set(b"set")?.insert(name.as_bytes())?;
        let (mut integers, number_text) = (txn.set(b"integers")?, number.to_string());
        integers.expect(1, number_text.as_bytes())?;
        integers.insert(number_text.as_bytes())?;
        drop(integers);
        txn.hash(b"hash")?.insert(name.as_bytes(), number.to_string().as_bytes())?;
        let mut expiring = txn.hash(b"expiring hash")?;
        expiring.insert(name.as_bytes(), b"")?;
        expiring.set_deadline(name.as_bytes(), (number % 3 == 0).then_some(1 << 45 | number))?;
        drop(expiring);
        txn.sorted_set(b"sorted set")?.insert(name.as_bytes(), number as f64 / 3.0)?;
    }
    Ok(Reply::OK)
}

#[test]
fn collections_are_restored_as_they_were() {
    for len in [1, 5, 2000] {
        let mut keyspace = Keyspace::new();
        keyspace.commit(|txn| fill(txn, len));
        for key in ["list", "set", "integers", "hash", "expiring hash", "sorted set"] {
            let dump = |keyspace: &mut Keyspace, key: &'static str| match keyspace
                .request(&["DUMP".into(), key.into()])
            {
                Reply::Bulk(payload) => payload,
                other => panic!("{other:?}"),
            };
            let about = |keyspace: &mut Keyspace, key: &'static str| {
                ["TYPE", "OBJECT ENCODING"]
                    .map(|question| keyspace.ask(&format!("{question} '{key}'")))
            };
            let payload = dump(&mut keyspace, key);
            let restore =
                ["RESTORE".into(), "copy".into(), "0".into(), payload.clone(), "REPLACE".into()];
            assert_eq!(keyspace.request(&restore), Reply::OK, "{key}");
            assert_eq!(dump(&mut keyspace, "copy"), payload, "{key} of {len}");
            assert_eq!(about(&mut keyspace, "copy"), about(&mut keyspace, key), "{key} of {len}");
        }
    }
}

#[test]
fn a_filter_or_sketch_with_a_wrong_number_is_refused_or_works() {
    for (of, create, change, parts) in [
        (bloom::TYPE, "BF.RESERVE k 0.1 1", "BF.MADD copy a b c", 12),
        (count_min::TYPE, "CMS.INITBYDIM k 2 2", "CMS.INCRBY copy a 1", 4),
    ] {
        let mut keyspace = Keyspace::new();
        keyspace.ask(create);
        for (at, number) in (0..parts).flat_map(|at| [0, 1 << 31, u64::MAX].map(|it| (at, it))) {
            let (restored, _) = keyspace.commit(|txn| {
                let mut dumped = (of.dump)(&txn.view(), b"k")?;
                dumped[at] = Dumped::Unsigned(number);
                let Some(blob) = (of.restore)(&dumped, txn.steps()) else { return Ok(Reply::Null) };
                txn.set_blob(b"copy", of.kind, &blob)?;
                Ok(Reply::OK)
            });
            assert!(restored == Reply::Null || !keyspace.ask(change).is_error(), "{create}: {at}");
        }
    }
}

/// Dumped by Redis 8.8: two entries, an idempotent producer, and a pending entry that XNACK has released.
const REDIS_8_8_STREAM: &[u8] = b"\x1b\x01\x10\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x0166\0\0\0\x11\0\x02\x01\0\x01\x01\x01\
    \x81a\x02\0\x01\x02\x01\0\x01\0\x01\x81b\x02\x04\x01\0\x01\xf4\xd9Tx\xcd\xa2\x01\0\0\t\xdf\xff\x02\x01\x01\x81c\x02\
    \x81d\x02\x06\x01\xff\x02\x81\0\0\x01\xa2\xcdxT\xda\0\x01\x01\0\0\x02\x01\x01g\x01\x01\x01\x01\0\0\0\0\0\0\0\x01\
    \0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\0\x01\x01\x01c\xd2Tx\xcd\xa2\x01\0\0\xd2Tx\xcd\xa2\x01\0\0\0\x01\0\0\0\0\0\0\0\x01\
    \0\0\0\0\0\0\0\x01@d@d\x01\x01p\x01\x01i\x81\0\0\x01\xa2\xcdxT\xda\0\x01\0\x0e\0eJ,\xf8\x7f\x90Lk";

#[test]
fn streams_of_redis_8_8_are_restored_from_level_5() {
    let mut keyspace = Keyspace::new();
    let mut restore = |level, key: &'static str, payload| {
        let request = ["RESTORE".into(), key.into(), "0".into(), payload];
        let (reply, _) = keyspace.commit(|txn| {
            txn.set_level(level);
            crate::run(txn, &request)
        });
        reply
    };
    let payload = bytes::Bytes::from_static(REDIS_8_8_STREAM);
    let refusal = Reply::Error(crate::errors::refuse("ERR Bad data format"));
    assert_eq!(restore(4, "direct", payload.clone()), refusal);
    assert_eq!(restore(4, "converted", crate::rdb::portable(&payload)), Reply::OK);
    assert_eq!(restore(5, "direct", payload), Reply::OK);
    for key in ["direct", "converted"] {
        assert_eq!(keyspace.ask(&format!("XLEN {key}")), Reply::Integer(2));
        assert_eq!(keyspace.ask(&format!("XACK {key} g 1-1")), Reply::Integer(1));
    }
}
