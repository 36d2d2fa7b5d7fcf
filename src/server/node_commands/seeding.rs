//! Copies a node's users, renames and database count into the replicated state, and reports differences.
//!
//! Users and renames are copied only if the cluster never had any, or if `server.reseed` names them. Otherwise,
//! restarting one node with an old file would undo changes on all nodes. No command reseeds renames: the clients that
//! they restrict usually have every permission.

use std::collections::BTreeSet;
use std::time::Duration;

use resp::Reply;
use tokio::time::sleep;

use super::acl_file::{self, Loaded};
use crate::session::Gatekeeper;
use crate::{Server, now, read};
use talus_base::config::Live;
use talus_commands::COMPATIBILITY_LEVEL;
use talus_commands::acl::{Change, Renames, User, Users};
use talus_replication::keyspace::users::{
    change_request, databases_change, is_outdated, renames_change,
};

/// The pause between attempts.
const PAUSE: Duration = Duration::from_secs(1);
/// How long clients wait for the feature level to rise, as it does shortly after a restore or an upgrade.
const LEVEL_WAIT: Duration = Duration::from_secs(3);

/// What `server.reseed` names.
#[derive(Default, PartialEq, Eq)]
struct Reseed {
    users: bool,
    renames: bool,
    databases: bool,
}

impl Reseed {
    fn parse(text: &str) -> Result<Self, String> {
        let mut reseed = Self::default();
        for word in text.split([',', ' ']).filter(|word| !word.is_empty()) {
            match word {
                "users" => reseed.users = true,
                "rename-command" => reseed.renames = true,
                "databases" => reseed.databases = true,
                _ => {
                    return Err(format!(
                        "server.reseed: unknown value {word:?}; use users, rename-command or databases"
                    ));
                }
            }
        }
        Ok(reseed)
    }
}

/// The users, renames and database count in a node's configuration at startup.
pub struct FirstUsers {
    users: Option<Loaded>,
    renames: Renames,
    databases: Option<u32>,
    reseed: Reseed,
}

impl FirstUsers {
    /// Reads and validates the settings and the ACL file.
    ///
    /// # Errors
    /// The invalid setting or line.
    pub fn read(config: &Live) -> Result<Self, String> {
        let server = &config.config().server;
        let (users, reseed) = (acl_file::configured_users(config)?, Reseed::parse(&server.reseed)?);
        if reseed.users && users.is_none() {
            return Err(
                "server.reseed names users, but this node has none; set server.acl_file or \
                        server.users"
                    .into(),
            );
        }
        let renames = Renames::parse(&server.renamed_commands.0)
            .map_err(|why| format!("rename-command (server.renamed_commands), {why}"))?;
        let databases =
            (config.is_set("databases") || reseed.databases).then_some(server.databases);
        Ok(Self { users, renames, databases, reseed })
    }

    /// Returns when this node has them, or others of its cluster. No client may be let in before.
    pub async fn install(mut self, server: &Server) {
        self.before_clients(server).await;
    }

    /// Seeds everything that the feature level allows.
    #[doc(hidden)]
    pub async fn before_clients(&mut self, server: &Server) {
        self.warn_about_unsupported_names();
        let is_held =
            (1..COMPATIBILITY_LEVEL).contains(&server.config.now().node.feature_level_max);
        let begun = now();
        while self.is_pending(&server.users()) {
            let is_deferred = server.level() < COMPATIBILITY_LEVEL
                && (is_held || begun.elapsed() >= LEVEL_WAIT)
                && !self.reseed.users
                && self.user_changes(&server.users()).is_empty();
            if is_deferred {
                break;
            }
            if let Err(error) = self.attempt(server).await {
                tracing::warn!(%error, "clients are blocked until the configured users, rename-command and \
                     databases are committed to the log");
                sleep(PAUSE).await;
            }
        }
        server.access().end_seeding();
    }

    /// Reports differing users, and seeds the remaining settings when the feature level allows it.
    #[doc(hidden)]
    pub async fn finish(mut self, server: &Server) {
        if let Some(users) = self.users.take() {
            server.catch_up_with_users().await;
            if !server.users().plan_replace(&users).is_empty() {
                warn_about_users(&server.config);
            }
        }
        while self.is_pending(&server.users()) {
            if server.level() < COMPATIBILITY_LEVEL || self.attempt(server).await.is_err() {
                sleep(PAUSE).await;
            }
        }
    }

    /// A reseed is always pending, because this node's state may be outdated.
    fn is_pending(&self, users: &Users) -> bool {
        self.reseed != Reseed::default()
            || !self.user_changes(users).is_empty()
            || !self.setting_changes(users).is_empty()
    }

