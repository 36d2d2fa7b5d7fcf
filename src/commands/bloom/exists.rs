//! BF.EXISTS and BF.MEXISTS.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::View;

use super::filter::Filter;
use crate::{Args, Parse, Read, Result};

/// BF.EXISTS key item
pub(super) struct Exists {
    key: Bytes,
    item: Bytes,
}

impl Parse for Exists {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, item: args.bytes()? })
    }
}

impl Read for Exists {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        exists(view, Filter::open(view, &self.key)?.as_ref(), &self.item)
    }
}

/// BF.MEXISTS key item [item ...]
pub(super) struct MExists {
    key: Bytes,
    items: Vec<Bytes>,
}

impl Parse for MExists {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, items: args.rest().to_vec() })
    }
}

impl Read for MExists {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let filter = Filter::open(view, &self.key)?;
        let replies = self.items.iter().map(|item| exists(view, filter.as_ref(), item));
        replies.collect::<Result<_>>().map(Reply::Array)
    }
}

fn exists(view: &View<'_>, filter: Option<&Filter>, item: &[u8]) -> Result<Reply> {
    filter.map_or(Ok(false), |filter| filter.contains(view, item)).map(Reply::Bool)
}
