//! `table`.

use super::{Args, Native, none, one};
use crate::code::op;
use crate::table::{ELEMENT_BYTES, array_index};
use crate::value::{TableId, Text, Value, Values};
use crate::vm::{Buffer, Result, Vm, fail};

pub static FUNCTIONS: &[Native] = &[
    Native("concat", concat),
    Native("foreach", for_each),
    Native("foreachi", for_each_element),
    Native("getn", |vm, args| one(list(vm, args)?.1)),
    Native("insert", insert),
    Native("maxn", max_key),
    Native("remove", remove),
    Native("sort", sort),
];

/// The first argument, and its length.
fn list<'a>(vm: &Vm<'_>, args: Args<'a>) -> Result<(&'a TableId, i64)> {
    args.table(0).map(|table| (table, vm.table(table).length() as i64))
}

fn concat(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let (table, length) = list(vm, args)?;
    let separator = if args.get(1).is_nil() { Text::default() } else { args.text(vm, 1)? };
    let (first, last) = (args.integer_or(vm, 2, 1)?, args.integer_or(vm, 3, length)?);
    let mut out = Buffer::default();
    for key in first..=last {
        let value = vm.raw_get(table, &key.into())?;
        let Some(text) = vm.text_of(&value)? else {
            let kind = value.type_name();
            return fail(format!("invalid value ({kind}) at index {key} in table for 'concat'"));
        };
        vm.append(&mut out, text)?;
        if key < last {
            vm.append(&mut out, &separator)?;
        }
    }
    one(vm.finish(out)?)
}

fn for_each(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let (table, visit, mut position) = (args.table(0)?, args.callback(1)?, 0);
    while let Some((key, value)) = vm.next_entry(table, &mut position)? {
        let result = vm.call_for_one(visit, &[&key, &value])?;
        if !result.is_nil() {
            return one(result);
        }
    }
    none()
}

fn for_each_element(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let ((table, length), visit) = (list(vm, args)?, args.callback(1)?);
    for key in (1..=length).map(Value::from) {
        let value = vm.raw_get(table, &key)?;
        let result = vm.call_for_one(visit, &[&key, &value])?;
        if !result.is_nil() {
            return one(result);
        }
    }
    none()
}

fn max_key(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let (table, mut position, mut max) = (args.table(0)?, 0, 0.0);
    while let Some((key, _)) = vm.next_entry(table, &mut position)? {
        match key {
            Value::Number(key) if key > max => max = key,
            _ => {}
        }
    }
    one(max)
}

fn copy(vm: &mut Vm<'_>, table: &TableId, from: i64, to: i64) -> Result<()> {
    vm.raw_set(table, to.into(), vm.table(table).get(&from.into()))
}

fn insert(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let (table, length) = list(vm, args)?;
    let (key, value) = match args.values {
        [_, value] => (length + 1, value),
        [_, _, value] => (args.integer(vm, 1)?, value),
        _ => return fail("wrong number of arguments to 'insert'"),
    };
    (key..=length).rev().try_for_each(|key| copy(vm, table, key, key + 1))?;
    vm.raw_set(table, key.into(), value.clone())?;
    none()
}

fn remove(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let (table, length) = list(vm, args)?;
    let key = args.integer_or(vm, 1, length)?;
    if !(1..=length).contains(&key) {
        return none();
    }
    let removed = vm.raw_get(table, &key.into())?;
    (key..=length).try_for_each(|key| copy(vm, table, key + 1, key))?;
    one(removed)
}

fn sort(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let (table, length) = list(vm, args)?;
    let order = if args.get(1).is_nil() { None } else { Some(args.callback(1)?) };
    let room = 2 * ELEMENT_BYTES * length as usize;
    vm.hold(room)?;
    let elements = (1..=length).map(|key| vm.table(table).get(&key.into())).collect();
    let sorted = merge_sort(elements, |a, b| {
        vm.spend(20)?;
        match order {
            Some(order) => Ok(vm.call_for_one(order, &[a, b])?.is_true()),
            None => vm.compare(op::LESS, a, b),
        }
    })?;
    (1..=length).zip(sorted).try_for_each(|(key, value)| vm.raw_set(table, key.into(), value))?;
    vm.release(room);
    none()
}

/// Not Rust's sort, which may panic where an order is none, and whose comparisons change with its version.
fn merge_sort(
    mut values: Vec<Value>,
    mut is_less: impl FnMut(&Value, &Value) -> Result<bool>,
) -> Result<Vec<Value>> {
    let mut width = 1;
    while width < values.len() {
        let mut merged = Vec::with_capacity(values.len());
        for runs in values.chunks(2 * width) {
            let (mut left, mut right) = runs.split_at(width.min(runs.len()));
            while let ([a, ..], [b, ..]) = (left, right) {
                let run = if is_less(b, a)? { &mut right } else { &mut left };
                merged.extend(run.split_off_first().cloned());
            }
            merged.extend(left.iter().chain(right).cloned());
        }
        (values, width) = (merged, 2 * width);
    }
    Ok(values)
}

/// How many keys a table has, and the largest one if all are whole numbers from 1 on.
pub(super) fn array_shape(vm: &mut Vm<'_>, table: &TableId) -> Result<(usize, Option<usize>)> {
    let (mut position, mut count, mut largest) = (0, 0, Some(0));
    while let Some((key, _)) = vm.next_entry(table, &mut position)? {
        count += 1;
        largest = largest.zip(array_index(&key)).map(|(largest, at)| usize::max(largest, at + 1));
    }
    Ok((count, largest))
}
