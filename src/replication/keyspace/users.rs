//! Users as replicated state.
//!
//! The node that is asked to change users works out all their rules, and proposes
//! `TALUS.USERS version [name rules ...]`, which holds only if the users are still of that version. So the log has no
//! passwords, and applying it needs no settings. From feature level 5 on, the same request changes the
//! [`ClusterConfig`], under names that no user can have.
//!
//! Only scripts are checked here. Each item names the revision of the user by which its node has checked it; if that
//! is outdated, the item is refused, and the node checks again.
//!
//! | system row | value; numbers are 8 bytes, big-endian |
//! |---|---|
//! | `users` | the version |
//! | `user:`, name | id, revision, rules (one a line) |
//! | `users/initial` | the last version at which no user had been changed |
//! | `users/renames` | see [`Renames::encode`] |
//! | `users/databases` | see [`databases`] |

use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use proto::log::v1::{Item, Request};
use resp::{Reply, ReplyError, number};
use storage::{Txn, View};

use super::fault;
use talus_commands::acl::{Change, ClusterConfig, DEFAULT_USER, Renames, User, Users};
use talus_commands::{COMPATIBILITY_LEVEL, Result, databases};

/// In place of a revision: the server's own item, which needs no permission.
pub const SERVER: u64 = u64::MAX;

/// It is no row of the command table, so that neither clients nor scripts can reach it.
const CHANGE: &str = "TALUS.USERS";
const VERSION_ROW: &[u8] = b"users";
const USER_ROWS: &[u8] = b"user:";
const INITIAL_ROW: &[u8] = b"users/initial";
const RENAMES_ROW: &[u8] = b"users/renames";
const SET_DATABASES: &[u8] = b"set databases";
const SET_RENAMES: &[u8] = b"set renames";
/// What the names of all their rows begin with.
pub(super) const ROWS: [&[u8]; 2] = [VERSION_ROW, USER_ROWS];

/// The request that makes changes to `users`, unless somebody else comes first.
pub fn change_request(users: &Users, changes: Vec<Change>) -> Vec<Bytes> {
    let changes = changes.into_iter().flat_map(|it| [it.name, it.rules]).map(Bytes::from);
    [CHANGE.into(), users.version.to_string().into()].into_iter().chain(changes).collect()
}

/// Sets the number of databases; see [`databases::set`].
#[doc(hidden)]
pub fn databases_change(count: u32) -> Change {
    Change { name: SET_DATABASES.into(), rules: count.to_string().into() }
}

/// Replaces all renames.
#[doc(hidden)]
pub fn renames_change(renames: &Renames) -> Change {
    Change { name: SET_RENAMES.into(), rules: renames.encode() }
}

/// The item for a request of the server itself.
pub fn own_item(args: Vec<Bytes>) -> Item {
    Item { requests: vec![Request { args }], user: SERVER, ..Item::default() }
}

/// Whether a reply says that its request was made for users that have changed since.
pub fn is_outdated(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(ReplyError::OutdatedUser))
}

/// Whether an item was checked by the rules that hold now, or needs no check.
pub(super) fn admit(users: &Users, item: &Item) -> bool {
    let is_nobodys = || item.requests.is_empty() && item.session == 0;
    users.by_revision(item.user).is_some() || item.user == SERVER || is_nobodys()
}

/// The arguments of an item that changes users.
pub(super) fn change_in(item: &Item) -> Option<&[Bytes]> {
    let request = item.requests.first().filter(|_| item.user == SERVER)?;
    request.args.split_first().filter(|(name, _)| **name == CHANGE).map(|(_, args)| args)
}

/// Writes a change, and returns the users after it.
pub(super) fn change(txn: &mut Txn<'_>, users: &Users, args: &[Bytes]) -> Result<Users> {
    let (version, changes) = args.split_first().ok_or(ReplyError::Syntax)?;
    if number::parse_u64(version) != Some(users.version) {
        return Err(ReplyError::OutdatedUser.into());
    }
    txn.steps().spend(users.bytes() as u64)?;
    let (mut users, mut are_initial) = (users.clone(), users.are_initial() && changes.len() >= 2);
    users.version += 1;
    for [name, rules] in changes.as_chunks::<2>().0 {
        if txn.level() >= COMPATIBILITY_LEVEL && matches!(&name[..], SET_DATABASES | SET_RENAMES) {
            change_config(txn, &mut users, name, rules)?;
        } else {
            change_one(txn, &mut users, name, rules)?;
            are_initial = false;
        }
    }
    if are_initial {
        users.initial_version = users.version;
        txn.put_system(INITIAL_ROW, &users.version.to_be_bytes());
    }
    users.check_size()?;
    txn.put_system(VERSION_ROW, &users.version.to_be_bytes());
    Ok(users)
}

