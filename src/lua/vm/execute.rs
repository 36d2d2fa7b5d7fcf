//! The instructions.
//!
//! A count of values is written as one more than it is; 0 stands for "all there are". Those are not put into
//! registers, but kept for the next instruction, which always takes them.

use std::rc::Rc;

use super::calls::{Callee, VALUE_STEPS};
use super::operators::calculate;
use super::{Error, Result, Vm, fail};
use crate::code::{FIRST_CONSTANT, Instruction, op};
use crate::value::{Closure, Value, Values};

const INSTRUCTION_STEPS: usize = 16;
/// A constructor sets so many elements with one instruction.
const LIST_CHUNK: usize = 50;

/// The frame that runs.
struct Running<'r, 'a> {
    vm: &'r mut Vm<'a>,
    closure: &'r Closure,
    frame: usize,
    base: usize,
    pc: usize,
    /// Values without a count, and the register at which they would begin.
    rest: (Values, usize),
}

impl Vm<'_> {
    /// Runs until `floor` frames are left. `results` are those of the call that the last frame waits for.
    pub(super) fn execute(&mut self, floor: usize, mut results: Option<Values>) -> Result<Values> {
        while self.thread.frames.len() > floor {
            let frame = self.thread.frames.len() - 1;
            let last = &self.thread.frames[frame];
            let (closure, base, pc) = (&Rc::clone(&last.closure), last.base, last.pc);
            let mut running =
                Running { vm: self, closure, frame, base, pc, rest: Default::default() };
            if let Some(results) = results {
                let call = closure.prototype.instructions[pc - 1];
                running.put(call.a(), call.c(), results)?;
            }
            results = running.run()?;
        }
        Ok(results.unwrap_or_default())
    }

    /// Says that something cannot be done with a value, and what the running instruction calls that.
    #[cold]
    pub(super) fn type_error(&mut self, action: &str, value: &Value) -> Error {
        let prototype = self.thread.frames.last().map(|frame| &frame.closure.prototype);
        let searched = prototype.map_or(0, |it| it.instructions.len() + it.locals.len());
        if let Err(abort) = self.spend(2 * searched) {
            return abort.into();
        }
        let kind = value.type_name();
        Error::Message(match self.operand_name(kind) {
            Some(name) => format!("attempt to {action} {name} (a {kind} value)"),
            None => format!("attempt to {action} a {kind} value"),
        })
    }

    fn operand_name(&self, kind: &str) -> Option<String> {
        let frame = self.thread.frames.last()?;
        let (prototype, pc) = (&frame.closure.prototype, frame.pc.checked_sub(1)?);
        let it = prototype.instructions[pc];
        let operands = match it.op() {
            op::CALL | op::TAIL_CALL | op::SET_TABLE => vec![it.a()],
            op::GET_TABLE | op::METHOD | op::NEGATE | op::LENGTH => vec![it.b()],
            op::ADD..=op::POWER => vec![it.b(), it.c()],
            op::CONCAT => (it.b()..=it.c()).collect(),
            _ => return None,
        };
        let registers = &self.thread.stack[frame.base..];
        let is_it = |at: &usize| registers.get(*at).is_some_and(|value| value.type_name() == kind);
        prototype.variable(pc, operands.into_iter().find(is_it)?)
    }
}

impl Running<'_, '_> {
    /// Runs until the frame returns results, or has pushed another one.
    fn run(&mut self) -> Result<Option<Values>> {
        loop {
            let it = self.fetch();
            self.vm.thread.frames[self.frame].pc = self.pc;
            self.vm.spend(INSTRUCTION_STEPS)?;
            match it.op() {
                op::CALL | op::TAIL_CALL => match self.call(it)? {
                    Some(results) => self.put(it.a(), it.c(), results)?,
                    None => return Ok(None),
                },
                op::RETURN => {
                    let results = self.take(it.a(), it.b());
                    self.vm.spend(VALUE_STEPS * results.len())?;
                    self.vm.pop_frame();
                    return Ok(Some(results));
                }
                _ => self.step(it)?,
            }
        }
    }

