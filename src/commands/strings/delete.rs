//! DELEX, DELIFEQ: compare and delete.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Kind, Txn};

use super::compare::{Comparison, Operator};
use crate::errors::refuse;
use crate::{Args, Parse, Result, Write};

const INVALID_CONDITION: &str = "ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE";
const NOT_A_STRING: &str = "ERR Key should be of string type if conditions are specified";

/// DELEX key [IFEQ value | IFNE value | IFDEQ digest | IFDNE digest]
pub(super) struct DelEx {
    key: Bytes,
    /// Redis reports an invalid condition only if the key holds a string.
    comparison: Option<Result<Comparison, ReplyError>>,
}

impl Parse for DelEx {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let key = args.bytes()?;
        let invalid = || refuse(INVALID_CONDITION);
        let comparison = match args.len() {
            0 => None,
            2 => Some(args.rest_by(|args| Comparison::read(args).ok_or_else(invalid))),
            _ => return Err(ReplyError::arity(args.command().name)),
        };
        Ok(Self { key, comparison })
    }
}

impl Write for DelEx {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let Some(comparison) = &self.comparison else {
            return Ok(Reply::Integer(txn.delete(&self.key)?.into()));
        };
        match txn.header(&self.key)?.map(|header| header.kind) {
            None => Ok(Reply::Integer(0)),
            Some(Kind::String) => {
                delete_if(txn, &self.key, comparison.as_ref().map_err(Clone::clone)?)
            }
            Some(_) => Err(refuse(NOT_A_STRING).into()),
        }
    }
}

/// DELIFEQ key value
pub(super) struct DelIfEq {
    key: Bytes,
    comparison: Comparison,
}

impl Parse for DelIfEq {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, operand) = (args.bytes()?, args.bytes()?);
        Ok(Self { key, comparison: Comparison { operator: Operator::Equal, operand } })
    }
}

impl Write for DelIfEq {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        delete_if(txn, &self.key, &self.comparison)
    }
}

fn delete_if(txn: &mut Txn<'_>, key: &[u8], comparison: &Comparison) -> Result<Reply> {
    let holds = comparison.holds(&txn.view(), key)?;
    Ok(Reply::Integer((holds && txn.delete(key)?).into()))
}
