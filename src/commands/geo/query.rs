//! What may be asked of places: where, within what, how many, in which order, and what of them.

use bytes::Bytes;
use resp::ReplyError;

use super::add::position;
use super::cell::Position;
use super::place::unit;
use super::polygon::Polygon;
use super::shape::Shape;
use crate::Args;
use crate::errors::refuse;

/// Around what one looks.
#[derive(Debug, Clone)]
pub(super) enum Center {
    Member(Bytes),
    Position(Position),
}

/// A question, as far as it does not concern the center.
#[derive(Debug, Clone)]
pub(super) struct Query {
    pub shape: Shape,
    /// The unit of all distances, in metres.
    pub unit: f64,
    pub order: Order,
    pub count: Option<usize>,
    /// Any places within will do, not the nearest.
    pub any: bool,
    pub shows: Shows,
    pub store: Option<Store>,
}

/// Where the result is stored.
#[derive(Debug, Clone)]
pub(super) struct Store {
    pub to: Bytes,
    /// Scores are distances, not places.
    pub distances: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    Any,
    Nearest,
    Furthest,
}

/// What is told of a place besides its name.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Shows {
    pub distance: bool,
    pub score: bool,
    pub position: bool,
}

/// Who asks: that decides which options there are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Asker {
    /// GEOSEARCH.
    Search,
    /// GEOSEARCHSTORE.
    SearchStore,
    /// GEORADIUS and GEORADIUSBYMEMBER.
    Radius,
    /// The same that only read.
    RadiusReadOnly,
}

impl Asker {
    fn is_search(self) -> bool {
        matches!(self, Self::Search | Self::SearchStore)
    }
}

/// Options as far as they have been read.
#[derive(Default)]
pub(super) struct Options {
    /// Known even if something behind it is wrong.
    pub center: Option<Center>,
    area: Option<(Shape, f64)>,
    order: Option<Order>,
    count: Option<usize>,
    any: bool,
    shows: Shows,
    store: Option<Store>,
}

impl Options {
    /// Those of a request whose result goes to a key.
    pub fn storing(to: Bytes) -> Self {
        Self { store: Some(Store { to, distances: false }), ..Self::default() }
    }

    /// Reads the center and the radius that some commands have before their options. These follow, even
    /// if the radius is none.
    pub fn read_circle(
        &mut self,
        args: &mut Args<'_>,
        from_member: bool,
    ) -> Result<(), ReplyError> {
        self.center = Some(match from_member {
            true => Center::Member(args.bytes()?),
            false => Center::Position(position(args)?),
        });
        let circle = circle(&mut args.clone());
        args.take(2)?;
        self.area = Some(circle.clone().unwrap_or((Shape::Circle { radius: 0.0 }, 1.0)));
        circle.map(drop)
    }

    /// Reads all options.
    pub fn read(&mut self, args: &mut Args<'_>, asker: Asker) -> Result<Query, ReplyError> {
        while !args.is_empty() {
            let is_known = self.read_shown(args)
                || self.read_order(args)?
                || self.read_store(args, asker)?
                || (asker.is_search() && self.read_area(args)?);
            if !is_known {
                return Err(ReplyError::Syntax);
            }
        }
        self.finish(args, asker)
    }

    fn read_shown(&mut self, args: &mut Args<'_>) -> bool {
        let Shows { distance, score, position } = &mut self.shows;
        let shown = [("WITHDIST", distance), ("WITHHASH", score), ("WITHCOORD", position)];
        let said = shown.into_iter().find(|(word, _)| args.keyword(word));
        said.map(|(_, is_shown)| *is_shown = true).is_some()
    }

