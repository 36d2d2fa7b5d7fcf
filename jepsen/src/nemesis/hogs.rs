//! A limit of memory, and clients that want more than that.
//!
//! Some ask for large values and never take the replies, others send large values and never the last
//! bytes. Either kind alone would hold twice the limit. The node may keep them waiting or send them away;
//! if the kernel kills it, its log tells, and nothing excuses that.

use std::io::{self, ErrorKind, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use super::ballast::{self, VALUE_BYTES};
use super::effect::{Effect, Installed, Outcome, Until, all, each, resolve};
use super::fault::Who;
use crate::client::encode;
use crate::cluster::{Cluster, Problem};
use crate::wait::retry;

/// Of each kind. So many that a value is shorter than the longest argument that a node takes.
const HOGS: usize = 64;
const CONNECT_MAX: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(20);

pub(super) fn memory<'a>(cluster: &'a Cluster, who: &Who, bytes: u64) -> Installed<'a> {
    let nodes = each(&resolve(cluster, who)?, |node| cluster.confine(node, Some(bytes)))?;
    let confined = nodes.clone();
    let undo = move || all(&confined, |node| cluster.confine(node, None));
    let effect = Effect::of(&format!("mb-{}", bytes >> 20), &nodes, undo);
    // They go to one node: for all of them a busy machine has neither the time nor the buffers.
    Ok(effect.driven(move |until| press(cluster, nodes[0], bytes, until)))
}

fn press(cluster: &Cluster, node: u32, limit: u64, until: &Until<'_>) -> Outcome {
    // What is asked for must be there, and the node must serve.
    retry(until.end, || ballast::pour(cluster, node))?;
    let (at, requests) = (cluster.redis(node), requests(2 * limit as usize / HOGS));
    let held = cluster.network().among_clients(|| hold(at, &requests, until))?;
    held.map_err(|error| Problem::new("hogs", error))
}

/// Of both kinds one that holds so many bytes.
fn requests(bytes: usize) -> [Vec<u8>; 2] {
    let (mut reads, mut write) = (Vec::new(), Vec::new());
    (0..bytes / VALUE_BYTES).for_each(|_| encode(&["GET", "large:0"], &mut reads));
    encode(&["SET", "hog", &"x".repeat(bytes)], &mut write);
    write.truncate(bytes);
    [reads, write]
}

/// Sends what the node takes, and reads nothing.
fn hold(at: SocketAddr, requests: &[Vec<u8>], until: &Until<'_>) -> io::Result<()> {
    let mut hogs = Vec::new();
    for request in requests.iter().cycle().take(HOGS * requests.len()) {
        let stream = TcpStream::connect_timeout(&at, CONNECT_MAX)?;
        stream.set_nonblocking(true)?;
        hogs.push((stream, &request[..]));
    }
    if !until.lasts() {
        return Err(io::Error::other("there was no time for them"));
    }
    while until.sleep(PAUSE) {
        for (stream, rest) in hogs.iter_mut().filter(|(_, rest)| !rest.is_empty()) {
            match stream.write(rest) {
                Ok(sent) => *rest = &rest[sent..],
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(_) => *rest = &[],
            }
        }
    }
    Ok(())
}
