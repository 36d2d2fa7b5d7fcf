//! From a value to text. A double has the fewest digits that tell it from all others, and never looks like an integer.

use bytes::Bytes;
use storage::Steps;
use storage::json::Shape;

use super::cost::{VALUE, allocated};
use super::item::{Children, Item};
use super::value::Value;
use crate::Result;

/// What the longest escape adds to its byte.
const ESCAPE_BYTES: usize = 5;

/// What stands between the tokens; nothing by default.
#[derive(Default, PartialEq)]
pub struct Layout {
    /// Once for each level, at the beginning of a line.
    pub indent: Bytes,
    pub newline: Bytes,
    /// Behind a colon.
    pub space: Bytes,
}

/// Without blanks.
pub fn print(value: &Value, steps: &Steps) -> Result<Bytes> {
    Layout::default().print(value, steps)
}

/// A string as JSON text. The caller charges for it.
pub fn quote(text: &str) -> Vec<u8> {
    serde_json::to_vec(text).expect("writing to memory does not fail")
}

impl Layout {
    pub fn print(&self, value: &Value, steps: &Steps) -> Result<Bytes> {
        if let Value::Printed { text, .. } = value {
            return Ok(Bytes::clone(text));
        }
        let mut printer = Printer::new(self, steps, 0);
        printer.value(value)?;
        Ok(printer.finish())
    }
}

pub struct Printer<'p> {
    layout: &'p Layout,
    steps: &'p Steps,
    depth: usize,
    out: Vec<u8>,
}

impl<'p> Printer<'p> {
    /// A printer for a value that is indented by `depth` levels.
    pub fn new(layout: &'p Layout, steps: &'p Steps, depth: usize) -> Self {
        Self { layout, steps, depth, out: Vec::new() }
    }

    pub fn text(&self) -> &[u8] {
        &self.out
    }

    pub fn finish(self) -> Bytes {
        self.out.into()
    }

    /// Prints a branch child by child, without loading it.
    pub fn item(&mut self, item: Item<'_>) -> Result<()> {
        let (branch, view) = match item {
            Item::Value(value) => return self.value(value),
            Item::Branch(branch, view) => (branch, view),
        };
        if branch.shape() == Shape::String || *self.layout == Layout::default() {
            return Ok(branch.append_text(view, &mut self.out)?);
        }
        let ([open, close], mut children) = (branch.shape().delimiters(), Children::all(branch));
        self.open(open);
        while let Some((at, child)) = children.next(view)? {
            self.separate(at)?;
            if branch.shape() == Shape::Object {
                self.put(&child.name)?;
                self.put(":")?;
                self.put(&self.layout.space)?;
            }
            Item::with(&child.node, view, |item| self.item(item))?;
        }
        self.close(close, branch.length())
    }

    pub fn value(&mut self, value: &Value) -> Result<()> {
        self.steps.spend(VALUE)?;
        match value {
            Value::Null => self.put("null"),
            Value::Bool(value) => self.put(if *value { "true" } else { "false" }),
            Value::Integer(integer) => self.put(integer.to_string()),
            Value::Double(double) => self.put(ryu::Buffer::new().format(*double)),
            Value::String(text) => self.string(text),
            Value::Array(elements) => self.container(*b"[]", elements.iter(), Self::value),
            Value::Object(members) => self.container(*b"{}", members.iter(), Self::member),
            Value::Printed { text, .. } => self.put(&text[..]),
        }
    }

    fn member(&mut self, (name, value): (&String, &Value)) -> Result<()> {
        self.string(name)?;
        self.out.push(b':');
        self.put(&self.layout.space)?;
        self.value(value)
    }

    fn container<T>(
        &mut self,
        [open, close]: [u8; 2],
        children: impl ExactSizeIterator<Item = T>,
        print: impl Fn(&mut Self, T) -> Result<()>,
    ) -> Result<()> {
        let count = children.len();
        self.open(open);
        for (at, child) in children.enumerate() {
            self.separate(at)?;
            print(self, child)?;
        }
        self.close(close, count)
    }

    pub fn open(&mut self, open: u8) {
        self.out.push(open);
        self.depth += 1;
    }

    /// Starts the child at a position.
    pub fn separate(&mut self, at: usize) -> Result<()> {
        self.steps.reserve(1)?;
        self.out.extend((at > 0).then_some(b','));
        self.new_line()
    }

    pub fn close(&mut self, close: u8, children: usize) -> Result<()> {
        self.depth -= 1;
        if children > 0 {
            self.new_line()?;
        }
        self.put([close])
    }

    fn new_line(&mut self) -> Result<()> {
        let Layout { indent, newline, .. } = self.layout;
        allocated(self.steps, (newline.len() + self.depth * indent.len()) as u64)?;
        self.out.extend_from_slice(newline);
        self.out.extend(indent.iter().cycle().take(self.depth * indent.len()));
        Ok(())
    }

    pub fn string(&mut self, text: &str) -> Result<()> {
        let escapes = text.bytes().filter(|byte| matches!(byte, ..b' ' | b'"' | b'\\')).count();
        allocated(self.steps, (text.len() + escapes * ESCAPE_BYTES) as u64)?;
        serde_json::to_writer(&mut self.out, text).expect("writing to memory does not fail");
        Ok(())
    }

    pub fn put(&mut self, bytes: impl AsRef<[u8]>) -> Result<()> {
        allocated(self.steps, bytes.as_ref().len() as u64)?;
        self.out.extend_from_slice(bytes.as_ref());
        Ok(())
    }
}
