//! Source to bytecode, by the compiler of Lua 5.1 itself: so are syntax and its errors.
//!
//! Only what that compiler has made is read here, never bytecode from a client. The format is described in
//! Kein-Hong Man, "A No-Frills Introduction to Lua 5.1 VM Instructions".

use std::ops::Range;
use std::rc::Rc;

use bytes::Buf;

use crate::folding;
use crate::value::Value;

/// The first byte of bytecode, by which Lua tells it from source.
const ESCAPE: u8 = 0x1b;
const HEADER_BYTES: usize = 12;
/// Code is charged by the length of its source, so it may be only so many times as long. Functions inside
/// each other repeat the names of their upvalues, up to 200 times.
const EXPANSION_MAX: usize = 16;
/// The keywords that add to a list of jumps.
const JUMPS: [&str; 4] = ["and", "or", "else", "break"];

const _: () = assert!(
    cfg!(all(target_endian = "little", target_pointer_width = "64")),
    "bytecode is replicated, and has numbers as the processor does"
);

/// A compiled script or library.
#[derive(Clone)]
pub struct Code(pub(crate) Rc<Prototype>);

/// What compiling may cost. The compiler cannot be interrupted, and its time may grow with a square: of the length,
/// where constants collide in its tables, and of the jumps that have one target, as in `a or a or …`.
pub fn compile_steps(source: &[u8]) -> u64 {
    // No budget pays for the length of a longer one.
    let head = &source[..source.len().min(12 << 20)];
    let count = |word| memchr::memmem::find_iter(head, word).count() as u64;
    let jumps: u64 = JUMPS.into_iter().map(count).sum();
    let bytes = source.len() as u64;
    50_000 + 100 * bytes + bytes.saturating_mul(bytes) / 128 + 2 * jumps * jumps
}

/// The worst known cost of compiling a source, from feature level 5.
#[derive(Debug, Clone, Copy)]
pub struct CompileCost {
    /// Work.
    pub steps: u64,
    /// Memory.
    pub bytes: u64,
}

impl CompileCost {
    /// As [`compile_steps`], but comments, white space and most of a long literal cost only linear time.
    pub fn of(source: &[u8]) -> Self {
        let (mut code, mut jumps, mut at) = (0_u64, 0_u64, 0);
        for piece in folding::pieces(source) {
            code += match piece {
                [b'-', b'-', ..] | [b' ' | b'\t' | b'\r' | b'\n'] => 0,
                _ => piece.len().min(32 + piece.len() / 32) as u64,
            };
            jumps += u64::from(JUMPS.iter().any(|word| source[at..].starts_with(word.as_bytes())));
            at += piece.len();
        }
        let len = source.len() as u64;
        let quadratic =
            (code.saturating_mul(code) / 128).saturating_add(jumps.saturating_mul(2 * jumps));
        Self {
            steps: quadratic.saturating_add(100_000 + 30 * len + 100 * code),
            bytes: 1024 + 8 * len + 32 * code,
        }
    }
}

/// The bytecode of a source that errors call `name`. It is the same on every replica.
///
/// # Errors
/// The compiler's message.
pub fn compile(name: &str, source: &[u8]) -> Result<Vec<u8>, String> {
    if source.first() == Some(&ESCAPE) {
        return Err(format!("{name}:1: unexpected symbol near 'char(27)'"));
    }
    let compiler = mlua::Lua::new_with(mlua::StdLib::NONE, mlua::LuaOptions::new());
    let compiler = compiler.expect("a state without libraries needs nothing but memory");
    // The collector may free what the parser still uses (CVE-2025-49844).
    compiler.gc_stop();
    let chunk = compiler.load(folding::add_guards(source)).set_name(format!("={name}"));
    let dump = match chunk.into_function() {
        Ok(function) => function.dump(false),
        Err(mlua::Error::SyntaxError { message, .. }) => return Err(message),
        Err(other) => return Err(other.to_string()),
    };
    if dump.len() > 1024 + EXPANSION_MAX * source.len() {
        return Err(format!("{name}:1: chunk is too complex for its length"));
    }
    Ok(dump)
}

impl Code {
    /// Reads what [`compile`] has made, in a few nanoseconds a byte.
    pub fn load(bytecode: &[u8]) -> Self {
        Self(Reader { rest: &bytecode[HEADER_BYTES..], source: Rc::default() }.prototype())
    }

    pub(crate) fn compile(name: &str, source: &[u8]) -> Result<Self, String> {
        compile(name, source).map(|bytecode| Self::load(&bytecode))
    }
}

/// A function without its upvalues.
pub struct Prototype {
    pub source: Rc<str>,
    pub parameters: usize,
    pub has_varargs: bool,
    /// Whether it gets its varargs in a table `arg`, as in Lua 5.0.
    pub needs_arg: bool,
    pub registers: usize,
    pub instructions: Vec<Instruction>,
    pub constants: Vec<Value>,
    pub functions: Vec<Rc<Prototype>>,
    /// That of each instruction.
    pub lines: Vec<usize>,
    /// Names, each with the instructions during which it lives.
    pub locals: Vec<(String, Range<usize>)>,
    pub upvalues: Vec<String>,
}

struct Reader<'a> {
    rest: &'a [u8],
    source: Rc<str>,
}

impl<'a> Reader<'a> {
    fn prototype(&mut self) -> Rc<Prototype> {
        // Only the outermost function names its source.
        if let Some(name) = self.name().strip_prefix('=') {
            self.source = name.into();
        }
        let (_first_line, _last_line) = (self.count(), self.count());
        let [_upvalues, parameters, varargs, registers] = self.rest.get_u32().to_be_bytes();
        Rc::new(Prototype {
            source: Rc::clone(&self.source),
            parameters: parameters.into(),
            has_varargs: varargs != 0,
            needs_arg: varargs & 4 != 0,
            registers: registers.into(),
            instructions: folding::remove_guards(self.list(|it| Instruction(it.rest.get_u32_ne()))),
            constants: self.list(Self::constant),
            functions: self.list(Self::prototype),
            lines: self.list(Self::count),
            locals: self.list(|it| (it.name(), it.count()..it.count())),
            upvalues: self.list(Self::name),
        })
    }

