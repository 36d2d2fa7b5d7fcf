//! TALUS.LIMITS: what CONFIG SET asks for where all replicas must agree.

use bytes::Bytes;
use resp::{Reply, ReplyError, number};
use storage::{Limit, Txn};

use crate::{Args, Parse, Result, Write};

/// TALUS.LIMITS parameter value [parameter value ...]
pub(super) struct Limits(Vec<(Limit, i64)>);

impl Parse for Limits {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (pairs, rest) = args.rest().as_chunks::<2>();
        if !rest.is_empty() {
            return Err(ReplyError::Syntax);
        }
        pairs.iter().map(|[name, value]| read(name, value)).collect::<Result<_, _>>().map(Self)
    }
}

/// A limit and its new value, or what Redis says of such a setting.
fn read(name: &Bytes, value: &[u8]) -> Result<(Limit, i64), ReplyError> {
    let name = String::from_utf8_lossy(name).into_owned();
    let Some(limit) = Limit::named(&name) else {
        return Err(ReplyError::ConfigRefused { name, reason: "it is no limit".into() });
    };
    let range = limit.range();
    let reason = match number::parse_i64(value) {
        Some(value) if range.contains(&value) => return Ok((limit, value)),
        Some(_) => {
            format!("argument must be between {} and {} inclusive", range.start(), range.end())
        }
        None => "argument couldn't be parsed into an integer".into(),
    };
    Err(ReplyError::ConfigRefused { name, reason })
}

impl Write for Limits {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        self.0.iter().for_each(|(limit, value)| txn.set_limit(*limit, *value));
        Ok(Reply::OK)
    }
}
