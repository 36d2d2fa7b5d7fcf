//! Users at the port for HTTP: by the same passwords, rules, delays and log of denials as at that for Redis clients.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use resp::ReplyError;

use crate::session::Gatekeeper;
use crate::{Client, Server, read};
use talus_commands::acl::{Context, Denial, User};

impl Server {
    /// A client for somebody who is to read data: as the user whose name and password are given, or without any as a
    /// new connection is. It may make a request, by the latest users.
    ///
    /// # Errors
    /// What a Redis client would hear.
    pub async fn log_in(
        &self,
        address: SocketAddr,
        login: Option<[&[u8]; 2]>,
        request: &[Bytes],
    ) -> Result<Client, ReplyError> {
        self.access().check_seeded()?;
        let client = Client::passing(address);
        if let Some(login) = login {
            client.login.begin(self.vouch(address, login, request, true).await?);
        } else {
            read::barrier(&self.replica.load_full()).await?;
            if self.requires_password() {
                return Err(ReplyError::WrongPass);
            }
            client.login.begin(Arc::clone(self.users().default_user()));
        }
        self.recheck(&client, request).map(|_| client)
    }

    /// The user whose password somebody at `address` knows, if that user may make a request. The users
    /// that this node knows will do without a quorum, unless it `needs_latest`.
    ///
    /// # Errors
    /// What a Redis client would hear. A user who needs no password has proven nothing, and is refused.
    pub async fn vouch(
        &self,
        address: SocketAddr,
        [name, password]: [&[u8]; 2],
        request: &[Bytes],
        needs_latest: bool,
    ) -> Result<Arc<User>, ReplyError> {
        if needs_latest {
            read::barrier(&self.replica.load_full()).await?;
        } else {
            self.try_to_catch_up().await;
        }
        let _turn = self.access().throttle.turn(address.ip(), name).await?;
        let note = |denial: &Denial| {
            self.note_denial(&Client::passing(address), name, denial, Context::TopLevel);
        };
        let users = self.users();
        let user = users.get(name).filter(|user| {
            let credentials = self.credentials(user);
            !credentials.is_nopass() && credentials.admit(password)
        });
        let user = user.ok_or(ReplyError::WrongPass).inspect_err(|_| note(&Denial::Auth))?;
        let checked = user.check(talus_commands::find(request)?, request);
        checked.inspect_err(note).map(|()| Arc::clone(user)).map_err(|denial| denial.error(name))
    }
}
