//! Which keys are used most often, from a sample of the requests.
//!
//! Each connection counts down to its next sample. Samples compete for a fixed number of places, by the
//! Space-Saving algorithm (Metwally et al. 2005): a key that gets more than its share of the places keeps one.
//! All weights decay, so that what was hot a minute ago is forgotten.
//!
//! Invariants
//! * A request that is no sample costs a subtraction, which its whole run shares.
//! * A rate never has the samples of another key in it.

use parking_lot::Mutex;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// One request in so many is a sample.
const ONE_IN: f64 = 64.0;
const PLACES: usize = 128;
/// What is left of a weight after a second.
const KEPT: f64 = 0.9;
/// With less weight of its own a key may just have been lucky.
const WEIGHT_MIN: f64 = 2.5;
/// So many keys are ranked.
const RANKS: usize = 10;

/// The requests of one connection until the next sample.
#[derive(Debug)]
pub struct Countdown(usize);

impl Default for Countdown {
    /// Geometrically distributed, so that every request has the same chance: also in a connection that makes
    /// only one, or that repeats a pattern.
    fn default() -> Self {
        Self(((1.0 - rand::random::<f64>()).ln() / (1.0 - 1.0 / ONE_IN).ln()) as usize)
    }
}

impl Countdown {
    /// Passes so many requests, and calls `sample` with the place of each that is one.
    #[inline]
    pub fn pass(&mut self, requests: usize, mut sample: impl FnMut(usize)) {
        while self.0 < requests {
            sample(self.0);
            self.0 += 1 + Self::default().0;
        }
        self.0 -= requests;
    }
}

/// A key that is used often.
#[derive(Debug, Clone, PartialEq)]
pub struct Hot {
    /// Its database.
    pub db: u32,
    /// Its name, [`shown`](super::shown).
    pub key: String,
    /// Requests a second.
    pub per_second: f64,
}

/// The hot keys of one kind of request.
#[derive(Debug, Default)]
pub struct HotKeys {
    places: Mutex<Vec<Place>>,
    ranking: Mutex<Vec<Hot>>,
    is_unsampled: bool,
}

#[derive(Debug, Default)]
struct Place {
    hash: u64,
    /// Of all keys that have had this place.
    weight: f64,
    /// Of the one that has it now.
    own_weight: f64,
    db: u32,
    /// Empty until its second sample, which most keys never get.
    key: String,
}

impl HotKeys {
    /// A ranking of rare events, of which each is noted.
    pub(super) fn unsampled() -> Self {
        Self { is_unsampled: true, ..Self::default() }
    }

    /// Takes note of a key of a sample.
    pub fn note(&self, db: u32, key: &[u8]) {
        let hash = xxh3_64_with_seed(key, db.into());
        let mut places = self.places.lock();
        places.resize_with(PLACES, Place::default);
        if let Some(place) = places.iter_mut().find(|place| place.hash == hash) {
            place.weight += 1.0;
            place.own_weight += 1.0;
            if place.key.is_empty() {
                place.key = super::shown(key);
            }
        } else if let Some(place) = places.iter_mut().min_by(|a, b| a.weight.total_cmp(&b.weight)) {
            let weight = place.weight + 1.0;
            *place = Place { hash, weight, own_weight: 1.0, db, key: String::new() };
        }
    }

    /// The hottest first, as of the end of the last second.
    pub fn ranking(&self) -> Vec<Hot> {
        self.ranking.lock().clone()
    }

    pub(super) fn end_second(&self) {
        let mut ranking = Vec::new();
        for Place { weight, own_weight, db, key, .. } in self.places.lock().iter_mut() {
            if *own_weight >= WEIGHT_MIN {
                // At a steady rate a key loses as much weight in a second as it gains.
                let noted = *own_weight * (1.0 - KEPT);
                let per_second = match self.is_unsampled {
                    true => (noted * 10.0).round() / 10.0,
                    false => (noted * ONE_IN).round(),
                };
                ranking.push(Hot { db: *db, key: key.clone(), per_second });
            }
            *weight *= KEPT;
            *own_weight *= KEPT;
        }
        ranking.sort_by(|a, b| b.per_second.total_cmp(&a.per_second));
        ranking.truncate(RANKS);
        *self.ranking.lock() = ranking;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A second of 64 000 requests in runs of 16, each for the key that `key` names.
    fn second(hot: &HotKeys, key: impl Fn(usize) -> String) {
        let mut countdown = Countdown::default();
        for first in (0..64_000).step_by(16) {
            countdown.pass(16, |at| hot.note(0, key(first + at).as_bytes()));
        }
        hot.end_second();
    }

    #[test]
    fn hot_keys_stand_out_with_their_rates_and_are_forgotten() {
        let hot = HotKeys::default();
        let cold = |_| rand::random::<u64>().to_string();
        // With a period that a fixed interval between samples would fall in with.
        let mixed = |at: usize| match at % 16 {
            0..4 => "first".into(),
            4 => "second".into(),
            _ => cold(at),
        };
        (0..60).for_each(|_| second(&hot, mixed));
        let ranking = hot.ranking();
        assert_eq!(Vec::from_iter(ranking.iter().map(|it| &it.key)), ["first", "second"]);
        for (found, rate) in ranking.iter().zip([16_000.0, 4000.0]) {
            assert!((0.8..1.2).contains(&(found.per_second / rate)), "{ranking:?}");
        }
        (0..60).for_each(|_| second(&hot, cold));
        assert_eq!(hot.ranking(), []);
    }

    #[test]
    fn unsampled_rates_are_not_scaled() {
        let hot = HotKeys::unsampled();
        for _ in 0..100 {
            (0..3).for_each(|_| hot.note(2, b"key"));
            hot.end_second();
        }
        assert_eq!(hot.ranking(), [Hot { db: 2, key: "key".into(), per_second: 3.0 }]);
    }

    #[test]
    fn the_only_request_of_a_connection_has_the_same_chance() {
        let mut samples = 0;
        (0..64_000).for_each(|_| Countdown::default().pass(1, |_| samples += 1));
        assert!((800..1200).contains(&samples), "{samples}");
    }
}
