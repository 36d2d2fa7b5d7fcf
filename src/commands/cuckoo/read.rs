//! CF.EXISTS, CF.MEXISTS, CF.COUNT and CF.INFO.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::View;

use super::filter::{Filter, not_found};
use crate::sketches::info_fields;
use crate::{Args, Parse, Read, Result};

/// CF.EXISTS key item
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

/// CF.MEXISTS key item [item ...]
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

/// CF.COUNT key item
pub(super) struct Count {
    key: Bytes,
    item: Bytes,
}

impl Parse for Count {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, item: args.bytes()? })
    }
}

impl Read for Count {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let filter = Filter::open(view, &self.key)?;
        filter.map_or(Ok(0), |filter| filter.count(view, &self.item)).map(Reply::count)
    }
}

/// CF.INFO key
pub(super) struct Info {
    key: Bytes,
}

impl Parse for Info {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()? })
    }
}

impl Read for Info {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let header = Filter::open(view, &self.key)?.ok_or_else(not_found)?.header;
        Ok(Reply::Map(info_fields([
            ("Size", header.size()),
            ("Number of buckets", header.buckets),
            ("Number of filters", header.sub_filters),
            ("Number of items inserted", header.items),
            ("Number of items deleted", header.deleted),
            ("Bucket size", header.bucket_size),
            ("Expansion rate", header.expansion),
            ("Max iterations", header.iterations),
        ])))
    }
}
