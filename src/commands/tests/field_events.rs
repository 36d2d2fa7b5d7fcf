//! The hash fields that are recorded for subkey notifications.

use std::time::Duration;

use resp::Reply;

use super::Keyspace;
use super::keyspace::words;
use crate::{COMPATIBILITY_LEVEL, run};

/// Runs a request after a write that is rolled back, and returns its events with their fields.
fn events(keyspace: &mut Keyspace, line: &str) -> String {
    let mut found: Vec<String> = Vec::new();
    keyspace.commit(|txn| {
        txn.set_level(COMPATIBILITY_LEVEL);
        txn.record_fields();
        let savepoint = txn.savepoint();
        run(txn, &words("HSET other discarded 1"))?;
        txn.rollback(savepoint);
        run(txn, &words(line))?;
        for (position, (_, change)) in txn.touched().changes().enumerate() {
            found.push(change.event.to_owned());
            found.extend(
                txn.touched().fields(position).iter().map(|it| it.escape_ascii().to_string()),
            );
        }
        Ok(Reply::OK)
    });
    found.join(" ")
}

#[test]
fn small_and_batched_writes_name_only_the_changed_fields() {
    for count in [2, 600] {
        let keyspace = &mut Keyspace::new();
        let names = Vec::from_iter((0..count).map(|number| format!("f{number}")));
        let (pairs, all) = (names.join(" 1 "), names.join(" "));
        assert_eq!(events(keyspace, &format!("HSET h {pairs} 1")), format!("hset {all}"));
        assert_eq!(events(keyspace, "HPEXPIRE h 10 FIELDS 2 f1 missing"), "hexpire f1");
        let again = format!("HPEXPIRE h 10 XX FIELDS {count} {all}");
        assert_eq!(events(keyspace, &again), "hexpire f1");
        assert_eq!(events(keyspace, &format!("HPERSIST h FIELDS {count} {all}")), "hpersist f1");
        assert_eq!(events(keyspace, "HSETEX h PX 10 FIELDS 1 a 1"), "hset a hexpire a");
        keyspace.advance(Duration::from_secs(1));
        assert_eq!(events(keyspace, "TALUS.SWEEP 10"), "hexpired a");
        assert_eq!(events(keyspace, &format!("HDEL h missing {all}")), format!("hdel {all}"));
    }
}
