//! Checks a data directory that the next start converts from store format 1.

use super::Finding;
use std::path::Path;
use talus_admin::failure::data_failure;
use talus_base::config::{Disk, Live};
use talus_base::identity::DataDir;
use talus_base::units::size;
use talus_node::upgrade::Upgrade;

pub fn examine(live: &Live) -> Option<Vec<Finding>> {
    let config = live.config();
    let dir = Some(Path::new(&config.node.data_dir)).filter(|dir| dir.exists())?;
    let found = DataDir::open(dir).map_err(data_failure).and_then(|it| Upgrade::find(&it, live));
    let bytes = match found {
        Ok(upgrade) => upgrade?.bytes,
        Err(failure) => return Some(Finding::of("upgrade", failure)),
    };
    let text = format!(
        "the next start converts store format 1 and needs about {} of disk space",
        size(bytes)
    );
    let is_short = Disk::of(dir).is_some_and(|disk| disk.free_bytes < 2 * bytes);
    let (why, fix) = ("less than twice that is free", "free up disk space or enlarge the disk");
    Some(vec![Finding::ok("upgrade", text).warn_if(is_short, why, fix)])
}
