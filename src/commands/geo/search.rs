//! GEOSEARCH, GEOSEARCHSTORE, and GEORADIUS with its relatives, which came before them.

use std::ops::ControlFlow;

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{SortedSet, Txn, View};

use super::cell::Position;
use super::place::{coordinates, length, position_of};
use super::query::{Asker, Center, Options, Order, Query, Shows};
use super::shape::Shape;
use crate::elements::Sieve;
use crate::errors::refuse;
use crate::sorted_sets::store;
use crate::{Args, Parse, Read, Result, Write};

/// What it costs to measure a distance, in [`storage::Steps`].
const DISTANCE_STEPS: u64 = 200;
/// The cost of testing a candidate against one edge of a polygon.
const EDGE_STEPS: u64 = 5;
/// The cost of copying and sorting a match, from feature level 5.
const PLACE_STEPS: u64 = 300;

/// A search. Redis looks at the key first: what else is wrong is said after that.
struct Search {
    key: Bytes,
    center: Option<Center>,
    /// Whether center and radius are well-formed, where they come before the options.
    circle: Result<(), ReplyError>,
    query: Result<Query, ReplyError>,
}

/// What was found.
struct Place {
    member: Bytes,
    score: f64,
    /// From the center, in metres.
    distance: f64,
}

impl Search {
    fn parse(
        args: &mut Args<'_>,
        asker: Asker,
        mut options: Options,
        begin: impl FnOnce(&mut Options, &mut Args<'_>) -> Result<(), ReplyError>,
    ) -> Result<Self, ReplyError> {
        let key = args.bytes()?;
        let circle = begin(&mut options, args);
        let query = options.read(args, asker);
        let query = args.defer(query);
        args.rest();
        Ok(Self { key, center: options.center, circle, query })
    }

    /// What was asked, and the places that answer it.
    fn find(&self, view: &View<'_>) -> Result<(&Query, Vec<Place>)> {
        let set = view.sorted_set(&self.key)?;
        let center = self.locate(&set)?;
        // Without a key there is no member, and Redis does not look at the radius around it.
        if center.is_some() || self.center.is_none() {
            self.circle.clone()?;
        }
        let query = self.query.as_ref().map_err(Clone::clone)?;
        let center = match &query.shape {
            Shape::Polygon(polygon) => {
                view.steps().spend(2 * DISTANCE_STEPS * polygon.vertex_count())?;
                Some(polygon.center())
            }
            _ => center,
        };
        let mut places = match center {
            Some(center) => places_within(view, &set, center, query)?,
            None => Vec::new(),
        };
        view.steps().spend(view.steps().rate(0, PLACE_STEPS) * places.len() as u64)?;
        let by_distance = |a: &Place, b: &Place| a.distance.total_cmp(&b.distance);
        match query.order {
            Order::Any => {}
            Order::Nearest => places.sort_by(by_distance),
            Order::Furthest => places.sort_by(|a, b| by_distance(b, a)),
        }
        places.truncate(query.count.unwrap_or(usize::MAX));
        Ok((query, places))
    }

    /// Where the center is. Without a key, no member is missing.
    fn locate(&self, set: &SortedSet<'_>) -> Result<Option<Position>> {
        match &self.center {
            Some(Center::Position(position)) => Ok(Some(*position)),
            Some(Center::Member(member)) if !set.is_empty() => {
                let position = position_of(set, member)?;
                let missing = || refuse("ERR could not decode requested zset member");
                Ok(Some(position.ok_or_else(missing)?))
            }
            _ => Ok(None),
        }
    }

    fn answer(&self, view: &View<'_>) -> Result<Reply> {
        let (query, places) = self.find(view)?;
        Ok(Reply::Array(places.into_iter().map(|place| place.reply(query)).collect()))
    }

    fn carry_out(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let Ok(Query { store: Some(target), unit, .. }) = &self.query else {
            return self.answer(&txn.view());
        };
        let (_, places) = self.find(&txn.view())?;
        let score = |place: &Place| match target.distances {
            true => place.distance / unit,
            false => place.score,
        };
        let members = places.into_iter().map(|place| {
            let score = score(&place);
            (place.member, score)
        });
        store(txn, &target.to, members.collect())
    }
}

/// Looks into the cells that a shape may reach.
fn places_within(
    view: &View<'_>,
    set: &SortedSet<'_>,
    center: Position,
    query: &Query,
) -> Result<Vec<Place>> {
    let enough = query.count.filter(|_| query.any).unwrap_or(usize::MAX);
    let (mut places, sieve) = (Vec::new(), Sieve::new(view.steps()));
    let cost = DISTANCE_STEPS + EDGE_STEPS * query.shape.edges();
    for scores in query.shape.cover(center) {
        let range = set.below(scores.start, false)?..set.below(scores.end, false)?;
        set.for_each(range, |member, score| {
            sieve.release();
            if places.len() == enough || view.steps().spend(cost).is_err() {
                return ControlFlow::Break(());
            }
            if let Some(distance) = query.shape.distance(center, Position::of(score)) {
                places.push(Place { member: sieve.keep(&member), score, distance });
            }
            ControlFlow::Continue(())
        })?;
    }
    Ok(places)
}

impl Place {
    fn reply(self, query: &Query) -> Reply {
        let Shows { distance, score, position } = query.shows;
        let member = Reply::Bulk(self.member);
        if query.shows == Shows::default() {
            return member;
        }
        let shown = [
            distance.then(|| length(self.distance, query.unit)),
            score.then(|| Reply::Integer(self.score as i64)),
            position.then(|| coordinates(Position::of(self.score))),
        ];
        Reply::Array([Some(member)].into_iter().chain(shown).flatten().collect())
    }
}

/// GEOSEARCH key FROMMEMBER member | FROMLONLAT longitude latitude
/// BYRADIUS radius unit | BYBOX width height unit [options], or key BYPOLYGON vertices [options]
pub(super) struct GeoSearch(Search);

impl Parse for GeoSearch {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Search::parse(args, Asker::Search, Options::default(), |_, _| Ok(())).map(Self)
    }
}

