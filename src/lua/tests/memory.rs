//! The collector frees all garbage and nothing else.

use std::rc::Rc;

use resp::Reply;

use super::{Budget, Mode, run, run_within};
use crate::Abort;
use crate::redis::Globals;
use crate::value::Value;
use crate::vm::Vm;

fn run_in_memory(bytes: usize, source: &str) -> Result<Reply, Abort> {
    run_within(
        &mut Budget { mode: Mode::Calibrated, steps: 5_000_000_000, memory: Some(bytes) },
        source,
    )
}

/// Each assigns to `x` something that refers to the new string `s`, or to a copy of it.
const ALLOCATIONS: &[&str] = &[
    "x = s",
    "x = {s} x.self = x",
    "x = {} x[{x, s}] = true",
    "x = {} setmetatable(x, {x, s})",
    "local function f() return f, s end x = f",
    "x = coroutine.create(function() return x, s end)",
    "x = coroutine.wrap(function(...) local me = coroutine.running() coroutine.yield() return ... end) x(s, x)",
    "x = coroutine.wrap(function(v) local function f() return f, v end coroutine.yield(f) end)(s)",
    "x = s:gmatch('.')",
    "x = redis.call('echo', s)",
    "x = cjson.decode(cjson.encode{{s}})",
    "x = cmsgpack.unpack(cmsgpack.pack{{s}})",
    "x = select(2, pcall(error, {s}))",
    "x = loadstring('return [[' .. s .. ']]')()",
    "x = loadstring('return function() local ' .. s .. ' end')()",
];

#[test]
fn only_live_memory_counts() {
    for allocation in ALLOCATIONS {
        let result = |index: &str| {
            let body = format!("local s, x = ('a'):rep(1000) {allocation} kept[{index}] = x");
            run_in_memory(200_000, &format!("local kept = {{}} for i = 1, 400 do {body} end"))
        };
        assert_eq!(result("1"), Ok(Reply::Null), "{allocation}");
        assert_eq!(result("i"), Err(Abort::Memory), "{allocation}");
    }
}

#[test]
fn native_functions_release_their_buffers() {
    for call in [
        "cjson.encode, {s, type}",
        "table.concat, {s, {}}",
        "table.sort, {1, 2, 3, 4, 5, {}}",
        "string.format, '%s%d', s",
        "string.gsub, s .. 'b', 'b', error",
        "redis.log, redis.LOG_DEBUG, s",
        "loadstring, s",
    ] {
        let source = format!("local s = ('a'):rep(1000) for i = 1, 500 do pcall({call}) end");
        assert_eq!(run_in_memory(100_000, &source), Ok(Reply::Null), "{call}");
    }
}

#[test]
fn values_that_only_native_functions_hold_survive() {
    for source in [
        "local t = {{9}, {7}, {8}} table.sort(t, function(a, b) t[1], t[2], t[3] = {} return a[1] < b[1] end) return t[1][1]",
        "return select(2, xpcall(function() error{{7}} end, function(e) return {e[1]} end))[1][1]",
        "return 0 + redis.call(7, 8, 9)[1][1]",
        "return cjson.decode('[[[7]], [8], {}]')[1][1][1]",
        "return cmsgpack.unpack(cmsgpack.pack({7}, {8}))[1]",
        "local function f() return {6}, {7}, {8} end return ({f()})[2][1]",
        "local f = coroutine.wrap(function() local t = {7} coroutine.yield(function() return t end) end)() collectgarbage() return f()[1]",
        "local t = {7} return coroutine.wrap(function() return coroutine.wrap(function() collectgarbage() return t[1] end)() end)()",
    ] {
        assert_eq!(run(source), Ok(Reply::Integer(7)), "{source}");
    }
}

#[test]
fn collectgarbage_frees_memory() {
    let source = "local t = {} for i = 1, 1000 do table.insert(t, {t}) end
        assert(collectgarbage('count') > 200) t = nil collectgarbage() return gcinfo() < 2";
    assert_eq!(run_in_memory(1 << 20, source), Ok(Reply::Integer(1)));
}

#[test]
fn tables_do_not_grow_with_removed_elements() {
    for key in ["", "'job' .. "] {
        let source = format!(
            "local queue, sum = {{}}, 0 for i = 1, 50010 do queue[{key}i] = i
             if i > 10 then sum = sum + queue[{key}i - 10] queue[{key}i - 10] = nil end end return sum"
        );
        assert_eq!(run_in_memory(1 << 20, &source), Ok(Reply::Integer(50_000 * 50_001 / 2)));
    }
}

#[test]
fn a_collected_cycle_is_deallocated() {
    let (mut host, globals) = (Budget::new(Mode::Calibrated, u64::MAX), Globals::of("7.4.0"));
    let mut vm = Vm::new(&mut host, &globals);
    let Ok(Value::String(text)) = vm.string("payload") else { panic!("not a string") };
    let payload = Rc::downgrade(&text);
    let table = vm.new_table(vec![Value::String(text)]).unwrap();
    assert!(vm.raw_set(&table, true.into(), Value::from(&table)).is_ok());
    vm.collect_for(0).unwrap();
    assert!(payload.upgrade().is_some());
    drop(table);
    vm.collect_for(0).unwrap();
    assert!(payload.upgrade().is_none());
    assert_eq!(vm.held(), 0);
}
