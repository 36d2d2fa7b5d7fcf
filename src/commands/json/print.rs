//! From a value to text. A double has the fewest digits that tell it from all others, and never looks like an integer.

use bytes::Bytes;
use storage::Steps;

use super::cost::VALUE;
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

impl Layout {
    pub fn print(&self, value: &Value, steps: &Steps) -> Result<Bytes> {
        let mut printer = Printer { layout: self, steps, depth: 0, out: Vec::new() };
        printer.value(value)?;
        Ok(printer.out.into())
    }
}

struct Printer<'p> {
    layout: &'p Layout,
    steps: &'p Steps,
    depth: usize,
    out: Vec<u8>,
}

impl Printer<'_> {
    fn value(&mut self, value: &Value) -> Result<()> {
        self.steps.spend(VALUE)?;
        match value {
            Value::Null => self.put("null"),
            Value::Bool(value) => self.put(if *value { "true" } else { "false" }),
            Value::Integer(integer) => self.put(integer.to_string()),
            Value::Double(double) => self.put(ryu::Buffer::new().format(*double)),
            Value::String(text) => self.string(text),
            Value::Array(elements) => self.container(*b"[]", elements.iter(), Self::value),
            Value::Object(members) => self.container(*b"{}", members.iter(), Self::member),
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
        let is_empty = children.len() == 0;
        self.out.push(open);
        self.depth += 1;
        for (at, child) in children.enumerate() {
            self.out.extend((at > 0).then_some(b','));
            self.new_line()?;
            print(self, child)?;
        }
        self.depth -= 1;
        if !is_empty {
            self.new_line()?;
        }
        self.put([close])
    }

    fn new_line(&mut self) -> Result<()> {
        let Layout { indent, newline, .. } = self.layout;
        self.steps.spend((newline.len() + self.depth * indent.len()) as u64)?;
        self.out.extend_from_slice(newline);
        self.out.extend(indent.iter().cycle().take(self.depth * indent.len()));
        Ok(())
    }

    fn string(&mut self, text: &str) -> Result<()> {
        let escapes = text.bytes().filter(|byte| matches!(byte, ..b' ' | b'"' | b'\\')).count();
        self.steps.spend((text.len() + escapes * ESCAPE_BYTES) as u64)?;
        serde_json::to_writer(&mut self.out, text).expect("writing to memory does not fail");
        Ok(())
    }

    fn put(&mut self, bytes: impl AsRef<[u8]>) -> Result<()> {
        self.steps.spend(bytes.as_ref().len() as u64)?;
        self.out.extend_from_slice(bytes.as_ref());
        Ok(())
    }
}
