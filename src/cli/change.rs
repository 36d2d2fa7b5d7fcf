//! The verbs of `talus cluster` that change who is a member, who votes and who leads.

use super::client::Client;
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use std::collections::HashSet;
use std::net::ToSocketAddrs;
use talus_admin::backend::{Action, ClusterView, MemberView, NewMember};
use talus_admin::failure::Failure;
use talus_admin::{Code, Refusal};
use ureq::http::Method;

#[derive(Subcommand)]
pub enum Change {
    /// Reserve an address for a learner, a member that replicates the log but does not vote. Start the node at
    /// that address with `serve --join`; it gets its own ID, and votes after `promote`
    AddLearner {
        /// HOST:PORT for Redis clients
        #[arg(value_name = "HOST:PORT")]
        address: String,
        /// HOST:PORT for Raft traffic [default: the client port + 10000]
        #[arg(long, value_name = "HOST:PORT", default_value = "")]
        rpc: String,
        /// HOST:PORT for HTTP, if it is reachable
        #[arg(long, value_name = "HOST:PORT", default_value = "")]
        http: String,
        #[command(flatten)]
        trial: Trial,
    },
    /// Promote a learner that has caught up to voter
    Promote(Risky),
    /// Demote a voter to learner
    Demote(Risky),
    /// Remove a member permanently. An ID that is already removed is accepted; an unknown address is an error
    Remove(Risky),
    /// Replace a member with a learner
    Replace {
        #[command(flatten)]
        old: Risky,
        /// ID or HOST:PORT of the learner that replaces the member
        #[arg(value_name = "NEW_MEMBER")]
        new: String,
    },
    /// Transfer leadership to another voter
    Transfer {
        /// ID or HOST:PORT of the new leader [default: the best voter by priority and log position]
        member: Option<String>,
        #[command(flatten)]
        trial: Trial,
    },
    /// Prepare a member for shutdown and wait until it is safe to stop. Until it restarts, it does not lead and
    /// reports not ready, but still serves its clients
    Drain(Risky),
    /// Return a drained member to service, and cancel its removal if that is still moving replicas
    Undrain(Target),
    /// Make a diverged member discard its data and rejoin with a new ID
    Rebuild(Target),
}

#[derive(Args)]
pub struct Trial {
    /// Show the effect on the quorum, or why the change would be refused, without making it
    #[arg(long)]
    dry_run: bool,
}

#[derive(Args)]
pub struct Target {
    /// ID or HOST:PORT of the member
    member: String,
    #[command(flatten)]
    trial: Trial,
}

#[derive(Args)]
pub struct Risky {
    #[command(flatten)]
    target: Target,
    /// Override the quorum safety checks; the output states the consequences
    #[arg(long)]
    force: bool,
}

impl Change {
    pub fn is_dry_run(&self) -> bool {
        let trial = match self {
            Self::AddLearner { trial, .. } | Self::Transfer { trial, .. } => trial,
            Self::Promote(it) | Self::Demote(it) | Self::Remove(it) => &it.target.trial,
            Self::Drain(it) | Self::Replace { old: it, .. } => &it.target.trial,
            Self::Undrain(target) | Self::Rebuild(target) => &target.trial,
        };
        trial.dry_run
    }

    /// Members that are named by address are looked up.
    pub fn action(&self, client: &Client) -> Result<Action, Failure> {
        let id = |member: &str| id_of(client, member);
        Ok(match self {
            Self::AddLearner { address, rpc, http, .. } => {
                let (resp, rpc, http) = (address.clone(), rpc.clone(), http.clone());
                Action::AddLearner { member: NewMember { resp, rpc, http } }
            }
            Self::Promote(it) => Action::Promote { id: id(&it.target.member)?, force: it.force },
            Self::Demote(it) => Action::Demote { id: id(&it.target.member)?, force: it.force },
            Self::Remove(it) => Action::Remove { id: id(&it.target.member)?, force: it.force },
            Self::Replace { old, new } => {
                Action::Replace { id: id(&old.target.member)?, with: id(new)?, force: old.force }
            }
            Self::Transfer { member, .. } => {
                Action::Transfer { to: member.as_deref().map(id).transpose()? }
            }
            Self::Drain(it) => Action::Drain { id: id(&it.target.member)?, force: it.force },
            Self::Undrain(target) => Action::Undrain { id: id(&target.member)? },
            Self::Rebuild(target) => Action::Rebuild { id: id(&target.member)? },
        })
    }
}

/// Method, path and body.
pub type Request = (Method, String, Option<Value>);

/// How an action is asked for.
pub fn request(action: &Action) -> Request {
    let query = if action.is_forced() { "?force=true" } else { "" };
    let post = |id, verb, body| (Method::POST, format!("/v1/members/{id}/{verb}{query}"), body);
    match action {
        Action::AddLearner { member } => (Method::POST, "/v1/members".into(), Some(json!(member))),
        Action::Promote { id, .. } => post(id, "promote", None),
        Action::Demote { id, .. } => post(id, "demote", None),
        Action::Remove { id, .. } => (Method::DELETE, format!("/v1/members/{id}{query}"), None),
        Action::Replace { id, with, .. } => post(id, "replace", Some(json!({ "with": with }))),
        Action::Transfer { to } => {
            (Method::POST, "/v1/leader/transfer".into(), Some(json!({ "to": to })))
        }
        Action::Drain { id, .. } => post(id, "drain", None),
        Action::Undrain { id } => post(id, "undrain", None),
        Action::Rebuild { id } => post(id, "rebuild", None),
    }
}

/// Of a member that is named by its id, or by its address.
fn id_of(client: &Client, member: &str) -> Result<u64, Failure> {
    if let Ok(id) = member.parse() {
        return Ok(id);
    }
    let view: ClusterView = client.ask(Method::GET, "/v1/cluster", None)?;
    // A cluster does not remember where removed members were, so this cannot be told from a typing error.
    let why = match members_at(&view, member)[..] {
        [only] => return Ok(only.id),
        [] => format!("no member is at {member}"),
        _ => format!("several members are at {member}"),
    };
    let all = Vec::from_iter(view.members.iter().map(|it| format!("{} at {}", it.id, it.resp)));
    let help = format!("nothing has changed; the members are {}", all.join(", "));
    Err(Refusal::new(Code::NotFound, why).help(help).into())
}

/// Those that are at an address for Redis clients or for nodes, under that name or else under another one.
fn members_at<'a>(view: &'a ClusterView, address: &str) -> Vec<&'a MemberView> {
    let resolve =
        |text: &str| HashSet::<_>::from_iter(text.to_socket_addrs().into_iter().flatten());
    let find = |fits: &dyn Fn(&str) -> bool| {
        Vec::from_iter(view.members.iter().filter(|it| fits(&it.resp) || fits(&it.rpc)))
    };
    let named = find(&|own| own == address);
    if !named.is_empty() {
        return named;
    }
    let meant = resolve(address);
    find(&|own| !meant.is_disjoint(&resolve(own)))
}
