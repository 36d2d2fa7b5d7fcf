//! Scripts and functions that were taken for reads, and need the log all the same ([`LogNeed`]).

use proto::log::v1::{Item, Request};
use resp::{Reply, ReplyError};
use storage::View;

use super::{of_key, refusal};
use crate::session::Query;
use crate::{Client, Replica, Server};
use talus_base::config::Consistency;
use talus_commands::scripting::{LogNeed, log_need};

/// What the log has done for a query. This node may not have applied that yet.
pub enum Logged {
    Nothing,
    /// Its source was to be kept. If that has failed, the read compiles it, and finds its errors.
    Source,
    /// All of it.
    Call(Reply),
}

/// Lets the log do what a script needs that a look has not answered.
///
/// # Errors
/// When there is no leader with a quorum, or the user has lost a permission. It has not run then.
pub async fn log(
    server: &Server,
    replica: &Replica,
    client: &Client,
    query: &Query,
) -> Result<Logged, ReplyError> {
    let need = |view: &View<'_>| log_need(view, query.command, &query.request);
    let need = of_key(replica, query.db, need).await?;
    match crate::damage::guard(&replica.current.load_full(), || need.map_err(refusal))? {
        None => Ok(Logged::Nothing),
        // It must do without a quorum, and compiles the source for itself.
        Some(LogNeed::Keep(_)) if query.consistency == Consistency::Stale => Ok(Logged::Nothing),
        Some(LogNeed::Keep(request)) => {
            replica.carry_out(request).await;
            Ok(Logged::Source)
        }
        Some(LogNeed::Call) => call(server, client, query).await.map(Logged::Call),
    }
}

/// Has the log run a script.
///
/// # Errors
/// When the user has lost a permission.
pub async fn call(server: &Server, client: &Client, query: &Query) -> Result<Reply, ReplyError> {
    server.pause.hold(true).await;
    let user = server.recheck_read(client, &query.request, Consistency::Stale)?;
    let (user, author) = (user.revision, query.author);
    let requests = vec![Request { args: query.request.clone() }];
    let items = [Item { db: query.db, requests, user, author, ..Item::default() }];
    let mut replies = server.write_for(client, &items).await;
    server.recheck_writes(client, &items, &mut replies).await;
    Ok(client.position.note(replies.swap_remove(0)))
}
