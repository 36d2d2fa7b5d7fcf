//! Redis's commands for those who ask over HTTP, at this node or at other members.
//!
//! Invariants
//! * The password is checked here and travels no further: another member is told the revision of the user,
//!   and goes by its rules.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use resp::{Reply, ReplyError, Request};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::Semaphore;

use super::backend::vouch;
use super::orders::{self, Order};
use talus_admin::backend::{Reader, Right};
use talus_admin::commands::{Batch, Replies, json};
use talus_admin::{Code, Refusal};
use talus_server::{Guest, Server};

/// How long a batch may take.
pub(crate) const TIME_MAX: Duration = Duration::from_secs(10);
/// Of the replies of one member, and of all together.
const REPLY_BYTES_MAX: usize = 2 << 20;
const ALL_REPLY_BYTES_MAX: usize = 16 << 20;

/// For so many batches replies are gathered at a time.
static PLACES: Semaphore = Semaphore::const_new(8);

/// A batch, and who has sent it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Visit {
    address: SocketAddr,
    /// That of the user; none has told no password.
    revision: Option<u64>,
    batch: Batch,
}

/// Has the members that a batch names run it, or else this one.
pub(crate) async fn run(
    server: &Arc<Server>,
    address: SocketAddr,
    reader: Reader,
    batch: Batch,
) -> Result<Vec<Replies>, Refusal> {
    batch.requests_under(&server.renames())?;
    let revision = match &reader {
        Reader::User(login) => Some(vouch(server, login, Right::Look).await?),
        Reader::Operator | Reader::Local(_) => None,
    };
    Guest::check(server, address, revision).map_err(not_let_in)?;
    let _place = PLACES.acquire().await;
    let visit = Visit { address, revision, batch };
    if visit.batch.members.is_empty() {
        let member = server.replica.load().identity.node;
        return Ok(vec![Replies {
            member,
            replies: run_here(server, visit).await?,
            refusal: None,
        }]);
    }
    Ok(join_all(visit.batch.members.iter().map(|id| run_at(server, *id, visit.clone()))).await)
}

async fn run_at(server: &Arc<Server>, member: u64, visit: Visit) -> Replies {
    match orders::give(server, member, Order::Commands { visit }).await {
        Ok(replies) => Replies { member, replies, refusal: None },
        Err(refusal) => Replies { member, replies: Vec::new(), refusal: Some(refusal) },
    }
}

/// The replies of this node.
pub(crate) async fn run_here(server: &Arc<Server>, visit: Visit) -> Result<Vec<Value>, Refusal> {
    let Visit { address, revision, batch } = visit;
    let requests = batch.requests_under(&server.renames())?;
    let bytes_max = REPLY_BYTES_MAX.min(ALL_REPLY_BYTES_MAX / batch.members.len().max(1));
    let guest = Guest::connect(server, address, revision, bytes_max).map_err(not_let_in)?;
    let replies = tokio::time::timeout(TIME_MAX, converse(guest, batch.db, &requests)).await;
    let replies = replies.map_err(|_| unanswered("the commands took too long"))??;
    Ok(replies.iter().map(json).collect())
}

async fn converse(mut guest: Guest, db: u32, requests: &[Request]) -> Result<Vec<Reply>, Refusal> {
    // By itself: if it fails, the others must not run in another database.
    if db != 0 {
        let select = vec!["SELECT".into(), db.to_string().into()];
        if let [Reply::Error(error)] = &guest.ask(&[select]).await.map_err(unanswered)?[..] {
            return Err(Refusal::new(Code::BadRequest, error.to_string()));
        }
    }
    guest.ask(requests).await.map_err(unanswered)
}

fn unanswered(why: impl ToString) -> Refusal {
    Refusal::new(Code::Timeout, why.to_string())
        .help("the commands may have been executed; send a smaller request, or use redis-cli")
}

/// Not as unauthorized: the caller keeps all other rights.
fn not_let_in(error: ReplyError) -> Refusal {
    match error {
        ReplyError::NoAuth => {
            Refusal::new(Code::Forbidden, "data access requires a user's password").help(
                "sign in as a user: admin.token and loopback access do not authorize this request",
            )
        }
        _ => Refusal::new(Code::Forbidden, error.to_string()),
    }
}
