//! The machine against the reference implementation, and against scripts that mean harm.

mod charges;
mod memory;

use bytes::Bytes;
use resp::Reply;

use crate::{Abort, Call, Code, Host, eval};

#[derive(Debug, Clone, Copy, PartialEq)]
enum Mode {
    /// Below feature level 5.
    Released,
    Calibrated,
    /// Calibrated, with a collection at every allocation.
    Stressed,
}

const MODES: [Mode; 3] = [Mode::Released, Mode::Calibrated, Mode::Stressed];

/// Has a number of steps left, and answers a command with its own words in nested arrays.
struct Budget {
    mode: Mode,
    steps: u64,
    memory: Option<usize>,
}

impl Budget {
    fn new(mode: Mode, steps: u64) -> Self {
        Self { mode, steps, memory: None }
    }
}

impl Host for Budget {
    fn spend(&mut self, steps: u64) -> Result<(), Abort> {
        self.steps = self.steps.checked_sub(steps).ok_or(Abort::Host)?;
        Ok(())
    }

    fn call(&mut self, request: &[Bytes]) -> Result<Reply, Abort> {
        let nested = |word: &Bytes| Reply::Array(vec![Reply::Bulk(word.clone()), Reply::OK]);
        Ok(Reply::Array(request.iter().map(nested).collect()))
    }

    fn seed(&mut self) -> u64 {
        1
    }

    fn is_calibrated(&self) -> bool {
        self.mode != Mode::Released
    }

    fn memory_left(&self) -> Option<usize> {
        self.memory
    }

    /// A large heap may grow a little between collections, which would otherwise take quadratic time.
    fn stress_threshold(&self, live: usize) -> usize {
        match self.mode {
            Mode::Stressed if live < 64 << 10 => 0,
            Mode::Stressed => live + live / 8,
            _ => usize::MAX,
        }
    }
}

fn run_within(budget: &mut Budget, source: &str) -> Result<Reply, Abort> {
    let code = Code::compile("test", source.as_bytes()).unwrap();
    eval(budget, &code, Call { name: b"test", keys: &[], args: &[] })
}

/// The result, which must be the same in every mode.
fn run(source: &str) -> Result<Reply, Abort> {
    let [released, calibrated, stressed] =
        MODES.map(|mode| run_within(&mut Budget::new(mode, u64::MAX), source));
    assert_eq!([&released, &stressed], [&calibrated; 2], "{source}");
    calibrated
}

#[test]
fn the_language_is_that_of_the_reference_implementation() {
    const SHOW: &str = "local function show(...) local all = '' \
        for i = 1, select('#', ...) do all = all .. tostring((select(i, ...))) .. ';' end return all end";
    let reference = mlua::Lua::new();
    let differences = include_str!("language.lua").lines().filter_map(|line| {
        let source = format!("{SHOW} return show(pcall(function() {line}\nend))");
        let expected: String = reference.load(&source).set_name("=test").eval().unwrap();
        let (ours, expected) = (run(&source), Ok(Reply::bulk(expected)));
        (ours != expected).then(|| format!("{line}\n  {ours:?}\n  {expected:?}\n"))
    });
    let differences: String = differences.collect();
    assert!(differences.is_empty(), "{differences}");
}

/// The `pow` of glibc has another last bit for some of these.
#[test]
fn a_power_of_literals_is_that_of_variables() {
    let check = |it| format!("assert({it}.1 ^ 1.7 == math.pow({it}.1, 1.7))");
    assert_eq!(run(&(1..500).map(check).collect::<String>()), Ok(Reply::Null));
}

/// As in Redis 7.0. Clients pack optional arguments so, and scripts `unpack` them.
#[test]
fn a_nil_does_not_end_a_messagepack_array() {
    assert_eq!(run(r"return #cmsgpack.unpack('\148\1\192\3\4')"), Ok(Reply::Integer(4)));
}

/// Were any of these charged as the few instructions that it is, it would be within the budget.
#[test]
fn work_is_charged_by_its_size_and_no_script_catches_the_end_of_its_budget() {
    for work in [
        "local c = a .. b",
        "local c = a < b",
        "local c = a + 0",
        "tonumber(' 2.4703282292062327208829e-324')",
        "cjson.decode('[2.4703282292062327208829e-324]')",
        "redis.call('zadd', 'z', '2.4703282292062327208829e-324', 'a')",
        "local c = t[a]",
        "next(holes)",
        "table.insert(t, 1, 1)",
        "table.sort(t)",
        "a:find('x')",
        "('a'):rep(12):find('a*a*a*a*a*b')",
        "cjson.decode(a)",
        "cmsgpack.pack(t)",
        "struct.unpack('s', a)",
        "redis.sha1hex(a)",
        "redis.call(a)",
        "loadstring('')",
        "coroutine.resume(coroutine.create(function() while true do end end))",
        "xpcall(error, function() while true do end end)",
    ] {
        let source = |work| {
            format!(
                "local a, b, t, holes = ('1'):rep(1e5), ('1'):rep(1e5), {{}}, {{}}
             for i = 1, 2000 do t[i] = i holes[i] = i holes[i] = nil end
             for i = 1, 1000 do pcall(function() {work} end) end"
            )
        };
        for (mode, steps) in [(Mode::Released, 5_000_000), (Mode::Calibrated, 6_000_000)] {
            let result = |source: String| run_within(&mut Budget::new(mode, steps), &source);
            assert_eq!(result(source("")), Ok(Reply::Null));
            assert_eq!(result(source(work)), Err(Abort::Host), "{mode:?}: {work}");
        }
    }
}

