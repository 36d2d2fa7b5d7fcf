//! EVAL, EVALSHA, FCALL, and their forms that only read.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Txn, View};

use super::compiled::{self, Kind};
use super::host::{Data, ScriptHost};
use super::scripts::Script;
use super::source::{Access, Digest};
use super::{Control, libraries};
use crate::errors::refuse;
use crate::{Args, COMPATIBILITY_LEVEL, Command, Parse, Result, Write};

/// EVAL script numkeys [key [key ...]] [arg [arg ...]], and the same with a digest or the name of a function.
pub(super) struct Eval {
    pub form: Form,
    pub script: Bytes,
    /// Keys, then other arguments.
    words: Vec<Bytes>,
    keys: usize,
}

/// What the name of the command says.
#[derive(Clone, Copy)]
pub struct Form {
    pub by: By,
    pub is_read_only: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum By {
    Source,
    Digest,
    Name,
}

impl By {
    /// The error for an unknown digest or name.
    pub fn missing(self) -> ReplyError {
        if self == Self::Name { refuse("ERR Function not found") } else { ReplyError::NoScript }
    }
}

impl Form {
    pub fn of(command: &Command) -> Self {
        let read_only = command.name.strip_suffix("_ro");
        let by = match read_only.unwrap_or(command.name) {
            "eval" => By::Source,
            "evalsha" => By::Digest,
            _ => By::Name,
        };
        Self { by, is_read_only: read_only.is_some() }
    }

    pub fn may_write(self, access: Access) -> bool {
        !self.is_read_only && access.may_write()
    }
}

impl Kind {
    /// What a row runs for which [`Command::is_script`] holds.
    pub fn of(command: &Command) -> Self {
        if Form::of(command).by == By::Name { Self::Library } else { Self::Script }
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
            script.keep_evaluated(txn, &self.script)?;
        }
        let of_entry = txn.restrictions;
        txn.restrictions = script.access.admit(of_entry)?;
        let reply = self.run(&script, Data::Log(txn));
        txn.restrictions = of_entry;
        reply
    }
}

impl Eval {
    /// The script, and whether it is kept.
    fn find(&self, view: &View<'_>) -> Result<(Script, bool)> {
        let kept = match self.form.by {
            By::Source => return Script::of(view, &self.script),
            By::Digest => Script::find(view, &self.script)?,
            By::Name => libraries::find(view, &self.script)?,
        };
        if kept.is_none()
            && self.form.by == By::Digest
            && self.script.len() == size_of::<Digest>()
            && view.is_split()
            && view.level() >= COMPATIBILITY_LEVEL
        {
            // Another shard may have it. The request becomes a transaction, whose coordinator searches them.
            view.steps().note_foreign();
        }
        Ok((kept.ok_or_else(|| self.form.by.missing())?, true))
    }

    pub fn run<'a>(&'a self, script: &Script, data: Data<'a, '_>) -> Result<Reply> {
        if self.form.is_read_only && script.access.declares_writes() == Some(true) {
            return Err(
                refuse("ERR Can not execute a script with write flag using *_ro command.").into()
            );
        }
        let code = compiled::load(script, data.steps())?;
        let (keys, args) = self.words.split_at(self.keys);
        ScriptHost::run(data, self.form.may_write(script.access), keys, |host| match self.form.by {
            By::Name => {
                lua::call_function(host, &code, lua::Call { name: &self.script, keys, args })
            }
            _ => lua::eval(host, &code, lua::Call { name: &script.digest, keys, args }),
        })
    }
}

/// Answers a request for which [`super::is_query`] has held. If it needs the log after all, a view that may be cut
/// short is: see [`super::log_need`].
pub fn answer(
    view: &View<'_>,
    args: &mut Args<'_>,
    seed: u64,
    control: Option<&Control>,
) -> Result<Reply> {
    let eval = Eval::parse(args)?;
    let (script, is_kept) = eval.find(view)?;
    let writes = eval.form.may_write(script.access);
    if writes || !is_kept {
        view.steps().spend_here(u64::MAX)?;
    }
    if writes {
        return Err(refuse("TRYAGAIN the function was just replaced, and was not called").into());
    }
    eval.run(&script, Data::Committed { view, seed, control })
}