    #[inline]
    fn step(&mut self, it: Instruction) -> Result<()> {
        let (a, b, c) = (it.a(), it.b(), it.c());
        match it.op() {
            op::LOAD_NIL => self.put(a, b - a + 2, Values::new())?,
            op::SET_GLOBAL => {
                self.vm.raw_set(self.vm.globals, self.constant(it.wide()), self.get(a))?
            }
            op::SET_UPVALUE => *self.vm.upvalue(&self.closure.upvalues[b]) = self.get(a),
            op::SET_TABLE => self.vm.set_index(self.get(a), self.get(b), self.get(c))?,
            op::ADD..=op::MODULO
                if let (&Value::Number(left), &Value::Number(right)) =
                    (self.operand(b), self.operand(c)) =>
            {
                self.set(a, Value::Number(calculate(it.op(), left, right)));
            }
            op::JUMP => self.pc = it.target(self.pc),
            op::EQUAL..=op::LESS_OR_EQUAL => {
                let holds = self.vm.compare(it.op(), &self.get(b), &self.get(c))?;
                self.pc += usize::from(holds != (a != 0));
            }
            op::TEST => self.pc += usize::from(self.operand(a).is_true() != (c != 0)),
            op::TEST_SET if self.operand(b).is_true() == (c != 0) => self.set(a, self.get(b)),
            op::TEST_SET => self.pc += 1,
            op::FOR_PREPARE => self.prepare_loop(it)?,
            op::FOR_LOOP => self.count(it),
            op::ITERATE => self.iterate(a, c)?,
            op::SET_LIST => self.set_list(a, b, c)?,
            op::CLOSE => self.vm.close_upvalues(self.base + a),
            op::VARARGS => {
                let varargs = self.vm.thread.frames[self.frame].varargs.iter();
                let wanted = varargs.take(b.wrapping_sub(1)).cloned().collect();
                self.put(a, b, wanted)?;
            }
            _ => {
                let value = self.evaluate(it)?;
                self.set(a, value);
            }
        }
        Ok(())
    }

    /// What an instruction puts into register A.
    #[inline]
    fn evaluate(&mut self, it: Instruction) -> Result<Value> {
        let (b, c) = (it.b(), it.c());
        match it.op() {
            op::MOVE => Ok(self.get(b)),
            op::LOAD_CONSTANT => Ok(self.constant(it.wide())),
            op::LOAD_BOOL => {
                self.pc += c;
                Ok(Value::Bool(b != 0))
            }
            op::GET_UPVALUE => Ok(self.vm.upvalue(&self.closure.upvalues[b]).clone()),
            op::GET_GLOBAL => self.vm.global(&self.closure.prototype.constants[it.wide()]),
            op::GET_TABLE => self.vm.index(self.get(b), &self.get(c)),
            op::NEW_TABLE => Ok(self.vm.new_table(Vec::new())?.into()),
            op::METHOD => {
                let (object, name) = (self.get(b), self.get(c));
                self.set(it.a() + 1, object.clone());
                self.vm.index(object, &name)
            }
            op::ADD..=op::POWER => self.vm.arithmetic(it.op(), &self.get(b), &self.get(c)),
            op::NEGATE => self.vm.arithmetic(op::NEGATE, &self.get(b), &self.get(b)),
            op::NOT => Ok(Value::Bool(!self.operand(b).is_true())),
            op::LENGTH => self.vm.length(&self.get(b)),
            op::CONCAT => self.vm.concat((b..=c).map(|at| self.get(at)).collect()),
            op::CLOSURE => self.new_closure(it.wide()),
            other => unreachable!("Lua 5.1 has no operation {other}"),
        }
    }

    fn fetch(&mut self) -> Instruction {
        self.pc += 1;
        self.closure.prototype.instructions[self.pc - 1]
    }

    fn constant(&self, at: usize) -> Value {
        self.get(FIRST_CONSTANT + at)
    }

    #[inline]
    fn operand(&self, operand: usize) -> &Value {
        match operand.checked_sub(FIRST_CONSTANT) {
            Some(at) => &self.closure.prototype.constants[at],
            None => &self.vm.thread.stack[self.base + operand],
        }
    }

