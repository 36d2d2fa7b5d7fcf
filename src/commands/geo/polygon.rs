//! The area of BYPOLYGON. As in Valkey, edges are straight in longitude and latitude and never cross the antimeridian.

use resp::ReplyError;

use super::add::position;
use super::cell::{Position, Reach};
use super::shape::distance;
use crate::Args;
use crate::errors::refuse;

/// At least three vertices. The last one connects to the first.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Polygon(Vec<Position>);

impl Polygon {
    /// Reads the number of vertices and their coordinates.
    pub fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let count: i32 = args.number_or(refuse("ERR invalid number of vertices"))?;
        if count < 3 || count as usize > args.len() / 2 {
            return Err(refuse("ERR GEOSEARCH BYPOLYGON must have at least 3 vertices"));
        }
        (0..count).map(|_| position(args)).collect::<Result<_, _>>().map(Self)
    }

    pub fn vertex_count(&self) -> u64 {
        self.0.len() as u64
    }

    /// The spherical mean of the vertices, from which distances are measured.
    pub fn center(&self) -> Position {
        let (x, y, z) =
            self.0.iter().fold((0.0, 0.0, 0.0), |(x, y, z): (f64, f64, f64), vertex| {
                let (east, north) = (vertex.longitude.to_radians(), vertex.latitude.to_radians());
                let radius = libm::cos(north);
                (x + radius * libm::cos(east), y + radius * libm::sin(east), z + libm::sin(north))
            });
        Position {
            longitude: libm::atan2(y, x).to_degrees(),
            latitude: libm::atan2(z, libm::hypot(x, y)).to_degrees(),
        }
    }

    /// The even-odd rule: a place is inside if an odd number of edges pass to the east of it.
    pub fn contains(&self, place: Position) -> bool {
        let edges = self.0.iter().zip(self.0.iter().cycle().skip(1));
        let crossings = edges.filter_map(|(from, to)| longitude_at(*from, *to, place.latitude));
        crossings.filter(|longitude| place.longitude < *longitude).count() % 2 == 1
    }

    /// How far the vertices are from `center`.
    pub fn reach(&self, center: Position) -> Reach {
        let none = Reach { longitude: 0.0, latitude: 0.0, radius: 0.0 };
        self.0.iter().fold(none, |reach, vertex| Reach {
            longitude: reach.longitude.max((vertex.longitude - center.longitude).abs()),
            latitude: reach.latitude.max((vertex.latitude - center.latitude).abs()),
            radius: reach.radius.max(distance(center, *vertex)),
        })
    }
}

/// Where an edge crosses a latitude. Its northern end is excluded, so that a shared vertex counts once.
fn longitude_at(from: Position, to: Position, latitude: f64) -> Option<f64> {
    let span = from.latitude.min(to.latitude)..from.latitude.max(to.latitude);
    span.contains(&latitude).then(|| {
        let fraction = (latitude - from.latitude) / (to.latitude - from.latitude);
        from.longitude + fraction * (to.longitude - from.longitude)
    })
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::super::cell::cover;
    use super::{Polygon, Position};

    proptest! {
        #[test]
        fn the_searched_cells_cover_the_polygon(
            points in vec((-180.0..180.0_f64, -85.0..85.0_f64), 40),
            vertices in 3..8_usize,
            halvings in 0..16_i32,
        ) {
            let (origin, scale) = (points[0], 0.5_f64.powi(halvings));
            let points = Vec::from_iter(points.iter().map(|point| Position {
                longitude: origin.0 + (point.0 - origin.0) * scale,
                latitude: origin.1 + (point.1 - origin.1) * scale,
            }));
            let polygon = Polygon(points[..vertices].to_vec());
            let ranges = cover(polygon.center(), &polygon.reach(polygon.center()));
            for (at, point) in points.into_iter().enumerate() {
                if at < vertices || polygon.contains(point) {
                    let cells = ranges.iter().filter(|range| range.contains(&point.score()));
                    prop_assert_eq!(cells.count(), 1);
                }
            }
        }
    }
}
