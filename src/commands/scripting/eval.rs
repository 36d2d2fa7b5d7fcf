//! EVAL, EVALSHA, FCALL, and their forms that only read.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Txn, View};

use super::compiled::{self, Kind};
use super::host::{Data, ScriptHost};
use super::libraries;
use super::scripts::{self, Script};
use super::source::Access;
use crate::commands::errors::refuse;
use crate::commands::{Args, Command, Parse, Result, Write};

/// What finding out whether a script is a read may take.
const PLAN_STEPS_MAX: u64 = 100_000;

/// EVAL script numkeys [key [key ...]] [arg [arg ...]], and the same with a digest or the name of a function.
pub(super) struct Eval {
    form: Form,
    script: Bytes,
    /// Keys, then other arguments.
    words: Vec<Bytes>,
    keys: usize,
}

/// What the name of the command says.
#[derive(Clone, Copy)]
struct Form {
    by: By,
    is_read_only: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum By {
    Source,
    Digest,
    Name,
}

impl Form {
    fn of(command: &Command) -> Self {
        let read_only = command.name.strip_suffix("_ro");
        let by = match read_only.unwrap_or(command.name) {
            "eval" => By::Source,
            "evalsha" => By::Digest,
            _ => By::Name,
        };
        Self { by, is_read_only: read_only.is_some() }
    }
}

impl Parse for Eval {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (form, script) = (Form::of(args.command()), args.bytes()?);
        let keys = match form.by {
            By::Name => args.integer().map_err(|_| refuse("ERR Bad number of keys provided"))?,
            _ => args.integer()?,
        };
        let keys =
            usize::try_from(keys).map_err(|_| refuse("ERR Number of keys can't be negative"))?;
        if keys > args.len() {
            return Err(ReplyError::NumKeysTooLarge);
        }
        Ok(Self { form, script, words: args.rest().to_vec(), keys })
    }
}

impl Write for Eval {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let (script, is_kept) = self.find(&txn.view())?;
        if !is_kept {
            script.keep_evaluated(txn)?;
        }
        self.run(&script, Data::Log(txn))
    }
}

impl Eval {
    /// The script, and whether it is kept.
    fn find(&self, view: &View<'_>) -> Result<(Script, bool)> {
        let kept = match self.form.by {
            By::Source => return Script::of(view, &self.script),
            By::Digest => Script::find(view, &self.script)?.ok_or(ReplyError::NoScript),
            By::Name => {
                libraries::find(view, &self.script)?.ok_or_else(|| refuse("ERR Function not found"))
            }
        };
        Ok((kept?, true))
    }

    fn run(&self, script: &Script, data: Data<'_, '_>) -> Result<Reply> {
        let (Form { by, is_read_only }, access) = (self.form, script.access);
        if is_read_only && access.may_write() && access != Access::Undeclared {
            return Err(
                refuse("ERR Can not execute a script with write flag using *_ro command.").into()
            );
        }
        let kind = if by == By::Name { Kind::Library } else { Kind::Script };
        let code = compiled::load(script, data.steps())?;
        let (keys, args) = self.words.split_at(self.keys);
        ScriptHost::run(data, access.may_write() && !is_read_only, |host| match kind {
            Kind::Script => lua::eval(host, &code, lua::Call { name: &script.digest, keys, args }),
            Kind::Library => {
                lua::call_function(host, &code, lua::Call { name: &self.script, keys, args })
            }
        })
    }
}

/// Whether a request that runs a script needs no log. The view may be of an older state, for a digest always
/// means the same; the name of a function does not, so FCALL is never one. A new source must be kept by the log;
/// one whose SCRIPT FLUSH has not come here yet is run without being kept again.
pub fn is_query(view: &View<'_>, command: &Command, request: &[Bytes]) -> bool {
    let (Form { by, is_read_only }, steps) = (Form::of(command), view.steps());
    steps.allow(PLAN_STEPS_MAX);
    steps.spare_files();
    let kept = match by {
        By::Source => scripts::digest(&request[1], steps).and_then(|it| Script::find(view, &it)),
        By::Digest if !is_read_only => Script::find(view, &request[1]),
        By::Digest | By::Name => return is_read_only,
    };
    matches!(kept, Ok(Some(script)) if is_read_only || !script.access.may_write())
}

/// Whether a request of this family says of itself that it changes nothing but the scripts that are kept, as far as
/// that is found out at once.
pub fn changes_no_data(view: &View<'_>, command: &Command, request: &[Bytes]) -> bool {
    if !command.is_script() {
        return command.name == "script|load";
    }
    let Form { by, is_read_only } = Form::of(command);
    view.steps().allow(PLAN_STEPS_MAX);
    view.steps().spare_files();
    let access_of = |found: Result<Option<Script>>| Some(found.ok()??.access);
    let access = match by {
        By::Source => Access::of(&request[1]).ok(),
        By::Digest => access_of(Script::find(view, &request[1])),
        By::Name => access_of(libraries::find(view, &request[1])),
    };
    is_read_only || access.is_some_and(|it| matches!(it, Access::Declared(_)) && !it.may_write())
}

/// Answers a request for which [`is_query`] holds.
pub fn answer(view: &View<'_>, args: &mut Args<'_>, seed: u64) -> Result<Reply> {
    let eval = Eval::parse(args)?;
    let (script, _) = eval.find(view)?;
    eval.run(&script, Data::Committed { view, seed })
}
