//! BF.SCANDUMP and BF.LOADCHUNK, and a filter in DUMP and RESTORE.
//!
//! The first chunk is the description. The iterator that comes with a chunk is one more than the bytes of bits up
//! to its end.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Kind, Steps, Txn, View};

use super::filter::{Filter, bad_data, not_found};
use super::layers::{Layer, Layers};
use crate::errors::refuse;
use crate::modules::Dumped::{self, Buffer, Double, Unsigned};
use crate::modules::ModuleType;
use crate::{Args, Parse, Read, Result, Write};

/// Whoever loads a chunk puts it into the log, where others wait for it.
const CHUNK_BYTES_MAX: u64 = 1 << 20;

pub const TYPE: ModuleType = ModuleType { kind: Kind::Bloom, version: 4, dump, restore };

/// BF.SCANDUMP key iterator
pub(super) struct ScanDump {
    key: Bytes,
    iterator: u64,
}

impl Parse for ScanDump {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, iterator: iterator(args)? })
    }
}

impl Read for ScanDump {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let Filter { layers, blob, .. } = Filter::open(view, &self.key)?.ok_or_else(not_found)?;
        let chunk = |next: u64, data| Ok(Reply::Array(vec![Reply::count(next), Reply::bulk(data)]));
        let Some(start) = self.iterator.checked_sub(1) else { return chunk(1, layers.encode()) };
        let Some(end) = end_of_layer(&layers, start) else { return chunk(0, Vec::new()) };
        let end = end.min(start + CHUNK_BYTES_MAX);
        chunk(end + 1, blob.read(view, start..end)?)
    }
}

/// BF.LOADCHUNK key iterator data
pub(super) struct LoadChunk {
    key: Bytes,
    iterator: u64,
    data: Bytes,
}

impl Parse for LoadChunk {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, iterator: iterator(args)?, data: args.bytes()? })
    }
}

impl Write for LoadChunk {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let filter = match Filter::open(&txn.view(), &self.key)? {
            Some(mut filter) => {
                filter.blob.write(&txn.view(), self.offset(&filter.layers)?, &self.data)?;
                filter
            }
            None if self.iterator != 1 => return Err(not_found().into()),
            None => Filter::empty(Layers::decode(&self.data).ok_or_else(bad_data)?),
        };
        filter.save(txn, &self.key)?;
        Ok(Reply::OK)
    }
}

impl LoadChunk {
    fn offset(&self, layers: &Layers) -> Result<u64, ReplyError> {
        let len = self.data.len() as u64;
        let start = self.iterator.checked_sub(len + 1).ok_or_else(bad_data)?;
        match end_of_layer(layers, start) {
            Some(end) if start + len <= end => Ok(start),
            Some(_) => Err(refuse("ERR invalid chunk - Too big for current filter")),
            None => Err(refuse("ERR invalid offset - no link found")),
        }
    }
}

fn iterator(args: &mut Args<'_>) -> Result<u64, ReplyError> {
    args.number_or(refuse("ERR Second argument must be numeric"))
}

/// Where the layer ends that has this byte.
fn end_of_layer(layers: &Layers, byte: u64) -> Option<u64> {
    layers.with_offsets().map(|(offset, layer)| offset + layer.bytes).find(|end| byte < *end)
}

fn dump(view: &View<'_>, key: &[u8]) -> Result<Vec<Dumped>> {
    let Filter { layers, blob, .. } = Filter::open(view, key)?.ok_or_else(not_found)?;
    let count = layers.all.len() as u64;
    let head = [layers.items(), count, layers.options.into(), layers.expansion.into()];
    let mut parts = Vec::from(head.map(Unsigned));
    for (offset, layer) in layers.with_offsets() {
        parts.extend([
            Unsigned(layer.capacity),
            Double(layer.error_rate),
            Unsigned(layer.hashes.into()),
            Double(layer.bits_per_item),
            Unsigned(layer.bits()),
            Unsigned(0),
            Buffer(blob.read(view, offset..offset + layer.bytes)?.into()),
            Unsigned(layer.items),
        ]);
    }
    Ok(parts)
}

fn restore(parts: &[Dumped], steps: &Steps) -> Option<Bytes> {
    let [Unsigned(items), Unsigned(count), Unsigned(options), Unsigned(expansion), ref rest @ ..] =
        *parts
    else {
        return None;
    };
    let (all, mut pieces): (Vec<_>, Vec<_>) = rest.chunks(8).map(layer).collect::<Option<_>>()?;
    let (options, expansion) = (options.try_into().ok()?, expansion.try_into().ok()?);
    let layers = Layers { all, options, expansion };
    if !layers.is_sound() || (layers.items(), layers.all.len() as u64) != (items, count) {
        return None;
    }
    steps.hold(layers.bytes()).ok()?;
    pieces.push(layers.trailer().into());
    Some(pieces.concat().into())
}

/// A layer as it was dumped, and its bits.
fn layer(parts: &[Dumped]) -> Option<(Layer, Bytes)> {
    let [
        Unsigned(capacity),
        Double(error_rate),
        Unsigned(hashes),
        Double(bits_per_item),
        Unsigned(bits),
        Unsigned(0),
        Buffer(ref data),
        Unsigned(items),
    ] = *parts
    else {
        return None;
    };
    let (bytes, hashes) = (data.len() as u64, hashes.try_into().ok()?);
    let layer = Layer { bytes, items, error_rate, bits_per_item, hashes, capacity };
    (layer.bits() == bits).then(|| (layer, data.clone()))
}
