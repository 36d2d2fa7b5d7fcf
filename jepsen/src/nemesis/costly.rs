//! A client that asks for what takes long. Any client may, so nobody else may suffer by it: as long as
//! it lasts the leader stays, every node is reached, and others are served, which is judged where a
//! majority must stay whole.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use super::effect::{Effect, Installed, Outcome, Until, leader};
use super::fault::Cost;
use crate::client::encode;
use crate::cluster::http::Request;
use crate::cluster::{Cluster, Problem, Role, Sample};

const PAUSE: Duration = Duration::from_millis(200);
/// So long a node may be out of reach: it is asked within some 700 ms, and may wait for a processor.
const LOST_MAX: Duration = Duration::from_secs(2);
const CONNECT_MAX: Duration = Duration::from_secs(2);
/// A database of its own, which is emptied in the end.
const DB: &str = "15";
/// What is echoed when everything before it has been answered.
const END: &str = "jepsen:costly:end";

pub(super) fn costly(cluster: &Cluster, cost: Cost) -> Installed<'_> {
    if !cluster.is_talus() {
        return Err(Problem::new("unsupported", "the others may well suffer by it"));
    }
    cluster.wait_until_well()?;
    set_strict_budget(cluster)?;
    let (at, begun) = (leader(cluster)?, Instant::now());
    let effect = Effect::of(cost.name(), &[at], move || clear(cluster));
    Ok(effect.driven(move |until| {
        std::thread::scope(|scope| {
            let asked = scope.spawn(|| ask(cluster, at, cost, until));
            let suffered = watch(cluster, cost, begun, until);
            let panicked = |_| Err(Problem::new("costly", "its client panicked"));
            suffered.and(asked.join().unwrap_or_else(panicked))
        })
    }))
}

/// With the default limit, a runaway blocks its shard for a minute. Earlier releases have this limit by default.
fn set_strict_budget(cluster: &Cluster) -> Outcome {
    let stop = std::sync::atomic::AtomicBool::new(false);
    let set = command(&["CONFIG", "SET", "limits.request_steps_max", "1000000000"]);
    let requests = [set, command(&["ECHO", END])].concat();
    for node in 1..=cluster.nodes() {
        let (at, until) =
            (cluster.redis(node), Until { end: Instant::now() + CONNECT_MAX, stop: &stop });
        // A node that is down does not lead.
        let _ = cluster.network().among_clients(|| pour(at, &requests, &until))?;
    }
    Ok(())
}

/// Looks whether anybody suffers; the first who does is a finding.
fn watch(cluster: &Cluster, cost: Cost, begun: Instant, until: &Until<'_>) -> Outcome {
    let suffers = |what: String| {
        Err(Problem::impossible(format!("{what} because a client asked for {}", cost.name())))
    };
    let mut lost = None;
    while until.sleep(PAUSE) {
        let members = match cluster.members() {
            Ok(members) => members,
            Err(problem) => return suffers(format!("no node tells who is a member ({problem})")),
        };
        match members.iter().find(|member| member.state == "unreachable") {
            None => lost = None,
            Some(member) if lost.get_or_insert_with(Instant::now).elapsed() > LOST_MAX => {
                return suffers(format!("member {} was not reached for {LOST_MAX:?}", member.id));
            }
            Some(_) => {}
        }
        if let [old, .., new] = terms(&cluster.roles(begun))[..] {
            return suffers(format!("the leader of term {old} was followed by that of {new}"));
        }
    }
    Ok(())
}

/// The terms in which somebody has led, after the time from which samples count.
fn terms(samples: &[Sample]) -> Vec<u64> {
    let led = samples.iter().filter(|sample| sample.time > 0 && sample.role == Role::Leader);
    let mut terms: Vec<u64> = led.map(|sample| sample.term).collect();
    terms.sort_unstable();
    terms.dedup();
    terms
}

/// Asks again and again while the fault lasts.
fn ask(cluster: &Cluster, node: u32, cost: Cost, until: &Until<'_>) -> Outcome {
    let at = cluster.redis(node);
    let requests = [requests(cost), command(&["ECHO", END])].concat();
    let mut asked = 0;
    while until.lasts() {
        let answered = cluster.network().among_clients(|| pour(at, &requests, until))?;
        match answered {
            Ok(()) => asked += 1,
            Err(error) if asked == 0 => return Err(Problem::new("costly", error)),
            // Whoever asks for too much may be sent away.
            Err(_) => drop(until.sleep(PAUSE)),
        }
        match cost {
            Cost::Digests => drop(cluster.ask(node, "/v1/digest", &Request::Get)),
            Cost::Snapshots => (1..=cluster.nodes()).for_each(|it| drop(cluster.snapshot(it))),
            _ => {}
        }
    }
    Ok(())
}

