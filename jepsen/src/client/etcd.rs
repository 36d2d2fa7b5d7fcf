//! A register in etcd, through its JSON gateway: the known-good system for the harness itself.
//!
//! The gateway speaks base64 for keys and values, and 64-bit numbers as strings. etcd answers some
//! writes that it has proposed with an error; which ones is nobody's promise, so that for a write only
//! a connection that was never made is a refusal.

use super::{PATIENCE, Trouble};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};
use std::net::SocketAddr;

/// A member of etcd.
#[derive(Debug)]
pub struct Etcd {
    address: SocketAddr,
    agent: ureq::Agent,
}

impl Etcd {
    /// The member that serves clients at an address.
    pub fn at(address: SocketAddr) -> Self {
        Self { address, agent: agent() }
    }

    /// A linearizable read; `None` if the key is absent.
    pub fn get(&self, key: &str) -> Result<Option<String>, Trouble> {
        let answer = self.ask("range", &json!({"key": encode(key)})).map_err(Trouble::of_read)?;
        let Some(value) = answer.pointer("/kvs/0/value") else { return Ok(None) };
        let text = value.as_str().and_then(decode);
        text.map(Some).ok_or_else(|| Trouble::Impossible(format!("{answer}")))
    }

    /// A write.
    pub fn put(&self, key: &str, value: &str) -> Result<(), Trouble> {
        self.ask("put", &json!({"key": encode(key), "value": encode(value)})).map(drop)
    }

    /// Writes if the value is `old`; whether it was.
    pub fn cas(&self, key: &str, old: &str, new: &str) -> Result<bool, Trouble> {
        let compare = json!({"key": encode(key), "target": "VALUE", "value": encode(old)});
        let put = json!({"requestPut": {"key": encode(key), "value": encode(new)}});
        let answer = self.ask("txn", &json!({"compare": [compare], "success": [put]}))?;
        Ok(answer["succeeded"] == true)
    }

    fn ask(&self, verb: &str, body: &Value) -> Result<Value, Trouble> {
        let url = format!("http://{}/v3/kv/{verb}", self.address);
        let failed = |error: ureq::Error| trouble(&error);
        let mut response = self.agent.post(&url).send_json(body).map_err(failed)?;
        let status = response.status();
        let answer = response.body_mut().read_json().map_err(failed)?;
        if status.is_success() {
            Ok(answer)
        } else {
            Err(Trouble::Unknown(format!("{status}: {answer}")))
        }
    }
}

/// An agent that keeps no connection: a reused one may die with a request on it, and then nobody
/// could tell whether a refusal to connect came before or after.
fn agent() -> ureq::Agent {
    ureq::Agent::config_builder()
        .timeout_global(Some(PATIENCE))
        .max_idle_connections(0)
        .max_redirects(0)
        .http_status_as_error(false)
        .proxy(None)
        .build()
        .new_agent()
}

/// What an error of the connection means for a request that changes something.
fn trouble(error: &ureq::Error) -> Trouble {
    let refused = match error {
        ureq::Error::Io(error) => error.kind() == std::io::ErrorKind::ConnectionRefused,
        ureq::Error::ConnectionFailed | ureq::Error::Timeout(ureq::Timeout::Connect) => true,
        _ => false,
    };
    if refused { Trouble::Refused(error.to_string()) } else { Trouble::Unknown(error.to_string()) }
}

fn encode(text: &str) -> String {
    BASE64_STANDARD.encode(text)
}

fn decode(text: &str) -> Option<String> {
    String::from_utf8(BASE64_STANDARD.decode(text).ok()?).ok()
}
