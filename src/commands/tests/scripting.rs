//! What golden scripts cannot show: how much is kept, and what is charged.

use bytes::Bytes;
use resp::Reply;
use storage::{Quota, Resource};

use super::Keyspace;
use super::keyspace::refusal;
use crate::run;
use crate::scripting::Usage;

/// A script of 100 KB, also as bytecode.
fn script(number: usize) -> Bytes {
    format!("return {number}, '{}'", " ".repeat(100_000)).into()
}

fn load(number: usize) -> [Bytes; 3] {
    ["SCRIPT".into(), "LOAD".into(), script(number)]
}

fn at_level(level: u32) -> Keyspace {
    let mut keyspace = Keyspace::new();
    set_level(&mut keyspace, level);
    keyspace
}

fn set_level(keyspace: &mut Keyspace, level: u32) {
    keyspace.commit(|txn| {
        txn.set_level(level);
        Ok(Reply::OK)
    });
}

fn usage(keyspace: &mut Keyspace) -> Usage {
    let mut usage = Usage::default();
    keyspace.commit(|txn| {
        usage = Usage::of(&txn.view())?;
        Ok(Reply::OK)
    });
    usage
}

/// The steps of a successful request under a memory limit, or the limit that it exceeds.
fn cost(keyspace: &mut Keyspace, memory: u64, request: &[Bytes]) -> Result<u64, Resource> {
    let (steps, mut cost) = (10_000_000_000, Ok(0));
    keyspace.commit(|txn| {
        txn.steps().grant_quota(Quota { steps, memory, ..Quota::UNLIMITED });
        let reply = crate::attempt(txn, |txn| run(txn, request));
        cost = txn.steps().exceeded().map_or(Ok(steps - txn.steps().budget()), Err);
        assert!(cost.is_err() || matches!(&reply, Ok(reply) if !reply.is_error()), "{reply:?}");
        txn.steps().grant_quota(Quota::UNLIMITED);
        Ok(Reply::OK)
    });
    cost
}

fn is_kept(keyspace: &mut Keyspace, number: usize) -> bool {
    let digest = lua::sha1_hex(&script(number)).to_vec().into();
    !keyspace.request(&["EVALSHA".into(), digest, "0".into()]).is_error()
}

#[test]
fn a_script_store_that_is_full_at_level_4_accepts_scripts_at_level_5() {
    let mut keyspace = at_level(4);
    for number in 0..25 {
        keyspace.request(&["EVAL".into(), script(number), "0".into()]);
        keyspace.request(&load(0));
    }
    assert_eq!([0, 1, 24].map(|number| is_kept(&mut keyspace, number)), [true, false, true]);
    let refused = (100..200).map(|number| keyspace.request(&load(number))).find(Reply::is_error);
    assert!(refusal(refused.unwrap()).to_string().starts_with("OOM"));
    assert!(is_kept(&mut keyspace, 100));

    let before = usage(&mut keyspace).scripts;
    set_level(&mut keyspace, 5);
    // One is evaluated and one loaded already, and one is repeated.
    for number in (200..270).chain([24, 100, 200]) {
        assert!(!keyspace.request(&load(number)).is_error());
    }
    assert_eq!(usage(&mut keyspace).scripts, before + 70);
    keyspace.commit(|txn| {
        txn.restrictions.lacks_room = true;
        run(txn, &load(300))
    });
    let kept = |keyspace: &mut Keyspace| [23, 300, 24, 100, 269].map(|it| is_kept(keyspace, it));
    assert_eq!(kept(&mut keyspace), [true; 5]);
    for number in 0..500 {
        keyspace.ask(&format!(r#"EVAL "return {number}, '{}'" 0"#, " ".repeat(4000)));
    }
    assert_eq!(kept(&mut keyspace), [false, false, true, true, true]);
    assert_eq!(keyspace.ask("SCRIPT FLUSH"), Reply::OK);
    assert_eq!(kept(&mut keyspace), [false; 5]);
    assert_eq!(usage(&mut keyspace).script_bytes, 0);
}

#[test]
fn a_script_costs_the_same_whether_or_not_this_thread_has_loaded_it() {
    let left = |level| {
        let request = ["EVAL".into(), script(0), "0".into()];
        let twice = |txn: &mut storage::Txn<'_>| {
            txn.steps().grant(1 << 40);
            run(txn, &request).and_then(|_| run(txn, &request))?;
            Ok(Reply::count(txn.steps().budget()))
        };
        at_level(level).commit(twice).0
    };
    for level in [4, 5] {
        let both = std::thread::spawn(move || [left(level), left(level)]).join().unwrap();
        assert_eq!(both[0], both[1]);
    }
}

#[test]
fn the_cost_of_a_load_does_not_depend_on_the_number_of_scripts() {
    let keyspace = &mut at_level(5);
    let costs: Vec<_> = (10..50).map(|it| cost(keyspace, 1 << 30, &load(it)).unwrap()).collect();
    assert_eq!(costs[1], costs[39]);
}

#[test]
fn a_large_evaluated_script_stays_and_evicts_no_others() {
    let keyspace = &mut at_level(5);
    for source in [script(0), format!("return #'{}'", " ".repeat(3 << 20)).into()] {
        cost(keyspace, 64 << 20, &["EVAL".into(), source, "0".into()]).unwrap();
    }
    assert_eq!(usage(keyspace).scripts, 2);
}

#[test]
fn libraries_can_be_larger_from_level_5() {
    let keyspace = &mut at_level(4);
    let load = |name: &str| -> [Bytes; 3] {
        let body = format!(
            "for i = 1, 5000 do redis.register_function('{name}' .. i, function() return i end) end"
        );
        ["FUNCTION".into(), "LOAD".into(), format!("#!lua name={name}\n{body}").into()]
    };
    assert_eq!(keyspace.request(&load("a")), Reply::bulk("a"));
    let full = refusal(keyspace.request(&load("b"))).to_string();
    assert_eq!(full, "OOM libraries may take 8388608 bytes; see FUNCTION DELETE");
    set_level(keyspace, 5);
    assert_eq!(keyspace.request(&load("b")), Reply::bulk("b"));
    let Reply::Bulk(dump) = keyspace.ask("FUNCTION DUMP") else { panic!("not a dump") };
    let restore = ["FUNCTION".into(), "RESTORE".into(), dump, "FLUSH".into()];
    assert_eq!(keyspace.request(&restore), Reply::OK);
    assert_eq!(usage(keyspace).functions, 10_000);
    assert_eq!(keyspace.ask("FCALL a7 0"), Reply::Integer(7));
}

#[test]
fn live_values_and_writes_share_the_memory_limit_of_the_request() {
    let keyspace = &mut at_level(5);
    keyspace.request(&["SET".into(), "k".into(), vec![b'a'; 1000].into()]);
    let mut exceeded =
        |source: String| cost(keyspace, 1 << 20, &["EVAL".into(), source.into(), "0".into()]).err();
    let read = "local t = {} for i = 1, 700 do t[i] = redis.call('GET', 'k') end";
    let write = "for i = 1, 30 do redis.call('SET', i, ('a'):rep(10000)) end";
    assert_eq!(exceeded(format!("for round = 1, 10 do {read} end")), None);
    assert_eq!(exceeded(format!("{read} {read}")), Some(Resource::Memory));
    assert_eq!(exceeded(format!("{read} {write}")), Some(Resource::Memory));
    assert_eq!(exceeded(format!("{write} {read}")), Some(Resource::Memory));
    assert_eq!(exceeded(format!("{read} t = nil {write}")), None);
}
