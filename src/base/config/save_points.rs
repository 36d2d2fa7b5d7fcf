//! When snapshots are taken, in the words of Redis's `save`.

use super::value::Value;

/// Pairs of seconds and changes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SavePoints(Vec<[u64; 2]>);

impl SavePoints {
    /// Whether both numbers of any pair are reached.
    pub fn is_reached(&self, seconds: u64, changes: u64) -> bool {
        self.0.iter().any(|point| seconds >= point[0] && changes >= point[1])
    }
}

impl Value for SavePoints {
    fn assign(&mut self, text: &str) -> Result<(), String> {
        let numbers: Result<Vec<u64>, _> = text.split_whitespace().map(str::parse).collect();
        match numbers.as_deref().map(<[u64]>::as_chunks::<2>) {
            Ok((points, [])) if points.iter().all(|[seconds, _]| *seconds > 0) => {
                self.0 = points.to_vec();
                Ok(())
            }
            _ => Err("Invalid save parameters".into()),
        }
    }

    fn text(&self) -> String {
        Vec::from_iter(self.0.iter().flatten().map(u64::to_string)).join(" ")
    }
}
