//! Work that nobody waits for lets others have the core.
//!
//! A thread that is woken may wait for milliseconds until one that computes has used its turn up.
//! Unlike a lower priority, to yield costs nothing where a core is free, and keeps no lock from anybody.

/// So many bytes are gone through before others get their turn.
const BYTES_A_TURN: usize = 32 << 10;
/// What a row costs besides its bytes.
const ROW_BYTES: usize = 256;

/// One who goes through many rows.
#[derive(Default)]
pub(crate) struct Polite(usize);

impl Polite {
    /// Counts a row with this value. Returns whether others have just had their turn.
    pub fn pass(&mut self, value: &[u8]) -> bool {
        self.0 += ROW_BYTES + value.len();
        let is_over = self.0 >= BYTES_A_TURN;
        if is_over {
            self.0 = 0;
            std::thread::yield_now();
        }
        is_over
    }
}