fn command(words: &[&str]) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode(words, &mut bytes);
    bytes
}

/// What is sent at once.
fn requests(cost: Cost) -> Vec<u8> {
    const MEGABYTE: usize = 1 << 20;
    // Of one slot, so that shards take them together.
    const A: &str = "{costly}a";
    const B: &str = "{costly}b";
    const X: &str = "{costly}x";
    let mut bytes = command(&["SELECT", DB]);
    let mut say = |words: &[&str]| encode(words, &mut bytes);
    let text = |length: usize| -> String {
        (0..length).map(|_| char::from(b'a' + rand::random::<u8>() % 16)).collect()
    };
    let set = |say: &mut dyn FnMut(&[&str]), length| {
        [A, B].into_iter().for_each(|key| say(&["SET", key, &text(length)]));
    };
    match cost {
        Cost::Transaction => {
            set(&mut say, 5000);
            say(&["MULTI"]);
            say(&["SET", X, "2"]);
            (0..300).for_each(|_| say(&["LCS", A, B, "LEN"]));
            say(&["EXEC"]);
        }
        Cost::Reads => {
            set(&mut say, 2000);
            (0..3000).for_each(|_| say(&["LCS", A, B, "LEN"]));
        }
        Cost::Values => {
            let value = text(MEGABYTE);
            (0..8).for_each(|_| say(&["MSET", A, &value, B, &value, "c", &value, "d", &value]));
        }
        Cost::Bits => {
            set(&mut say, 4 * MEGABYTE);
            (0..100).for_each(|_| say(&["BITOP", "XOR", X, A, B]));
        }
        Cost::Keys => {
            many_keys(&mut say);
            (0..50).for_each(|_| say(&["KEYS", "*"]));
        }
        Cost::Digests | Cost::Snapshots => many_keys(&mut say),
    }
    bytes
}

fn many_keys(say: &mut dyn FnMut(&[&str])) {
    for thousand in 0..200 {
        let keys: Vec<String> = (0..1000).map(|key| format!("key:{thousand}:{key}")).collect();
        let pairs = keys.iter().flat_map(|key| [key.as_str(), "value"]);
        say(&["MSET"].into_iter().chain(pairs).collect::<Vec<_>>());
    }
}

/// Sends everything, and waits until it is answered or the fault ends.
fn pour(at: SocketAddr, requests: &[u8], until: &Until<'_>) -> io::Result<()> {
    let stream = TcpStream::connect_timeout(&at, CONNECT_MAX)?;
    stream.set_read_timeout(Some(PAUSE))?;
    stream.set_write_timeout(Some(PAUSE))?;
    std::thread::scope(|scope| {
        scope.spawn(|| send(&stream, requests, until));
        hear(&stream, until)
    })
}

fn send(mut stream: &TcpStream, mut rest: &[u8], until: &Until<'_>) {
    while until.lasts() && !rest.is_empty() {
        match stream.write(rest) {
            Ok(sent) => rest = &rest[sent..],
            Err(error) if is_late(&error) => {}
            // Who hears notices it, too.
            Err(_) => return,
        }
    }
}

fn hear(mut stream: &TcpStream, until: &Until<'_>) -> io::Result<()> {
    let (mut chunk, mut last) = (vec![0; 1 << 16], Vec::new());
    while until.lasts() {
        match stream.read(&mut chunk) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(length) => last.extend_from_slice(&chunk[..length]),
            Err(error) if is_late(&error) => {}
            Err(error) => return Err(error),
        }
        last.drain(..last.len().saturating_sub(END.len() + 2));
        if last.starts_with(END.as_bytes()) {
            break;
        }
    }
    Ok(())
}

fn is_late(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut)
}

/// Others have to read what is left: replicas that are compared, and snapshots.
fn clear(cluster: &Cluster) -> Outcome {
    const CLEAR_MAX: Duration = Duration::from_secs(20);
    let stop = std::sync::atomic::AtomicBool::new(false);
    let until = Until { end: Instant::now() + CLEAR_MAX, stop: &stop };
    let words = [["SELECT", DB].as_slice(), &["FLUSHDB"], &["ECHO", END]];
    let requests = words.map(command).concat();
    let at = cluster.redis(leader(cluster)?);
    let cleared = cluster.network().among_clients(|| pour(at, &requests, &until))?;
    cleared.map_err(|error| Problem::new("costly", error))
}
