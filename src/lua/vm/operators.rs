//! The operators and their metamethods (Lua 5.1 Reference Manual, §2.5 and §2.8).

use smallvec::SmallVec;

use super::{Result, Vm, fail};
use crate::code::op;
use crate::value::{TableId, Text, Value, Values};

/// So many tables may pass a key on to the next one.
const CHAIN_MAX: usize = 100;

/// An arithmetic operation on numbers.
#[inline]
pub(super) fn calculate(op: u32, a: f64, b: f64) -> f64 {
    match op {
        op::ADD => a + b,
        op::SUBTRACT => a - b,
        op::MULTIPLY => a * b,
        op::DIVIDE => a / b,
        op::MODULO => a - (a / b).floor() * b,
        op::POWER => libm::pow(a, b),
        _ => -a,
    }
}

impl Vm<'_> {
    pub fn metatable(&self, value: &Value) -> Option<&TableId> {
        match value {
            Value::Table(table) => self.table(table).metatable.as_ref(),
            Value::String(_) => Some(&self.shared.string_metatable),
            _ => None,
        }
    }

    pub fn metamethod(&self, value: &Value, event: &str) -> Option<Value> {
        Some(self.table(self.metatable(value)?).field(event)).filter(|method| !method.is_nil())
    }

    pub(super) fn global(&mut self, name: &Value) -> Result<Value> {
        self.run.variable(name).map_or_else(|| self.index(self.globals.into(), name), Ok)
    }

    /// `object[key]`
    pub fn index(&mut self, mut object: Value, key: &Value) -> Result<Value> {
        for _ in 0..CHAIN_MAX {
            if let Value::Table(table) = &object {
                let value = self.raw_get(table, key)?;
                if !value.is_nil() {
                    return Ok(value);
                }
            }
            match self.metamethod(&object, "__index") {
                Some(handler) if handler.is_function() => {
                    return self.call_for_one(&handler, &[&object, key]);
                }
                Some(next) => object = next,
                None if matches!(object, Value::Table(_)) => return Ok(Value::Nil),
                None => return Err(self.type_error("index", &object)),
            }
        }
        fail("loop in gettable")
    }

    /// `object[key] = value`
    pub(super) fn set_index(&mut self, mut object: Value, key: Value, value: Value) -> Result<()> {
        for _ in 0..CHAIN_MAX {
            let Value::Table(table) = &object else {
                return Err(self.type_error("index", &object));
            };
            let handler = match self.metamethod(&object, "__newindex") {
                Some(handler) if self.raw_get(table, &key)?.is_nil() => handler,
                _ => return self.raw_set(table, key, value),
            };
            if handler.is_function() {
                return self.call_for_one(&handler, &[&object, &key, &value]).map(drop);
            }
            object = handler;
        }
        fail("loop in settable")
    }

    pub(super) fn length(&mut self, value: &Value) -> Result<Value> {
        self.spend(10)?;
        match value {
            Value::String(text) => Ok(text.len().into()),
            Value::Table(table) => Ok(self.table(table).length().into()),
            _ => Err(self.type_error("get length of", value)),
        }
    }

    #[inline]
    pub(super) fn arithmetic(&mut self, op: u32, left: &Value, right: &Value) -> Result<Value> {
        let (&Value::Number(a), &Value::Number(b)) = (left, right) else {
            return self.other_arithmetic(op, left, right);
        };
        if op == op::POWER {
            self.spend(60)?;
        }
        Ok(Value::Number(calculate(op, a, b)))
    }

    #[inline(never)]
    fn other_arithmetic(&mut self, op: u32, left: &Value, right: &Value) -> Result<Value> {
        const EVENTS: [&str; 7] = ["__add", "__sub", "__mul", "__div", "__mod", "__pow", "__unm"];
        let wrong = match (self.number_of(left)?, self.number_of(right)?) {
            (Some(a), Some(b)) => return self.arithmetic(op, &a.into(), &b.into()),
            (Some(_), None) => right,
            (None, _) => left,
        };
        let result = self.by_either(EVENTS[(op - op::ADD) as usize], left, right)?;
        result.ok_or_else(|| self.type_error("perform arithmetic on", wrong))
    }

    /// `a .. b .. c`, from the right; neighbouring strings are copied once.
    pub(super) fn concat(&mut self, mut parts: Values) -> Result<Value> {
        while let [.., left, right] = &parts[..] {
            let texts = parts.iter().rev().take_while(|part| part.is_text()).count();
            let from = parts.len() - texts.max(2);
            let joined = if texts >= 2 {
                self.join(&parts[from..])?
            } else {
                let wrong = if left.is_text() { right } else { left };
                let result = self.by_either("__concat", left, right)?;
                result.ok_or_else(|| self.type_error("concatenate", wrong))?
            };
            parts.truncate(from);
            parts.push(joined);
        }
        Ok(parts.pop().unwrap_or_default())
    }

    /// Strings and numbers as one string.
    pub fn join(&mut self, parts: &[Value]) -> Result<Value> {
        let mut texts = SmallVec::<[Text; 8]>::new();
        for part in parts {
            self.spend(20)?;
            texts.extend(self.text_of(part)?);
        }
        Ok(self.make_string(texts.iter().map(|text| text.len()).sum(), || texts.concat().into())?)
    }

    /// `==`, `<` or `<=`. Strings are ordered by their bytes.
    #[inline]
    pub fn compare(&mut self, op: u32, left: &Value, right: &Value) -> Result<bool> {
        let order = match (left, right) {
            (Value::Number(a), Value::Number(b)) => a.partial_cmp(b),
            (Value::String(a), Value::String(b)) => {
                let common = a.len().min(b.len());
                self.spend(self.rate(common / 8, common / 32))?;
                Some(a.cmp(b))
            }
            _ => return self.compare_others(op, left, right),
        };
        Ok(order.is_some_and(|order| match op {
            op::EQUAL => order.is_eq(),
            op::LESS => order.is_lt(),
            _ => order.is_le(),
        }))
    }

    fn compare_others(&mut self, op: u32, left: &Value, right: &Value) -> Result<bool> {
        let holds = match op {
            op::EQUAL => Some(left == right || self.by_both("__eq", left, right)? == Some(true)),
            op::LESS => self.by_both("__lt", left, right)?,
            _ => match self.by_both("__le", left, right)? {
                None => self.by_both("__lt", right, left)?.map(|is_greater| !is_greater),
                holds => holds,
            },
        };
        match (holds, left.type_name(), right.type_name()) {
            (Some(holds), ..) => Ok(holds),
            (_, a, b) if a == b => fail(format!("attempt to compare two {a} values")),
            (_, a, b) => fail(format!("attempt to compare {a} with {b}")),
        }
    }

    /// Calls the metamethod of the first operand that has one.
    fn by_either(&mut self, event: &str, left: &Value, right: &Value) -> Result<Option<Value>> {
        let handler = self.metamethod(left, event).or_else(|| self.metamethod(right, event));
        handler.map(|handler| self.call_for_one(&handler, &[left, right])).transpose()
    }

    /// Calls the metamethod that both operands have.
    fn by_both(&mut self, event: &str, left: &Value, right: &Value) -> Result<Option<bool>> {
        let Some(handler) = self.metamethod(left, event) else { return Ok(None) };
        self.spend(40 + handler.bytes())?;
        if self.metamethod(right, event).as_ref() != Some(&handler) {
            return Ok(None);
        }
        Ok(Some(self.call_for_one(&handler, &[left, right])?.is_true()))
    }
}