    fn constant(&mut self) -> Value {
        match self.rest.get_u8() {
            0 => Value::Nil,
            1 => Value::Bool(self.rest.get_u8() != 0),
            3 => Value::Number(self.rest.get_f64_ne()),
            _ => Value::String(self.string().into()),
        }
    }

    fn list<T>(&mut self, read: fn(&mut Self) -> T) -> Vec<T> {
        (0..self.count()).map(|_| read(self)).collect()
    }

    fn count(&mut self) -> usize {
        self.rest.get_u32_ne() as usize
    }

    fn name(&mut self) -> String {
        String::from_utf8_lossy(self.string()).into_owned()
    }

    fn string(&mut self) -> &'a [u8] {
        let with_nul = self.rest.get_uint_ne(size_of::<usize>()) as usize;
        let (string, rest) = self.rest.split_at(with_nul);
        self.rest = rest;
        &string[..with_nul.saturating_sub(1)]
    }
}

/// An operation and its operands A, B and C.
#[derive(Clone, Copy)]
pub struct Instruction(pub u32);

/// Operands from this one on name constants, not registers.
pub const FIRST_CONSTANT: usize = 256;

/// The operations, by Lua's numbers.
pub mod op {
    pub const MOVE: u32 = 0;
    pub const LOAD_CONSTANT: u32 = 1;
    pub const LOAD_BOOL: u32 = 2;
    pub const LOAD_NIL: u32 = 3;
    pub const GET_UPVALUE: u32 = 4;
    pub const GET_GLOBAL: u32 = 5;
    pub const GET_TABLE: u32 = 6;
    pub const SET_GLOBAL: u32 = 7;
    pub const SET_UPVALUE: u32 = 8;
    pub const SET_TABLE: u32 = 9;
    pub const NEW_TABLE: u32 = 10;
    pub const METHOD: u32 = 11;
    pub const ADD: u32 = 12;
    pub const SUBTRACT: u32 = 13;
    pub const MULTIPLY: u32 = 14;
    pub const DIVIDE: u32 = 15;
    pub const MODULO: u32 = 16;
    pub const POWER: u32 = 17;
    pub const NEGATE: u32 = 18;
    pub const NOT: u32 = 19;
    pub const LENGTH: u32 = 20;
    pub const CONCAT: u32 = 21;
    pub const JUMP: u32 = 22;
    pub const EQUAL: u32 = 23;
    pub const LESS: u32 = 24;
    pub const LESS_OR_EQUAL: u32 = 25;
    pub const TEST: u32 = 26;
    pub const TEST_SET: u32 = 27;
    pub const CALL: u32 = 28;
    pub const TAIL_CALL: u32 = 29;
    pub const RETURN: u32 = 30;
    pub const FOR_LOOP: u32 = 31;
    pub const FOR_PREPARE: u32 = 32;
    pub const ITERATE: u32 = 33;
    pub const SET_LIST: u32 = 34;
    pub const CLOSE: u32 = 35;
    pub const CLOSURE: u32 = 36;
    pub const VARARGS: u32 = 37;
}

impl Instruction {
    pub fn op(self) -> u32 {
        self.0 & 0x3f
    }

    pub fn set_op(&mut self, op: u32) {
        self.0 = self.0 & !0x3f | op;
    }

    pub fn a(self) -> usize {
        (self.0 >> 6 & 0xff) as usize
    }

    pub fn b(self) -> usize {
        (self.0 >> 23) as usize
    }

    pub fn c(self) -> usize {
        (self.0 >> 14 & 0x1ff) as usize
    }

    /// B and C as one number.
    pub fn wide(self) -> usize {
        (self.0 >> 14) as usize
    }

    /// Where it jumps to, if the instruction after it is at `next`.
    pub fn target(self, next: usize) -> usize {
        next + self.wide() - 0x1ffff
    }
}

impl Prototype {
    /// What the source calls the value that a register has at an instruction, such as `field 'x'`.
    pub fn variable(&self, pc: usize, register: usize) -> Option<String> {
        let local = |register| {
            let mut living = self.locals.iter().filter(|(_, life)| life.contains(&pc));
            living.nth(register).map(|(name, _)| format!("local '{name:.100}'"))
        };
        let constant = |kind, at: Option<usize>| match at.and_then(|at| self.constants.get(at)) {
            Some(Value::String(name)) => format!("{kind} '{}'", crate::value::excerpt(name)),
            _ => format!("{kind} '?'"),
        };
        local(register).or_else(|| {
            let is_test = |op| matches!(op, op::JUMP..=op::LESS_OR_EQUAL | op::SET_TABLE);
            let has_effect = |it: &&Instruction| it.op() != op::MOVE || it.a() != it.b();
            let mut before = self.instructions[..pc].iter().rev().filter(has_effect);
            let last = before.find(|it| it.a() == register && !is_test(it.op()))?;
            let key = last.c().checked_sub(FIRST_CONSTANT);
            match last.op() {
                op::MOVE => local(last.b()),
                op::GET_UPVALUE => Some(format!("upvalue '{:.100}'", self.upvalues.get(last.b())?)),
                op::GET_GLOBAL => Some(constant("global", Some(last.wide()))),
                op::GET_TABLE => Some(constant("field", key)),
                op::METHOD => Some(constant("method", key)),
                _ => None,
            }
        })
    }
}
