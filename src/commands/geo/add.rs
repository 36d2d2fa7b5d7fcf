//! GEOADD: places as members of a sorted set.

use resp::{Reply, ReplyError};
use storage::Txn;

use super::cell::Position;
use crate::errors::refuse;
use crate::sorted_sets::{AddOptions, ZAdd};
use crate::{Args, Parse, Result, Write};

/// GEOADD key [NX | XX] [CH] longitude latitude member [longitude latitude member ...]
pub(super) struct GeoAdd(ZAdd);

impl Parse for GeoAdd {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let key = args.bytes()?;
        let options = options(args);
        let is_whole = !args.is_empty() && args.len().is_multiple_of(3);
        if !is_whole || (options.only_new && options.only_old) {
            return Err(ReplyError::Syntax);
        }
        let mut members = Vec::with_capacity(args.len() / 3);
        while !args.is_empty() {
            let score = position(args)?.score();
            members.push((args.bytes()?, score));
        }
        Ok(Self(ZAdd { key, options, members }))
    }
}

fn options(args: &mut Args<'_>) -> AddOptions {
    let mut options = AddOptions::default();
    loop {
        if args.keyword("NX") {
            options.only_new = true;
        } else if args.keyword("XX") {
            options.only_old = true;
        } else if args.keyword("CH") {
            options.counts_changes = true;
        } else {
            return options;
        }
    }
}

/// The next two arguments: a longitude and a latitude that are on the map.
pub(super) fn position(args: &mut Args<'_>) -> Result<Position, ReplyError> {
    let position = Position { longitude: args.float()?, latitude: args.float()? };
    if position.is_on_map() {
        return Ok(position);
    }
    let Position { longitude, latitude } = position;
    Err(refuse(format!("ERR invalid longitude,latitude pair {longitude:.6},{latitude:.6}")))
}

impl Write for GeoAdd {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        self.0.apply(txn)
    }
}
