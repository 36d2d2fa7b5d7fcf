//! `talus pre-stop`: what Kubernetes runs in a pod of a StatefulSet before it stops it.
//!
//! A pod is not told why it is stopped, so this asks how many pods are wanted. Only one beyond that number leaves its
//! cluster. None is wanted while a cluster is paused, which changes no members.

use super::access::trust;
use super::change::request;
use super::client::Client;
use super::cluster::Remote;
use super::say;
use clap::Args;
use serde_json::Value;
use std::path::Path;
use std::time::Duration;
use talus_admin::failure::Failure;
use talus_admin::{Action, ClusterView, Done};
use talus_base::config::address::join_host_port;
use ureq::http::Method;

/// Where every pod finds its credentials.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// How often a removal is asked for, a second apart: other pods may be leaving, too.
const TRIES_MAX: u32 = 30;

#[derive(Args)]
pub struct PreStop {
    /// Name of this pod, as STATEFULSET-ORDINAL
    #[arg(long, value_name = "NAME", env = "POD_NAME")]
    pod: String,
    /// Host of the Kubernetes API server
    #[arg(long, value_name = "HOST", env = "KUBERNETES_SERVICE_HOST")]
    api_host: String,
    /// Port of the Kubernetes API server
    #[arg(long, value_name = "PORT", env = "KUBERNETES_SERVICE_PORT")]
    api_port: u16,
    #[command(flatten)]
    remote: Remote,
}

impl PreStop {
    pub fn run(self) -> Result<(), Failure> {
        let named = self.pod.rsplit_once('-').and_then(|(set, at)| Some((set, at.parse().ok()?)));
        let (set, number) = named
            .ok_or_else(|| Failure::new("--pod must name a StatefulSet pod, such as talus-0"))?;
        if (1..=number).contains(&self.wanted(set)?) {
            say(leave(&self.remote.client()?)?.message + "\n");
        }
        Ok(())
    }

    /// How many pods a StatefulSet is to have.
    fn wanted(&self, set: &str) -> Result<u64, Failure> {
        let read = |name| std::fs::read_to_string(Path::new(ACCOUNT).join(name));
        let url = format!("https://{}", join_host_port(&self.api_host, self.api_port));
        let mut api = Client::new(&[url], Some(read("token")?), Duration::from_secs(10));
        trust(&mut api, &Path::new(ACCOUNT).join("ca.crt"))?;
        let namespace = read("namespace")?;
        let path = format!("/apis/apps/v1/namespaces/{namespace}/statefulsets/{set}/scale");
        let scale: Value = api.ask(Method::GET, &path, None).map_err(|_| {
            Failure::new(format!(
                "cannot read {path} from the Kubernetes API, so this pod stays a member"
            ))
        })?;
        // Zero is left out.
        Ok(scale["spec"]["replicas"].as_u64().unwrap_or(0))
    }
}

/// Removes the node that is asked, which votes until that is done.
fn leave(node: &Client) -> Result<Done, Failure> {
    let view: ClusterView = node.ask(Method::GET, "/v1/cluster", None)?;
    let (method, path, _) = request(&Action::Remove { id: view.node, force: false });
    let remove = || node.ask(method.clone(), &path, None);
    let again = |_| {
        std::thread::sleep(Duration::from_secs(1));
        remove()
    };
    (1..TRIES_MAX).fold(remove(), |outcome, _| outcome.or_else(again))
}
