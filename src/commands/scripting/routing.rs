//! Which calls of scripts and functions are reads, and what those may need of the log all the same.

use std::cell::RefCell;
use std::collections::BTreeMap;

use bytes::Bytes;
use storage::{Store, View};

use super::eval::{By, Form};
use super::scripts::{self, Script};
use super::source::Access;
use super::{KEEP, libraries, rows};
use crate::{Command, FEATURE_LEVEL, Result};

/// Other clients wait while a call is routed. With a longer source or name it goes through the log.
const SCRIPT_BYTES_MAX: usize = 64 << 10;
/// What the sources that a thread remembers may take.
const SOURCES_BYTES_MAX: usize = 1 << 20;

/// The sources that a thread has seen lately, each with its access unless its first line is wrong.
#[derive(Default)]
struct Sources {
    accesses: BTreeMap<Box<[u8]>, Option<Access>>,
    bytes: usize,
}

thread_local!(static SOURCES: RefCell<Sources> = RefCell::default());

impl Sources {
    fn access(&mut self, source: &[u8]) -> Option<Access> {
        if let Some(access) = self.accesses.get(source) {
            return *access;
        }
        if self.bytes > SOURCES_BYTES_MAX {
            *self = Self::default();
        }
        self.bytes += rows::weight(source);
        // A script that only reads at the highest level does so at every level.
        *self.accesses.entry(source.into()).or_insert(Access::of(source, FEATURE_LEVEL).ok())
    }
}

/// The access of a script or function, if that is found out at once. The state may be an older one.
fn access(store: &Store, by: By, script: &[u8]) -> Option<Access> {
    let find = match by {
        _ if script.len() > SCRIPT_BYTES_MAX => return None,
        By::Source => return SOURCES.with_borrow_mut(|sources| sources.access(script)),
        By::Digest => Script::find,
        By::Name => libraries::find,
    };
    let view = store.view(0, 0);
    view.steps().spare_files();
    Some(find(&view, script).ok()??.access)
}

/// Whether a request that runs a script or function is answered as a read.
pub fn is_query(store: &Store, command: &Command, request: &[Bytes]) -> bool {
    let (form, script) = (Form::of(command), &request[1]);
    if form.is_read_only {
        return script.len() <= SCRIPT_BYTES_MAX;
    }
    access(store, form.by, script).is_some_and(|access| !access.may_write())
}

/// Whether a request of this family says of itself that it changes nothing but the scripts that are kept.
pub fn changes_no_data(store: &Store, command: &Command, request: &[Bytes]) -> bool {
    if !command.is_script() {
        return command.name == "script|load";
    }
    let Form { by, is_read_only } = Form::of(command);
    is_read_only || access(store, by, &request[1]).and_then(Access::declares_writes) == Some(false)
}

/// What the log has to do for a request that was taken for a read.
#[derive(Debug)]
pub enum LogNeed {
    /// Its source is new: this request of the server's own keeps it. Then it is a read.
    Keep(Vec<Bytes>),
    /// All of it: its function has been replaced by one that may write.
    Call,
}

/// That need in the latest state, if there is one.
pub fn log_need(view: &View<'_>, command: &Command, request: &[Bytes]) -> Result<Option<LogNeed>> {
    let (form, script) = (Form::of(command), &request[1]);
    Ok(match form.by {
        By::Source => {
            let kept = Script::find(view, &scripts::digest(script, view.steps())?)?;
            kept.is_none().then(|| LogNeed::Keep(vec![KEEP.into(), script.clone()]))
        }
        By::Digest => None,
        By::Name => {
            let function = libraries::find(view, script)?;
            function.filter(|it| form.may_write(it.access)).map(|_| LogNeed::Call)
        }
    })
}
