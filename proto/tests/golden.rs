//! The bytes of every message, as released. A change that alters them breaks running clusters.
//!
//! One file per message under `golden/`, in hexadecimal. `UPDATE_GOLDEN=1 cargo test -p
//! talus-proto` writes files that are missing; it never overwrites one.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::fs;
use std::path::PathBuf;

use bytes::Bytes;
use proto::Message;
use proto::log::v1 as log;
use proto::node::v1 as node;

fn text(name: &'static str) -> Bytes {
    Bytes::from_static(name.as_bytes())
}

fn dir() -> PathBuf {
    PathBuf::from("tests/golden")
}

/// Compares a message with its released bytes, both ways.
fn check<M: Message + Default + PartialEq + Debug>(name: &str, message: M) {
    let path = dir().join(format!("{name}.hex"));
    let hex: String = message.encode_to_vec().iter().map(|byte| format!("{byte:02x}")).collect();
    if !path.exists() && std::env::var_os("UPDATE_GOLDEN").is_some() {
        fs::create_dir_all(dir()).expect("creates");
        fs::write(&path, format!("{hex}\n")).expect("writes");
    }
    let golden = fs::read_to_string(&path).unwrap_or_else(|_| panic!("{path:?} is missing"));
    let golden = golden.trim();
    assert_eq!(hex, golden, "{name} is encoded in another way than it was released");
    let bytes: Vec<u8> = (0..golden.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&golden[at..at + 2], 16).expect("hexadecimal"))
        .collect();
    assert_eq!(
        M::decode(bytes.as_slice()).expect("decodes"),
        message,
        "{name} is read differently"
    );
}

fn request() -> log::Request {
    log::Request { args: vec![text("SET"), text("key"), text("value")] }
}

fn watch() -> log::Watch {
    log::Watch { db: 1, key: text("watched"), version: 17 }
}

fn item() -> log::Item {
    log::Item {
        db: 3,
        transaction: true,
        watches: vec![watch()],
        requests: vec![request()],
        ..Default::default()
    }
}

fn origin() -> log::Origin {
    log::Origin { node: 2, incarnation: 1 << 40, sequence: 9, after: 8, acknowledged: 7 }
}

fn batch() -> log::Batch {
    log::Batch { origin: Some(origin()), items: vec![item()] }
}

#[test]
fn zones() {
    let info = node::NodeInfo { zone: "a".into(), standby: true, ..Default::default() };
    check("node.NodeInfo-zone", info);
    let reply = node::ProbeReply {
        zone: Some("a".into()),
        is_outside_leader_zone: true,
        is_joining: true,
        ..Default::default()
    };
    check("node.ProbeReply-zone", reply);
}

#[test]
fn the_log() {
    check("log.Request", request());
    check("log.Watch", watch());
    check("log.Item", item());
    check("log.Origin", origin());
    check("log.Batch", batch());
    let (now_ms, seed) = (1_700_000_000_000, u64::MAX);
    let entry = log::Entry { level: 1, now_ms, seed, batches: vec![batch()], ..Default::default() };
    check("log.Entry", entry.clone());
    check("log.Entry-rows", log::Entry { row_steps: 100, ..Default::default() });
    let restricted = log::Entry { lacks_replicas: true, is_full: true, ..Default::default() };
    check("log.Entry-restrictions", restricted);
    check("log.Entry-room", log::Entry { lacks_room: true, ..Default::default() });
    check("log.Item-user", log::Item { user: 7, ..Default::default() });
    check("log.Item-author", log::Item { author: 7, ..Default::default() });
    check("log.Item-session", log::Item { session: 7, sequence: 8, ..Default::default() });
    check("log.Item-index", log::Item { wants_index: true, ..Default::default() });
    check("log.Item-waiter", log::Item { waiter: 7, ..Default::default() });
    check("log.Entry-steps", log::Entry { steps_max: 1_000_000_000, ..entry });
}

fn route() -> node::Route {
    let cluster = text("0123456789abcdef");
    node::Route { cluster, shard: 1, target: 2, source: 3, ..node::Route::default() }
}

fn route_of_starts() -> node::Route {
    node::Route { target_start: 1 << 50, source_start: 300, ..route() }
}

fn log_id() -> node::LogId {
    node::LogId { term: 5, node: 2, index: 300 }
}

fn vote() -> node::Vote {
    node::Vote { term: 5, node: 2, committed: true }
}

fn info() -> node::NodeInfo {
    let address = |port: u16| format!("a.example:{port}");
    node::NodeInfo {
        resp: address(6379),
        rpc: address(16379),
        http: address(6380),
        replica: true,
        ..Default::default()
    }
}

