//! How much of a long pipeline a connection hands over to the log at once.
//!
//! Others wait while that is applied, and what it costs shows only then. So a hand-over is made as long as fits
//! into a millisecond or two, by what the last one took. Where even the quickest takes that long, as between distant
//! places, shorter ones would help nobody.

use std::time::Duration;

/// What a hand-over may take, or twice as long as the quickest.
const TIME: Duration = Duration::from_micros(1500);
/// So many words it may always have.
const WORDS_MIN: usize = 200;
/// And never more than so many, unless one command has.
const WORDS_MAX: usize = 16 * 1024;

/// What a connection has learnt of its writes.
pub struct Pace {
    words_max: usize,
    quickest: Duration,
}

impl Default for Pace {
    fn default() -> Self {
        Self { words_max: WORDS_MIN, quickest: Duration::MAX }
    }
}

impl Pace {
    /// With how many words the next hand-over is full.
    pub fn words_max(&self) -> usize {
        self.words_max
    }

    /// So many words have taken so long.
    pub fn note(&mut self, words: usize, took: Duration) {
        self.quickest = self.quickest.min(took);
        let factor = TIME.max(2 * self.quickest).div_duration_f32(took);
        let fit = (words as f32 * factor) as usize;
        // The end of a pipeline is short, which tells nothing against longer ones.
        let fit = if factor < 1.0 { fit } else { fit.max(self.words_max) };
        self.words_max = fit.min(2 * self.words_max).clamp(WORDS_MIN, WORDS_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The words of a hand-over in the end, where it takes so many microseconds, and so many more for each word.
    fn settled(base: u64, each: u64) -> usize {
        let mut pace = Pace::default();
        for _ in 0..20 {
            let words = pace.words_max();
            pace.note(words, Duration::from_micros(base + each * words as u64));
        }
        pace.words_max()
    }

    #[test]
    fn work_makes_hand_overs_short_and_distance_does_not() {
        assert!((600..=650).contains(&settled(200, 2)));
        assert_eq!(settled(50_000, 2), WORDS_MAX);
    }
}
