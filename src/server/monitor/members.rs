//! The streams by which a node with monitors gets the lines of the other members.
//!
//! A stream that breaks is opened again. What was asked of its member meanwhile is not shown.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures::future::join_all;
use futures::stream::{BoxStream, unfold};
use parking_lot::Mutex;
use proto::node::v1::cluster_client::ClusterClient;
use proto::node::v1::{MonitorLines, Route};
use raft::NodeId;
use resp::Protocol;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tonic::Status;
use tonic::transport::Channel;

use crate::clients::Mailbox;
use crate::connection::limits::WRITE_BYTES;
use crate::{Server, read};
use talus_replication::threads::Place;

/// How often streams are looked after, and how long a member is waited for.
const PERIOD: Duration = Duration::from_secs(1);

/// The task that reads the stream of each member.
pub type Streams = Mutex<BTreeMap<NodeId, JoinHandle<()>>>;

/// The lines of this node on their way to another one.
pub type MonitorStream = BoxStream<'static, Result<MonitorLines, Status>>;

/// The lines of this node from now on, until the stream is dropped or read too slowly.
pub fn serve_monitor(server: &Server) -> MonitorStream {
    let mailbox = Arc::new(Mailbox::default());
    server
        .observers
        .monitors
        .with_audience(|audience| audience.members.push(Arc::downgrade(&mailbox)));
    Box::pin(unfold(mailbox, |mailbox| async move {
        mailbox.filled().await;
        let mut lines = BytesMut::new();
        mailbox.take(Protocol::Resp3, &mut lines, WRITE_BYTES);
        mailbox.take(Protocol::Resp3, &mut lines, mailbox.begun());
        (!mailbox.is_closed()).then(|| (Ok(MonitorLines { lines: lines.freeze() }), mailbox))
    }))
}

/// Keeps a stream from each member while this node has monitors, and none otherwise.
pub async fn follow_members_for_monitors(server: Arc<Server>) {
    loop {
        tokio::time::sleep(PERIOD).await;
        follow(&server).await;
        close_monitors_if_cut_off(&server).await;
    }
}

/// Without a quorum this node would not hear that their permission has ended.
async fn close_monitors_if_cut_off(server: &Server) {
    let monitors = server.observers.monitors.audience.lock().clients.clone();
    if !monitors.is_empty() && read::barrier(&server.replica.load_full()).await.is_err() {
        monitors.iter().for_each(|monitor| monitor.kill());
    }
}

/// Opens the streams that are missing, and waits a moment for them.
pub(super) async fn follow(server: &Arc<Server>) {
    let _ = tokio::time::timeout(PERIOD, join_all(open_and_close(server))).await;
}

/// Returns what ends when each new stream is open, or has failed.
fn open_and_close(server: &Arc<Server>) -> Vec<oneshot::Receiver<()>> {
    let mut streams = server.observers.monitors.streams.lock();
    let has_monitors = !server.observers.monitors.audience.lock().clients.is_empty();
    let mut wanted = server.replica.load().broadcast.members();
    wanted.retain(|_, _| has_monitors);
    let over = streams.extract_if(.., |id, task| task.is_finished() || wanted.remove(id).is_none());
    over.for_each(|(_, task)| task.abort());
    let open = |(id, (route, channel))| {
        let (opening, opened) = oneshot::channel();
        let relay = relay(Arc::clone(server), route, channel, opening);
        streams.insert(id, server.threads.at(Place::Clients).spawn(relay));
        opened
    };
    wanted.into_iter().map(open).collect()
}

async fn relay(server: Arc<Server>, route: Route, channel: Channel, opening: oneshot::Sender<()>) {
    let Ok(mut stream) = ClusterClient::new(channel).monitor(route).await else { return };
    drop(opening);
    while let Ok(Some(MonitorLines { lines })) = stream.get_mut().message().await {
        server.observers.monitors.audience.lock().show_clients(lines);
    }
}
