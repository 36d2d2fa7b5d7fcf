//! TDIGEST.CREATE, TDIGEST.RESET, TDIGEST.ADD and TDIGEST.MERGE.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Txn, View};

use super::digest::{COMPRESSION_MAX, Digest, Header, error, store};
use super::distribution::Centroid;
use super::read::floats;
use crate::{Args, Parse, Result, Write};

const DEFAULT_COMPRESSION: u64 = 100;

/// TDIGEST.CREATE key [COMPRESSION compression]
pub(super) struct Create {
    key: Bytes,
    compression: u64,
}

impl Parse for Create {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let key = args.bytes()?;
        match args.len() {
            0 => Ok(Self { key, compression: DEFAULT_COMPRESSION }),
            2 => Ok(Self { key, compression: compression_option(args)? }),
            _ => Err(ReplyError::arity(args.command().name)),
        }
    }
}

impl Write for Create {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        if Digest::find(&txn.view(), &self.key)?.is_some() {
            return Err(error("key already exists").into());
        }
        store(txn, &self.key, Header::empty(self.compression), Vec::new())?;
        Ok(Reply::OK)
    }
}

fn compression_option(args: &mut Args<'_>) -> Result<u64, ReplyError> {
    if !args.keyword("COMPRESSION") {
        return Err(error("wrong keyword"));
    }
    match positive(args, "compression parameter")? {
        compression @ ..=COMPRESSION_MAX => Ok(compression),
        _ => Err(error(&format!("compression parameter must be at most {COMPRESSION_MAX}"))),
    }
}

fn positive(args: &mut Args<'_>, name: &str) -> Result<u64, ReplyError> {
    match args.integer() {
        Ok(value @ 1..) => Ok(value.cast_unsigned()),
        Ok(_) => Err(error(&format!("{name} needs to be a positive integer"))),
        Err(_) => Err(error(&format!("error parsing {name}"))),
    }
}

/// TDIGEST.RESET key
pub(super) struct Reset {
    key: Bytes,
}

impl Parse for Reset {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()? })
    }
}

impl Write for Reset {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let compression = Digest::open(&txn.view(), &self.key)?.header.compression;
        store(txn, &self.key, Header::empty(compression), Vec::new())?;
        Ok(Reply::OK)
    }
}

/// TDIGEST.ADD key value [value ...]
pub(super) struct Add {
    key: Bytes,
    values: Vec<f64>,
}

impl Parse for Add {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, values) = (args.bytes()?, floats(args, "val parameter")?);
        if !values.iter().all(|value| value.is_finite()) {
            return Err(error("val parameter needs to be a finite number"));
        }
        Ok(Self { key, values })
    }
}

impl Write for Add {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let digest = Digest::open(&txn.view(), &self.key)?;
        digest.add(txn, &self.key, &self.values)?;
        Ok(Reply::OK)
    }
}

/// TDIGEST.MERGE destination numkeys source [source ...] [COMPRESSION compression] [OVERRIDE]
pub(super) struct Merge {
    destination: Bytes,
    sources: Vec<Bytes>,
    compression: Option<u64>,
    overrides: bool,
}

impl Parse for Merge {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (destination, count) = (args.bytes()?, positive(args, "numkeys")? as usize);
        let sources = args.take(count).map_err(|_| ReplyError::arity(args.command().name))?;
        let mut merge = Self { destination, sources, compression: None, overrides: false };
        while !args.is_empty() {
            if args.keyword("OVERRIDE") {
                merge.overrides = true;
            } else {
                merge.compression = Some(compression_option(args)?);
            }
        }
        Ok(merge)
    }
}

impl Write for Merge {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let (header, centroids) = self.gather(&txn.view())?;
        store(txn, &self.destination, header, centroids)?;
        Ok(Reply::OK)
    }
}

impl Merge {
    fn gather(&self, view: &View<'_>) -> Result<(Header, Vec<Centroid>)> {
        let kept = Digest::find(view, &self.destination)?.filter(|_| !self.overrides);
        let (mut header, mut centroids) = match &kept {
            Some(digest) => (digest.header, digest.centroids(view)?),
            None => (Header::default(), Vec::new()),
        };
        for key in &self.sources {
            let source = Digest::open(view, key)?;
            header.include(source.header.count, source.header.min, source.header.max)?;
            if kept.is_none() {
                header.compression = header.compression.max(source.header.compression);
            }
            centroids.extend(source.centroids(view)?);
        }
        header.compression = self.compression.unwrap_or(header.compression);
        Ok((header, centroids))
    }
}
