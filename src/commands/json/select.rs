//! What a path selects of a document.
//!
//! In memory, segments are applied one after the other to all that was found so far. Branches are walked depth first
//! with an explicit stack, and their children are parsed one at a time. Both give the same order, and neither recurses
//! for a long path.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::Range;

use storage::json::{Branch, Shape};
use storage::{Steps, View};

use super::cost::{SELECTED_BYTES, VALUE, temporarily};
use super::item::{Children, Item};
use super::path::{Operand, Operator, Path, Segment, Selector, Test};
use super::patterns::Patterns;
use super::print::quote;
use super::value::{Place, Value};
use crate::Result;

/// The memory of a [`Node`], apart from its positions.
const NODE_BYTES: u64 = 64;

/// A value in memory that was selected.
struct Node<'v> {
    value: &'v Value,
    place: Place,
}

/// Receives a selected value and its place, which comes in two consecutive parts.
type Sink<'s> = &'s mut dyn FnMut(Item<'_>, [&[usize]; 2]) -> Result<()>;

impl Path {
    /// Calls `f` in the order of the path's selectors. A value may be selected more than once.
    pub fn select(
        &self,
        root: Item<'_>,
        steps: &Steps,
        mut f: impl FnMut(Item<'_>) -> Result<()>,
    ) -> Result<()> {
        self.search(root, steps, &mut |item, _| f(item))
    }

    /// The places of the selected values, in the same order.
    pub fn places(&self, root: Item<'_>, steps: &Steps) -> Result<Vec<Place>> {
        let mut places = Vec::new();
        self.search(root, steps, &mut |_, parts| {
            let place = parts.concat();
            steps.spend(steps.rate(0, VALUE))?;
            steps.reserve(SELECTED_BYTES + (place.len() * size_of::<u64>()) as u64)?;
            places.push(place);
            Ok(())
        })?;
        Ok(places)
    }

    fn search(&self, root: Item<'_>, steps: &Steps, sink: Sink<'_>) -> Result<()> {
        let mut search = Search { root, steps, patterns: Patterns::default() };
        match root {
            Item::Value(value) => search.within(value, &self.0, &[], sink),
            Item::Branch(branch, view) => search.walk(branch, view, &self.0, sink),
        }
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

struct Search<'r> {
    root: Item<'r>,
    steps: &'r Steps,
    patterns: Patterns,
}

/// Children of a branch that remain to be visited.
struct Frame<'p> {
    children: Children,
    /// The length of the place of the branch.
    depth: usize,
    filter: Option<&'p Test>,
    /// The segments that apply to each child.
    rest: &'p [Segment],
}

impl Frame<'_> {
    const BYTES: u64 = 256;
    /// The memory of a batch of children. There is one for each level of the walk.
    const BATCH_BYTES: u64 = 48 << 10;
}

/// A value of an operand.
enum Term<'t> {
    Value(Cow<'t, Value>),
    Branch(Branch, &'t View<'t>),
}

impl Term<'_> {
    fn item(&self) -> Item<'_> {
        match self {
            Self::Value(value) => Item::Value(value),
            Self::Branch(branch, view) => Item::Branch(branch, view),
        }
    }
}

impl<'r> Search<'r> {
    /// Applies segments to a branch.
    fn walk(
        &mut self,
        from: &Branch,
        view: &View<'_>,
        segments: &[Segment],
        sink: Sink<'_>,
    ) -> Result<()> {
        let (mut stack, mut place, mut levels) = (Vec::new(), Place::new(), 0);
        self.enter(Item::Branch(from, view), segments, &place, &mut stack, sink)?;
        while let Some(frame) = stack.last_mut() {
            let Some((at, child)) = frame.children.next(view)? else {
                stack.pop();
                self.steps.release(Frame::BYTES);
                continue;
            };
            let Frame { depth, filter, rest, .. } = *frame;
            place.truncate(depth);
            place.push(at);
            if place.len() > levels {
                levels += 1;
                self.steps.reserve(Frame::BATCH_BYTES)?;
            }
            self.steps.spend(VALUE)?;
            Item::with(&child.node, view, |item| match filter {
                Some(test) if !self.passes(test, item)? => Ok(()),
                _ => self.enter(item, rest, &place, &mut stack, sink),
            })?;
        }
        self.steps.release(levels as u64 * Frame::BATCH_BYTES);
        Ok(())
    }

