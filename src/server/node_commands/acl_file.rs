//! The ACL file of this node: ACL LOAD, ACL SAVE, and the first users of a cluster.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::Arc;

use resp::ReplyError;
use tokio::task::spawn_blocking;

use talus_base::config::Live;
use talus_base::config::text::decode;
use talus_base::config::value::Channels;
use talus_commands::acl::{Defaults, User, Users, file};
use talus_commands::feature_level;

pub(super) type Loaded = BTreeMap<Vec<u8>, User>;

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
        file::parse(&decode(&text), defaults).map_err(|why| format!("{path}:{why}"))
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

/// The users of the ACL file or of the `user` directives, if this node has either.
pub(super) fn configured_users(config: &Live) -> Result<Option<Loaded>, String> {
    let (defaults, server) = (defaults(config, feature_level()), &config.config().server);
    match AclFile::configured(config) {
        Some(_) if !server.users.0.is_empty() => Err(
            "user (server.users) and aclfile (server.acl_file) cannot be combined; move the users \
                 into the ACL file"
                .into(),
        ),
        Some(file) => file.parse(defaults).map(Some),
        None if server.users.0.is_empty() => Ok(None),
        None => file::parse_directives(&server.users.0, defaults)
            .map(Some)
            .map_err(|why| format!("user (server.users), directive {why}")),
    }
}
