//! The steps of cross-shard transactions, including those that only scripts need.
//!
//! The latter are not in the command table, so neither clients nor scripts can name them.

use bincode::config::standard;
use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Message, Txn, View};

use super::Kind;
use super::libraries;
use super::scripts::Script;
use super::source::{Access, Digest};
use crate::errors::refuse;
use crate::{Args, Command, Result, table};

/// `TALUS.FINDSCRIPT <SCRIPT | FUNCTION> name known-digest`
const FIND: &str = "TALUS.FINDSCRIPT";
const FUNCTION: &str = "FUNCTION";
/// `TALUS.SCRIPTCALL command [arg ...]`
const CALL: &str = "TALUS.SCRIPTCALL";
const PUBLISH: &str = "PUBLISH";
const SPUBLISH: &str = "SPUBLISH";

/// Runs one step of a cross-shard transaction.
pub fn run_step(txn: &mut Txn<'_>, args: &[Bytes]) -> Result<Reply> {
    match args {
        [] => Ok(Reply::OK),
        [verb, channel, payload] if *verb == PUBLISH || *verb == SPUBLISH => {
            let (channel, payload) = (channel.clone(), payload.clone());
            txn.add_message(Message { sharded: *verb == SPUBLISH, channel, payload });
            txn.steps().check()?;
            Ok(Reply::Integer(0))
        }
        [verb, kind, name, known] if *verb == FIND => {
            let kind = if *kind == FUNCTION { Kind::Library } else { Kind::Script };
            let Some(script) = find(&txn.view(), kind, name)? else { return Ok(Reply::Null) };
            script.access.admit(txn.restrictions)?;
            let reply = describe(script, known);
            txn.steps().hold(reply.held_bytes() as u64)?;
            Ok(reply)
        }
        [verb, request @ ..] if *verb == CALL => {
            let command = table::resolve_at(txn.level(), request)?;
            crate::run_args(txn, &mut Args::from_script(command, request))
        }
        _ => crate::run(txn, args),
    }
}

/// The step for a call whose reply depends on its coming from a script: there, SORT always orders a set.
pub fn marked_call(command: &Command, request: &[Bytes]) -> Option<Vec<Bytes>> {
    let differs = matches!(command.name, "sort" | "sort_ro")
        && command.keys_of(request).count() == 1
        && request[2..].iter().any(|word| word.eq_ignore_ascii_case(b"BY"));
    differs.then(|| [Bytes::from(CALL)].into_iter().chain(request.iter().cloned()).collect())
}

pub(super) fn publish_step(Message { sharded, channel, payload }: Message) -> Vec<Bytes> {
    vec![Bytes::from(if sharded { SPUBLISH } else { PUBLISH }), channel, payload]
}

/// A script by its digest, or a function by its name.
pub(super) fn find(view: &View<'_>, kind: Kind, name: &[u8]) -> Result<Option<Script>> {
    match kind {
        Kind::Script => Script::find(view, name),
        Kind::Library => libraries::find(view, name),
    }
}

/// The step that [finds](find) a script. Its reply omits the bytecode if the `known` copy is current.
pub(super) fn find_step(kind: Kind, name: Bytes, known: Option<&Script>) -> Vec<Bytes> {
    let kind = if kind == Kind::Library { FUNCTION } else { "SCRIPT" };
    let known = known.map_or_else(Bytes::new, |it| Bytes::copy_from_slice(&it.digest));
    vec![FIND.into(), kind.into(), name, known]
}

fn describe(Script { digest, access, bytecode }: Script, known: &[u8]) -> Reply {
    let mut bytes =
        bincode::encode_to_vec((digest, access), standard()).expect("a vector accepts any record");
    if digest[..] != *known {
        bytes.extend_from_slice(&bytecode);
    }
    Reply::bulk(bytes)
}

/// Decodes the reply to [`find_step`].
pub(super) fn found(reply: Reply, known: Option<Script>) -> Result<Option<Script>, ReplyError> {
    let bytes = match reply {
        Reply::Bulk(bytes) => bytes,
        Reply::Error(error) => return Err(error),
        _ => return Ok(None),
    };
    let ((digest, access), length): ((Digest, Access), usize) =
        bincode::decode_from_slice(&bytes, standard())
            .map_err(|_| refuse("ERR a shard sent an unreadable script"))?;
    let bytecode = match known {
        Some(known) if known.digest == digest => known.bytecode,
        _ => bytes.slice(length..),
    };
    Ok(Some(Script { digest, access, bytecode }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn script(version: u8) -> Script {
        let access = Access { flags: Some(version), only_reads: false };
        Script { digest: [version; 40], access, bytecode: vec![version; 1000].into() }
    }

    #[test]
    fn bytecode_is_sent_unless_the_coordinator_has_the_current_version() {
        for (known, is_sent) in [(None, true), (Some(script(1)), true), (Some(script(2)), false)] {
            let step = find_step(Kind::Library, "f".into(), known.as_ref());
            let reply = describe(script(2), &step[3]);
            assert!(matches!(&reply, Reply::Bulk(bytes) if (bytes.len() > 1000) == is_sent));
            let received = found(reply, known).expect("is valid").expect("exists");
            assert_eq!(received.access, script(2).access);
            assert_eq!(received.bytecode, script(2).bytecode);
        }
    }
}
