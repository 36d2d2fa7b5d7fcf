//! EXISTS, TOUCH, TYPE, DBSIZE, and the version that WATCH notes.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::View;

use crate::{Args, Parse, Read, Result};

/// EXISTS key [key ...]
pub(super) type Exists = Count<false>;
/// TOUCH key [key ...]
pub(super) type Touch = Count<true>;

/// Counts which of some keys exist.
pub(super) struct Count<const IS_USE: bool> {
    keys: Vec<Bytes>,
}

impl<const IS_USE: bool> Parse for Count<IS_USE> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { keys: args.rest().to_vec() })
    }
}

impl<const IS_USE: bool> Read for Count<IS_USE> {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let mut existing = 0;
        for key in &self.keys {
            existing += i64::from(if IS_USE { view.note_use(key)? } else { view.exists(key)? });
        }
        Ok(Reply::Integer(existing))
    }
}

/// TALUS.VERSION key
pub(super) struct Version {
    key: Bytes,
}

impl Parse for Version {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()? })
    }
}

impl Read for Version {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        Ok(Reply::Integer(view.version(&self.key)?.cast_signed()))
    }
}

/// TYPE key
pub(super) struct Type {
    key: Bytes,
}

impl Parse for Type {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()? })
    }
}

impl Read for Type {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let header = view.header(&self.key)?;
        Ok(Reply::simple(header.map_or("none", |header| header.kind.name())))
    }
}

/// DBSIZE
pub(super) struct DbSize;

impl Parse for DbSize {
    fn parse(_: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self)
    }
}

impl Read for DbSize {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        Ok(Reply::count(view.own_key_count()?))
    }
}
