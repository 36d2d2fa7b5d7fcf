//! The arithmetic of a t-digest: merging centroids, and estimating from them.
//!
//! It uses only operations that IEEE 754 rounds exactly, and stable sorts, so all platforms compute the same bits.

use std::f64::consts::PI;

/// A group of neighboring observations. The mean is finite and the weight is positive.
#[derive(Clone, Copy)]
pub struct Centroid {
    pub mean: f64,
    pub weight: u64,
}

pub fn sort(centroids: &mut [Centroid]) {
    centroids.sort_by(|a, b| a.mean.total_cmp(&b.mean));
}

/// Merges sorted centroids. Groups shrink toward the tails, and the first and last are never merged.
///
/// The size limit is the stricter of the paper's scale functions k1, which is more accurate at the median, and k2, which is
/// more accurate in the tails.
pub fn compress(centroids: &mut Vec<Centroid>, compression: u64) {
    let total: u64 = centroids.iter().map(|it| it.weight).sum();
    let share = |weight: u64| weight as f64 / total as f64;
    let mut below = 0_u64;
    centroids.dedup_by(|next, group| {
        let weight = group.weight + next.weight;
        let tail = share(below.min(total - below - weight));
        let (variance, size) = (tail * (1.0 - tail), share(weight) * compression as f64);
        let fits =
            size * size <= PI * PI * variance && size <= f64::from(3 * total.ilog2()) * variance;
        if fits {
            let mean = interpolate(group.mean, next.mean, next.weight as f64 / weight as f64);
            *group = Centroid { mean, weight };
        } else {
            below += group.weight;
        }
        fits
    });
}

/// The point at `fraction` of the way from `low` up to `high`, even if their distance overflows.
fn interpolate(low: f64, high: f64, fraction: f64) -> f64 {
    let point = match high - low {
        distance if distance.is_finite() => low + distance * fraction,
        _ => low * (1.0 - fraction) + high * fraction,
    };
    point.clamp(low, high)
}

/// The inverse of [`interpolate`], for `low < high`.
fn fraction(low: f64, high: f64, point: f64) -> f64 {
    let scale = if (high - low).is_finite() { 1.0 } else { 0.5 };
    (point * scale - low * scale) / (high * scale - low * scale)
}

/// A corner of the piecewise linear curve from positions to values. The observation of rank `r` spans positions `r..r + 1`.
#[derive(Clone, Copy)]
struct Knot {
    position: f64,
    value: f64,
}

/// The estimated distribution of at least one observation. It is exact where centroids have weight 1.
pub struct Distribution {
    pub count: u64,
    pub min: f64,
    pub max: f64,
    centroids: Vec<Centroid>,
    knots: Vec<Knot>,
}

impl Distribution {
    /// The centroids must be sorted and lie within `min..=max`.
    pub fn new(centroids: Vec<Centroid>, min: f64, max: f64) -> Self {
        let (mut knots, mut count) = (vec![Knot { position: 0.0, value: min }], 0_u64);
        for &Centroid { mean, weight } in &centroids {
            let knot =
                |halves: u64| Knot { position: (2 * count + halves) as f64 / 2.0, value: mean };
            match weight {
                1 => knots.extend([knot(0), knot(2)]),
                _ => knots.push(knot(weight)),
            }
            count += weight;
        }
        knots.push(Knot { position: count as f64, value: max });
        Self { count, min, max, centroids, knots }
    }

    pub fn value_at(&self, position: f64) -> f64 {
        if position < 1.0 {
            return self.min;
        }
        if position >= (self.count - 1) as f64 {
            return self.max;
        }
        let next = self.knots.partition_point(|knot| knot.position <= position);
        let (low, high) = (self.knots[next - 1], self.knots[next]);
        interpolate(low.value, high.value, fraction(low.position, high.position, position))
    }

    /// The number of smaller observations plus half of the equal ones.
    pub fn position_of(&self, value: f64) -> f64 {
        if value < self.min {
            return 0.0;
        }
        if value > self.max {
            return self.count as f64;
        }
        let start = self.knots.partition_point(|knot| knot.value < value);
        let end = self.knots.partition_point(|knot| knot.value <= value);
        let (low, high) = (self.knots[end - 1], self.knots[start]);
        if start < end {
            return (low.position + high.position) / 2.0;
        }
        interpolate(low.position, high.position, fraction(low.value, high.value, value))
    }

    /// The mean between two quantiles. An observation that a cut divides is included.
    pub fn trimmed_mean(&self, low: f64, high: f64) -> f64 {
        let start = ((low * self.count as f64) as u64).min(self.count - 1);
        let end = (libm::ceil(high * self.count as f64) as u64).clamp(start + 1, self.count);
        let sum_divided_by = |divisor: f64| {
            let (mut sum, mut below) = (0.0_f64, 0_u64);
            for centroid in &self.centroids {
                let included = end.min(below + centroid.weight).saturating_sub(start.max(below));
                sum += centroid.mean * (included as f64 / divisor);
                below += centroid.weight;
            }
            sum
        };
        // Dividing last is more precise, but the sum can overflow.
        let (sum, count) = (sum_divided_by(1.0), (end - start) as f64);
        let mean = if sum.is_finite() { sum / count } else { sum_divided_by(count) };
        mean.clamp(self.min, self.max)
    }
}
