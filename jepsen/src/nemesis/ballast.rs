//! Writes beside those of the clients: of large values, to keys of no workload.
//!
//! A log that is to be purged or a disk that is to be full needs more than clients of a short run
//! write.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use super::effect::Outcome;
use crate::client::encode;
use crate::cluster::{Cluster, Problem};

const KEYS: usize = 32;
/// Of each of the keys `large:0` and following.
pub const VALUE_BYTES: usize = 64 << 10;
/// What one call writes.
pub const BYTES: usize = KEYS * VALUE_BYTES;
const PATIENCE: Duration = Duration::from_secs(2);

/// Writes two megabytes through the node, one value at a time: where nothing is committed, little
/// is left waiting in the log before what clients write.
pub fn write(cluster: &Cluster, node: u32) -> Outcome {
    write_at(cluster, node, "")
}

/// Like [`write()`], to keys that end with a hash tag.
pub fn write_at(cluster: &Cluster, node: u32, tag: &str) -> Outcome {
    send(cluster, node, 1, tag)
}

/// The same in fewer round trips, for whoever must be done soon on a slow machine, too.
pub fn pour(cluster: &Cluster, node: u32) -> Outcome {
    pour_at(cluster, node, "")
}

/// The same to keys that end with a hash tag, and so to one shard.
pub fn pour_at(cluster: &Cluster, node: u32, tag: &str) -> Outcome {
    send(cluster, node, KEYS / 2, tag)
}

/// Makes a node read the values with a hash tag, up to the first error.
pub fn read_at(cluster: &Cluster, node: u32, tag: &str) {
    let read = |key: usize| cluster.command(node, &["GET", &format!("large:{key}{tag}")]).map(drop);
    let _ = (0..KEYS).try_for_each(read);
}

fn send(cluster: &Cluster, node: u32, at_once: usize, tag: &str) -> Outcome {
    let at = cluster.redis(node);
    let written = cluster.network().among_clients(|| write_all(at, at_once, tag))?;
    written.map_err(|error| Problem::new("ballast", error))
}

fn write_all(at: SocketAddr, at_once: usize, tag: &str) -> io::Result<()> {
    let mut stream = TcpStream::connect_timeout(&at, PATIENCE)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.set_write_timeout(Some(PATIENCE))?;
    let (mut value, mut reply) = (vec![0; VALUE_BYTES], [0; 5]);
    for first in (0..KEYS).step_by(at_once) {
        for key in first..first + at_once {
            // Random, so that nothing makes it smaller on its way.
            rand::fill(&mut value[..]);
            let mut request = Vec::new();
            encode(&[b"SET", format!("large:{key}{tag}").as_bytes(), &value], &mut request);
            stream.write_all(&request)?;
        }
        for _ in 0..at_once {
            stream.read_exact(&mut reply)?;
            if reply != *b"+OK\r\n" {
                return Err(io::Error::other(String::from_utf8_lossy(&reply).into_owned()));
            }
        }
    }
    Ok(())
}
