//! How somebody who knows only a port for clients finds out which cluster is there: a node that is to join it, and
//! `talus doctor`, which must find the same.

use std::io;
use std::time::Duration;

use bytes::BytesMut;
use raft::{NodeId, Wire};
use resp::{Reply, ReplyDecoder, ReplyError};
use serde::Deserialize;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::config::Live;
use crate::tls::{self, Tls};

/// What `TALUS MEMBERS` says.
#[derive(Debug, Deserialize)]
pub struct Members {
    pub cluster: String,
    pub cluster_name: String,
    pub leader: Option<NodeId>,
    pub members: Vec<Member>,
    /// The one that says so, where it is now.
    #[serde(rename = "self")]
    pub own: Option<Member>,
}

/// One of them.
#[derive(Debug, Deserialize)]
pub struct Member {
    pub id: NodeId,
    pub rpc: String,
}

/// Why a cluster cannot be joined.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// The leader refused, and will again.
    #[error("{0}")]
    Refused(String),
    /// The node at this address wants a password that this one does not have.
    #[error("{0} asks for a password that this node does not have (masterauth)")]
    Password(String),
    /// One of two nodes does not accept the other's secret or certificate.
    #[error("{0}")]
    Stranger(String),
    /// The cluster uses more than this version knows.
    #[error("{0}")]
    Outdated(String),
    /// The node at this address is unattended, and waits for a cluster itself.
    #[error("{0} is empty")]
    Empty(String),
    /// The address is not the client port of another node.
    #[error("{0}")]
    WrongAddress(String),
    /// Nobody could be asked, or whoever was asked cannot say yes now.
    #[error("{0}")]
    NotNow(String),
}

impl JoinError {
    /// What can be done about it.
    pub fn help(&self) -> &'static str {
        match self {
            Self::Refused(_) => "to remove a permanently lost member: talus cluster remove ID",
            Self::Password(_) => "set node.peer_password, or server.password on all nodes",
            Self::Stranger(_) => {
                "all nodes need the same raft.secret_file, or tls.cluster and valid \
                 certificates of one CA"
            }
            Self::Outdated(_) => "install the version that the members run",
            Self::WrongAddress(_) => {
                "--join takes the client port (--port) of another member; omit it to bootstrap a \
                 new cluster"
            }
            Self::NotNow(_) | Self::Empty(_) => "name a reachable member: --join HOST:PORT",
        }
    }
}

impl From<String> for JoinError {
    fn from(reason: String) -> Self {
        Self::NotNow(reason)
    }
}

/// How long one node may take to answer.
pub const ANSWER_MAX: Duration = Duration::from_secs(5);
/// Of the answer to `TALUS MEMBERS`; whoever sends more is no node.
const ANSWER_BYTES_MAX: u64 = 1 << 20;

/// The error with which the Raft port answers a Redis request.
pub const RAFT_PORT_ERROR: &str = "ERR this is the Raft port; connect to the client port instead";

/// The server answered a Redis request in HTTP.
#[derive(Debug, thiserror::Error)]
#[error("an HTTP port, not a client port")]
struct HttpPort;

/// This node as a Redis client of others.
#[derive(Clone, Copy)]
pub struct Caller<'a> {
    pub tls: &'a Tls,
    pub live: &'a Live,
}

/// Asks the node whose clients are served at an address.
pub async fn ask_members(address: &str, caller: Caller<'_>) -> Result<Members, JoinError> {
    let asked = tokio::time::timeout(ANSWER_MAX, request_members(address, caller)).await;
    match asked.map_err(|_| format!("{address}: no answer in time"))? {
        Ok(Reply::Bulk(json)) => serde_json::from_slice(&json)
            .map_err(|error| format!("{address}: not a node of Talus: {error}").into()),
        Ok(Reply::Error(error)) if is_about_password(&error) => {
            Err(JoinError::Password(address.to_owned()))
        }
        Ok(Reply::Error(error)) if error.to_string() == emptiness(address) => {
            Err(JoinError::Empty(address.to_owned()))
        }
        Ok(Reply::Error(error)) if error.to_string() == RAFT_PORT_ERROR => {
            Err(JoinError::WrongAddress(format!("{address} is a Raft port, not a client port")))
        }
        Ok(Reply::Error(error)) => Err(format!("{address}: {error}").into()),
        Ok(_) => Err(format!("{address}: not a node of Talus").into()),
        Err(error) if error.get_ref().is_some_and(|cause| cause.is::<HttpPort>()) => {
            Err(JoinError::WrongAddress(format!("{address} is {error}")))
        }
        Err(why) if tls::is_refusal(&why) => Err(JoinError::Stranger(format!("{address}: {why}"))),
        Err(error) => Err(format!("{address}: {error}").into()),
    }
}

/// The error with which an unattended node at this address answers until it has a cluster.
pub fn emptiness(address: &str) -> String {
    format!("LOADING {address} is empty, and waits for its cluster")
}

/// A password is told only to those who ask for one.
async fn request_members(address: &str, caller: Caller<'_>) -> io::Result<Reply> {
    const MEMBERS: [&str; 2] = ["TALUS", "MEMBERS"];
    let uses_tls = caller.live.now().tls.replication;
    let stream = &mut caller.tls.as_client(tls::connect(address).await?, uses_tls).await?;
    let reply = request(stream, &MEMBERS).await?;
    match (&reply, &caller.live.peer_login()) {
        (Reply::Error(error), Some([user, password])) if is_about_password(error) => {
            match request(stream, &["AUTH", user, password]).await? {
                Reply::Error(refused) => Ok(Reply::Error(refused)),
                _ => request(stream, &MEMBERS).await,
            }
        }
        _ => Ok(reply),
    }
}

async fn request(stream: &mut dyn Wire, words: &[&str]) -> io::Result<Reply> {
    let (mut decoder, mut bytes) = (ReplyDecoder::default(), BytesMut::new());
    resp::encode_request(words, &mut bytes);
    stream.write_all(&bytes.split()).await?;
    stream.flush().await?;
    let mut answer = stream.take(ANSWER_BYTES_MAX);
    while answer.read_buf(&mut bytes).await.map_err(tls::explained)? > 0 {
        if bytes.starts_with(b"HTTP/") {
            return Err(io::Error::other(HttpPort));
        }
        if let Some(reply) = decoder.decode(&mut bytes).map_err(io::Error::other)? {
            return Ok(reply);
        }
    }
    Err(io::Error::other(
        "the server closed the connection; if that is a TLS port, set tls.replication",
    ))
}

fn is_about_password(error: &ReplyError) -> bool {
    matches!(error.code().as_str(), "NOAUTH" | "NOPERM" | "WRONGPASS")
}
