//! SCRIPT.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Txn, View};

use super::scripts::{self, Script};
use crate::errors::refuse;
use crate::{Args, Local, Parse, Read, Result, Write};

/// SCRIPT LOAD script
pub(super) struct Load(Bytes);

impl Parse for Load {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        args.bytes().map(Self)
    }
}

impl Write for Load {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let (script, is_kept) = Script::of(&txn.view(), &self.0)?;
        script.keep_loaded(txn, &self.0, is_kept)?;
        Ok(Reply::bulk(script.digest.to_vec()))
    }
}

/// TALUS.KEEPSCRIPT script
pub(super) struct Keep(Bytes);

impl Parse for Keep {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        args.bytes().map(Self)
    }
}

impl Write for Keep {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let (script, is_kept) = Script::of(&txn.view(), &self.0)?;
        if !is_kept {
            script.keep_evaluated(txn, &self.0)?;
        }
        Ok(Reply::OK)
    }
}

/// SCRIPT EXISTS sha1 [sha1 ...]
pub(super) struct Exists(Vec<Bytes>);

impl Parse for Exists {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self(args.rest().to_vec()))
    }
}

impl Read for Exists {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let exists = |digest: &Bytes| Ok(Reply::count(Script::find(view, digest)?.is_some()));
        self.0.iter().map(exists).collect::<Result<_>>().map(Reply::Array)
    }
}

/// SCRIPT SHOW sha1
pub(super) struct Show(Bytes);

impl Parse for Show {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        args.bytes().map(Self)
    }
}

impl Read for Show {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        match scripts::find_source(view, &self.0)? {
            Some(source) => Ok(Reply::Bulk(source)),
            // EVAL caches a script in one shard only, so the merge of all replies decides.
            None if view.is_split() => Ok(Reply::Null),
            None => Err(no_source().into()),
        }
    }
}

/// The error of SCRIPT SHOW for an unknown digest.
pub(crate) fn no_source() -> ReplyError {
    refuse("NOSCRIPT No matching script.")
}

/// SCRIPT FLUSH [ASYNC | SYNC]
pub(super) struct Flush;

impl Parse for Flush {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        args.either("ASYNC", "SYNC");
        args.finish().map_err(|_| refuse("ERR SCRIPT FLUSH only support SYNC|ASYNC option"))?;
        Ok(Self)
    }
}

impl Write for Flush {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        scripts::flush(txn).map(|()| Reply::OK)
    }
}

/// SCRIPT DEBUG <YES | SYNC | NO>
pub(super) struct Debug;

impl Parse for Debug {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        match args.either("YES", "SYNC") {
            Some(_) => Err(refuse("ERR there is no debugger: a script cannot wait for its client")),
            None if args.keyword("NO") => Ok(Self),
            None => Err(refuse("ERR Use SCRIPT DEBUG YES/SYNC/NO")),
        }
    }
}

impl Local for Debug {
    fn answer(&self) -> Result<Reply, ReplyError> {
        Ok(Reply::OK)
    }
}
