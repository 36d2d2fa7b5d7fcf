//! The ACL file of this node: ACL LOAD, ACL SAVE, and the first users of a cluster.
//!
//! The log has the users, not the file. At a start it counts only if the cluster never had any: otherwise the restart
//! of one node would undo changes on all.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use resp::{Reply, ReplyError};
use tokio::task::spawn_blocking;

use crate::Server;
use crate::session::Gatekeeper;
use talus_base::config::Live;
use talus_base::config::value::Channels;
use talus_commands::acl::{Defaults, User, Users, file};
use talus_commands::feature_level;
use talus_replication::keyspace::users::{change_request, is_outdated};

/// Between attempts to give a cluster its first users.
const PAUSE: Duration = Duration::from_secs(1);

type Loaded = BTreeMap<Vec<u8>, User>;

pub(super) struct AclFile(PathBuf);

impl AclFile {
    fn configured(config: &Live) -> Option<Self> {
        let path = config.now().server.acl_file.clone();
        (!path.is_empty()).then(|| Self(path.into()))
    }

    pub fn required(config: &Live) -> Result<Self, ReplyError> {
        let text = "ERR This Redis instance is not configured to use an ACL file. None is needed to keep \
                    users: they are replicated and durable.";
        Self::configured(config).ok_or_else(|| ReplyError::Raw(text.into()))
    }

    pub async fn load(self, defaults: Defaults) -> Result<Loaded, ReplyError> {
        let read = spawn_blocking(move || self.parse(defaults)).await;
        read.unwrap_or_else(|error| Err(error.to_string())).map_err(|why| {
            ReplyError::Raw(format!(
                "ERR {why}. WARNING: ACL errors detected, no change to the previously active ACL rules \
                 was performed"
            ))
        })
    }

    pub async fn save(self, users: Arc<Users>) -> Result<(), ReplyError> {
        let write = move || raft::replace_file(&std::path::absolute(self.0)?, &file::print(&users));
        spawn_blocking(write).await.unwrap_or_else(|error| Err(error.into())).map_err(|why| {
            ReplyError::Raw(format!("ERR There was an error trying to save the ACLs: {why}"))
        })
    }

    fn parse(&self, defaults: Defaults) -> Result<Loaded, String> {
        let path = self.0.display();
        let text = self.read().map_err(|error| format!("{path}: {error}"))?;
        file::parse(&text, defaults).map_err(|why| format!("{path}:{why}"))
    }

    fn read(&self) -> io::Result<Vec<u8>> {
        let mut text = Vec::new();
        File::open(&self.0)?.take(file::BYTES_MAX as u64 + 1).read_to_end(&mut text)?;
        if text.len() > file::BYTES_MAX {
            Err(io::ErrorKind::FileTooLarge.into())
        } else {
            Ok(text)
        }
    }
}

/// What rules mean at this node.
pub(super) fn defaults(config: &Live, level: u32) -> Defaults {
    Defaults { all_channels: config.now().server.acl_channels == Channels::All, level }
}

/// The users that the ACL file has when the node starts, if there is one.
pub struct FirstUsers(Option<Loaded>);

impl FirstUsers {
    /// Reads the file.
    ///
    /// # Errors
    /// Where it is wrong.
    pub fn read(config: &Live) -> Result<Self, String> {
        let parse = |file: AclFile| file.parse(defaults(config, feature_level()));
        AclFile::configured(config).map(parse).transpose().map(Self)
    }

    /// Returns when this node has them, or others of its cluster. No client may be let in before.
    pub async fn install(self, server: &Server) {
        let (Some(loaded), none) = (self.0, Users::default()) else { return };
        while server.users().version == 0 {
            let request = change_request(&none, none.plan_replace(&loaded));
            let reply = server.carry_out(request).await;
            if let Reply::Error(error) = &reply
                && !is_outdated(&reply)
            {
                tracing::warn!(%error, "clients are blocked until the users in server.acl_file are committed to the \
                     log");
                tokio::time::sleep(PAUSE).await;
            }
            server.catch_up_with_users().await;
        }
        if !server.users().plan_replace(&loaded).is_empty() {
            tracing::warn!(
                "the active users differ from server.acl_file; see ACL LOAD and ACL SAVE"
            );
        }
    }
}
