//! Collects and parses the `CLUSTER NODES` replies of all nodes of a cluster.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use storage::SLOTS;

use super::{Contact, REPLY_TIMEOUT, ask_each};
use crate::server::{self, Server, strange};
use crate::{Connection, Endpoint};

/// What one node reports about itself or about another node.
#[derive(Clone, Default)]
pub struct Line {
    pub contact: Contact,
    /// Whether the node describes itself.
    pub is_own: bool,
    pub epoch: u64,
    pub slots: Vec<Range<u16>>,
    /// A slot that the node is migrating or importing.
    pub open: Option<u16>,
    /// Why the node did not answer at its announced address.
    pub error: Option<String>,
}

/// The reply from each address that was asked.
type Views = BTreeMap<String, io::Result<Vec<Line>>>;

/// Returns the most reliable line about each node, ordered by node ID.
///
/// Failed nodes are asked only if necessary, because a dead host would delay every call by a timeout.
pub fn collect(seed: &Endpoint, known: &[Contact]) -> io::Result<Vec<Line>> {
    let mut views = Views::new();
    let live = known.iter().filter(|contact| !contact.has_failed);
    ask_new(&mut views, live.map(|contact| contact.endpoint(seed)).collect(), known);
    if merge(&views).iter().all(|line| line.slots.is_empty()) {
        let all = known.iter().map(|contact| contact.endpoint(seed)).chain([seed.clone()]);
        ask_new(&mut views, all.collect(), known);
    }
    let is_needed = |line: &Line| !line.contact.has_failed || !line.slots.is_empty();
    let listed = Vec::from_iter(merge(&views).into_iter().filter(is_needed).map(|it| it.contact));
    if listed.is_empty() {
        let error = views.remove(&seed.to_string()).and_then(Result::err);
        return Err(error.unwrap_or_else(|| strange("CLUSTER NODES")));
    }
    ask_new(&mut views, listed.iter().map(|contact| contact.endpoint(seed)).collect(), &listed);
    let mut lines = merge(&views);
    for line in &mut lines {
        let address = line.contact.endpoint(seed).to_string();
        let is_same_node = |other: &Line| other.is_own && other.contact.id == line.contact.id;
        line.error = match views.get(&address) {
            Some(Ok(view)) if view.iter().any(is_same_node) => None,
            Some(Err(error)) => Some(error.to_string()),
            None if line.contact.has_failed => Some(format!("{address} is marked as failed")),
            _ => Some(format!("node {} was not found at {address}", line.contact.id)),
        };
    }
    Ok(lines)
}

fn ask_new(views: &mut Views, mut nodes: Vec<Endpoint>, known: &[Contact]) {
    nodes.retain(|node| !node.host.is_empty() && !views.contains_key(&node.to_string()));
    nodes.sort_by_key(Endpoint::to_string);
    nodes.dedup();
    let replies = ask_each(&nodes, |node| ask(node, known));
    views.extend(nodes.iter().map(Endpoint::to_string).zip(replies));
}

fn ask(node: &Endpoint, known: &[Contact]) -> io::Result<Vec<Line>> {
    let mut connection = Connection::open_within(node, REPLY_TIMEOUT)?;
    let reply = connection.try_ask(request!["CLUSTER", "NODES"])?;
    if let resp::Reply::Error(error) = reply {
        return Err(io::Error::other(format!("{node}: CLUSTER NODES is refused: {error}")));
    }
    let view = server::bytes(&reply).and_then(|text| parse(str::from_utf8(&text).ok()?, node));
    let view = view.ok_or_else(|| strange("CLUSTER NODES"))?;
    let is_known = |line: &Line| known.iter().any(|contact| contact.id == line.contact.id);
    if known.is_empty() || view.iter().any(is_known) {
        return Ok(view);
    }
    Err(io::Error::other(format!("{node} now belongs to another cluster")))
}

fn merge(views: &Views) -> Vec<Line> {
    let mut lines = Vec::from_iter(views.values().flatten().flatten());
    lines.sort_by_key(|line| (line.is_own, line.epoch));
    let mut best = BTreeMap::new();
    for line in lines {
        let (kept, has_failed) = best.entry(&line.contact.id).or_insert((line, true));
        *kept = line;
        *has_failed &= line.contact.has_failed;
    }
    Vec::from_iter(best.into_values().map(|(line, has_failed)| Line {
        contact: Contact { has_failed, ..line.contact.clone() },
        ..line.clone()
    }))
}

/// Parses the reply of the node at `asked`.
pub fn parse(text: &str, asked: &Endpoint) -> Option<Vec<Line>> {
    let mut view = Vec::new();
    for line in text.lines().filter(|line| !line.is_empty()) {
        let words = Vec::from_iter(line.split_whitespace());
        let [id, address, flags, _, _, _, epoch, _, ref slots @ ..] = words[..] else {
            return None;
        };
        let has = |flag: &str| flags.split(',').any(|it| it == flag);
        if has("handshake") {
            continue;
        }
        let (open, served): (Vec<&str>, Vec<&str>) =
            slots.iter().partition(|word| word.starts_with('['));
        view.push(Line {
            contact: Contact {
                has_failed: has("fail") || has("noaddr"),
                ..contact(id, address, asked.tls)?
            },
            is_own: has("myself"),
            epoch: epoch.parse().ok()?,
            slots: served.into_iter().map(range).collect::<Option<_>>()?,
            open: match open.first() {
                Some(word) => Some(word[1..].split('-').next()?.parse().ok()?),
                None => None,
            },
            error: None,
        });
    }
    // The announced address is preferred, because `asked` can be a name that resolves to any node.
    let is_alone = view.len() == 1;
    let own = &mut view.iter_mut().find(|line| line.is_own)?.contact;
    if is_alone || own.host.is_empty() {
        (own.host, own.port) = (asked.host.clone(), asked.port);
    }
    Some(view)
}

/// Parses `ip:port[@bus-port[,hostname[,…]]]`. With TLS the host name is used, because certificates list names.
fn contact(id: &str, address: &str, uses_tls: bool) -> Option<Contact> {
    let mut parts = address.split(',');
    let (ip, port) = parts.next()?.split('@').next()?.rsplit_once(':')?;
    let name = parts.next().filter(|name| uses_tls && !name.is_empty());
    let host = name.unwrap_or(ip).replace(['[', ']'], "");
    Some(Contact { id: id.into(), host, port: port.parse().ok()?, has_failed: false })
}

fn range(word: &str) -> Option<Range<u16>> {
    let (first, last) = word.split_once('-').unwrap_or((word, word));
    let (first, last): (u16, u16) = (first.parse().ok()?, last.parse().ok()?);
    (first <= last && last < SLOTS).then(|| first..last + 1)
}
