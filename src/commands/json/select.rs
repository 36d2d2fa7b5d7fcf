//! What a path selects of a document.
//!
//! Segments are applied one after the other to all that was found so far, so a long path takes no stack.

use std::cmp::Ordering;

use storage::Steps;

use super::cost::VALUE;
use super::path::{Operand, Operator, Path, Segment, Selector, Test};
use super::patterns::Patterns;
use super::value::{Place, Value};
use crate::Result;

/// A value that was selected.
pub struct Node<'v> {
    pub value: &'v Value,
    pub place: Place,
}

impl Path {
    /// In the order of the path's selectors; a value may be among them more than once.
    pub fn select<'v>(&self, root: &'v Value, steps: &Steps) -> Result<Vec<Node<'v>>> {
        Search { root, steps, patterns: Patterns::default() }.follow(self, root)
    }

    /// The places of what is selected and not within something else that is: each once, in order.
    pub fn outermost(&self, root: &Value, steps: &Steps) -> Result<Vec<Place>> {
        let mut places: Vec<_> = self.select(root, steps)?.into_iter().map(|it| it.place).collect();
        places.sort();
        places.dedup_by(|inner, outer| inner.starts_with(outer));
        Ok(places)
    }
}

/// An index counted from the beginning; a negative one counts from the end.
pub fn absolute(index: i64, len: usize) -> i64 {
    if index < 0 { index + len as i64 } else { index }
}

/// The same, but at least 0 and at most `len`.
pub fn clamped(index: i64, len: usize) -> usize {
    absolute(index, len).clamp(0, len as i64) as usize
}

struct Search<'v, 'm> {
    root: &'v Value,
    steps: &'m Steps,
    patterns: Patterns,
}

impl<'v> Search<'v, '_> {
    fn follow(&mut self, path: &Path, from: &'v Value) -> Result<Vec<Node<'v>>> {
        let mut found = vec![Node { value: from, place: Place::new() }];
        for segment in &path.0 {
            if found.is_empty() {
                break;
            }
            for node in std::mem::take(&mut found) {
                match segment {
                    Segment::Descendants => self.descend(node, &mut found)?,
                    Segment::Children(selectors) => self.choose(&node, selectors, &mut found)?,
                }
            }
        }
        Ok(found)
    }

    /// Leaves out descendants without children, of which the next segment would select nothing.
    fn descend(&self, node: Node<'v>, found: &mut Vec<Node<'v>>) -> Result<()> {
        let (value, parent) = (node.value, found.len());
        found.push(node);
        for (at, child) in value.children().enumerate() {
            self.steps.spend(VALUE / 10)?;
            if child.child(0).is_some() {
                self.descend(self.node(&found[parent], at, child)?, found)?;
            }
        }
        Ok(())
    }

    fn choose(
        &mut self,
        parent: &Node<'v>,
        by: &[Selector],
        found: &mut Vec<Node<'v>>,
    ) -> Result<()> {
        for selector in by {
            self.steps.spend(
                VALUE + if let Selector::Name(name) = selector { name.len() as u64 } else { 0 },
            )?;
            for at in positions(selector, parent.value) {
                let Some(child) = parent.value.child(at) else { break };
                match selector {
                    Selector::Filter(test) if !self.holds(test, child)? => {}
                    _ => found.push(self.node(parent, at, child)?),
                }
            }
        }
        Ok(())
    }

    fn node(&self, parent: &Node<'v>, at: usize, value: &'v Value) -> Result<Node<'v>> {
        self.steps.spend(VALUE + (parent.place.len() * size_of::<u64>()) as u64)?;
        Ok(Node { value, place: [&parent.place[..], &[at]].concat() })
    }

    fn holds(&mut self, test: &Test, current: &'v Value) -> Result<bool> {
        self.steps.spend(VALUE / 2)?;
        Ok(match test {
            Test::Any(tests) => self.is_any(true, tests, current)?,
            Test::All(tests) => !self.is_any(false, tests, current)?,
            Test::Not(test) => !self.holds(test, current)?,
            Test::Exists(operand) => !self.operand(operand, current)?.is_empty(),
            Test::Compare(left, operator, right) => {
                match (&self.operand(left, current)?[..], &self.operand(right, current)?[..]) {
                    ([left], [right]) => self.compare(left.value, *operator, right.value)?,
                    _ => matches!(operator, Operator::NotEqual),
                }
            }
        })
    }

    /// Whether one of the tests has this outcome.
    fn is_any(&mut self, outcome: bool, tests: &[Test], current: &'v Value) -> Result<bool> {
        for test in tests {
            if self.holds(test, current)? == outcome {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn operand<'o>(&mut self, operand: &'o Operand, current: &'v Value) -> Result<Vec<Node<'o>>>
    where
        'v: 'o,
    {
        match operand {
            Operand::Literal(value) => Ok(vec![Node { value, place: Place::new() }]),
            Operand::FromCurrent(path) => self.follow(path, current),
            Operand::FromRoot(path) => self.follow(path, self.root),
        }
    }

    fn compare(&mut self, left: &Value, operator: Operator, right: &Value) -> Result<bool> {
        self.steps.spend(left.cost())?;
        let is = |wanted: fn(Ordering) -> bool| order(left, right).is_some_and(wanted);
        Ok(match (operator, left, right) {
            (Operator::Equal, ..) => is(Ordering::is_eq),
            (Operator::NotEqual, ..) => !is(Ordering::is_eq),
            (Operator::LessOrEqual, ..) => is(Ordering::is_le),
            (Operator::Less, ..) => is(Ordering::is_lt),
            (Operator::GreaterOrEqual, ..) => is(Ordering::is_ge),
            (Operator::Greater, ..) => is(Ordering::is_gt),
            (Operator::Matches, Value::String(text), Value::String(pattern)) => {
                self.patterns.is_match(pattern, text, self.steps)?
            }
            (Operator::Matches, ..) => false,
        })
    }
}

/// The positions that a selector looks at, rising. They may go on beyond the last child.
fn positions(selector: &Selector, parent: &Value) -> impl Iterator<Item = usize> {
    let only = |at: Option<usize>| at.map_or(0..0, |at| at..at + 1).step_by(1);
    match (selector, parent) {
        (Selector::Wildcard | Selector::Filter(_), _) => (0..usize::MAX).step_by(1),
        (Selector::Name(name), Value::Object(members)) => only(members.get_index_of(name)),
        (Selector::Index(at), Value::Array(all)) => only(absolute(*at, all.len()).try_into().ok()),
        (&Selector::Slice { start, end, step }, Value::Array(all)) => {
            (clamped(start, all.len())..clamped(end, all.len())).step_by(step)
        }
        _ => only(None),
    }
}

/// Numbers and strings have an order; other values are equal or not.
fn order(left: &Value, right: &Value) -> Option<Ordering> {
    match (left, right) {
        (Value::Integer(left), Value::Integer(right)) => Some(left.cmp(right)),
        (Value::String(left), Value::String(right)) => Some(left.cmp(right)),
        _ if left == right => Some(Ordering::Equal),
        _ => left.as_double()?.partial_cmp(&right.as_double()?),
    }
}
