//! Validates JSON and rewrites it as canonical text in one pass. A tree of values would take ten times the memory.

use std::ops::Range;

use storage::Steps;

use super::cost::VALUE;
use super::parse::{parse, too_deep};
use super::print::{Layout, Printer};
use super::scanner::Scanner;
use super::value::{DEPTH_MAX, Value};
use crate::Result;

/// The memory of an entry in the list of names.
const NAME_BYTES: u64 = 24;

/// Reads a value that will be stored but not inspected. It accepts and rejects the same texts as [`parse`].
pub fn parse_opaque(text: &[u8], steps: &Steps) -> Result<Value> {
    if !steps.is_calibrated() {
        return parse(text, steps);
    }
    steps.spend(text.len() as u64)?;
    let (layout, mark) = (Layout::default(), steps.held());
    let mut compactor = Compactor {
        scanner: Scanner::new("JSON", text)?,
        printer: Printer::new(&layout, steps, 0),
        steps,
        names: Vec::new(),
        depth: 0,
        has_duplicates: false,
    };
    compactor.value(0)?;
    compactor.scanner.finish()?;
    if compactor.has_duplicates {
        drop(compactor.printer);
        steps.release_to(mark);
        return parse(text, steps);
    }
    Ok(Value::Printed { text: compactor.printer.finish().into(), depth: compactor.depth })
}

struct Compactor<'c> {
    scanner: Scanner<'c>,
    printer: Printer<'c>,
    steps: &'c Steps,
    /// Where the names of all unfinished objects are in the output.
    names: Vec<Range<usize>>,
    depth: usize,
    has_duplicates: bool,
}

impl Compactor<'_> {
    fn value(&mut self, depth: usize) -> Result<()> {
        match self.scanner.peek() {
            Some(b'[' | b'{') if depth == DEPTH_MAX => Err(too_deep().into()),
            Some(b'[') => self.container(["[", "]"], depth + 1),
            Some(b'{') => self.container(["{", "}"], depth + 1),
            _ => {
                self.steps.spend(VALUE / 2 + self.scanner.rounding_steps())?;
                self.printer.value(&self.scanner.scalar()?)
            }
        }
    }

    fn container(&mut self, [open, close]: [&str; 2], depth: usize) -> Result<()> {
        self.steps.spend(VALUE / 2)?;
        self.depth = self.depth.max(depth);
        self.token(open)?;
        let (first_name, mut is_first) = (self.names.len(), true);
        while !self.scanner.eat(close) {
            if !std::mem::take(&mut is_first) {
                self.token(",")?;
            }
            if open == "{" {
                self.name()?;
            }
            self.value(depth)?;
        }
        self.check_names(first_name)?;
        self.printer.put(close)
    }

    fn token(&mut self, token: &str) -> Result<()> {
        self.scanner.require(token)?;
        self.printer.put(token)
    }

    fn name(&mut self) -> Result<()> {
        self.steps.spend(VALUE)?;
        self.steps.reserve(NAME_BYTES)?;
        let start = self.printer.text().len();
        self.printer.string(&self.scanner.string("\"")?)?;
        self.names.push(start..self.printer.text().len());
        self.token(":")
    }

    /// Looks for duplicates among the names of a finished object.
    fn check_names(&mut self, first: usize) -> Result<()> {
        let (names, text) = (&mut self.names[first..], self.printer.text());
        let count = names.len() as u64;
        self.steps.spend(count * u64::from(count.max(1).ilog2()) * VALUE / 5)?;
        let name = |range: &Range<usize>| &text[range.clone()];
        names.sort_unstable_by_key(name);
        self.has_duplicates |= names.windows(2).any(|pair| name(&pair[0]) == name(&pair[1]));
        self.names.truncate(first);
        self.steps.release(count * NAME_BYTES);
        Ok(())
    }
}