    /// Searches a value in memory, or schedules the children of a branch that the next segment selects.
    fn enter<'p>(
        &mut self,
        item: Item<'_>,
        segments: &'p [Segment],
        place: &[usize],
        stack: &mut Vec<Frame<'p>>,
        sink: Sink<'_>,
    ) -> Result<()> {
        let branch = match item {
            Item::Value(value) => return self.within(value, segments, place, sink),
            Item::Branch(branch, _) => branch,
        };
        let depth = place.len();
        match segments {
            [] => sink(item, [place, &[]]),
            [Segment::Descendants, rest @ ..] => {
                self.steps.reserve(Frame::BYTES)?;
                stack.push(Frame {
                    children: Children::all(branch),
                    depth,
                    filter: None,
                    rest: segments,
                });
                self.enter(item, rest, place, stack, sink)
            }
            [Segment::Children(selectors), rest @ ..] => {
                for selector in selectors.iter().rev() {
                    self.steps.reserve(Frame::BYTES)?;
                    let (range, step) = positions(selector, item, self.steps)?;
                    let filter =
                        if let Selector::Filter(test) = selector { Some(&**test) } else { None };
                    stack.push(Frame {
                        children: Children::new(branch, range, step),
                        depth,
                        filter,
                        rest,
                    });
                }
                Ok(())
            }
        }
    }

    /// Applies segments to the value in memory at `place`.
    fn within(
        &mut self,
        value: &Value,
        segments: &[Segment],
        place: &[usize],
        sink: Sink<'_>,
    ) -> Result<()> {
        let deliver = |nodes: Vec<Node<'_>>| {
            nodes.iter().try_for_each(|node| sink(Item::Value(node.value), [place, &node.place]))
        };
        temporarily(self.steps, || self.follow(segments, value), deliver)
    }

    fn follow<'v>(&mut self, segments: &[Segment], from: &'v Value) -> Result<Vec<Node<'v>>> {
        let mut found = vec![Node { value: from, place: Place::new() }];
        for segment in segments {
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
    fn descend<'v>(&self, node: Node<'v>, found: &mut Vec<Node<'v>>) -> Result<()> {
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

    fn choose<'v>(
        &mut self,
        parent: &Node<'v>,
        by: &[Selector],
        found: &mut Vec<Node<'v>>,
    ) -> Result<()> {
        for selector in by {
            let (range, step) = positions(selector, Item::Value(parent.value), self.steps)?;
            for at in range.step_by(step) {
                let Some(child) = parent.value.child(at) else { break };
                match selector {
                    Selector::Filter(test) if !self.passes(test, Item::Value(child))? => {}
                    _ => found.push(self.node(parent, at, child)?),
                }
            }
        }
        Ok(())
    }

    fn node<'v>(&self, parent: &Node<'v>, at: usize, value: &'v Value) -> Result<Node<'v>> {
        let bytes = (parent.place.len() * size_of::<u64>()) as u64;
        self.steps.spend(VALUE + self.steps.rate(bytes, bytes / 2))?;
        self.steps.reserve(NODE_BYTES + bytes)?;
        Ok(Node { value, place: [&parent.place[..], &[at]].concat() })
    }

    /// Evaluates a filter and releases the memory of its operands.
    fn passes(&mut self, test: &Test, current: Item<'_>) -> Result<bool> {
        temporarily(self.steps, || self.holds(test, current), Ok)
    }

    fn holds(&mut self, test: &Test, current: Item<'_>) -> Result<bool> {
        self.steps.spend(VALUE / 2)?;
        Ok(match test {
            Test::Any(tests) => self.is_any(true, tests, current)?,
            Test::All(tests) => !self.is_any(false, tests, current)?,
            Test::Not(test) => !self.holds(test, current)?,
            Test::Exists(operand) => !self.operand(operand, current)?.is_empty(),
            Test::Compare(left, operator, right) => {
                match (&self.operand(left, current)?[..], &self.operand(right, current)?[..]) {
                    ([left], [right]) => self.compare(left.item(), *operator, right.item())?,
                    _ => matches!(operator, Operator::NotEqual),
                }
            }
        })
    }

    /// Whether one of the tests has this outcome.
    fn is_any(&mut self, outcome: bool, tests: &[Test], current: Item<'_>) -> Result<bool> {
        for test in tests {
            if self.holds(test, current)? == outcome {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The first two values of an operand: a comparison needs exactly one.
    fn operand<'o>(&mut self, operand: &'o Operand, current: Item<'o>) -> Result<Vec<Term<'o>>>
    where
        'r: 'o,
    {
        let borrowed = |value| Term::Value(Cow::Borrowed(value));
        let (path, from) = match operand {
            Operand::Literal(value) => return Ok(vec![borrowed(value)]),
            Operand::FromCurrent(path) => (path, current),
            Operand::FromRoot(path) => (path, self.root),
        };
        let (mut terms, steps) = (Vec::new(), self.steps);
        match from {
            Item::Value(value) => {
                terms.extend(
                    self.follow(&path.0, value)?.iter().take(2).map(|it| borrowed(it.value)),
                );
            }
            Item::Branch(branch, view) => self.walk(branch, view, &path.0, &mut |item, _| {
                match item {
                    _ if terms.len() == 2 => {}
                    Item::Value(value) => terms.push(Term::Value(Cow::Owned(value.copy(steps)?))),
                    Item::Branch(branch, _) => terms.push(Term::Branch(branch.clone(), view)),
                }
                Ok(())
            })?,
        }
        Ok(terms)
    }

    fn compare(&mut self, left: Item<'_>, operator: Operator, right: Item<'_>) -> Result<bool> {
        // A branch is loaded only if its type and length do not decide the result.
        if [left, right].iter().any(|it| matches!(it, Item::Branch(..)))
            && left.outline() != right.outline()
        {
            let are_strings = [left, right].iter().all(|it| it.length_as(Shape::String).is_some());
            if !are_strings || matches!(operator, Operator::Equal | Operator::NotEqual) {
                return Ok(matches!(operator, Operator::NotEqual));
            }
        }
        let (left, right) = (left.load(self.steps)?, right.load(self.steps)?);
        let (left, right) = (&*left, &*right);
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

/// The positions that a selector looks at, as a range and a step. They may go on beyond the last child.
fn positions(
    selector: &Selector,
    parent: Item<'_>,
    steps: &Steps,
) -> Result<(Range<usize>, usize)> {
    steps.spend(VALUE + if let Selector::Name(name) = selector { name.len() as u64 } else { 0 })?;
    let only = |at: Option<usize>| (at.map_or(0..0, |at| at..at + 1), 1);
    Ok(match (selector, parent, parent.length_as(Shape::Array)) {
        (Selector::Wildcard | Selector::Filter(_), ..) => (0..usize::MAX, 1),
        (Selector::Name(name), Item::Value(Value::Object(all)), _) => only(all.get_index_of(name)),
        (Selector::Name(name), Item::Branch(all, view), _) => {
            only(all.position(view, &quote(name))?)
        }
        (Selector::Index(at), _, Some(len)) => only(absolute(*at, len).try_into().ok()),
        (&Selector::Slice { start, end, step }, _, Some(len)) => {
            (clamped(start, len)..clamped(end, len), step)
        }
        _ => only(None),
    })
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