fn member() -> node::Member {
    node::Member { id: 2, info: Some(info()) }
}

fn membership() -> node::Membership {
    let configs = vec![node::NodeSet { ids: vec![1, 2] }, node::NodeSet { ids: vec![2] }];
    node::Membership { configs, members: vec![member()] }
}

fn log_entry(payload: node::log_entry::Payload) -> node::LogEntry {
    node::LogEntry { id: Some(log_id()), payload: Some(payload) }
}

#[test]
fn parts_of_messages() {
    use node::log_entry::Payload;
    check("node.Nothing", node::Nothing {});
    check("node.Route", route());
    check("node.Route-starts", route_of_starts());
    check("node.LogId", log_id());
    check("node.Vote", vote());
    check("node.NodeInfo", info());
    check("node.Member", member());
    check("node.NodeSet", node::NodeSet { ids: vec![1, 300] });
    check("node.Membership", membership());
    check("node.LogEntry-blank", log_entry(Payload::Blank(node::Nothing {})));
    check("node.LogEntry-command", log_entry(Payload::Command(text("command"))));
    check("node.LogEntry-membership", log_entry(Payload::Membership(membership())));
    check("node.Matched", node::Matched { log_id: Some(log_id()) });
}

#[test]
fn consensus() {
    use node::append_reply::Outcome;
    let entries = vec![log_entry(node::log_entry::Payload::Command(text("command")))];
    let (previous, committed) = (Some(log_id()), Some(log_id()));
    let (route, vote) = (Some(route()), Some(vote()));
    let request = node::AppendRequest { route: route.clone(), vote, previous, committed, entries };
    check("node.AppendRequest", request);
    let reply = |outcome| node::AppendReply { outcome: Some(outcome) };
    check("node.AppendReply-matched", reply(Outcome::Matched(node::Matched { log_id: None })));
    check("node.AppendReply-conflict", reply(Outcome::Conflict(log_id())));
    check("node.AppendReply-vote", reply(Outcome::HigherVote(self::vote())));
    check("node.AppendReply-refused", reply(Outcome::Refused("no".into())));
    let last_log_id = Some(log_id());
    let request = node::VoteRequest {
        route: route.clone(),
        vote,
        last_log_id,
        pre_vote: true,
        transfer: true,
        transfer_from: None,
    };
    check("node.VoteRequest", request);
    check("node.VoteReply", node::VoteReply { vote, granted: true, last_log_id });
    let request = node::TransferRequest { route: route.clone(), from: vote, to: 3, last_log_id };
    check("node.TransferRequest", request);
    check("node.TransferReply", node::TransferReply { refused: "no".into() });
    check("node.ReadIndexRequest", node::ReadIndexRequest { route });
    let reply = |outcome| node::ReadIndexReply { outcome: Some(outcome) };
    check("node.ReadIndexReply-index", reply(node::read_index_reply::Outcome::Index(300)));
    check("node.ReadIndexReply-leader", reply(node::read_index_reply::Outcome::Leader(0)));
    let unavailable = node::read_index_reply::Outcome::Unavailable("no quorum".into());
    check("node.ReadIndexReply-unavailable", reply(unavailable));
}

#[test]
fn probes() {
    check("node.ProbeRequest", node::ProbeRequest { route: Some(route()), rpc: "a:1".into() });
    let info = Some(node::NodeInfo { rpc: "b:1".into(), ..Default::default() });
    let (members, matched) = (vec![node::Member { id: 3, info: info.clone() }], vec![7, 9]);
    let reply = node::ProbeReply {
        start: 300,
        info,
        clock_ms: 1 << 40,
        room: 1,
        members,
        matched,
        ..Default::default()
    };
    check("node.ProbeReply", reply);
    check(
        "node.ProbeReply-spare",
        node::ProbeReply { spare_bytes: Some(300), ..Default::default() },
    );
    check("node.ProbeReply-applied", node::ProbeReply { applied: Some(300), ..Default::default() });
    check("node.ProbeReply-priority", node::ProbeReply { priority: Some(0), ..Default::default() });
    check(
        "node.ProbeReply-snapshot",
        node::ProbeReply { lacks_snapshot: true, ..Default::default() },
    );
    check("node.ProbeReply-slow", node::ProbeReply { is_log_slow: true, ..Default::default() });
    check("node.ProbeReply-busy", node::ProbeReply { busy: vec![0, 8193], ..Default::default() });
    check("node.ProbeReply-drained", node::ProbeReply { is_drained: true, ..Default::default() });
}

