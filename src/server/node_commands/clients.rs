//! CLIENT LIST, KILL, PAUSE, UNPAUSE and UNBLOCK.

use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use resp::{Reply, ReplyError};

use super::blocked::Unblock;
use crate::maintenance::sweep::sweep_if_due;
use crate::{Client, Server};
use talus_commands::verbs::{ClientKill, ClientProperty, ClientType, KillFilters};

/// CLIENT LIST.
pub fn list(
    server: &Server,
    caller: &Client,
    kind: Option<ClientType>,
    ids: &[u64],
    filters: &KillFilters,
) -> Result<Reply, ReplyError> {
    let mut text = String::new();
    for client in matching(server, caller, filters)? {
        let is_asked_for = ids.is_empty() || ids.contains(&client.id());
        if is_asked_for && kind.is_none_or(|kind| kind == client.kind()) {
            // Writing to a string cannot fail.
            let _ = writeln!(text, "{}", client.describe());
        }
    }
    Ok(Reply::text(text))
}

/// CLIENT KILL.
pub fn kill(server: &Server, caller: &Client, whom: &ClientKill) -> Reply {
    match whom {
        ClientKill::Address(address) => kill_address(server, address),
        ClientKill::Filters(filters) => kill_matching(server, caller, filters).into(),
    }
}

fn kill_address(server: &Server, address: &str) -> Reply {
    let clients = server.clients.all();
    match clients.iter().find(|client| client.address().to_string() == address) {
        Some(client) => {
            client.kill();
            Reply::OK
        }
        None => Reply::Error(ReplyError::NoSuchClient),
    }
}

fn kill_matching(
    server: &Server,
    caller: &Client,
    filters: &KillFilters,
) -> Result<Reply, ReplyError> {
    let clients = matching(server, caller, filters)?;
    clients.iter().for_each(|client| client.kill());
    Ok(Reply::count(clients.len()))
}

fn matching(
    server: &Server,
    caller: &Client,
    filters: &KillFilters,
) -> Result<Vec<Arc<Client>>, ReplyError> {
    let users = server.access().users();
    let excluded = filters.extended.iter().filter_map(|filter| match &filter.property {
        ClientProperty::User(user) => Some(user),
        _ => None,
    });
    let mut named = filters.user.iter().chain(excluded);
    if let Some(user) = named.find(|user| users.get(user.as_bytes()).is_none()) {
        return Err(ReplyError::NoSuchUser(user.clone()));
    }
    Ok(server.clients.all().into_iter().filter(|client| client.matches(filters, caller)).collect())
}

/// CLIENT PAUSE.
pub fn pause(server: &Server, timeout_ms: u64, all: bool) -> Reply {
    server.pause.begin(Duration::from_millis(timeout_ms.min(PAUSE_MS_MAX)), all);
    Reply::OK
}

/// A year: beyond that the clock's arithmetic would end before the pause does.
const PAUSE_MS_MAX: u64 = 365 * 24 * 3600 * 1000;

/// CLIENT UNPAUSE. The sweep that the pause has held back comes before the answer.
pub async fn unpause(server: &Server) -> Reply {
    server.pause.end();
    sweep_if_due(server).await;
    Reply::OK
}

/// CLIENT UNBLOCK.
pub fn unblock(server: &Server, id: u64, error: bool) -> Reply {
    let how = if error { Unblock::Error } else { Unblock::TimeOut };
    Reply::Integer(server.blocked.end(id, how).into())
}
