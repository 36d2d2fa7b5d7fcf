//! BF.INFO, BF.CARD and BF.DEBUG.

use bytes::Bytes;
use resp::{Reply, ReplyError, number};
use storage::View;

use super::filter::{Filter, not_found};
use super::layers::Layer;
use crate::errors::refuse;
use crate::{Args, Parse, Read, Result};

/// The word that asks for it, its title, and its value.
type Fact = (&'static str, &'static str, fn(&Filter) -> Option<u64>);

const FACTS: [Fact; 5] = [
    ("CAPACITY", "Capacity", |it| Some(it.layers.all.iter().map(|layer| layer.capacity).sum())),
    ("SIZE", "Size", |it| Some(it.blob.size())),
    ("FILTERS", "Number of filters", |it| Some(it.layers.all.len() as u64)),
    ("ITEMS", "Number of items inserted", |it| Some(it.layers.items())),
    ("EXPANSION", "Expansion rate", |it| it.layers.scales().then_some(it.layers.expansion.into())),
];

/// BF.INFO key [CAPACITY | SIZE | FILTERS | ITEMS | EXPANSION]
pub(super) struct Info {
    key: Bytes,
    only: Option<Fact>,
}

impl Parse for Info {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, only) = (args.bytes()?, FACTS.into_iter().find(|(word, ..)| args.keyword(word)));
        args.finish().map_err(|_| refuse("Invalid information value"))?;
        Ok(Self { key, only })
    }
}

impl Read for Info {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let filter = Filter::open(view, &self.key)?.ok_or_else(not_found)?;
        let pair = |(_, title, value): Fact| {
            (Reply::simple(title), value(&filter).map_or(Reply::Null, Reply::count))
        };
        Ok(match self.only.map(pair) {
            Some(it) => Reply::by_protocol(Reply::Array(vec![it.1.clone()]), Reply::Map(vec![it])),
            None => Reply::Map(FACTS.map(pair).into()),
        })
    }
}

/// BF.CARD key
pub(super) struct Card {
    key: Bytes,
}

impl Parse for Card {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()? })
    }
}

impl Read for Card {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        Ok(Reply::count(Filter::open(view, &self.key)?.map_or(0, |filter| filter.layers.items())))
    }
}

/// BF.DEBUG key
pub(super) struct Debug {
    key: Bytes,
}

impl Parse for Debug {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()? })
    }
}

impl Read for Debug {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let layers = Filter::open(view, &self.key)?.ok_or_else(not_found)?.layers;
        let head = format!("size:{}", layers.items());
        let lines = std::iter::once(head).chain(layers.all.iter().map(line));
        Ok(Reply::Array(lines.map(Reply::bulk).collect()))
    }
}

fn line(layer: &Layer) -> String {
    let Layer { bytes, hashes, capacity, items, .. } = layer;
    let (bits, rate) = (layer.bits(), number::format_f64(layer.error_rate));
    format!(
        "bytes:{bytes} bits:{bits} hashes:{hashes} hashwidth:64 capacity:{capacity} size:{items} \
         ratio:{rate}"
    )
}
