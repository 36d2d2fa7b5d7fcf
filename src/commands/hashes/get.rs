//! HGET, HMGET, HEXISTS, HSTRLEN: fields by their names.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::View;

use crate::elements::look_up_each;
use crate::{Args, Parse, Read, Result};

/// Key and field, as several commands take them.
struct Field {
    key: Bytes,
    field: Bytes,
}

impl Field {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, field: args.bytes()? })
    }

    fn value(&self, view: &View<'_>) -> Result<Option<Bytes>> {
        Ok(view.hash(&self.key)?.get(&self.field)?)
    }
}

/// HGET key field
pub(super) struct HGet(Field);

impl Parse for HGet {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Field::parse(args).map(Self)
    }
}

impl Read for HGet {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        Ok(Reply::bulk_or_null(self.0.value(view)?))
    }
}

/// HEXISTS key field
pub(super) struct HExists(Field);

impl Parse for HExists {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Field::parse(args).map(Self)
    }
}

impl Read for HExists {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        Ok(Reply::Integer(self.0.value(view)?.is_some().into()))
    }
}

/// HSTRLEN key field
pub(super) struct HStrLen(Field);

impl Parse for HStrLen {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Field::parse(args).map(Self)
    }
}

impl Read for HStrLen {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        Ok(Reply::count(self.0.value(view)?.map_or(0, |value| value.len())))
    }
}

/// HMGET key field [field ...]
pub(super) struct HMGet {
    key: Bytes,
    fields: Vec<Bytes>,
}

impl Parse for HMGet {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, fields: args.rest().to_vec() })
    }
}

impl Read for HMGet {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let hash = view.hash(&self.key)?;
        look_up_each(view, &self.fields, |field| Ok(Reply::bulk_or_null(hash.get(field)?)))
    }
}
