//! The change feed, by the guarantees of etcd's watches. Each `put` makes two changes that have its value.
//!
//! * `unordered`: entries of a watch are not in order between its two cursors, or a put comes before one that had ended
//!   when it began.
//! * `repeated`: a put is told at two log indexes.
//! * `torn`: a put is told with one change, or more than two.
//! * `skipped`: a watch lacks, or tells otherwise, an entry that another one has between its cursors. So a cursor is
//!   also a bookmark, and a watch goes on from one without a gap.
//! * `stale`: a watch that has nothing more to tell ends before a put that was acknowledged when it began.
//! * `lost`, `phantom`: a put that was acknowledged is never told; one that failed, or that nobody made, is.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included};

use super::shape::{self, Odd};
use super::{Case, Finding};
use crate::history::{History, Operation, Value};

/// A watch that has succeeded.
struct Watch<'a> {
    operation: Operation<'a>,
    /// The log indexes of its cursors.
    after: i64,
    end: i64,
    /// Log index and values.
    entries: Vec<(i64, &'a [Value])>,
}

impl<'a> Watch<'a> {
    fn of(operation: Operation<'a>) -> Result<Self, Odd> {
        let [end, entries] = shape::tuple(&operation, operation.value())?;
        let entry = |entry| match shape::list(&operation, entry)? {
            [index, values @ ..] => Ok((shape::int(&operation, index)?, values)),
            [] => Err(shape::odd(&operation, "an entry without an index")),
        };
        let entries =
            shape::list(&operation, entries)?.iter().map(entry).collect::<Result<_, _>>()?;
        let (after, end) =
            (shape::int(&operation, &operation.invoked.value)?, shape::int(&operation, end)?);
        Ok(Self { operation, after, end, entries })
    }

    fn check(&self, log: &BTreeMap<i64, &[Value]>, case: &mut Case) {
        let (Self { after, end, entries, .. }, at) = (self, [self.operation.start()]);
        let indexes = entries.iter().map(|(index, _)| *index);
        if ![*after]
            .into_iter()
            .chain(indexes)
            .chain([end + 1])
            .is_sorted_by(|one, next| one < next)
        {
            case.accuse("unordered", &at, format!("the watch after {after} up to {end}"));
        } else if !log
            .range((Excluded(after), Included(end)))
            .map(|(index, values)| (*index, *values))
            .eq(entries.iter().copied())
        {
            case.accuse("skipped", &at, format!("others were told more after {after} up to {end}"));
        }
    }
}

/// Checks operations `put` and `watch`.
pub fn check(history: &History) -> Finding {
    Case::run("watch", |case| {
        let puts = shape::named(history, "put");
        shape::distinct(&puts)?;
        let watches = shape::named(history, "watch").into_iter().filter(|it| it.ok().is_some());
        let watches = watches.map(Watch::of).collect::<Result<Vec<_>, _>>()?;
        let log: BTreeMap<_, _> =
            watches.iter().flat_map(|it| it.entries.iter().copied()).collect();
        watches.iter().for_each(|watch| watch.check(&log, case));
        let indexes = indexes_of_puts(&puts, &log, case);
        check_times(&puts, &watches, &indexes, case);
        case.figure("watches", watches.len());
        case.figure("puts told", indexes.len());
        Ok(())
    })
}

/// Where each value is in the log.
fn indexes_of_puts<'a>(
    puts: &[Operation<'a>],
    log: &BTreeMap<i64, &'a [Value]>,
    case: &mut Case,
) -> BTreeMap<&'a Value, i64> {
    let puts: BTreeMap<_, _> =
        puts.iter().filter(|it| it.possible()).map(|it| (it.value(), it.start())).collect();
    let mut indexes = BTreeMap::new();
    for (index, values) in log {
        for changes in values.chunk_by(|one, next| one == next) {
            let (value, at) = (&changes[0], Vec::from_iter(puts.get(&changes[0]).copied()));
            let is_repeated = indexes.insert(value, *index).is_some();
            let found = [
                ("phantom", at.is_empty()),
                ("torn", changes.len() != 2),
                ("repeated", is_repeated),
            ];
            for (name, _) in found.into_iter().filter(|(_, is_so)| *is_so) {
                case.accuse(name, &at, format!("{value} at log index {index}"));
            }
        }
    }
    indexes
}

