//! TOPK.QUERY, TOPK.COUNT, TOPK.LIST and TOPK.INFO.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::View;

use super::sketch::{Header, Sketch};
use crate::sketches::info_fields;
use crate::{Args, Parse, Read, Result};

/// TOPK.QUERY key item [item ...]
pub(super) struct Query {
    key: Bytes,
    items: Vec<Bytes>,
}

impl Parse for Query {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, items: args.rest().to_vec() })
    }
}

impl Read for Query {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let mut sketch = Sketch::open(view, &self.key)?;
        let replies = self.items.iter().map(|item| sketch.is_ranked(view, item).map(Reply::Bool));
        replies.collect::<Result<_>>().map(Reply::Array)
    }
}

/// TOPK.COUNT key item [item ...]
pub(super) struct Count {
    key: Bytes,
    items: Vec<Bytes>,
}

impl Parse for Count {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, items: args.rest().to_vec() })
    }
}

impl Read for Count {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let sketch = Sketch::open(view, &self.key)?;
        let replies = self.items.iter().map(|item| sketch.estimate(view, item).map(Reply::count));
        replies.collect::<Result<_>>().map(Reply::Array)
    }
}

/// TOPK.LIST key [WITHCOUNT]
pub(super) struct List {
    key: Bytes,
    with_counts: bool,
}

impl Parse for List {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let list = Self { key: args.bytes()?, with_counts: args.keyword("WITHCOUNT") };
        args.finish().map(|()| list)
    }
}

impl Read for List {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let (mut sketch, mut replies) = (Sketch::open(view, &self.key)?, Vec::new());
        for (item, count) in sketch.ranking(view).list()? {
            replies.push(Reply::Bulk(item));
            replies.extend(self.with_counts.then(|| Reply::count(count)));
        }
        Ok(Reply::Array(replies))
    }
}

/// TOPK.INFO key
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
        let Header { k, width, depth, decay, .. } = Sketch::open(view, &self.key)?.header;
        let mut fields = info_fields([("k", k), ("width", width), ("depth", depth)]);
        fields.push((Reply::simple("decay"), Reply::Double(decay)));
        Ok(Reply::Map(fields))
    }
}
