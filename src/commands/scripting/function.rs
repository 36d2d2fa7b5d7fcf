//! FUNCTION.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Txn, View};

use super::Usage;
use super::libraries::{self, Function, Library, NewLibrary};
use crate::errors::refuse;
use crate::keys::{dump_libraries, restore_libraries};
use crate::{Args, Parse, Read, Result, Write};

/// FUNCTION LOAD \[REPLACE\] function-code
pub(super) struct Load {
    replaces: bool,
    source: Bytes,
}

impl Parse for Load {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let mut replaces = false;
        while args.keyword_with_value("REPLACE") {
            replaces = true;
        }
        if args.len() > 1 {
            return Err(refuse(format!("ERR Unknown option given: {}", args.text()?)));
        }
        Ok(Self { replaces, source: args.bytes()? })
    }
}

impl Write for Load {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let new = NewLibrary::of(&self.source, txn.steps(), txn.level())?;
        let name = new.library.name.clone();
        if self.replaces {
            libraries::delete(txn, |other| other == name)?;
        }
        libraries::add(txn, vec![new], |name| format!("ERR Library '{name}' already exists"))?;
        Ok(Reply::bulk(name))
    }
}

/// FUNCTION DELETE library-name
pub(super) struct Delete(Bytes);

impl Parse for Delete {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        args.bytes().map(Self)
    }
}

impl Write for Delete {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let was_there = libraries::delete(txn, |name| self.0 == name)?;
        if was_there { Ok(Reply::OK) } else { Err(refuse("ERR Library not found").into()) }
    }
}

/// FUNCTION FLUSH [ASYNC | SYNC]
pub(super) struct Flush;

impl Parse for Flush {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        args.at_most(1)?;
        args.either("ASYNC", "SYNC");
        args.finish().map_err(|_| refuse("ERR FUNCTION FLUSH only supports SYNC|ASYNC option"))?;
        Ok(Self)
    }
}

impl Write for Flush {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        libraries::delete(txn, |_| true).map(|_| Reply::OK)
    }
}

/// FUNCTION LIST [LIBRARYNAME library-name-pattern] \[WITHCODE\]
#[derive(Default)]
pub(super) struct List {
    pattern: Option<Bytes>,
    with_code: bool,
}

impl Parse for List {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let mut list = Self::default();
        while !args.is_empty() {
            if !list.with_code && args.keyword("WITHCODE") {
                list.with_code = true;
            } else if list.pattern.is_none() && args.keyword("LIBRARYNAME") {
                let missing = |_| refuse("ERR library name argument was not given");
                list.pattern = Some(args.bytes().map_err(missing)?);
            } else {
                return Err(refuse(format!("ERR Unknown argument {}", args.text()?)));
            }
        }
        Ok(list)
    }
}

impl Read for List {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let (pattern, mut listed) = (self.pattern.as_deref().unwrap_or(b"*"), Vec::new());
        for library in libraries::all(view)? {
            view.steps().spend((pattern.len() * library.name.len()) as u64)?;
            if resp::glob(pattern, library.name.as_bytes(), true) {
                let code = self.with_code.then(|| libraries::source(view, &library.digest));
                listed.push(describe_library(library, code.transpose()?));
            }
        }
        Ok(Reply::Array(listed))
    }
}

fn describe_library(library: Library, code: Option<Bytes>) -> Reply {
    let fields = [
        ("library_name", Reply::bulk(library.name)),
        ("engine", Reply::bulk("LUA")),
        ("functions", Reply::Array(library.functions.into_iter().map(describe_function).collect())),
    ];
    Reply::named(fields.into_iter().chain(code.map(|code| ("library_code", Reply::Bulk(code)))))
}

fn describe_function(function: Function) -> Reply {
    Reply::named([
        ("name", Reply::bulk(function.name)),
        ("description", function.description.map_or(Reply::Null, Reply::bulk)),
        ("flags", Reply::Set(lua::Flags(function.flags).names().map(Reply::simple).collect())),
    ])
}

/// The reply to FUNCTION STATS. `running` is a request of FCALL, and its age in milliseconds.
pub fn stats(usage: Usage, running: Option<(Vec<Bytes>, u64)>) -> Reply {
    let counts = [
        ("libraries_count", Reply::count(usage.libraries)),
        ("functions_count", Reply::count(usage.functions)),
    ];
    let running = running.map_or(Reply::Null, |(request, age_ms)| describe_call(request, age_ms));
    Reply::named([
        ("running_script", running),
        ("engines", Reply::named([("LUA", Reply::named(counts))])),
    ])
}

fn describe_call(request: Vec<Bytes>, age_ms: u64) -> Reply {
    Reply::named([
        ("name", Reply::bulk_or_null(request.get(1).cloned())),
        ("command", Reply::Array(request.into_iter().map(Reply::Bulk).collect())),
        ("duration_ms", Reply::count(age_ms)),
    ])
}

/// FUNCTION DUMP
pub(super) struct Dump;

impl Parse for Dump {
    fn parse(_: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self)
    }
}

impl Read for Dump {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let all = libraries::all(view)?;
        view.steps().spend(4 * libraries::weight(&all) as u64)?;
        let sources = all.iter().map(|library| libraries::source(view, &library.digest));
        Ok(Reply::bulk(dump_libraries(&sources.collect::<Result<Vec<_>>>()?)))
    }
}

/// FUNCTION RESTORE serialized-value [FLUSH | APPEND | REPLACE]
pub(super) struct Restore {
    payload: Bytes,
    policy: Policy,
}

/// What becomes of the libraries that there are.
enum Policy {
    Flush,
    Append,
    Replace,
}

impl Parse for Restore {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        const WRONG: &str =
            "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.";
        args.at_most(2)?;
        let payload = args.bytes()?;
        let policy = match args.either("FLUSH", "REPLACE") {
            Some(true) => Policy::Flush,
            Some(false) => Policy::Replace,
            None if args.is_empty() || args.keyword("APPEND") => Policy::Append,
            None => return Err(refuse(WRONG)),
        };
        Ok(Self { payload, policy })
    }
}

impl Write for Restore {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        txn.steps().spend(4 * self.payload.len() as u64)?;
        let sources = restore_libraries(&self.payload, txn.steps())?;
        let restored =
            sources.iter().map(|source| NewLibrary::of(source, txn.steps(), txn.level()));
        let restored = restored.collect::<Result<Vec<_>>>()?;
        libraries::delete(txn, |name| match self.policy {
            Policy::Flush => true,
            Policy::Append => false,
            Policy::Replace => restored.iter().any(|new| new.library.name == name),
        })?;
        libraries::add(txn, restored, |name| format!("ERR Library {name} already exists"))?;
        Ok(Reply::OK)
    }
}