    fn user_changes(&self, users: &Users) -> Vec<Change> {
        let own = self.users.as_ref().filter(|_| users.are_initial() || self.reseed.users);
        own.map(|own| users.plan_replace(own)).unwrap_or_default()
    }

    fn setting_changes(&self, users: &Users) -> Vec<Change> {
        let active = &users.config;
        let sets_renames = match active.has_stored_renames {
            true => self.reseed.renames && self.renames != active.renames,
            false => !self.renames.is_empty(),
        };
        let may_lower = self.reseed.databases || active.stored_databases.is_none();
        let count = active.databases();
        let databases = self.databases.filter(|own| *own > count || (*own < count && may_lower));
        let renames = sets_renames.then(|| renames_change(&self.renames));
        renames.into_iter().chain(databases.map(databases_change)).collect()
    }

    /// Proposes the pending changes in one log entry. It has no effect if another node changes the users first.
    async fn attempt(&mut self, server: &Server) -> Result<(), String> {
        read::barrier(&server.replica.load_full()).await.map_err(|error| error.to_string())?;
        let (users, level) = (server.users(), server.level());
        let mut changes = self.user_changes(&users);
        if !changes.is_empty() {
            self.own_users().try_for_each(|user| user.check_level(level))?;
        }
        if level >= COMPATIBILITY_LEVEL {
            changes.extend(self.setting_changes(&users));
        } else if changes.is_empty() {
            sleep(PAUSE).await;
        }
        if !changes.is_empty() {
            match server.carry_out(change_request(&users, changes)).await {
                reply if is_outdated(&reply) => return Ok(()),
                Reply::Error(error) => return Err(error.to_string()),
                _ => {
                    tracing::info!("stored this node's users or replicated settings in the cluster")
                }
            }
            let replica = server.replica.load_full();
            read::barrier(&replica).await.map_err(|error| error.to_string())?;
            replica.broadcast.sync_users().await;
        }
        self.reseed.users = false;
        if level >= COMPATIBILITY_LEVEL {
            self.reseed = Reseed::default();
        }
        Ok(())
    }

    fn own_users(&self) -> impl Iterator<Item = &User> {
        self.users.iter().flat_map(Loaded::values)
    }

    fn warn_about_unsupported_names(&self) {
        let names = self.own_users().flat_map(User::unsupported).chain(self.renames.unsupported());
        let names = BTreeSet::from_iter(names.map(String::from_utf8_lossy));
        if !names.is_empty() {
            tracing::warn!(
                "ACL rules or rename-command name commands or categories that Talus does not implement: {}",
                Vec::from_iter(names).join(" ")
            );
        }
    }
}

fn warn_about_users(config: &Live) {
    if config.now().server.acl_file.is_empty() {
        tracing::warn!(
            "the active users differ from the user directives (server.users); use ACL SETUSER, or restart \
             once with --set server.reseed=users"
        );
    } else {
        tracing::warn!("the active users differ from server.acl_file; see ACL LOAD and ACL SAVE");
    }
}

impl Server {
    /// The renamed and disabled commands in effect at this node.
    #[doc(hidden)]
    pub fn renames(&self) -> Renames {
        self.users().config.renames.clone()
    }

    /// Cluster warnings about this node's renames and database count where they differ from the replicated ones.
    #[doc(hidden)]
    pub fn setting_differences(&self, node: raft::NodeId) -> Vec<String> {
        let (active, mut warnings) = (&self.users().config, Vec::new());
        let fix = |name: &str| match self.level() < COMPATIBILITY_LEVEL {
            true => format!("finish the upgrade to feature level {COMPATIBILITY_LEVEL}"),
            false => format!(
                "correct its configuration, or restart it once with --set server.reseed={name}"
            ),
        };
        if self.access().own_renames != active.renames {
            warnings.push(format!(
                "rename-command on node {node} differs from the cluster's, which is in effect; {}",
                fix("rename-command")
            ));
        } else if !active.has_stored_renames && !active.renames.is_empty() {
            warnings.push(format!(
                "rename-command on node {node} does not yet restrict scripts or other nodes; {}",
                fix("rename-command")
            ));
        }
        let (own, count) = (self.config.now().server.databases, active.databases());
        if own != count && self.config.is_set("databases") {
            let limit = if own < count { " (shards or keys can prevent fewer)" } else { "" };
            warnings.push(format!(
                "node {node} is configured for {own} databases, but the cluster has {count}{limit}; {}",
                fix("databases")
            ));
        }
        warnings
    }
}
