//! What has to happen before a session plans a request: it follows changes of its user, and a login waits.

use std::time::Duration;

use bytes::Bytes;
use resp::{ReplyError, Request};
use tokio::time::timeout;

use super::throttle::Turn;
use crate::connection::Connection;
use crate::session::Plan;
use crate::{Client, Server, read};
use talus_commands::acl::DEFAULT_USER;
use talus_commands::{Args, Command, Handler, SessionVerb};

/// For so long a login waits for the latest users. Then it goes by those of this node: an operator must be able to
/// look at a node that has no quorum.
const CATCH_UP_MAX: Duration = Duration::from_secs(1);

impl Connection {
    /// The command that a request names, according to the latest renames at this node.
    #[inline]
    pub(crate) fn find_command(&self, request: &[Bytes]) -> Result<&'static Command, ReplyError> {
        match self.server.access().is_current(&self.client) {
            true => self.session.user().config.renames.find(request),
            false => self.server.access().users().config.renames.find(request),
        }
    }

    /// Plans a request that may log in, or that is the first since users have changed.
    pub(crate) async fn plan_by_latest_user(
        &mut self,
        command: &'static Command,
        request: Request,
    ) -> Plan {
        let Self { server, client, session, .. } = self;
        if server.lacks_users() {
            let _ = timeout(CATCH_UP_MAX, server.access().loading.closed()).await;
        }
        let (has_latest_users, _turn) = match server.before_login(client, command, &request).await {
            Ok(ready) => ready,
            Err(error) => return session.refuse(error),
        };
        // First: a change between the two is noticed next time.
        let generation = server.access().generation();
        if server.lacks_users() {
            return session.refuse(ReplyError::Loading);
        }
        match server.enforce(client) {
            Some(user) => session.update_user(user, generation),
            None if client.login.is_unused() => {
                session.log_out(&**server);
                session.update_user(client.login.user(), generation);
            }
            None => return session.refuse(ReplyError::NoAuth),
        }
        // The renames may have changed since the command was looked up.
        let plan = match session.user().config.renames.find(&request) {
            Ok(latest) if latest.id == command.id => session.plan(command, request, &**server),
            _ => session.refuse(ReplyError::unknown_command(&request)),
        };
        if has_latest_users {
            client.login.confirm();
        }
        plan
    }
}

impl Server {
    /// Waits until the password in a request may be looked at, if there is one. Returns whether this node is known to
    /// have the latest users, and what is to be held until the password has been looked at.
    pub(crate) async fn before_login(
        &self,
        client: &Client,
        command: &'static Command,
        request: &[Bytes],
    ) -> Result<(bool, Turn), ReplyError> {
        let Some(name) = logs_in_as(command, request) else {
            return Ok((self.replica.load().consensus.reads_are_local(), None));
        };
        let has_latest_users = self.try_to_catch_up().await;
        Ok((has_latest_users, self.access().throttle.turn(client.address().ip(), &name).await?))
    }

    /// Waits a moment for the latest users. Returns whether this node has them.
    pub(super) async fn try_to_catch_up(&self) -> bool {
        let replica = self.replica.load_full();
        matches!(timeout(CATCH_UP_MAX, read::barrier(&replica)).await, Ok(Ok(())))
    }
}

fn logs_in_as(command: &'static Command, request: &[Bytes]) -> Option<Bytes> {
    let Handler::Session(verb) = command.handler else { return None };
    match verb.parse(&mut Args::new(command, request)).ok()? {
        SessionVerb::Auth { user, .. } => Some(user.unwrap_or(Bytes::from_static(DEFAULT_USER))),
        SessionVerb::Hello { auth, .. } => auth.map(|(user, _)| user),
        _ => None,
    }
}
