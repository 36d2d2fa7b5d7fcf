//! The libraries of functions: a list of all, rows `library/<digest>` and `bytecode/<digest>` with the source of each and
//! what that compiles to, and a row `function/<name in lower case>` for FCALL to find it by.

use bincode::{Decode, Encode};
use bytes::Bytes;
use lua::{Abort, Host};
use resp::Reply;
use storage::{Steps, Txn, View};

use super::compiled::{self, Kind};
use super::host::redis_version_at;
use super::memory::{self, Baseline, out_of_memory};
use super::rows;
use super::scripts::{self, Script};
use super::source::{Access, Digest, library_name, only_reads};
use crate::Result;
use crate::errors::refuse;

const LIBRARIES: &[u8] = b"libraries";
/// What the names of all their rows begin with.
pub const ROWS: [&[u8]; 4] = [LIBRARIES, b"library/", b"bytecode/", b"function/"];
/// Libraries are bounded because every shard receives all of them after each change.
const BYTES_MAX: u64 = 16 << 20;
const RELEASED_BYTES_MAX: u64 = 8 << 20;
/// What registering the functions of a library may take. It is done again for every call.
const LOAD_STEPS_MAX: u64 = 500_000_000;
const RELEASED_LOAD_STEPS_MAX: u64 = 50_000_000;

#[derive(Encode, Decode)]
pub struct Library {
    pub name: String,
    pub digest: Digest,
    pub functions: Vec<Function>,
    weight: usize,
}

#[derive(Encode, Decode)]
pub struct Function {
    pub name: Vec<u8>,
    pub description: Option<Vec<u8>>,
    /// The bits of [`lua::Flags`].
    pub flags: u8,
}

/// A library that is not kept yet.
pub struct NewLibrary {
    pub library: Library,
    source: Bytes,
    bytecode: Bytes,
}

fn bytecode_row(digest: &Digest) -> Vec<u8> {
    [b"bytecode/", &digest[..]].concat()
}

fn source_row(digest: &Digest) -> Vec<u8> {
    [b"library/", &digest[..]].concat()
}

fn function_row(name: &[u8]) -> Vec<u8> {
    [b"function/", name].concat().to_ascii_lowercase()
}

pub fn all(view: &View<'_>) -> Result<Vec<Library>> {
    rows::list(view, LIBRARIES)
}

pub fn weight(libraries: &[Library]) -> usize {
    libraries.iter().map(|library| library.weight).sum()
}

pub fn source(view: &View<'_>, digest: &Digest) -> Result<Bytes> {
    content(view, &source_row(digest))
}

/// The sources of all libraries.
pub fn sources(view: &View<'_>) -> Result<Vec<Bytes>> {
    all(view)?.iter().map(|library| source(view, &library.digest)).collect()
}

fn content(view: &View<'_>, row: &[u8]) -> Result<Bytes> {
    let ((), content) = rows::get(view, row)?.ok_or_else(|| rows::damaged(row))?;
    Ok(content)
}

/// The library that has a function, with the access of that function.
pub fn find(view: &View<'_>, function: &[u8]) -> Result<Option<Script>> {
    view.steps().spend(function.len() as u64)?;
    let Some(((digest, access), _)) = rows::get(view, &function_row(function))? else {
        return Ok(None);
    };
    Ok(Some(Script { digest, access, bytecode: content(view, &bytecode_row(&digest))? }))
}

/// Deletes the libraries of some names. Whether there were any.
pub fn delete(txn: &mut Txn<'_>, is_meant: impl Fn(&str) -> bool) -> Result<bool> {
    let all = all(&txn.view())?;
    let (gone, left): (Vec<_>, Vec<_>) = all.into_iter().partition(|it| is_meant(&it.name));
    for library in &gone {
        rows::delete(txn, &source_row(&library.digest))?;
        rows::delete(txn, &bytecode_row(&library.digest))?;
        library.functions.iter().try_for_each(|it| rows::delete(txn, &function_row(&it.name)))?;
    }
    rows::put_list(txn, LIBRARIES, &left).map(|()| !gone.is_empty())
}

/// Stores libraries. `taken` gives the error for a name that exists.
pub fn add(txn: &mut Txn<'_>, new: Vec<NewLibrary>, taken: fn(&str) -> String) -> Result<()> {
    // Below feature level 5, the list is read, written and charged for each library.
    let batch = if txn.steps().is_calibrated() { new.len() } else { 1 };
    let mut new = new.into_iter().peekable();
    while new.peek().is_some() {
        let mut all = all(&txn.view())?;
        new.by_ref().take(batch).try_for_each(|library| library.add_to(&mut all, txn, taken))?;
        rows::put_list(txn, LIBRARIES, &all)?;
    }
    Ok(())
}

