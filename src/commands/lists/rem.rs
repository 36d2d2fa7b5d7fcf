//! LREM.

use std::num::NonZeroU64;

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::Txn;

use super::end::End;
use super::pos::Search;
use crate::{Args, Parse, Result, Write};

/// LREM key count element
pub(super) struct LRem {
    key: Bytes,
    /// Up to so many from the left, or from the right when negative; all when 0.
    count: i64,
    element: Bytes,
}

impl Parse for LRem {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, count) = (args.bytes()?, args.integer_with_opposite()?);
        Ok(Self { key, count, element: args.bytes()? })
    }
}

impl Write for LRem {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let mut list = txn.list(&self.key)?;
        let search = Search {
            from: End::new(self.count >= 0),
            found_max: NonZeroU64::new(self.count.unsigned_abs()),
            ..Search::first(&self.element)
        };
        let mut found = search.run(&list.read())?;
        found.sort_unstable();
        list.remove_indexes(&found)?;
        Ok(Reply::count(found.len()))
    }
}
