//! What connections may ask of the node as a whole: follow another, leave, move leadership, stop.

use raft::{ClusterId, NodeId};
use resp::ReplyError;
use tokio::sync::{mpsc, oneshot};

/// A handle with which connections ask for it. Requests are carried out one after the other.
#[derive(Clone)]
pub struct Control {
    requests: mpsc::Sender<Request>,
}

type Answer = oneshot::Sender<Result<(), ReplyError>>;

/// What was asked.
pub enum Request {
    /// Follow the cluster behind this host and port.
    ReplicaOf(String, u16, Answer),
    /// Leave the cluster and keep the data.
    Detach(Answer),
    /// Have the leader, wherever that is, hand over to this member.
    Transfer(NodeId, Answer),
    /// Take no more part in consensus, if the node's marks say so.
    HeedMarks(Answer),
    /// Drop data that has diverged, or is of a removed member, and join as a new member behind this address; to vote, or not.
    Rejoin(String, bool, Answer),
    /// Give this cluster up, and go on as the only member of another one, with the data.
    Recover(ClusterId, Answer),
    /// Stop in good order.
    Shutdown,
}

impl Control {
    /// A handle, and what whoever runs the node hears through it.
    pub fn channel() -> (Self, mpsc::Receiver<Request>) {
        let (requests, receiver) = mpsc::channel(16);
        (Self { requests }, receiver)
    }

    /// Makes this node, which must be empty or a replica, a learner of another cluster.
    ///
    /// # Errors
    /// Why it stays what it is.
    pub async fn replica_of(&self, host: String, port: u16) -> Result<(), ReplyError> {
        self.ask(|answer| Request::ReplicaOf(host, port, answer)).await
    }

    /// Leaves the cluster and keeps the data.
    ///
    /// # Errors
    /// Why it stays what it is.
    pub async fn detach(&self) -> Result<(), ReplyError> {
        self.ask(Request::Detach).await
    }

    /// Makes a member the leader.
    ///
    /// # Errors
    /// Why it is not known to lead.
    pub async fn transfer(&self, to: NodeId) -> Result<(), ReplyError> {
        self.ask(|answer| Request::Transfer(to, answer)).await
    }

    /// Stops the node in good order.
    ///
    /// # Errors
    /// When it is stopping already.
    pub async fn shutdown(&self) -> Result<(), ReplyError> {
        self.requests.send(Request::Shutdown).await.map_err(|_| stopping())
    }

    /// Has any request carried out that is answered.
    ///
    /// # Errors
    /// Why it was not.
    pub async fn ask(&self, request: impl FnOnce(Answer) -> Request) -> Result<(), ReplyError> {
        let (answer, outcome) = oneshot::channel();
        self.requests.send(request(answer)).await.map_err(|_| stopping())?;
        outcome.await.unwrap_or_else(|_| Err(stopping()))
    }
}

fn stopping() -> ReplyError {
    ReplyError::Raw("ERR this node is stopping".into())
}