impl Read for GeoSearch {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        if !matches!(self.0.query, Ok(Query { shape: Shape::Polygon(_), .. })) {
            return self.0.answer(view);
        }
        // The work is the product of candidates and edges, so the size of the data does not bound it.
        crate::within_read_budget(view, || self.0.answer(view))
    }
}

/// GEOSEARCHSTORE destination source, and the rest as GEOSEARCH
pub(super) struct GeoSearchStore(Search);

impl Parse for GeoSearchStore {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let options = Options::storing(args.bytes()?);
        Search::parse(args, Asker::SearchStore, options, |_, _| Ok(())).map(Self)
    }
}

impl Write for GeoSearchStore {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        self.0.carry_out(txn)
    }
}

/// GEORADIUS key longitude latitude radius unit [options], GEORADIUSBYMEMBER key member radius unit
/// [options]
pub(super) struct Radius<const BY_MEMBER: bool>(Search);

impl<const BY_MEMBER: bool> Parse for Radius<BY_MEMBER> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let begin =
            |options: &mut Options, args: &mut Args<'_>| options.read_circle(args, BY_MEMBER);
        Search::parse(args, Asker::Radius, Options::default(), begin).map(Self)
    }
}

impl<const BY_MEMBER: bool> Write for Radius<BY_MEMBER> {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        self.0.carry_out(txn)
    }
}

/// GEORADIUS_RO, GEORADIUSBYMEMBER_RO: the same without a word about storing.
pub(super) struct RadiusReadOnly<const BY_MEMBER: bool>(Search);

impl<const BY_MEMBER: bool> Parse for RadiusReadOnly<BY_MEMBER> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let begin =
            |options: &mut Options, args: &mut Args<'_>| options.read_circle(args, BY_MEMBER);
        Search::parse(args, Asker::RadiusReadOnly, Options::default(), begin).map(Self)
    }
}

impl<const BY_MEMBER: bool> Read for RadiusReadOnly<BY_MEMBER> {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        self.0.answer(view)
    }
}
