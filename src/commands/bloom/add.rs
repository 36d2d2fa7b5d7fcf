//! BF.ADD, BF.MADD and BF.INSERT.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::Txn;

use super::filter::{Filter, not_found};
use super::layers::Settings;
use super::reserve::{capacity, error_rate, scaling};
use crate::errors::refuse;
use crate::{Args, Error, Parse, Result, Write};

/// BF.ADD key item
pub(super) struct Add {
    key: Bytes,
    item: Bytes,
}

impl Parse for Add {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, item: args.bytes()? })
    }
}

impl Write for Add {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let mut filter = open_or_create(txn, &self.key, Some(Settings::default()))?;
        let is_new = filter.add(&txn.view(), &self.item)?;
        filter.save(txn, &self.key)?;
        Ok(Reply::Bool(is_new))
    }
}

/// BF.MADD key item [item ...]
pub(super) struct MAdd(Insert);

impl Parse for MAdd {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, settings) = (args.bytes()?, Some(Settings::default()));
        Ok(Self(Insert { key, settings, items: args.rest().to_vec() }))
    }
}

impl Write for MAdd {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        self.0.apply(txn)
    }
}

/// BF.INSERT key [CAPACITY capacity] [ERROR rate] [EXPANSION expansion] [NOCREATE] [NONSCALING] ITEMS item [item ...]
pub(super) struct Insert {
    key: Bytes,
    /// Without them, no filter is created.
    settings: Option<Settings>,
    items: Vec<Bytes>,
}

impl Parse for Insert {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, mut settings, mut creates) = (args.bytes()?, Settings::default(), true);
        while !args.is_empty() && !args.keyword("ITEMS") {
            if args.keyword("CAPACITY") {
                settings.capacity = capacity(args)?;
            } else if args.keyword("ERROR") {
                settings.error_rate = error_rate(args)?;
            } else if args.keyword("NOCREATE") {
                creates = false;
            } else if !scaling(args, &mut settings)? {
                return Err(refuse("Unknown argument received"));
            }
        }
        if args.is_empty() {
            return Err(ReplyError::arity(args.command().name));
        }
        Ok(Self { key, settings: creates.then_some(settings), items: args.rest().to_vec() })
    }
}

impl Write for Insert {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let mut filter = open_or_create(txn, &self.key, self.settings)?;
        let mut replies = Vec::new();
        for item in &self.items {
            match filter.add(&txn.view(), item) {
                // The items before one that finds no room stay.
                Err(Error::Reply(full)) => {
                    replies.push(full.into());
                    break;
                }
                is_new => replies.push(Reply::Bool(is_new?)),
            }
        }
        filter.save(txn, &self.key)?;
        Ok(Reply::Array(replies))
    }
}

fn open_or_create(txn: &Txn<'_>, key: &[u8], settings: Option<Settings>) -> Result<Filter> {
    match Filter::open(&txn.view(), key)? {
        Some(filter) => Ok(filter),
        None => Ok(Filter::create(settings.ok_or_else(not_found)?)?),
    }
}