fn change_config(txn: &mut Txn<'_>, users: &mut Users, name: &[u8], value: &[u8]) -> Result<()> {
    if name == SET_RENAMES {
        txn.put_system(RENAMES_ROW, value);
    } else {
        let count = number::parse_u64(value).and_then(|count| count.try_into().ok());
        databases::set(txn, count.ok_or(ReplyError::NotAnInteger)?)?;
    }
    users.config = Arc::new(load_config(&txn.view())?);
    // New revisions make the log refuse requests that were checked under the old settings.
    for user in Vec::from_iter(users.iter().cloned()) {
        put_revision(txn, users, User::clone(&user), &user.encode());
    }
    Ok(())
}

fn change_one(txn: &mut Txn<'_>, users: &mut Users, name: &[u8], rules: &[u8]) -> Result<()> {
    // Each rule is read, and compared with those before it.
    let bytes = (name.len() + rules.len()) as u64;
    txn.steps().spend(bytes.saturating_mul(30 + bytes / 32))?;
    if rules.is_empty() && name != DEFAULT_USER {
        txn.delete_system(&[USER_ROWS, name].concat());
        users.remove(name);
        return Ok(());
    }
    put_revision(txn, users, User::decode(name, rules), rules);
    Ok(())
}

fn put_revision(txn: &mut Txn<'_>, users: &mut Users, mut user: User, rules: &[u8]) {
    users.version += 1;
    user.id = users.get(&user.name).map_or(users.version, |old| old.id);
    user.revision = users.version;
    let value = [&user.id.to_be_bytes(), &user.revision.to_be_bytes(), rules].concat();
    txn.put_system(&[USER_ROWS, &user.name].concat(), &value);
    users.insert(user);
}

fn load_config(view: &View<'_>) -> storage::Result<ClusterConfig> {
    let renames = view.system(RENAMES_ROW)?;
    Ok(ClusterConfig {
        stored_databases: databases::stored(view)?,
        has_stored_renames: renames.is_some(),
        renames: Renames::decode(&renames.unwrap_or_default()),
    })
}

/// The users that a state holds.
pub(super) fn load(view: &View<'_>) -> io::Result<Users> {
    let mut users = Users::default();
    if view.level() >= COMPATIBILITY_LEVEL {
        users = users.with_config(load_config(view).map_err(fault)?);
        let initial = view.system(INITIAL_ROW).map_err(fault)?.unwrap_or_default();
        users.initial_version = split_number(&initial).map_or(0, |(version, _)| version);
    }
    let Some(version) = view.system(VERSION_ROW).map_err(fault)? else { return Ok(users) };
    let damaged = || io::Error::other("a row of the users is damaged");
    users.version = split_number(&version).ok_or_else(damaged)?.0;
    let mut rows = Vec::new();
    let read = |row: &[u8], value: &[u8]| {
        rows.push(decode(row, value));
        ControlFlow::Continue(())
    };
    view.for_each_system(USER_ROWS, read).map_err(fault)?;
    for user in rows {
        users.insert(user.ok_or_else(damaged)?);
    }
    Ok(users)
}

fn decode(row: &[u8], value: &[u8]) -> Option<User> {
    let (id, rest) = split_number(value)?;
    let (revision, rules) = split_number(rest)?;
    let mut user = User::decode(row.strip_prefix(USER_ROWS)?, rules);
    (user.id, user.revision) = (id, revision);
    Some(user)
}

fn split_number(bytes: &[u8]) -> Option<(u64, &[u8])> {
    bytes.split_first_chunk().map(|(number, rest)| (u64::from_be_bytes(*number), rest))
}
