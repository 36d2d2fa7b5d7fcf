//! Users as replicated state.
//!
//! The node that is asked to change users works out all their rules, and proposes
//! `TALUS.USERS version [name rules ...]`, which holds only if the users are still of that version. So the log has no
//! passwords, and applying it needs no settings.
//!
//! Only scripts are checked here. Each item names the revision of the user by which its node has checked it; if that
//! is outdated, the item is refused, and the node checks again.
//!
//! | system row | value; numbers are 8 bytes, big-endian |
//! |---|---|
//! | `users` | the version |
//! | `user:`, name | id, revision, rules (one a line) |

use std::io;
use std::ops::ControlFlow;

use bytes::Bytes;
use proto::log::v1::{Item, Request};
use resp::{Reply, ReplyError, number};
use storage::{Txn, View};

use super::fault;
use talus_commands::Result;
use talus_commands::acl::{Change, DEFAULT_USER, User, Users};

/// In place of a revision: the server's own item, which needs no permission.
pub const SERVER: u64 = u64::MAX;

/// It is no row of the command table, so that neither clients nor scripts can reach it.
const CHANGE: &str = "TALUS.USERS";
const VERSION_ROW: &[u8] = b"users";
const USER_ROWS: &[u8] = b"user:";
/// What the names of all their rows begin with.
pub(super) const ROWS: [&[u8]; 2] = [VERSION_ROW, USER_ROWS];

/// The request that makes changes to `users`, unless somebody else comes first.
pub fn change_request(users: &Users, changes: Vec<Change>) -> Vec<Bytes> {
    let changes = changes.into_iter().flat_map(|it| [it.name, it.rules]).map(Bytes::from);
    [CHANGE.into(), users.version.to_string().into()].into_iter().chain(changes).collect()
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
    let mut users = users.clone();
    users.version += 1;
    for [name, rules] in changes.as_chunks::<2>().0 {
        change_one(txn, &mut users, name, rules)?;
    }
    users.check_size()?;
    txn.put_system(VERSION_ROW, &users.version.to_be_bytes());
    Ok(users)
}

fn change_one(txn: &mut Txn<'_>, users: &mut Users, name: &[u8], rules: &[u8]) -> Result<()> {
    // Each rule is read, and compared with those before it.
    let bytes = (name.len() + rules.len()) as u64;
    txn.steps().spend(bytes.saturating_mul(30 + bytes / 32))?;
    let row = [USER_ROWS, name].concat();
    if rules.is_empty() && name != DEFAULT_USER {
        txn.delete_system(&row);
        users.remove(name);
        return Ok(());
    }
    users.version += 1;
    let id = users.get(name).map_or(users.version, |old| old.id);
    txn.put_system(&row, &[&id.to_be_bytes(), &users.version.to_be_bytes(), rules].concat());
    users.insert(user(name, id, users.version, rules));
    Ok(())
}

/// The users that a state holds.
pub(super) fn load(view: &View<'_>) -> io::Result<Users> {
    let mut users = Users::default();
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
    Some(user(row.strip_prefix(USER_ROWS)?, id, revision, rules))
}

fn user(name: &[u8], id: u64, revision: u64, rules: &[u8]) -> User {
    let mut user = User::decode(name, rules);
    (user.id, user.revision) = (id, revision);
    user
}

fn split_number(bytes: &[u8]) -> Option<(u64, &[u8])> {
    bytes.split_first_chunk().map(|(number, rest)| (u64::from_be_bytes(*number), rest))
}
