//! GEOPOS, GEOHASH, GEODIST: where members are.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{SortedSet, View};

use super::cell::Position;
use super::shape::distance;
use crate::errors::refuse;
use crate::{Args, Parse, Read, Result};

/// Where a member is, if there is one.
pub(super) fn position_of(set: &SortedSet<'_>, member: &[u8]) -> Result<Option<Position>> {
    Ok(set.score(member)?.map(Position::of))
}

/// A key and some of its members.
struct Members {
    key: Bytes,
    members: Vec<Bytes>,
}

impl Members {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, members: args.rest().to_vec() })
    }

    /// What is said of each of them.
    fn each(&self, view: &View<'_>, tell: fn(Option<Position>) -> Reply) -> Result<Reply> {
        let set = view.sorted_set(&self.key)?;
        let places = self.members.iter().map(|member| Ok(tell(position_of(&set, member)?)));
        places.collect::<Result<_>>().map(Reply::Array)
    }
}

/// GEOPOS key [member ...]
pub(super) struct GeoPos(Members);

impl Parse for GeoPos {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Members::parse(args).map(Self)
    }
}

impl Read for GeoPos {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        self.0.each(view, |place| place.map_or(Reply::NullArray, coordinates))
    }
}

/// A place as clients are told it.
pub(super) fn coordinates(place: Position) -> Reply {
    Reply::Array(vec![Reply::Decimal(place.longitude), Reply::Decimal(place.latitude)])
}

/// GEOHASH key [member ...]
pub(super) struct GeoHash(Members);

impl Parse for GeoHash {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Members::parse(args).map(Self)
    }
}

impl Read for GeoHash {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        self.0.each(view, |place| place.map_or(Reply::Null, |place| Reply::bulk(place.geohash())))
    }
}

/// GEODIST key member1 member2 [M | KM | FT | MI]
pub(super) struct GeoDist {
    key: Bytes,
    members: [Bytes; 2],
    /// In metres.
    unit: f64,
}

impl Parse for GeoDist {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, members) = (args.bytes()?, [args.bytes()?, args.bytes()?]);
        let unit = match args.len() {
            0 => 1.0,
            1 => unit(args)?,
            _ => return Err(ReplyError::Syntax),
        };
        Ok(Self { key, members, unit })
    }
}

/// The next argument as a unit, in metres.
pub(super) fn unit(args: &mut Args<'_>) -> Result<f64, ReplyError> {
    let units = [("M", 1.0), ("KM", 1000.0), ("FT", 0.3048), ("MI", 1609.34)];
    let unit = units.into_iter().find(|(name, _)| args.keyword(name));
    let unit =
        unit.ok_or_else(|| refuse("ERR unsupported unit provided. please use M, KM, FT, MI"));
    unit.map(|(_, metres)| metres)
}

impl Read for GeoDist {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let set = view.sorted_set(&self.key)?;
        let [from, to] = &self.members;
        let Some((from, to)) = position_of(&set, from)?.zip(position_of(&set, to)?) else {
            return Ok(Reply::Null);
        };
        Ok(length(distance(from, to), self.unit))
    }
}

/// A distance as clients are told it.
pub(super) fn length(metres: f64, unit: f64) -> Reply {
    Reply::bulk(format!("{:.4}", metres / unit))
}
