//! Replies that were made before a read began say nothing of who leads now.

use std::time::Duration;

use raft::Options;
use tokio::time::{Instant, sleep, timeout};

use super::support::{Disk, info, leader};

/// Enough for an append and its reply. Where it is not, the test proves less, and passes.
const PAUSE: Duration = Duration::from_millis(150);

#[tokio::test]
async fn late_replies_to_writes_confirm_no_read() {
    let options = Options { election_min_ms: 2000, election_max_ms: 3000, ..Options::default() };
    let mut far = Disk::new(2).await;
    let proxy = far.proxy().await;
    let second = info(proxy.address);
    let nodes = [Disk::new(1).await.start(options.clone()).await, far.start(options).await];
    let consensus = nodes[0].consensus.clone();
    consensus.initialize([(1, nodes[0].info()), (2, second)].into()).await.expect("founded");
    assert_eq!(leader(&nodes).await, 0);
    nodes[0].write("opens the stream").await.expect("written");
    sleep(PAUSE).await;

    proxy.hold_replies_after(Instant::now());
    let mut replied = Vec::new();
    for command in ["first", "second"] {
        tokio::spawn(consensus.write(command.into()));
        sleep(PAUSE).await;
        replied.push(Instant::now());
    }
    let read = tokio::spawn(async move { consensus.read_index().await });
    // The first reply commits, which an empty append tells. The second looks like the reply to that.
    for moment in replied {
        sleep(PAUSE).await;
        proxy.hold_replies_after(moment);
    }
    let read = timeout(4 * PAUSE, read).await;
    assert!(!matches!(read, Ok(Ok(Ok(_)))), "nobody has answered since it began: {read:?}");
}
