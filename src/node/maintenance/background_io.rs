//! Applies `storage.background_io_percent` to the background I/O throttle.

use talus_base::BACKGROUND_IO;
use talus_base::config::Live;

/// Applies the setting now and after every configuration change.
pub(crate) fn start(live: Live) {
    let mut changes = live.changes();
    let apply = move || BACKGROUND_IO.set_percent(live.now().storage.background_io_percent);
    apply();
    tokio::spawn(async move {
        while changes.changed().await.is_ok() {
            apply();
        }
    });
}
