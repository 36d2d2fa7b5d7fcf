//! What golden scripts cannot show: how much is kept, and what is charged.

use bytes::Bytes;
use resp::Reply;

use super::Keyspace;
use super::keyspace::refusal;
use crate::run;

/// A script of 100 KB, also as bytecode.
fn script(number: usize) -> Bytes {
    format!("return {number}, '{}'", " ".repeat(100_000)).into()
}

fn is_kept(keyspace: &mut Keyspace, number: usize) -> bool {
    let digest = lua::sha1_hex(&script(number)).to_vec().into();
    !keyspace.request(&["EVALSHA".into(), digest, "0".into()]).is_error()
}

#[test]
fn evaluated_scripts_give_way_and_loaded_ones_stay() {
    let mut keyspace = Keyspace::new();
    let load = |number| ["SCRIPT".into(), "LOAD".into(), script(number)];
    for number in 0..25 {
        keyspace.request(&["EVAL".into(), script(number), "0".into()]);
        keyspace.request(&load(0));
    }
    assert_eq!([0, 1, 24].map(|number| is_kept(&mut keyspace, number)), [true, false, true]);
    let refused = (100..200).map(|number| keyspace.request(&load(number))).find(Reply::is_error);
    assert!(refusal(refused.unwrap()).to_string().starts_with("OOM"));
    assert!(is_kept(&mut keyspace, 100));
}

#[test]
fn a_script_costs_the_same_whether_or_not_this_thread_has_loaded_it() {
    let left = || {
        let request = ["EVAL".into(), script(0), "0".into()];
        let twice = |txn: &mut storage::Txn<'_>| {
            txn.steps().grant(1 << 40);
            run(txn, &request).and_then(|_| run(txn, &request))?;
            Ok(Reply::count(txn.steps().budget()))
        };
        Keyspace::new().commit(twice).0
    };
    assert_eq!(left(), left());
}