/// What has begun after a put was acknowledged comes after it.
fn check_times(
    puts: &[Operation<'_>],
    watches: &[Watch<'_>],
    indexes: &BTreeMap<&Value, i64>,
    case: &mut Case,
) {
    let last =
        watches.iter().filter(|it| it.operation.is_final()).map(|it| it.operation.start()).max();
    if last.is_none() {
        case.doubt("nobody has watched at the end");
    }
    // By the end of a put: the highest index of those that had ended by then.
    let mut reached = BTreeMap::new();
    for (put, end) in puts.iter().filter_map(|put| Some((put, put.ok()?))) {
        match indexes.get(put.value()) {
            Some(index) => _ = reached.insert(end, *index),
            None if Some(end) < last => {
                case.accuse("lost", &[put.start()], format!("{} is never told", put.value()))
            }
            None => {}
        }
    }
    let mut highest = 0;
    for index in reached.values_mut() {
        highest = highest.max(*index);
        *index = highest;
    }
    let told = puts
        .iter()
        .filter_map(|put| Some(("unordered", put.start(), indexes.get(put.value())? - 1)));
    let complete = watches.iter().filter(|it| it.entries.is_empty() || it.operation.is_final());
    for (name, start, end) in told.chain(complete.map(|it| ("stale", it.operation.start(), it.end)))
    {
        if let Some((_, index)) =
            reached.range(..start).next_back().filter(|(_, index)| **index > end)
        {
            case.accuse(
                name,
                &[start],
                format!("log index {index} was acknowledged before {start} began"),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::Verdict;
    use crate::check::scripted::{Script, list};
    use crate::history::Kind;
    use crate::workload::values::ints;

    /// After, end, and entries.
    type Told<'a> = (i64, i64, &'a [&'a [i64]]);

    /// Of two puts that succeed one after the other, one that fails, and watches, of which the last is final.
    fn found(watches: &[Told<'_>]) -> (Verdict, String) {
        let mut script = Script::default();
        for (value, outcome) in [(1, Kind::Ok), (2, Kind::Ok), (3, Kind::Fail)] {
            script.event(0, Kind::Invoke, "put", Value::Int(value));
            script.event(0, outcome, "put", Value::Int(value));
        }
        for (number, (after, end, entries)) in watches.iter().enumerate() {
            let f = if number + 1 == watches.len() { "final-watch" } else { "watch" };
            let entries = list(entries.iter().map(|entry| ints(entry.iter().copied())));
            script.event(0, Kind::Invoke, f, Value::Int(*after));
            script.event(0, Kind::Ok, f, list([Value::Int(*end), entries]));
        }
        let finding = check(&script.history);
        let names = finding.details["found"].as_object().into_iter().flat_map(|found| found.keys());
        (finding.verdict, names.cloned().collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn each_broken_guarantee_is_found() {
        const ALL: Told<'_> = (0, 9, &[&[5, 1, 1], &[7, 2, 2]]);
        assert_eq!(found(&[(0, 6, &[&[5, 1, 1]]), (7, 7, &[]), ALL]).0, Verdict::Valid);
        assert_eq!(found(&[]).0, Verdict::Unknown);
        let bad: [(&str, &[Told<'_>]); 10] = [
            ("unordered", &[(0, 9, &[&[7, 2, 2], &[5, 1, 1]])]),
            ("unordered", &[(0, 9, &[&[5, 2, 2], &[7, 1, 1]])]),
            ("unordered", &[(5, 9, ALL.2), ALL]),
            ("repeated", &[(0, 9, &[&[4, 1, 1], &[5, 1, 1], &[7, 2, 2]])]),
            ("torn", &[(0, 9, &[&[5, 1], &[7, 2, 2]])]),
            ("skipped", &[(0, 9, &[&[7, 2, 2]]), ALL]),
            ("skipped", &[(5, 8, &[]), ALL]),
            ("stale", &[(5, 6, &[]), ALL]),
            ("lost", &[(0, 9, &[&[5, 1, 1]])]),
            ("phantom", &[(0, 9, &[&[5, 1, 1], &[7, 2, 2], &[8, 3, 3]])]),
        ];
        for (name, watches) in bad {
            assert_eq!(found(watches), (Verdict::Invalid, name.into()), "{watches:?}");
        }
    }
}
