//! The syntax of paths (<https://redis.io/docs/latest/develop/data-types/json/path/>), in the words of RFC 9535.
//!
//! ```text
//! path     = "$" segment*
//! segment  = ("." | "..") (name | "*") | ["." | ".."] "[" selector ("," selector)* "]"
//! selector = string | "*" | index | [index] ":" [index] [":" [step]] | "?" any
//! any      = all ("||" all)*
//! all      = test ("&&" test)*
//! test     = "(" any ")" | "!" test | operand [operator operand]
//! operand  = ("@" | "$") segment* | scalar
//! ```
//!
//! A *legacy* path is one without the `$`, and perhaps without the first dot. It selects the same, but commands
//! answer with one result instead of an array of all.

use storage::Steps;

use super::cost::{CONTAINER, VALUE};
use super::parse::too_deep;
use super::scanner::Scanner;
use super::value::Value;
use crate::Result;

/// Tests within tests.
const NESTING_MAX: usize = 32;

pub struct Path(pub Vec<Segment>);

pub enum Segment {
    /// A value and everything in it.
    Descendants,
    /// The children that each of these selects.
    Children(Vec<Selector>),
}

pub enum Selector {
    Name(String),
    Wildcard,
    Index(i64),
    Slice { start: i64, end: i64, step: usize },
    Filter(Box<Test>),
}

pub enum Test {
    Any(Vec<Test>),
    All(Vec<Test>),
    Not(Box<Test>),
    Exists(Operand),
    Compare(Operand, Operator, Operand),
}

pub enum Operand {
    Literal(Value),
    FromCurrent(Path),
    FromRoot(Path),
}

#[derive(Clone, Copy)]
pub enum Operator {
    Equal,
    NotEqual,
    LessOrEqual,
    Less,
    GreaterOrEqual,
    Greater,
    Matches,
}

/// Each before those that it begins with.
const OPERATORS: [(&str, Operator); 7] = [
    ("==", Operator::Equal),
    ("!=", Operator::NotEqual),
    ("<=", Operator::LessOrEqual),
    ("<", Operator::Less),
    (">=", Operator::GreaterOrEqual),
    (">", Operator::Greater),
    ("=~", Operator::Matches),
];

pub fn is_legacy(path: &[u8]) -> bool {
    !matches!(path, [b'$'] | [b'$', b'.' | b'[', ..])
}

pub fn is_root(path: &[u8]) -> bool {
    matches!(path, b"$" | b".")
}

/// The same path with its `$`.
pub fn with_root(path: &[u8]) -> Vec<u8> {
    match path {
        b"." => b"$".to_vec(),
        [b'.', ..] => [b"$", path].concat(),
        _ if is_legacy(path) => [b"$.", path].concat(),
        _ => path.to_vec(),
    }
}

impl Path {
    pub fn parse(text: &[u8], steps: &Steps) -> Result<Self> {
        // Nearly every byte may begin a list of something.
        steps.spend(text.len() as u64 * steps.rate(CONTAINER, VALUE / 2))?;
        steps.reserve(text.len() as u64 * VALUE)?;
        let text = with_root(text);
        let mut parser = Parser { scanner: Scanner::new("path", &text)?, nesting: 0 };
        parser.scanner.require("$")?;
        let path = parser.segments()?;
        parser.scanner.finish()?;
        Ok(path)
    }
}

impl Segment {
    /// Its name or index, if that is all it selects.
    pub fn singular(&self) -> Option<&Selector> {
        let Self::Children(selectors) = self else { return None };
        let [only @ (Selector::Name(_) | Selector::Index(_))] = &selectors[..] else { return None };
        Some(only)
    }
}

struct Parser<'t> {
    scanner: Scanner<'t>,
    nesting: usize,
}

