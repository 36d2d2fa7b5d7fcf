//! What may be asked of a running node as a whole: follow another, leave, move leadership, stop.

use std::io;
use std::sync::Arc;

use resp::ReplyError;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;

use super::parts::Parts;
use crate::api::service::ask_leader;
use talus_admin::Action;
use talus_server::{Request, Server};

fn say(reason: &str) {
    tracing::info!("{reason}: transferring leadership if possible, then shutting down");
}

/// The signals that a node heeds. Until they are listened to, they end it.
pub(crate) struct Signals {
    pub stop: Stop,
    hangup: Signal,
}

/// Those that ask it to stop in good order.
pub(crate) struct Stop {
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    pub fn listen() -> io::Result<Self> {
        let terminate = signal(SignalKind::terminate())?;
        let stop = Stop { terminate, interrupt: signal(SignalKind::interrupt())? };
        Ok(Self { stop, hangup: signal(SignalKind::hangup())? })
    }
}

impl Stop {
    /// Waits for one, and returns its name.
    pub async fn asked(&mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
        }
    }
}

/// Carries requests out until the node is to stop.
pub(crate) async fn run(
    server: &Arc<Server>,
    parts: &Parts,
    mut requests: mpsc::Receiver<Request>,
    Signals { mut stop, mut hangup }: Signals,
) {
    loop {
        let request = tokio::select! {
            request = requests.recv() => request,
            name = stop.asked() => return say(name),
            _ = hangup.recv() => {
                super::supervisor::reload(server).await;
                continue;
            }
        };
        match request {
            None | Some(Request::Shutdown) => return say("SHUTDOWN"),
            Some(Request::ReplicaOf(host, port, answer)) => {
                let _ = answer.send(parts.follow(server, &host, port).await);
            }
            Some(Request::Detach(answer)) => {
                let _ = answer.send(parts.detach(server).await);
            }
            Some(Request::Transfer(to, answer)) => {
                let replica = server.replica.load_full();
                // It changes nothing here, so no other request waits for it.
                tokio::spawn(async move {
                    let done =
                        ask_leader(&replica, &Action::Transfer { to: Some(to) }).await.map(drop);
                    let _ = answer
                        .send(done.map_err(|it| ReplyError::Raw(format!("ERR {}", it.message))));
                });
            }
            Some(Request::HeedMarks(answer)) => {
                parts.heed_marks(&server.replica.load_full()).await;
                let _ = answer.send(Ok(()));
            }
            Some(Request::Recover(lost, answer)) => {
                let _ = answer.send(parts.recover(server, lost).await);
            }
            Some(Request::Rejoin(address, votes, answer)) => {
                let _ = answer.send(parts.rejoin(server, address, votes).await);
            }
        }
    }
}
