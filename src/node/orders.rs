//! What one node has a certain other one do for an operator.
//!
//! An order travels as an administrative request. A version from before orders, or before this order,
//! cannot read it and does nothing; whoever asked is told so.
//!
//! Invariants
//! * An order names cluster and node, and nobody else carries it out.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use proto::node::v1::AdminRequest;
use raft::{MembershipError, NodeId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{backend, changes, service};
use crate::admin::{Action, Code, Refusal};
use crate::server::Server;

/// The verb of the administrative requests that carry an order.
pub(super) const VERB: &str = "order";

/// See the module.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(super) enum Order {
    /// To the leader: say what an action would do.
    Preflight { action: Action },
    /// Be drained, or no longer.
    Drain { drained: bool },
}

impl Order {
    /// How long its answer is waited for.
    fn limit(&self) -> Duration {
        Duration::from_secs(match self {
            Self::Drain { .. } => 5,
            Self::Preflight { .. } => 30,
        })
    }
}

/// An order, and whom it is for.
#[derive(Serialize, Deserialize)]
pub(super) struct Addressed {
    cluster: String,
    node: NodeId,
    order: Order,
}

/// Has a member carry an order out; it may be this one.
pub(super) async fn give<T: DeserializeOwned>(
    server: &Arc<Server>,
    id: NodeId,
    order: Order,
) -> Result<T, Refusal> {
    let replica = server.replica.load_full();
    if id == replica.identity.node {
        let answer = serde_json::from_value(carry_out(server, order).await?);
        return answer.map_err(|error| Refusal::new(Code::Fault, error.to_string()));
    }
    let node = replica.consensus.status().members.remove(&id);
    let node = node.ok_or(MembershipError::UnknownMember(id))?;
    let (limit, cluster) = (order.limit(), replica.identity.cluster().to_string());
    let body = json!(Addressed { cluster, node: id, order }).to_string().into();
    let request = AdminRequest { verb: VERB.into(), body };
    service::call(&replica, &node, request, limit, MembershipError::Silent(id).into()).await
}

/// Has whoever leads carry an order out.
pub(super) async fn ask_leader<T: DeserializeOwned>(
    server: &Arc<Server>,
    order: Order,
) -> Result<T, Refusal> {
    let replica = server.replica.load_full();
    backend::stay(&replica)?;
    give(server, service::leader(&replica).await?.0, order).await
}

/// Carries out what another node has sent, if it is for this one.
pub(super) async fn receive(server: &Arc<Server>, sent: Addressed) -> Result<Value, Refusal> {
    let own = server.replica.load().identity.clone();
    if sent.node != own.node || sent.cluster != own.cluster().to_string() {
        let text = format!("another node answers at the address of node {}", sent.node);
        return Err(Refusal::new(Code::Conflict, text));
    }
    carry_out(server, sent.order).await
}

/// Boxed, because an order may give others.
fn carry_out(server: &Arc<Server>, order: Order) -> BoxFuture<'_, Result<Value, Refusal>> {
    Box::pin(async move {
        let replica = server.replica.load_full();
        match order {
            Order::Preflight { action } => {
                return Ok(json!(changes::preflight(server, &action).await?));
            }
            Order::Drain { drained } => {
                tracing::info!("this node is {}", if drained { "drained" } else { "in service" });
                replica.set_drained(drained);
            }
        }
        Ok(Value::Null)
    })
}