impl NewLibrary {
    /// Compiles a source, and lets it register its functions.
    pub fn of(source: &Bytes, steps: &Steps, level: u32) -> Result<Self> {
        compiled::charge(source, steps)?;
        let (name, digest) = (library_name(source)?, scripts::digest(source, steps)?);
        let bytecode = compiled::compile(Kind::Library, source)?;
        let functions = register(&lua::Code::load(&bytecode), steps, level)?;
        let weight_of =
            |it: &Function| rows::weight(&it.name) + it.description.as_ref().map_or(0, Vec::len);
        let weight =
            rows::weight(source) + bytecode.len() + functions.iter().map(weight_of).sum::<usize>();
        steps.reserve(weight as u64)?;
        let library = Library { name, digest, functions, weight };
        Ok(Self { library, source: source.clone(), bytecode })
    }

    /// Writes its rows and adds it to `all`.
    fn add_to(
        self,
        all: &mut Vec<Library>,
        txn: &mut Txn<'_>,
        taken: fn(&str) -> String,
    ) -> Result<()> {
        let Self { library, source, bytecode } = self;
        txn.steps().spend(txn.steps().rate(0, 10 * all.len() as u64))?;
        if all.iter().any(|other| other.name == library.name) {
            return Err(refuse(taken(&library.name)).into());
        }
        let max = txn.steps().rate(RELEASED_BYTES_MAX, BYTES_MAX);
        if (weight(all) + library.weight) as u64 > max {
            return Err(
                refuse(format!("OOM libraries may take {max} bytes; see FUNCTION DELETE")).into()
            );
        }
        let only_reads = only_reads(&source, txn.level());
        for Function { name, flags, .. } in &library.functions {
            if txn.get_system(&function_row(name))?.is_some() {
                return Err(
                    refuse(format!("ERR Function {} already exists", name.escape_ascii())).into()
                );
            }
            let access = Access { flags: Some(*flags), only_reads };
            rows::put(txn, &function_row(name), (library.digest, access), b"")?;
        }
        rows::put(txn, &source_row(&library.digest), (), &source)?;
        rows::put(txn, &bytecode_row(&library.digest), (), &bytecode)?;
        all.push(library);
        Ok(())
    }
}

fn register(code: &lua::Code, steps: &Steps, level: u32) -> Result<Vec<Function>> {
    let (left, baseline) =
        (steps.rate(RELEASED_LOAD_STEPS_MAX, LOAD_STEPS_MAX), Baseline::of(steps));
    let registered = lua::register(&mut Loading { steps, level, left, baseline }, code);
    steps.check()?;
    let function = |it: lua::Registered| Function {
        name: it.name,
        description: it.description,
        flags: it.flags.0,
    };
    let refusal = match registered {
        Ok(Ok(functions)) if functions.is_empty() => refuse("ERR No functions registered"),
        Ok(Ok(functions)) => return Ok(functions.into_iter().map(function).collect()),
        Ok(Err(why)) => refuse(format!("ERR Error registering functions: {why}")),
        Err(Abort::Host) => refuse("ERR Error registering functions: ERR FUNCTION LOAD timeout"),
        Err(Abort::Memory) => out_of_memory(),
    };
    Err(refusal.into())
}

/// The host of a library that registers its functions, which sees neither commands nor chance.
struct Loading<'s> {
    steps: &'s Steps,
    level: u32,
    left: u64,
    baseline: Baseline,
}

impl Host for Loading<'_> {
    fn spend(&mut self, steps: u64) -> Result<(), Abort> {
        self.left = self.left.checked_sub(steps).ok_or(Abort::Host)?;
        self.steps.spend(steps).map_err(|_| Abort::Host)
    }

    fn call(&mut self, _: &[Bytes]) -> Result<Reply, Abort> {
        Err(Abort::Host)
    }

    fn is_calibrated(&self) -> bool {
        self.steps.is_calibrated()
    }

    fn set_memory(&mut self, bytes: usize) -> Result<(), Abort> {
        self.baseline.set(self.steps, bytes).map_err(|_| Abort::Host)
    }

    fn memory_left(&self) -> Option<usize> {
        memory::left(self.steps)
    }

    fn redis_version(&self) -> &'static str {
        redis_version_at(self.level)
    }

    fn seed(&mut self) -> u64 {
        0
    }
}
