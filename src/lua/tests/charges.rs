//! Released charges never change, and calibrated ones grow with the work.

use resp::Reply;

use super::{Budget, Mode, run_within};
use crate::{Call, Code, CompileCost, eval};

/// The expected reply was recorded from release 806a00f. Record it again after a change to `language.lua`.
#[test]
fn released_charges_and_object_ids_are_unchanged() {
    const SOURCE: &str = r"for line in ARGV[1]:gmatch('[^\n]+') do pcall(loadstring(line)) end
    local t = {a = {1.5, ('a\t'):rep(99)}}
    for i = 1, 9 do cjson.decode(cjson.encode(t)) cmsgpack.unpack(cmsgpack.pack(t)) pcall(cjson.encode, {t, type}) end
    collectgarbage() collectgarbage('step')
    local f = function() end
    return table.concat({tostring({}), tostring(f), tostring(coroutine.create(f)), collectgarbage('count'), os.clock()}, ' ')";
    let code = Code::compile("user_script", SOURCE.as_bytes()).unwrap();
    let call = Call { name: b"test", keys: &[], args: &[include_str!("language.lua").into()] };
    let expected =
        "table: 0x00000081 function: 0x00000072 thread: 0x00000007 9842.5595703125 0.278434492";
    assert_eq!(
        eval(&mut Budget::new(Mode::Released, u64::MAX), &code, call),
        Ok(Reply::bulk(expected))
    );
}

#[test]
fn bulk_work_costs_about_linear_steps() {
    for work in [
        "for i = 1, #t do t[i] = {t[i]} end",
        "for i = 1, #t do local garbage = {} collectgarbage('step') end",
        "for i = 1, #t do table.remove(t) end",
        "for i = 1, #t, 100 do redis.call(unpack(t, i, i + 99)) end",
        "local set = {} for _, v in ipairs(t) do set[v] = 1 end for k in pairs(set) do set[k] = nil end",
        "for word in table.concat(t, ' '):gmatch('%S+') do end",
        "table.sort(t)",
        "cjson.decode(cjson.encode(t))",
        "cmsgpack.unpack(cmsgpack.pack(t))",
    ] {
        let [small, large] = [5000, 20_000].map(|count| {
            let source =
                format!("local t = {{}} for i = 1, {count} do t[i] = 'job' .. i end {work}");
            let mut budget = Budget::new(Mode::Calibrated, u64::MAX);
            assert_eq!(run_within(&mut budget, &source), Ok(Reply::Null), "{work}");
            u64::MAX - budget.steps
        });
        assert!(large < 6 * small && large < 20_000 * 5000, "{work}: {small}, {large}");
    }
}

#[test]
fn only_code_has_a_quadratic_compile_cost() {
    let words = "a or ".repeat(200_000);
    let steps = |source: String| CompileCost::of(source.as_bytes()).steps;
    assert!(steps(format!("return '{words}' -- {words}")) < 100_000_000);
    assert!(steps(format!("return {words} a")) > 80_000_000_000);
}