#[test]
fn memory_is_limited_and_that_of_long_strings_is_used_again() {
    assert_eq!(run("pcall(string.rep, 'long', 1e300)"), Err(Abort::Memory));
    assert_eq!(run("local s = 'a' while true do s = s .. s end"), Err(Abort::Memory));
    let appends = "local s = '' for i = 1, 1e4 do s = s .. '0123456789' end return #s";
    assert_eq!(run(appends), Ok(Reply::Integer(100_000)));
}

#[test]
fn code_is_not_much_longer_than_its_source() {
    let compiles = |depth| {
        let (name, open, close) =
            ("a".repeat(5000), "function f() ".repeat(depth), "end ".repeat(depth));
        Code::compile("test", format!("local {name} {open} return {name} {close}").as_bytes())
            .is_ok()
    };
    assert!(compiles(10) && !compiles(100));
}

/// In a quarter of what the threads of a server have.
#[test]
fn no_recursion_overflows_the_stack() {
    const SOURCE: &str = r"
        local cycle = {} cycle[1] = cycle
        local function deepest()
            cjson.encode_max_depth(1e9) cjson.decode_max_depth(1e9)
            pcall(cjson.encode, cycle)
            pcall(cjson.decode, ('['):rep(1e4))
            pcall(cmsgpack.unpack, ('\145'):rep(1e4))
            pcall(string.find, '', ('a?'):rep(1e4))
            pcall(loadstring, ('function f() '):rep(1e3))
        end
        local function by_gsub(n) if n == 0 then deepest() else ('a'):gsub('a', function() by_gsub(n - 1) end) end end
        local function by_resume() coroutine.wrap(by_resume)() end
        local function by_call() by_call() end
        by_gsub(190)
        local chain for i = 1, 1e5 do local last = chain chain = {function() return last end} end
        return pcall(by_gsub, -1) or pcall(by_resume) or pcall(by_call) or cycle";
    let bytes = if cfg!(debug_assertions) { 16 << 20 } else { 2 << 20 };
    let thread = std::thread::Builder::new().stack_size(bytes).spawn(|| run(SOURCE));
    let reply = thread.unwrap().join().unwrap();
    assert!(matches!(reply, Ok(Reply::Array(_))), "{reply:?}");
}

#[test]
fn a_run_is_the_same_whatever_ran_before() {
    const SOURCE: &str = "
        local keys, seen = {}, {cjson.encode(1 / 3), tostring(math.random())}
        for i = 1, 50 do keys[{}] = i keys['k' .. i] = i keys[function() end] = i end
        for key, value in pairs(keys) do seen[#seen + 1] = tostring(key) .. value end
        for _, shared in ipairs{_G, string, getmetatable(''), getmetatable(_G)} do
            assert(not (pcall(rawset, shared, 1, 1) or pcall(table.insert, shared, 1) or pcall(setmetatable, shared, {})))
        end
        cjson.encode_number_precision(3)
        return {seen, gcinfo(), tostring(os.clock())}";
    for mode in MODES {
        let measured = move || {
            let mut budget = Budget::new(mode, u64::MAX);
            (run_within(&mut budget, SOURCE).unwrap(), budget.steps)
        };
        let fresh = std::thread::spawn(measured).join().unwrap();
        assert!(!fresh.0.is_error(), "{fresh:?}");
        assert_eq!([measured(), measured()], [fresh.clone(), fresh]);
    }
}

#[test]
fn no_function_panics_whatever_its_arguments() {
    let values = [
        "nil",
        "0",
        "-1",
        "3",
        "0/0",
        "1/0",
        "-2^63",
        "2^-1074",
        "''",
        "'%5.0g%c%'",
        "'!2i0i9c0s'",
        r#"'"\\ud800'"#,
        r"'\221\255\255\255\255'",
        "{1, 'a', [2^64] = 1}",
        "type",
    ];
    let libraries = [
        "_G",
        "bit",
        "cjson",
        "cmsgpack",
        "coroutine",
        "math",
        "redis",
        "string",
        "struct",
        "table",
    ];
    let source = format!(
        "local f, all = _G[KEYS[1]][KEYS[2]], {{{}}} for i = 1, #all do pcall(f, all[#ARGV[1]], all[#ARGV[2]], all[i]) end pcall(f, all[#ARGV[1]])",
        values.join(", ")
    );
    let code = Code::compile("test", source.as_bytes()).unwrap();
    for library in libraries {
        let Ok(Reply::Set(names)) = run(&format!("return {{set = {library}}}")) else {
            panic!("{library}")
        };
        for name in names {
            let Reply::Bulk(name) = name else { panic!("{name:?}") };
            let keys = &[library.into(), name];
            for pair in 0..values.len().pow(2) {
                let args = &[pair / values.len(), pair % values.len()]
                    .map(|at| Bytes::from(vec![0; at + 1]));
                for (mode, steps) in [(Mode::Released, 200_000), (Mode::Stressed, 500_000)] {
                    let reply = eval(
                        &mut Budget::new(mode, steps),
                        &code,
                        Call { name: b"test", keys, args },
                    );
                    assert!(matches!(reply, Ok(Reply::Null) | Err(_)), "{keys:?}: {reply:?}");
                }
            }
        }
    }
}
