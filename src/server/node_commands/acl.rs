//! ACL. Users are read behind a barrier and changed through the log, like data.

use std::sync::Arc;

use bytes::Bytes;
use resp::{Reply, ReplyError};

use super::acl_file::{self, AclFile};
use crate::session::Gatekeeper;
use crate::{Client, Server, read};
use talus_commands::acl::{AclVerb, Change, User, Users};
use talus_replication::keyspace::users::{change_request, is_outdated};

/// So often a change is tried while other nodes come first with theirs.
const ATTEMPTS_MAX: usize = 64;

/// ACL, but for CAT and HELP.
pub async fn acl(server: &Server, client: &Client, verb: AclVerb) -> Result<Reply, ReplyError> {
    let call = |subcommand| Call { server, client, subcommand };
    let defaults = acl_file::defaults(&server.config, server.level());
    Ok(match verb {
        AclVerb::SetUser(name, rules) => {
            call("setuser").change(|users| users.plan_set(&name, &rules, defaults)).await?;
            Reply::OK
        }
        AclVerb::DelUser(names) => {
            Reply::count(call("deluser").change(|users| users.plan_delete(&names)).await?)
        }
        AclVerb::Load => {
            let loaded = AclFile::required(&server.config)?.load(defaults).await?;
            call("load").change(|users| Ok(users.plan_replace(&loaded))).await?;
            Reply::OK
        }
        AclVerb::Save => {
            let _alone = server.access().changing.lock().await;
            AclFile::required(&server.config)?.save(call("save").users().await?).await?;
            Reply::OK
        }
        AclVerb::GetUser(name) => {
            let users = call("getuser").users().await?;
            users.get(&name).map_or(Reply::Null, |user| as_here(server, user).describe())
        }
        AclVerb::List => call("list").list(|user| as_here(server, user).line()).await?,
        AclVerb::Users => call("users").list(|user| user.name.clone()).await?,
        AclVerb::DryRun(name, request) => {
            dry_run(&*call("dryrun").users().await?, &name, client.db(), &request)?
        }
        AclVerb::WhoAmI => Reply::bulk(client.login.user().name.clone()),
        AclVerb::GenPass(bits) => generate_password(bits),
        AclVerb::Log(count) => server.access().denials.last(count),
        AclVerb::LogReset => server.access().denials.reset(),
    })
}

/// A client's call of a subcommand.
struct Call<'a> {
    server: &'a Server,
    client: &'a Client,
    subcommand: &'static str,
}

impl Call<'_> {
    /// The latest users, if they still allow the call.
    async fn users(&self) -> Result<Arc<Users>, ReplyError> {
        read::barrier(&self.server.replica.load_full()).await?;
        // Before the check: if the caller loses its rights after it, a change of these users is outdated.
        let users = self.server.users();
        self.server.recheck(self.client, &["acl".into(), self.subcommand.into()])?;
        Ok(users)
    }

    async fn list(&self, show: impl Fn(&User) -> Vec<u8>) -> Result<Reply, ReplyError> {
        Ok(Reply::Array(self.users().await?.iter().map(|user| Reply::bulk(show(user))).collect()))
    }

    /// Makes the changes that `plan` finds for the latest users, and returns how many they were.
    async fn change(
        &self,
        plan: impl Fn(&Users) -> Result<Vec<Change>, ReplyError>,
    ) -> Result<usize, ReplyError> {
        let count = self.propose(plan).await?;
        let replica = self.server.replica.load_full();
        tokio::join!(self.server.catch_up_with_users(), replica.broadcast.sync_users());
        Ok(count)
    }

    async fn propose(
        &self,
        plan: impl Fn(&Users) -> Result<Vec<Change>, ReplyError>,
    ) -> Result<usize, ReplyError> {
        // Without a quorum callers fail side by side, not one after the other.
        read::barrier(&self.server.replica.load_full()).await?;
        let _alone = self.server.access().changing.lock().await;
        for _ in 0..ATTEMPTS_MAX {
            let users = self.users().await?;
            let changes = plan(&users)?;
            let count = changes.len();
            if count == 0 {
                // An attempt before may have reached the system shard only.
                return self.server.shards.load_full().spread_common().await.map(|()| 0);
            }
            match self.server.carry_out(change_request(&users, changes)).await {
                reply if is_outdated(&reply) => {}
                Reply::Error(error) => return Err(error),
                _ => return Ok(count),
            }
        }
        Err(ReplyError::OutdatedUser)
    }
}

/// A user with the credentials that it has at this node.
fn as_here(server: &Server, user: &User) -> User {
    let mut shown = user.clone();
    shown.credentials = server.credentials(user);
    shown
}

fn dry_run(users: &Users, name: &[u8], db: u32, request: &[Bytes]) -> Result<Reply, ReplyError> {
    let not_found = |what: &str, name: &[u8]| {
        ReplyError::Raw(format!("ERR {what} '{}' not found", String::from_utf8_lossy(name)))
    };
    let user = users.get(name).ok_or_else(|| not_found("User", name))?;
    let command =
        users.config.renames.find(request).map_err(|_| not_found("Command", &request[0]))?;
    command.check_arity(request)?;
    Ok(user
        .check_in(db, command, request)
        .map_or_else(|it| Reply::bulk(it.explain(name)), |()| Reply::OK))
}

/// `rand`'s generator is a cryptographic one, seeded by the operating system.
fn generate_password(bits: usize) -> Reply {
    let digit = |_| b"0123456789abcdef"[rand::random_range(0..16)];
    Reply::bulk((0..bits.div_ceil(4)).map(digit).collect::<Vec<u8>>())
}
