//! CF.RESERVE, CF.ADD, CF.ADDNX, CF.INSERT, CF.INSERTNX and CF.DEL.

use std::ops::RangeInclusive;

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Txn, View};

use super::filter::{BUCKET_SIZES, EXPANSIONS, Filter, Header, ITERATIONS, not_found};
use crate::errors::refuse;
use crate::{Args, Parse, Result, Write};

/// CF.RESERVE key capacity [BUCKETSIZE size] [MAXITERATIONS count] [EXPANSION factor]
pub(super) struct Reserve {
    key: Bytes,
    header: Header,
}

impl Parse for Reserve {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        if !args.len().is_multiple_of(2) {
            return Err(ReplyError::arity(args.command().name));
        }
        let (key, capacity, mut header) = (args.bytes()?, capacity(args)?, Header::DEFAULT);
        while !args.is_empty() {
            if let Some(size) = option(args, "BUCKETSIZE", BUCKET_SIZES)? {
                header.bucket_size = size;
            } else if let Some(count) = option(args, "MAXITERATIONS", ITERATIONS)? {
                header.iterations = count;
            } else if let Some(factor) = option(args, "EXPANSION", EXPANSIONS)? {
                header.expansion = if factor == 0 { 0 } else { factor.next_power_of_two() };
            } else {
                return Err(ReplyError::Syntax);
            }
        }
        Ok(Self { key, header: header.with_capacity(capacity)? })
    }
}

impl Write for Reserve {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        if Filter::open(&txn.view(), &self.key)?.is_some() {
            return Err(refuse("ERR item exists").into());
        }
        let filter = Filter::create(&txn.view(), self.header)?;
        filter.save(txn, &self.key)?;
        Ok(Reply::OK)
    }
}

fn capacity(args: &mut Args<'_>) -> Result<u64, ReplyError> {
    args.number_or(refuse("Bad capacity"))
}

fn option(
    args: &mut Args<'_>,
    name: &str,
    range: RangeInclusive<u64>,
) -> Result<Option<u64>, ReplyError> {
    if !args.keyword(name) {
        return Ok(None);
    }
    let value = args.integer_or(refuse(format!("Couldn't parse {name}")))?.cast_unsigned();
    if !range.contains(&value) {
        let (min, max) = range.into_inner();
        return Err(refuse(format!("{name}: value must be in the range [{min}, {max}]")));
    }
    Ok(Some(value))
}

/// CF.ADD key item, and CF.ADDNX
pub(super) struct Add<const NX: bool> {
    key: Bytes,
    item: Bytes,
}

impl<const NX: bool> Parse for Add<NX> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, item: args.bytes()? })
    }
}

impl<const NX: bool> Write for Add<NX> {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let mut filter = open_or_create(&txn.view(), &self.key, Some(Header::DEFAULT))?;
        if NX && filter.contains(&txn.view(), &self.item)? {
            return Ok(Reply::Bool(false));
        }
        if !filter.insert(&txn.view(), &self.item)? {
            let grows = filter.header.expansion > 0;
            return Err(refuse(if grows {
                "Maximum expansions reached"
            } else {
                "Filter is full"
            })
            .into());
        }
        filter.save(txn, &self.key)?;
        Ok(Reply::Bool(true))
    }
}

/// CF.INSERT key [CAPACITY capacity] [NOCREATE] ITEMS item [item ...], and CF.INSERTNX
pub(super) struct Insert<const NX: bool> {
    key: Bytes,
    /// The filter to create if the key does not exist.
    header: Option<Header>,
    items: Vec<Bytes>,
}

impl<const NX: bool> Parse for Insert<NX> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, mut header, mut creates) = (args.bytes()?, Header::DEFAULT, true);
        while !args.is_empty() && !args.keyword("ITEMS") {
            if args.keyword("CAPACITY") {
                header = header.with_capacity(capacity(args)?)?;
            } else if args.keyword("NOCREATE") {
                creates = false;
            } else {
                return Err(refuse("Unknown argument received"));
            }
        }
        if args.is_empty() {
            return Err(ReplyError::arity(args.command().name));
        }
        Ok(Self { key, header: creates.then_some(header), items: args.rest().to_vec() })
    }
}

impl<const NX: bool> Write for Insert<NX> {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let mut filter = open_or_create(&txn.view(), &self.key, self.header)?;
        let replies = self.items.iter().map(|item| Self::insert(&txn.view(), &mut filter, item));
        let replies = replies.collect::<Result<Vec<_>>>()?;
        filter.save(txn, &self.key)?;
        Ok(Reply::Array(replies))
    }
}

impl<const NX: bool> Insert<NX> {
    /// CF.INSERTNX has three outcomes, so it returns integers in RESP3 too.
    fn insert(view: &View<'_>, filter: &mut Filter, item: &[u8]) -> Result<Reply> {
        if NX && filter.contains(view, item)? {
            return Ok(Reply::Integer(0));
        }
        Ok(match filter.insert(view, item)? {
            true if NX => Reply::Integer(1),
            true => Reply::Bool(true),
            false => Reply::Integer(-1),
        })
    }
}

fn open_or_create(view: &View<'_>, key: &[u8], header: Option<Header>) -> Result<Filter> {
    match Filter::open(view, key)? {
        Some(filter) => Ok(filter),
        None => Filter::create(view, header.ok_or_else(not_found)?),
    }
}

/// CF.DEL key item
pub(super) struct Del {
    key: Bytes,
    item: Bytes,
}

impl Parse for Del {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, item: args.bytes()? })
    }
}

impl Write for Del {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let mut filter =
            Filter::open(&txn.view(), &self.key)?.ok_or_else(|| refuse("Not found"))?;
        let is_deleted = filter.delete(&txn.view(), &self.item)?;
        filter.save(txn, &self.key)?;
        Ok(Reply::Bool(is_deleted))
    }
}
