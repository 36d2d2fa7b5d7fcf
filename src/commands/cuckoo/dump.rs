//! CF.SCANDUMP and CF.LOADCHUNK, and a filter in DUMP and RESTORE.
//!
//! The header comes with iterator 1. The iterator of any other chunk is the offset at which it ends in the blob.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Kind, Steps, Txn, View};

use super::filter::{Filter, HEADER_BYTES, Header, invalid_header, not_found};
use crate::errors::refuse;
use crate::modules::{Dumped, ModuleType};
use crate::{Args, Parse, Read, Result, Write, sketches};

/// Bounds the log entry that loads a chunk.
const CHUNK_BYTES_MAX: u64 = 1 << 20;

pub const TYPE: ModuleType = ModuleType {
    kind: Kind::Cuckoo,
    version: 0,
    dump: |view, key| sketches::dump(view, key, Kind::Cuckoo),
    restore,
};

fn restore(parts: &[Dumped], _: &Steps) -> Option<Bytes> {
    let blob = sketches::dumped_blob(parts)?;
    let header = Header::decode(blob.get(..HEADER_BYTES as usize)?)?;
    (header.size() == blob.len() as u64).then(|| blob.clone())
}

/// CF.SCANDUMP key iterator
pub(super) struct ScanDump {
    key: Bytes,
    iterator: u64,
}

impl Parse for ScanDump {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, iterator: args.number_or(invalid_position())? })
    }
}

impl Read for ScanDump {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let Filter { header, blob } = Filter::open(view, &self.key)?.ok_or_else(not_found)?;
        let start = self.iterator.max(HEADER_BYTES);
        let end = blob.size().min(start + CHUNK_BYTES_MAX);
        let (next, data) = match self.iterator {
            0 => (1, Reply::bulk(header.encode())),
            _ if start < end => (end, Reply::bulk(blob.read(view, start..end)?)),
            _ => (0, Reply::Null),
        };
        Ok(Reply::Array(vec![Reply::count(next), data]))
    }
}

/// CF.LOADCHUNK key iterator data
pub(super) struct LoadChunk {
    key: Bytes,
    chunk: Chunk,
}

enum Chunk {
    Header(Header),
    Buckets { start: u64, data: Bytes },
}

impl Parse for LoadChunk {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, iterator) = (args.bytes()?, args.number_or::<u64>(invalid_position())?);
        let data = args.bytes()?;
        let chunk = if iterator == 1 {
            Chunk::Header(Header::decode(&data).ok_or_else(invalid_header)?)
        } else {
            let start = iterator.checked_sub(data.len() as u64).filter(|it| *it >= HEADER_BYTES);
            Chunk::Buckets { start: start.ok_or_else(invalid_position)?, data }
        };
        Ok(Self { key, chunk })
    }
}

impl Write for LoadChunk {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let existing = Filter::open(&txn.view(), &self.key)?;
        let filter = match &self.chunk {
            Chunk::Header(_) if existing.is_some() => return Err(refuse("ERR item exists").into()),
            Chunk::Header(header) => Filter::create(&txn.view(), *header)?,
            Chunk::Buckets { start, data } => {
                let mut filter = existing.ok_or_else(not_found)?;
                if *start + data.len() as u64 > filter.blob.size() {
                    return Err(invalid_position().into());
                }
                filter.blob.write(&txn.view(), *start, data)?;
                filter
            }
        };
        filter.save(txn, &self.key)?;
        Ok(Reply::OK)
    }
}

fn invalid_position() -> ReplyError {
    refuse("Invalid position")
}