    #[inline]
    fn get(&self, operand: usize) -> Value {
        self.operand(operand).clone()
    }

    #[inline]
    fn set(&mut self, register: usize, value: Value) {
        self.vm.thread.stack[self.base + register] = value;
    }

    /// Values from a register on.
    fn take(&mut self, first: usize, count: usize) -> Values {
        let end = if count == 0 { self.rest.1 } else { first + count - 1 };
        let mut values: Values = (first..end).map(|at| self.get(at)).collect();
        if count == 0 {
            values.append(&mut self.rest.0);
        }
        values
    }

    /// Fills registers with values, and with nil after the last one.
    fn put(&mut self, first: usize, count: usize, mut values: Values) -> Result<()> {
        self.vm.spend(2 * count)?;
        if count == 0 {
            self.rest = (values, first);
            return Ok(());
        }
        for at in 0..count - 1 {
            self.set(first + at, values.get_mut(at).map(std::mem::take).unwrap_or_default());
        }
        Ok(())
    }

    /// The results of a native function; for one in Lua, a frame is pushed.
    fn call(&mut self, it: Instruction) -> Result<Option<Values>> {
        let mut args = self.take(it.a() + 1, it.b());
        match self.vm.callee(&self.get(it.a()), &mut args)? {
            Callee::Native(native) => self.vm.call_native(native, &args).map(Some),
            Callee::Lua(closure) => {
                if it.op() == op::TAIL_CALL {
                    self.vm.pop_frame();
                }
                self.vm.push_frame(closure, args).map(|()| None)
            }
        }
    }

    fn prepare_loop(&mut self, it: Instruction) -> Result<()> {
        let mut number = |at, what| match self.vm.number_of(&self.get(it.a() + at))? {
            Some(number) => Ok(number),
            None => fail(format!("'for' {what} must be a number")),
        };
        let (first, limit, step) =
            (number(0, "initial value")?, number(1, "limit")?, number(2, "step")?);
        self.pc = it.target(self.pc);
        self.put(it.a(), 4, [first - step, limit, step].into_iter().map(Value::Number).collect())
    }

    #[inline]
    fn count(&mut self, it: Instruction) {
        use Value::Number;
        let registers = &mut self.vm.thread.stack[self.base + it.a()..];
        let [Number(index), Number(limit), Number(step), variable, ..] = registers else { return };
        *index += *step;
        let goes_on = if *step > 0.0 { index <= limit } else { limit <= index };
        if goes_on {
            *variable = Number(*index);
            self.pc = it.target(self.pc);
        }
    }

    fn iterate(&mut self, a: usize, variables: usize) -> Result<()> {
        let args = self.take(a + 1, 3);
        let results = self.vm.call(&self.get(a), args)?;
        self.put(a + 3, variables + 1, results)?;
        match self.get(a + 3) {
            Value::Nil => self.pc += 1,
            control => self.set(a + 2, control),
        }
        Ok(())
    }

    fn set_list(&mut self, a: usize, count: usize, chunk: usize) -> Result<()> {
        let values = self.take(a + 1, if count == 0 { 0 } else { count + 1 });
        let chunk = if chunk == 0 { self.fetch().0 as usize } else { chunk };
        let Value::Table(table) = self.get(a) else { return Ok(()) };
        for (key, value) in ((chunk - 1) * LIST_CHUNK + 1..).zip(values) {
            self.vm.set_element(&table, key, value)?;
        }
        Ok(())
    }

    /// For each upvalue an instruction follows, which says where it is.
    fn new_closure(&mut self, function: usize) -> Result<Value> {
        let prototype = &self.closure.prototype.functions[function];
        let upvalues = prototype.upvalues.iter().map(|_| match self.fetch() {
            it if it.op() == op::MOVE => self.vm.open_upvalue(self.base + it.b()),
            it => Rc::clone(&self.closure.upvalues[it.b()]),
        });
        let upvalues = upvalues.collect();
        self.vm.new_closure(prototype, upvalues)
    }
}
