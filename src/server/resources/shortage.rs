//! Who makes way when there are not enough threads for long replies, or not enough memory.
//!
//! A client may take its reply as slowly as it likes while nobody lacks what is held for it meanwhile. When
//! somebody does, clients that are slow are given up, the slowest first, until nobody lacks anything.

use std::time::Duration;

use tokio::sync::{Mutex, watch};

/// How long it may take until somebody has what one who made way had held.
const MOMENT: Duration = Duration::from_millis(50);

/// What is lacking, and who is slow.
#[derive(Default)]
pub struct Shortage {
    /// How many lack something.
    lacking: watch::Sender<usize>,
    /// Those who are slow stand in line for it, in the order in which they became so.
    slowest: Mutex<()>,
}

/// Somebody lacks something until this is dropped.
pub struct Lack<'a>(&'a Shortage);

impl Shortage {
    /// Somebody begins to lack something.
    pub fn begin(&self) -> Lack<'_> {
        self.lacking.send_modify(|lacking| *lacking += 1);
        Lack(self)
    }

    /// Returns when a client that is slow has to make way.
    pub async fn reaches_me(&self) {
        let _place = self.slowest.lock().await;
        // Who made way before may have been enough.
        tokio::time::sleep(MOMENT).await;
        let mut lacking = self.lacking.subscribe();
        // It fails only without the other end, which is here.
        let _ = lacking.wait_for(|lacking| *lacking > 0).await;
    }
}

impl Drop for Lack<'_> {
    fn drop(&mut self) {
        self.0.lacking.send_modify(|lacking| *lacking -= 1);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test]
    async fn the_slowest_makes_way_and_only_as_many_as_needed() {
        let shortage = Arc::new(Shortage::default());
        let slow = [(); 2].map(|()| {
            let shortage = Arc::clone(&shortage);
            tokio::spawn(async move { shortage.reaches_me().await })
        });
        let [first, second] = slow;
        tokio::time::sleep(4 * MOMENT).await;
        assert!(!first.is_finished(), "nobody lacks anything");
        let lack = shortage.begin();
        first.await.expect("it ends");
        drop(lack);
        tokio::time::sleep(4 * MOMENT).await;
        assert!(!second.is_finished(), "one was enough");
        let _lack = shortage.begin();
        second.await.expect("it ends");
    }
}
