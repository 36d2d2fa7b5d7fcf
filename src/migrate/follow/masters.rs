//! Tracks the server that each stream replicates. It polls a Redis Cluster to notice failovers and resharding.

use std::io;
use std::time::Duration;

use parking_lot::Mutex;

use super::session::Session;
use crate::topology::{Master, Slots, Topology};
use crate::{Endpoint, Plan};

const POLL_PERIOD: Duration = Duration::from_secs(1);

pub struct Masters<'m> {
    session: &'m Session<'m>,
    /// The slots of each stream; none for a standalone source.
    layout: Option<&'m [Slots]>,
    /// The result of the last poll.
    latest: Mutex<io::Result<Vec<Master>>>,
}

impl<'m> Masters<'m> {
    pub fn new(session: &'m Session<'m>, plan: &'m Plan) -> Self {
        let layout = plan.cluster.as_ref().map(|cluster| &cluster.layout[..]);
        let masters = Self { session, layout, latest: Mutex::new(Ok(Vec::new())) };
        layout.into_iter().for_each(|layout| masters.poll(layout));
        masters
    }

    /// Polls a cluster until the session ends.
    pub fn watch(&self) {
        while let Some(layout) = self.layout.filter(|_| self.session.is_running()) {
            std::thread::sleep(POLL_PERIOD);
            self.poll(layout);
        }
    }

    /// The server to which a stream should connect.
    pub fn locate(&self, index: usize) -> io::Result<Endpoint> {
        let Some(layout) = self.layout else { return Ok((self.session.node.source)()?.1) };
        let (latest, slots) = (self.latest.lock(), &layout[index]);
        let masters = latest.as_ref().map_err(|error| io::Error::other(error.to_string()))?;
        let master = masters.iter().find(|master| master.slots == *slots).ok_or_else(|| {
            io::Error::other(format!("no master of the source serves slots {slots}"))
        })?;
        master.check_available().map(|()| master.endpoint.clone())
    }

    /// Whether another server has taken over a stream's slots. A hung or isolated master does not close its link.
    pub fn is_replaced(&self, index: usize, server: &Endpoint) -> bool {
        self.layout.is_some()
            && self.locate(index).is_ok_and(|it| it.host != server.host || it.port != server.port)
    }

    fn poll(&self, layout: &[Slots]) {
        let topology = self.discover();
        if let Ok(Err(resharded)) = topology.as_ref().map(|it| it.check_layout(layout)) {
            self.session.report(0, resharded);
        }
        *self.latest.lock() = topology.map(|topology| topology.masters);
    }

    fn discover(&self) -> io::Result<Topology> {
        let (mut plan, server) = (self.session.node.source)()?;
        let topology = plan.topology(&server)?;
        // The view of a node that has left the cluster must not replace the list.
        if let Some(cluster) = &mut plan.cluster
            && cluster.nodes != topology.contacts()
            && topology.check_complete().is_ok()
        {
            cluster.nodes = topology.contacts().to_vec();
            // If this fails, the next poll repeats it.
            (self.session.node.propose)(plan.request(plan.update()));
        }
        Ok(topology)
    }
}
