//! Keys that a fault writes to a chosen shard at a chosen moment, which a workload cannot guarantee.

use super::effect::Outcome;
use crate::client::Reply;
use crate::cluster::shards::Shard;
use crate::cluster::{Cluster, Problem};

/// A unique key with a constant value, so that writing it can be retried.
pub(super) struct Marker {
    shard: u16,
    key: String,
}

impl Marker {
    pub fn new(shard: &Shard) -> Self {
        Self { shard: shard.first, key: format!("marker:{}{}", rand::random::<u64>(), tag(shard)) }
    }

    pub fn write(&self, cluster: &Cluster, node: u32) -> Outcome {
        self.send(cluster, node, &["SET", &self.key, "1"]).map(drop)
    }

    /// Reads a marker that was acknowledged. The outer error is a failed read, and the inner one a violation.
    pub fn verify(&self, cluster: &Cluster, node: u32) -> Result<Outcome, Problem> {
        let Self { shard, key } = self;
        Ok(match self.send(cluster, node, &["GET", key])? {
            Reply::Bulk(value) if value == b"1" => Ok(()),
            other => Err(Problem::impossible(format!(
                "shard {shard} lost an acknowledged write: node {node} returns {other:?} for {key}"
            ))),
        })
    }

    fn send(&self, cluster: &Cluster, node: u32, words: &[&str]) -> Result<Reply, Problem> {
        let reply = cluster.command(node, words);
        reply.map_err(|why| Problem::new(format!("shard {} on node {node}", self.shard), why))
    }
}

/// A hash tag, with its braces, that maps to the shard.
pub(super) fn tag(shard: &Shard) -> String {
    let fits = |number: &u32| (shard.first..=shard.last).contains(&slot(&number.to_string()));
    format!("{{{}}}", (0..u32::MAX).find(fits).expect("every slot has a numeric key"))
}

/// CRC-16/XMODEM, modulo the number of slots.
fn slot(key: &str) -> u16 {
    let shift = |crc: u16, _: u8| if crc & 0x8000 == 0 { crc << 1 } else { (crc << 1) ^ 0x1021 };
    key.bytes().fold(0_u16, |crc, byte| (0..8).fold(crc ^ (u16::from(byte) << 8), shift)) % 16384
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_is_found_for_a_shard_of_one_slot() {
        assert_eq!(["b", "123456789"].map(slot), [3300, 0x31c3]);
        let (leader, voters, requests_per_s, doing) = Default::default();
        let shard = Shard { first: 77, last: 77, leader, voters, requests_per_s, doing };
        assert_eq!(slot(tag(&shard).trim_matches(['{', '}'])), 77);
    }
}