impl Parser<'_> {
    fn segments(&mut self) -> Result<Path> {
        let mut segments = Vec::new();
        while matches!(self.scanner.peek(), Some(b'.' | b'[')) {
            if self.scanner.eat("..") {
                segments.push(Segment::Descendants);
            } else {
                self.scanner.eat(".");
            }
            segments.push(Segment::Children(self.selectors()?));
        }
        Ok(Path(segments))
    }

    fn selectors(&mut self) -> Result<Vec<Selector>> {
        if self.scanner.eat("[") {
            let selectors = self.separated(",", Self::selector)?;
            return self.scanner.require("]").map(|()| selectors);
        }
        match self.scanner.take_while(|byte| byte > b' ' && !b".[]()*,'\"=!<>&|".contains(&byte)) {
            "" if self.scanner.eat("*") => Ok(vec![Selector::Wildcard]),
            "" => Err(self.scanner.expected("a name")),
            name => Ok(vec![Selector::Name(name.into())]),
        }
    }

    fn selector(&mut self) -> Result<Selector> {
        match self.scanner.peek() {
            Some(b'"') => self.scanner.string("\"").map(Selector::Name),
            Some(b'\'') => self.scanner.string("'").map(Selector::Name),
            _ if self.scanner.eat("*") => Ok(Selector::Wildcard),
            _ if self.scanner.eat("?") => Ok(Selector::Filter(Box::new(self.any()?))),
            _ => self.index_or_slice(),
        }
    }

    fn index_or_slice(&mut self) -> Result<Selector> {
        let start = self.index()?;
        if !self.scanner.eat(":") {
            return start.map(Selector::Index).ok_or_else(|| self.scanner.expected("a selector"));
        }
        let (start, end) = (start.unwrap_or(0), self.index()?.unwrap_or(i64::MAX));
        let step = if self.scanner.eat(":") { self.index()? } else { None };
        match step.unwrap_or(1).try_into() {
            Ok(step @ 1..) => Ok(Selector::Slice { start, end, step }),
            _ => Err(self.scanner.expected("a positive step")),
        }
    }

    fn index(&mut self) -> Result<Option<i64>> {
        if !matches!(self.scanner.peek(), Some(b'-' | b'0'..=b'9')) {
            return Ok(None);
        }
        let digits = self.scanner.take_while(|byte| matches!(byte, b'-' | b'0'..=b'9'));
        digits.parse().map(Some).map_err(|_| self.scanner.expected("an index"))
    }

    fn any(&mut self) -> Result<Test> {
        self.separated("||", |it| it.separated("&&", Self::nested).map(Test::All)).map(Test::Any)
    }

    /// Every recursion of the grammar passes here.
    fn nested(&mut self) -> Result<Test> {
        if self.nesting == NESTING_MAX {
            return Err(too_deep().into());
        }
        self.nesting += 1;
        let test = self.test();
        self.nesting -= 1;
        test
    }

    fn test(&mut self) -> Result<Test> {
        if self.scanner.eat("(") {
            let test = self.any()?;
            return self.scanner.require(")").map(|()| test);
        }
        if self.scanner.eat("!") {
            return Ok(Test::Not(Box::new(self.nested()?)));
        }
        let left = self.operand()?;
        Ok(match OPERATORS.into_iter().find(|(token, _)| self.scanner.eat(token)) {
            Some((_, operator)) => Test::Compare(left, operator, self.operand()?),
            None => Test::Exists(left),
        })
    }

    fn operand(&mut self) -> Result<Operand> {
        match self.scanner.peek() {
            Some(b'\'') => self.scanner.string("'").map(Value::String).map(Operand::Literal),
            _ if self.scanner.eat("@") => self.segments().map(Operand::FromCurrent),
            _ if self.scanner.eat("$") => self.segments().map(Operand::FromRoot),
            _ => self.scanner.scalar().map(Operand::Literal),
        }
    }

    /// One or more.
    fn separated<T>(&mut self, by: &str, one: fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut all = vec![one(self)?];
        while self.scanner.eat(by) {
            all.push(one(self)?);
        }
        Ok(all)
    }
}
