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
    /// Announce a node that receives the log and does not vote. It comes with `serve --join`, and
    /// takes the place that is kept for its address, under an id of its own; it votes after `promote`
    AddLearner {
        /// HOST:PORT for Redis clients
        #[arg(value_name = "HOST:PORT")]
        address: String,
        /// HOST:PORT for other nodes, if not 10000 above
        #[arg(long, value_name = "HOST:PORT", default_value = "")]
        rpc: String,
        /// HOST:PORT for HTTP, if it can be reached
        #[arg(long, value_name = "HOST:PORT", default_value = "")]
        http: String,
        #[command(flatten)]
        trial: Trial,
    },
    /// Make a learner that has caught up a voter
    Promote(Risky),
    /// Make a voter a learner
    Demote(Risky),
    /// Remove a member for good. Named by its id, it may be gone already; an address at which there is no
    /// member is an error
    Remove(Risky),
    /// Let a learner take the place of a member
    Replace {
        #[command(flatten)]
        old: Risky,
        /// The learner that comes
        #[arg(value_name = "NEW_MEMBER")]
        new: String,
    },
    /// Make another voter the leader
    Transfer {
        /// Its id, or HOST:PORT; if left out, the best by priority and log
        member: Option<String>,
        #[command(flatten)]
        trial: Trial,
    },
    /// Prepare a member for being stopped, and wait until that is safe. It does not lead and is not
    /// ready until it starts again; its clients are still served
    Drain(Risky),
    /// Make a member that was drained ready again
    Undrain(Target),
    /// Have a member that has diverged drop its data and join again, under a new id
    Rebuild(Target),
}

#[derive(Args)]
pub struct Trial {
    /// Only say what this would do to the quorum, or why it would be refused
    #[arg(long)]
    dry_run: bool,
}

#[derive(Args)]
pub struct Target {
    /// The member: its id, or HOST:PORT
    member: String,
    #[command(flatten)]
    trial: Trial,
}

#[derive(Args)]
pub struct Risky {
    #[command(flatten)]
    target: Target,
    /// Even if it would be refused to protect the quorum; the answer says what is lost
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