    fn read_order(&mut self, args: &mut Args<'_>) -> Result<bool, ReplyError> {
        if args.keyword("ANY") {
            self.any = true;
        } else if args.keyword("ASC") {
            self.order = Some(Order::Nearest);
        } else if args.keyword("DESC") {
            self.order = Some(Order::Furthest);
        } else if args.keyword_with_value("COUNT") {
            let count = usize::try_from(args.integer()?).ok().filter(|&count| count > 0);
            self.count = Some(count.ok_or_else(|| refuse("ERR COUNT must be > 0"))?);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn read_store(&mut self, args: &mut Args<'_>, asker: Asker) -> Result<bool, ReplyError> {
        match (asker, &mut self.store) {
            (Asker::SearchStore, Some(store)) => {
                let said = args.keyword("STOREDIST");
                store.distances |= said;
                return Ok(said);
            }
            (Asker::Radius, store) if args.keyword_with_value("STORE") => {
                *store = Some(Store { to: args.bytes()?, distances: false });
            }
            (Asker::Radius, store) if args.keyword_with_value("STOREDIST") => {
                *store = Some(Store { to: args.bytes()?, distances: true });
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn read_area(&mut self, args: &mut Args<'_>) -> Result<bool, ReplyError> {
        let from_position = matches!(self.center, Some(Center::Position(_)));
        let from_member = matches!(self.center, Some(Center::Member(_)));
        let is_circle = matches!(self.area, Some((Shape::Circle { .. }, _)));
        let is_box = matches!(self.area, Some((Shape::Box { .. }, _)));
        let is_polygon = matches!(self.area, Some((Shape::Polygon(_), _)));
        let allows_polygon =
            args.has_new_options() && self.center.is_none() && !is_circle && !is_box;
        if allows_polygon && args.len() > 2 && args.keyword("BYPOLYGON") {
            self.area = Some((Shape::Polygon(Polygon::parse(args)?), 1.0));
        } else if is_polygon {
            return Ok(false);
        } else if !from_position && args.keyword_with_value("FROMMEMBER") {
            self.center = Some(Center::Member(args.bytes()?));
        } else if !from_member && args.len() > 2 && args.keyword("FROMLONLAT") {
            self.center = Some(Center::Position(position(args)?));
        } else if !is_box && args.len() > 2 && args.keyword("BYRADIUS") {
            self.area = Some(circle(args)?);
        } else if !is_circle && args.len() > 3 && args.keyword("BYBOX") {
            self.area = Some(rectangle(args)?);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn finish(&mut self, args: &Args<'_>, asker: Asker) -> Result<Query, ReplyError> {
        if self.store.is_some() && self.shows != Shows::default() {
            let who =
                if asker == Asker::Radius { "STORE option in GEORADIUS" } else { "GEOSEARCHSTORE" };
            let options = "WITHDIST, WITHHASH and WITHCOORD options";
            return Err(refuse(format!("ERR {who} is not compatible with {options}")));
        }
        let one_of = |these| {
            let name = args.name_as_said();
            refuse(format!("ERR exactly one of {these} can be specified for {name}"))
        };
        if self.center.is_none() && !matches!(self.area, Some((Shape::Polygon(_), _))) {
            return Err(one_of("FROMMEMBER or FROMLONLAT"));
        }
        let (shape, unit) = self.area.take().ok_or_else(|| one_of("BYRADIUS and BYBOX"))?;
        if self.any && self.count.is_none() {
            return Err(refuse("ERR the ANY argument requires COUNT argument"));
        }
        // A few of many are the nearest, unless any will do.
        let order = if self.count.is_some() && !self.any { Order::Nearest } else { Order::Any };
        Ok(Query {
            shape,
            unit,
            order: self.order.unwrap_or(order),
            count: self.count,
            any: self.any,
            shows: self.shows,
            store: self.store.take(),
        })
    }
}

/// A radius and its unit.
fn circle(args: &mut Args<'_>) -> Result<(Shape, f64), ReplyError> {
    let radius = side(args, "radius")?;
    if radius < 0.0 {
        return Err(refuse("ERR radius cannot be negative"));
    }
    let unit = unit(args)?;
    Ok((Shape::Circle { radius: radius * unit }, unit))
}

/// Width, height and their unit.
fn rectangle(args: &mut Args<'_>) -> Result<(Shape, f64), ReplyError> {
    let (width, height) = (side(args, "width")?, side(args, "height")?);
    if width < 0.0 || height < 0.0 {
        return Err(refuse("ERR height or width cannot be negative"));
    }
    let unit = unit(args)?;
    Ok((Shape::Box { width: width * unit, height: height * unit }, unit))
}

fn side(args: &mut Args<'_>, name: &str) -> Result<f64, ReplyError> {
    args.float().map_err(|_| refuse(format!("ERR need numeric {name}")))
}
