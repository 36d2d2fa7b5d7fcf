//! What systemd is told, where it has started the node.
//!
//! "Ready" means that nothing on this machine is waited for any more, not that there is a quorum: systemd ends a
//! service that is not ready in time, and the others may need just this node for theirs. Whether clients are served is
//! in the status line.

use std::sync::Arc;
use std::time::Duration;

use sd_notify::NotifyState;

use super::status::role_word;
use crate::api::backend::Backend;
use talus_admin::AdminBackend;
use talus_server::Server;

/// Does nothing without systemd. A node serves whether or not it is heard.
fn tell(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!(%error, "cannot notify systemd at NOTIFY_SOCKET");
    }
}

/// An unattended node waits for other machines.
pub(crate) fn report_empty() {
    tell(&[NotifyState::Ready, NotifyState::Status("empty: waits for its cluster")]);
}

/// It hands over and closes its files now.
pub(crate) fn report_stop() {
    tell(&[NotifyState::Stopping]);
}

/// Says that the node is ready, and from then on what `systemctl status` is to show.
pub(crate) async fn report(server: Arc<Server>) {
    const PERIOD: Duration = Duration::from_secs(1);
    let (backend, mut told) = (Backend::new(Arc::clone(&server)), String::new());
    tell(&[NotifyState::Ready]);
    loop {
        let status = server.replica.load().consensus.status();
        let (node, role) = (status.node, role_word(&status));
        let line = match backend.ready() {
            Ok(()) => format!("node {node}, {role}: serves"),
            Err(why) => format!("node {node}, {role}: {why}"),
        };
        if line != told {
            tell(&[NotifyState::Status(&line)]);
            told = line;
        }
        tokio::time::sleep(PERIOD).await;
    }
}

/// Reads the settings again, and logs what has come of it.
pub(crate) async fn reload(server: &Server) {
    tell(&[NotifyState::Reloading]);
    match talus_server::reload_settings(server).await {
        Ok(differences) => differences.iter().for_each(|it| tracing::info!("SIGHUP: {it}")),
        Err(why) => tracing::warn!("SIGHUP: reload failed, settings are unchanged: {why}"),
    }
    tell(&[NotifyState::Ready]);
}
