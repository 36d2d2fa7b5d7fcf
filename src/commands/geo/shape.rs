//! Distances on Earth, and the shapes within which one may look.
//!
//! The mathematics are the library's own, not the machine's: distances are stored, and must be the same
//! on every replica.

use std::ops::Range;

use super::cell::{Position, Reach, cover};
use super::polygon::Polygon;

/// As Redis takes it.
const EARTH_RADIUS_M: f64 = 6_372_797.560_856;

/// What is looked for, around a center. In metres.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Shape {
    Circle { radius: f64 },
    Box { width: f64, height: f64 },
    Polygon(Polygon),
}

/// The distance of two places in metres, by the haversine formula.
pub(super) fn distance(a: Position, b: Position) -> f64 {
    let half_sine = |a: f64, b: f64| libm::sin((b.to_radians() - a.to_radians()) / 2.0);
    let (u, v) = (half_sine(a.latitude, b.latitude), half_sine(a.longitude, b.longitude));
    let cosines = libm::cos(a.latitude.to_radians()) * libm::cos(b.latitude.to_radians());
    2.0 * EARTH_RADIUS_M * libm::asin((u * u + cosines * v * v).sqrt().min(1.0))
}

impl Shape {
    /// How many polygon edges each candidate is tested against.
    pub fn edges(&self) -> u64 {
        if let Self::Polygon(polygon) = self { polygon.vertex_count() } else { 0 }
    }

    /// The distance of a place from the center, if it is within.
    pub fn distance(&self, center: Position, place: Position) -> Option<f64> {
        let is_within = match *self {
            Self::Polygon(ref polygon) => polygon.contains(place),
            Self::Circle { radius } => distance(center, place) <= radius,
            Self::Box { width, height } => {
                // To the north or south first, then straight to the east or west.
                let beside = Position { latitude: place.latitude, ..center };
                distance(center, beside) <= height / 2.0 && distance(beside, place) <= width / 2.0
            }
        };
        is_within.then(|| distance(center, place))
    }

    /// Ranges of scores that have all places within. What is nearest tends to come first.
    pub fn cover(&self, center: Position) -> Vec<Range<f64>> {
        let (width, height, radius) = match *self {
            Self::Polygon(ref polygon) => return cover(center, &polygon.reach(center)),
            Self::Circle { radius } => (2.0 * radius, 2.0 * radius, radius),
            Self::Box { width, height } => (width, height, libm::hypot(width, height) / 2.0),
        };
        // Nothing is further away than the other pole.
        let latitude = (height / 2.0 / EARTH_RADIUS_M).to_degrees().min(180.0);
        // Degrees of longitude are shortest where it is furthest from the equator.
        let furthest = (center.latitude.abs() + latitude).min(86.0);
        let longitude = degrees_of_longitude(width / 2.0, furthest);
        cover(center, &Reach { longitude, latitude, radius })
    }
}

/// How many degrees of longitude a distance spans at most, up to a latitude.
fn degrees_of_longitude(distance: f64, latitude: f64) -> f64 {
    let angle = distance / EARTH_RADIUS_M / 2.0;
    let sine = libm::sin(angle.min(std::f64::consts::FRAC_PI_2));
    let sine = sine / libm::cos(latitude.to_radians());
    2.0 * libm::asin(sine.min(1.0)).to_degrees()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn position() -> impl Strategy<Value = Position> {
        let on_map = (-180.0..180.0, -85.05..85.05);
        on_map.prop_map(|(longitude, latitude)| Position { longitude, latitude })
    }

    #[test]
    fn the_example_of_redis() {
        let palermo = Position { longitude: 13.361389, latitude: 38.115556 };
        let catania = Position { longitude: 15.087269, latitude: 37.502669 };
        assert_eq!(palermo.score(), 3_479_099_956_230_698.0);
        assert_eq!(palermo.geohash(), "sqc8b49rny0");
        let [palermo, catania] = [palermo, catania].map(|place| Position::of(place.score()));
        assert_eq!(format!("{:.4}", distance(palermo, catania)), "166274.1516");
    }

    #[test]
    fn what_has_no_end_covers_all() {
        let center = Position { longitude: 180.0, latitude: -85.0 };
        let ranges = Shape::Circle { radius: f64::INFINITY }.cover(center);
        for (longitude, latitude) in [(-180.0, -85.05), (0.0, 0.0), (180.0, 85.051_128_78)] {
            let score = Position { longitude, latitude }.score();
            assert!(ranges.iter().any(|range| range.contains(&score)), "{longitude} {latitude}");
        }
    }

    proptest! {
        #[test]
        fn a_cover_misses_nothing(
            center in position(),
            place in position(),
            near in any::<bool>(),
            stretch in 0.5..2.0,
            is_box in any::<bool>(),
        ) {
            // Half of the places are close to the center, where cells are small.
            let close = |center: f64, place: f64| center + (place - center) / 1e5;
            let place = match near {
                true => Position {
                    longitude: close(center.longitude, place.longitude),
                    latitude: close(center.latitude, place.latitude),
                },
                false => place,
            };
            let place = Position::of(place.score());
            let size = distance(center, place) * stretch;
            let shape = match is_box {
                true => Shape::Box { width: 2.0 * size, height: size },
                false => Shape::Circle { radius: size },
            };
            let ranges = shape.cover(center);
            let mut apart = ranges.clone();
            apart.sort_by(|a, b| a.start.total_cmp(&b.start));
            // Nine cells; where one lies at an edge of the map, there is another column or row.
            prop_assert!(ranges.len() <= 16 && apart.is_sorted_by(|a, b| a.end <= b.start));
            prop_assert!(ranges[0].contains(&center.score()));
            if shape.distance(center, place).is_some() {
                prop_assert!(ranges.iter().any(|range| range.contains(&place.score())));
            }
        }
    }
}
