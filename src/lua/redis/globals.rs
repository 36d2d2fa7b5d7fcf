//! The sandbox: all that a script finds when it begins. It is built once a thread, and never changed.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use super::{api, register};
use crate::arena::{Header, Kind};
use crate::library::{Args, Native, one};
use crate::library::{base, bit, coroutine, json, math, msgpack, string, structs, table};
use crate::table::Table;
use crate::value::{TableId, Value, Values, excerpt};
use crate::vm::{Result, Vm, fail};

/// The tables that all runs share.
pub struct Globals {
    pub tables: Vec<Table>,
    /// The global variables of scripts and functions.
    pub for_calls: TableId,
    /// Those of a library while it registers its functions.
    pub for_loading: TableId,
    pub string_metatable: TableId,
    /// Marks decoded JSON arrays. The frozen sandbox has none.
    pub array_metatable: Option<TableId>,
}

/// Log entries below feature level 5 run in the sandbox of this version, so not even its number of tables may change.
pub const FROZEN_VERSION: &str = "7.2.4";

/// The metatable that makes an error of a missing variable.
static STRICT: &[Native] = &[Native("__index", missing)];

fn missing(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    if let Some(value) = vm.run.variable(args.get(1)) {
        return one(value);
    }
    let name = args.text(vm, 1)?;
    fail(format!("Script attempted to access nonexistent global variable '{}'", excerpt(&name)))
}

type Field = (&'static str, Value);

fn functions(rows: &'static [Native]) -> impl Iterator<Item = Field> {
    rows.iter().map(|native| (native.0, Value::Native(native)))
}

/// What `redis` has at all times.
fn redis_basics(version: &'static str) -> Vec<Field> {
    let parts = version.split('.').flat_map(str::parse::<usize>);
    let numbers = [
        ("REDIS_VERSION_NUM", parts.fold(0, |all, part| all << 8 | part)),
        ("LOG_DEBUG", 0),
        ("LOG_VERBOSE", 1),
        ("LOG_NOTICE", 2),
        ("LOG_WARNING", 3),
        ("REPL_NONE", 0),
        ("REPL_AOF", 1),
        ("REPL_SLAVE", 2),
        ("REPL_REPLICA", 2),
        ("REPL_ALL", 3),
    ];
    let numbers = numbers.into_iter().map(|(name, number)| (name, number.into()));
    numbers.chain([("REDIS_VERSION", version.into())]).chain(functions(api::LOG)).collect()
}

impl Globals {
    /// This thread's sandbox for a Redis version.
    pub(crate) fn of(version: &'static str) -> Rc<Self> {
        thread_local!(static ALL: RefCell<BTreeMap<&'static str, Rc<Globals>>> = RefCell::default());
        let new = || Rc::new(Self::new(version));
        ALL.with_borrow_mut(|all| Rc::clone(all.entry(version).or_insert_with(new)))
    }

    fn new(version: &'static str) -> Self {
        let mut tables = Vec::new();
        let mut add = |rows: &'static [Native], fields: &[Field]| {
            let mut table = Table::default();
            for (name, value) in functions(rows).chain(fields.iter().cloned()) {
                table.set(name.into(), value);
            }
            tables.push(table);
            TableId(Rc::new(Header::new(Kind::Shared, tables.len() - 1)))
        };
        let string = add(string::FUNCTIONS, &[]);
        let is_frozen = version == FROZEN_VERSION;
        let mut cjson = vec![("null", Value::Null)];
        cjson.extend(functions(json::ARRAY_OPTION).filter(|_| !is_frozen));
        let constants = [("pi", std::f64::consts::PI.into()), ("huge", f64::INFINITY.into())];
        let variables = [
            ("_VERSION", "Lua 5.1".into()),
            ("bit", add(bit::FUNCTIONS, &[]).into()),
            ("cjson", add(json::FUNCTIONS, &cjson).into()),
            ("cmsgpack", add(msgpack::FUNCTIONS, &[]).into()),
            ("coroutine", add(coroutine::FUNCTIONS, &[]).into()),
            ("math", add(math::FUNCTIONS, &constants).into()),
            ("os", add(base::OS, &[]).into()),
            ("redis", add(api::FUNCTIONS, &redis_basics(version)).into()),
            ("string", Value::from(&string)),
            ("struct", add(structs::FUNCTIONS, &[]).into()),
            ("table", add(table::FUNCTIONS, &[]).into()),
        ];
        let for_calls = add(base::FUNCTIONS, &variables);
        let redis_for_loading = add(register::FUNCTIONS, &redis_basics(version));
        let for_loading = add(&[], &[("redis", Value::from(&redis_for_loading))]);
        let string_metatable = add(&[], &[("__index", string.into())]);
        let strict = add(STRICT, &[]);
        let array_metatable = (!is_frozen).then(|| add(&[], &[(json::ARRAY_MARK, true.into())]));
        for TableId(handle) in [&for_calls, &for_loading, &redis_for_loading] {
            tables[handle.id].metatable = Some(strict.clone());
        }
        tables[for_calls.0.id].set("_G".into(), Value::from(&for_calls));
        if !is_frozen {
            for TableId(handle) in [&for_calls, &for_loading] {
                let redis = tables[handle.id].field("redis");
                tables[handle.id].set("server".into(), redis);
            }
        }
        Self { tables, for_calls, for_loading, string_metatable, array_metatable }
    }
}
