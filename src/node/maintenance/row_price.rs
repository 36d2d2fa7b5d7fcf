//! Measures the stores, and tells the packers what a row is to cost as the data grows beyond memory: see [`storage::Steps`].

use std::sync::Arc;
use std::time::Duration;

use talus_replication::router::RequestLimits;
use talus_server::Server;

/// Follows the size of the data for as long as the node runs.
pub(crate) async fn run(server: Arc<Server>) {
    for second in 0.. {
        server.shards.load().measure(second);
        set(&server);
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

fn set(server: &Server) {
    let shards = server.shards.load();
    let files = shards.stats().file_bytes;
    let on_disk = files.saturating_sub(server.config.data_bytes()) as f64 / files.max(1) as f64;
    let steps = RequestLimits::of(&server.config).row_steps(on_disk);
    shards.replicas().iter().for_each(|replica| {
        replica.packer.set_row_steps(steps);
        replica.packer.set_fraction_on_disk(on_disk);
    });
}