#[test]
fn greetings() {
    let (route, rpc) = (Some(route_of_starts()), "a.example:16379".into());
    let greeting = node::Greeting { route, starts: vec![200, 300], rpc, leaves: true };
    check("node.Greeting", greeting);
    check("node.GreetingReply", node::GreetingReply { start: 300, unknown: 1 << 50 });
}

#[test]
fn snapshots() {
    let file = node::SnapshotFile { name: "000007.sst".into(), size: 1 << 33, crc32: u32::MAX };
    let (last_log_id, membership_log_id) = (Some(log_id()), Some(log_id()));
    let membership = Some(membership());
    let applied = node::Applied { last_log_id, membership_log_id, membership: membership.clone() };
    check("node.Applied", applied);
    let files = vec![file.clone()];
    let manifest = node::SnapshotManifest { last_log_id, membership_log_id, membership, files };
    check("node.SnapshotFile", file);
    check("node.SnapshotManifest", manifest.clone());
    let (route, vote) = (Some(route()), Some(vote()));
    let offer = node::SnapshotOffer { route: route.clone(), vote, manifest: Some(manifest) };
    check("node.SnapshotOffer", offer);
    let want = node::SnapshotWant { name: "000007.sst".into(), offset: 1 << 20 };
    check("node.SnapshotWant", want.clone());
    let wants = node::SnapshotWants { transfer: 4, files: vec![want], refused: "no".into() };
    check("node.SnapshotWants", wants);
    let (name, data) = ("000007.sst".into(), text("data"));
    let chunk = node::SnapshotChunk { route, transfer: 4, name, offset: 5, data, crc32: 6 };
    check("node.SnapshotChunk", chunk);
    check("node.SnapshotReply", node::SnapshotReply { vote, refused: "no".into() });
}

#[test]
fn the_cluster() {
    use node::forward_reply::Outcome;
    let (route, cluster) = (Some(route()), text("0123456789abcdef"));
    let forwarded = node::ForwardRequest { route, batch: text("batch"), ..Default::default() };
    check("node.ForwardRequest", forwarded);
    let traces = text("sixteen of traceand span");
    check("node.ForwardRequest-traces", node::ForwardRequest { traces, ..Default::default() });
    let reply = |outcome| node::ForwardReply { sequence: 9, outcome: Some(outcome) };
    check("node.ForwardReply-replies", reply(Outcome::Replies(text("+OK\r\n"))));
    check("node.ForwardReply-not-leader", reply(Outcome::NotLeader(0)));
    check("node.ForwardReply-unknown", reply(Outcome::Unknown("why".into())));
    check("node.ForwardReply-refused", reply(Outcome::Refused("BUSY".into())));
    check("node.ForwardReply-gap", reply(Outcome::Gap(node::Nothing {})));
    let info = Some(info());
    let (replica, id, level) = (true, 0, 0);
    let request = node::JoinRequest { info, cluster: cluster.clone(), replica, id, level };
    check("node.JoinRequest", request.clone());
    check("node.JoinRequest-id", node::JoinRequest { id: 9, ..request.clone() });
    check("node.JoinRequest-level", node::JoinRequest { level: 2, ..request });
    let (members, refused) = (vec![member()], "no".to_owned());
    let reply = node::JoinReply { cluster, id: 9, members, refused, ..Default::default() };
    check("node.JoinReply", reply.clone());
    check("node.JoinReply-retry", node::JoinReply { retry: true, ..reply.clone() });
    check("node.JoinReply-reserved", node::JoinReply { reserved: true, ..reply.clone() });
    check("node.NodeInfo-reserved", node::NodeInfo { reserved: true, ..self::info() });
    check("node.JoinReply-level", node::JoinReply { level: 2, ..reply });
    let request = node::AdminRequest { verb: "members".into(), body: text("{}") };
    check("node.AdminRequest", request);
    check("node.AdminReply", node::AdminReply { status: 200, body: text("{}") });
    check("node.StatusRequest", node::StatusRequest { digest_at: 300 });
    check("node.MonitorLines", node::MonitorLines { lines: text("+1\r\n") });
    check("node.StatusReply", node::StatusReply { body: text("{}") });
}

