//! Finds the backends of a Codis cluster through one of its proxies, which do not allow `SCAN` themselves.

use std::io;

use resp::Reply;

use crate::server::{Server, array, bytes, strange};
use crate::topology::resharded;
use crate::{Connection, Endpoint};
use talus_base::config::address::host_and_port;

/// The routing table of a proxy.
pub struct Codis {
    proxy: Endpoint,
    /// Carries the credentials for the backends.
    login: Endpoint,
    /// Ordered by first slot, so a failover keeps the positions.
    pub backends: Vec<Endpoint>,
    /// The backend of each slot. Never empty.
    pub owners: Vec<usize>,
}

impl Codis {
    /// Parses a reply to `SLOTSMAPPING`, in which each slot has an ID, a backend and a migration source.
    pub fn new(proxy: &Endpoint, login: Endpoint, mapping: &Reply) -> io::Result<Self> {
        let malformed = || strange("SLOTSMAPPING");
        let slots = array(mapping).filter(|slots| !slots.is_empty()).ok_or_else(malformed)?;
        let (mut backends, mut owners) = (Vec::new(), Vec::new());
        for (slot, row) in slots.iter().enumerate() {
            let text = |at: usize| String::from_utf8(bytes(array(row)?.get(at)?)?.to_vec()).ok();
            let Some(address) = text(1).filter(|address| !address.is_empty()) else {
                return Err(io::Error::other(format!(
                    "Codis slot {slot} has no backend; assign it to a group first"
                )));
            };
            if !text(2).ok_or_else(malformed)?.is_empty() {
                return Err(resharded(format!("Codis slot {slot} is being migrated")));
            }
            let (host, port) = host_and_port(&address, 6379).ok_or_else(malformed)?;
            let backend = Endpoint { host, port, ..login.clone() };
            let known = backends.iter().position(|known| *known == backend);
            owners.push(known.unwrap_or(backends.len()));
            backends.extend(known.is_none().then_some(backend));
        }
        Ok(Self { proxy: proxy.clone(), login, backends, owners })
    }

    /// Reads the table again. Fails with `InvalidData` if slots have moved between groups.
    pub fn rediscover(&self) -> io::Result<Self> {
        let mapping = Connection::open(&self.proxy)?.ask(request!["SLOTSMAPPING"])?;
        let next = Self::new(&self.proxy, self.login.clone(), &mapping)?;
        if next.owners == self.owners {
            Ok(next)
        } else {
            Err(resharded("the Codis slot table changed"))
        }
    }

    pub fn backend_of(&self, key: &[u8]) -> usize {
        self.owners[crc32fast::hash(hash_tag(key).unwrap_or(key)) as usize % self.owners.len()]
    }
}

/// Unlike in Redis Cluster, an empty tag counts.
fn hash_tag(key: &[u8]) -> Option<&[u8]> {
    let rest = &key[key.iter().position(|byte| *byte == b'{')? + 1..];
    Some(&rest[..rest.iter().position(|byte| *byte == b'}')?])
}
