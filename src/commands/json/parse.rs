//! From text to a value (RFC 8259).
//!
//! No library does this, because each value is paid for before it is made, and because a double that was printed
//! must be read as the same one: a change parses and prints the values around it.

use indexmap::IndexMap;
use resp::ReplyError;
use storage::Steps;

use super::cost::{CONTAINER, VALUE, parsed};
use super::scanner::Scanner;
use super::value::{DEPTH_MAX, Value};
use crate::Result;
use crate::errors::refuse;

/// A byte is looked at and copied.
const BYTE: usize = 2;

pub fn parse(text: &[u8], steps: &Steps) -> Result<Value> {
    steps.spend((text.len() * BYTE) as u64)?;
    steps.reserve(text.len() as u64)?;
    let mut scanner = Scanner::new("JSON", text)?;
    let value = value(&mut scanner, steps, 0)?;
    scanner.finish()?;
    Ok(value)
}

pub fn too_deep() -> ReplyError {
    refuse("ERR recursion limit exceeded")
}

fn value(scanner: &mut Scanner<'_>, steps: &Steps, depth: usize) -> Result<Value> {
    parsed(steps, VALUE)?;
    match scanner.peek() {
        Some(b'[' | b'{') if depth == DEPTH_MAX => Err(too_deep().into()),
        Some(b'[') => array(scanner, steps, depth + 1),
        Some(b'{') => object(scanner, steps, depth + 1),
        _ => {
            steps.spend(scanner.rounding_steps())?;
            scanner.scalar()
        }
    }
}

fn array(scanner: &mut Scanner<'_>, steps: &Steps, depth: usize) -> Result<Value> {
    parsed(steps, CONTAINER)?;
    scanner.require("[")?;
    let mut elements = Vec::new();
    while !scanner.eat("]") {
        if !elements.is_empty() {
            scanner.require(",")?;
        }
        elements.push(value(scanner, steps, depth)?);
    }
    Ok(Value::Array(elements))
}

fn object(scanner: &mut Scanner<'_>, steps: &Steps, depth: usize) -> Result<Value> {
    parsed(steps, CONTAINER)?;
    scanner.require("{")?;
    let mut members = Box::new(IndexMap::new());
    while !scanner.eat("}") {
        if !members.is_empty() {
            scanner.require(",")?;
        }
        parsed(steps, VALUE)?;
        let name = scanner.string("\"")?;
        scanner.require(":")?;
        members.insert(name, value(scanner, steps, depth)?);
    }
    Ok(Value::Object(members))
}