#[test]
fn channels() {
    let publication =
        node::Publication { channel: text("news"), message: text("hello"), sharded: true };
    check("node.Publication", publication.clone());
    let publications = vec![publication];
    let request = node::PublishRequest { route: Some(route_of_starts()), stream: 4, publications };
    check("node.PublishRequest", request);
    let (names, pattern) = (vec![text("news")], text("n*"));
    let request = node::SubscriptionsRequest { route: Some(route()), topic: 2, names, pattern };
    check("node.SubscriptionsRequest", request);
    let subscribed = node::Subscribed { name: text("news"), clients: 300 };
    check("node.Subscribed", subscribed.clone());
    check("node.SubscriptionsReply", node::SubscriptionsReply { subscribed: vec![subscribed] });
}

#[test]
fn shards() {
    check("log.Entry-split", log::Entry { split_at: Some(0), ..Default::default() });
    check("log.Item-part", log::Item { is_part: true, ..Default::default() });
    check("node.ProbeReply-leads", node::ProbeReply { leads: vec![1, 8193], ..Default::default() });
    let read =
        |no_touch| node::ReadRequest { route: Some(route()), batch: text("batch"), no_touch };
    check("node.ReadRequest", read(false));
    check("node.ReadRequest-no-touch", read(true));
    check("node.ReadReply", node::ReadReply { replies: text("+OK\r\n"), users: 300 });
    let change = node::KeyChange {
        db: 1,
        key: text("key"),
        event: "set".into(),
        author: 2,
        kind_before: 3,
        kind: 4,
        size_before: 5,
        size: 6,
        has_new_deadline: true,
        fields: Vec::new(),
    };
    let attempt = node::WaitAttempt {
        waiter: 1,
        node: 2,
        incarnation: 3,
        db: 4,
        in_vain: vec![text("BLPOP")],
        first_change: 5,
        changes: 6,
    };
    let read = node::ScriptRead { author: 1, key: text("key") };
    check("node.KeyChange", change.clone());
    check("node.WaitAttempt", attempt.clone());
    check("node.ScriptRead", read.clone());
    let (changes, attempts, reads) = (vec![change], vec![attempt], vec![read]);
    let (emptied, publications) = (vec![9], vec![node::Publication::default()]);
    let changed = node::Changed { changes, emptied, publications, attempts, reads, index: 0 };
    check("node.Changed", changed);
}

#[test]
fn vote_checks() {
    check("node.CheckVotesRequest", node::CheckVotesRequest { routes: vec![route()] });
    let state =
        node::VoteState { vote: Some(vote()), read_index: Some(300), voters: vec![1, 2, 3] };
    check("node.VoteState", state.clone());
    let states = vec![state, node::VoteState::default()];
    check("node.CheckVotesReply", node::CheckVotesReply { states });
}

#[test]
fn exports_and_backlogs() {
    let state = node::ShardState { first: 1, end: 2, index: 3, epoch: 4, has_locks: false };
    check("node.ShardState", state);
    check("node.ShardState-locks", node::ShardState { has_locks: true, ..Default::default() });
    let (shards, format, target) = (vec![1, 8193], "rdb".into(), "redis".into());
    check(
        "node.ExportRequest",
        node::ExportRequest { route: Some(route()), shards, format, target, pause: None },
    );
    check("node.ExportRequest-pause", node::ExportRequest { pause: Some(7), ..Default::default() });
    let (shards, data) = (vec![state], text("keys"));
    let reply =
        node::ExportReply { shards, has_streams: true, has_field_ttls: true, data, is_last: true };
    check("node.ExportReply", reply);
    check("node.BacklogRequest", node::BacklogRequest { route: Some(route()), after: Some(0) });
    check("node.BacklogPiece", node::BacklogPiece { data: text("page") });
    let record = node::BacklogRecord { index: 1, stream: text("stream"), notes: text("notes") };
    check("node.BacklogRecord", record.clone());
    let (records, not_kept, state) = (vec![record], "why".into(), Some(state));
    check("node.BacklogPage", node::BacklogPage { records, reached: 2, not_kept, users: 3, state });
}

#[test]
fn no_message_is_without_golden_bytes() {
    let golden: BTreeSet<String> = fs::read_dir(dir())
        .expect("reads")
        .map(|entry| entry.expect("reads").file_name().into_string().expect("plain"))
        .map(|name| name.trim_end_matches(".hex").split('-').next().expect("one").to_owned())
        .collect();
    let mut declared = BTreeSet::new();
    for package in ["log", "node"] {
        let path = PathBuf::from(format!("proto/{package}.proto"));
        let source = fs::read_to_string(path).expect("reads");
        let messages = source.lines().filter_map(|line| line.strip_prefix("message "));
        let names = messages.filter_map(|rest| rest.split_whitespace().next());
        declared.extend(names.map(|name| format!("{package}.{name}")));
    }
    assert_eq!(golden, declared);
}
