//! The router with a backend that records what it is asked.

use super::backend::*;
use super::digest::ReplicaDigest;
use super::fake::{Fake, facts, limits};
use super::listener::Peer;
use super::*;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// A server on a port of its own, with the backend behind it.
struct Server {
    backend: Arc<Fake>,
    address: std::net::SocketAddr,
}

impl Server {
    async fn start(backend: Fake, token: &str) -> Server {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let backend = Arc::new(backend);
        let never = futures::future::pending();
        let mut limits = limits(token);
        if backend.slow {
            limits.request_timeout = Duration::from_millis(200);
        }
        tokio::spawn(serve(listener, None, backend.clone(), Router::new(), limits, never));
        Server { backend, address }
    }

    /// Status and body of the answer to a raw request line with headers and a body.
    async fn raw(&self, line: &str, headers: &str, body: &str) -> (u16, String) {
        let mut stream = TcpStream::connect(self.address).await.expect("it listens");
        let length = body.len();
        let request = format!(
            "{line} HTTP/1.1\r\nHost: {}\r\nConnection: close\r\n\
             Content-Length: {length}\r\nContent-Type: application/json\r\n{headers}\r\n{body}",
            self.address
        );
        stream.write_all(request.as_bytes()).await.expect("it reads");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.expect("it answers");
        let status = answer.split(' ').nth(1).and_then(|status| status.parse().ok());
        let body = answer.split_once("\r\n\r\n").map_or("", |(_, body)| body);
        (status.expect("a status"), body.into())
    }

    async fn ask(&self, line: &str, body: &str) -> (u16, Value) {
        let (status, body) = self.raw(line, "", body).await;
        (status, serde_json::from_str(&body).unwrap_or(Value::Null))
    }

    fn asked(&self) -> Vec<Action> {
        self.backend.asked.lock().clone()
    }
}

#[tokio::test]
async fn verbs_reach_the_backend() {
    let server = Server::start(Fake::default(), "").await;
    let full = NewMember { resp: "h:6379".into(), rpc: "h:16379".into(), http: String::new() };
    let cases = [
        ("POST /v1/members", r#"{"resp": "h"}"#, Action::AddLearner { member: full }),
        ("POST /v1/members/3/promote", "", Action::Promote { id: 3, force: false }),
        ("POST /v1/members/3/demote?force=true", "", Action::Demote { id: 3, force: true }),
        ("DELETE /v1/members/3", "", Action::Remove { id: 3, force: false }),
        ("DELETE /v1/members/3?force=true", "", Action::Remove { id: 3, force: true }),
        (
            "POST /v1/members/3/replace",
            r#"{"with": 4}"#,
            Action::Replace { id: 3, with: 4, force: false },
        ),
        ("POST /v1/leader/transfer", r#"{"to": 2}"#, Action::Transfer { to: Some(2) }),
        ("POST /v1/leader/transfer", "{}", Action::Transfer { to: None }),
        ("POST /v1/members/3/drain", "", Action::Drain { id: 3, force: false }),
        ("POST /v1/members/3/undrain", "", Action::Undrain { id: 3 }),
    ];
    for (line, body, action) in cases {
        let (status, answer) = server.ask(line, body).await;
        assert_eq!((status, answer["index"].as_u64()), (200, Some(7)), "{line}");
        assert_eq!(server.asked().pop(), Some(action));
    }
}

#[tokio::test]
async fn views_are_json() {
    let server = Server::start(Fake::default(), "").await;
    let (status, view) = server.ask("GET /v1/cluster", "").await;
    assert_eq!((status, &view["health"]), (200, &json!("healthy")));
    assert_eq!(view["members"][1]["role"], json!("voter"));
    let (status, digest) = server.ask("GET /v1/digest", "").await;
    assert_eq!((status, &digest["index"]), (200, &json!(7)));
    let (status, done) = server.ask("POST /v1/snapshot", "").await;
    assert_eq!((status, &done["message"]), (200, &json!("done")));
    let (status, settings) = server.ask("GET /v1/config", "").await;
    let port = json!({"name": "server.port", "value": "6379", "origin": "default", "live": false});
    assert_eq!(status, 200);
    assert!(settings.as_array().expect("a list").contains(&port));
    assert_eq!(server.raw("GET /metrics", "", "").await, (200, "# EOF\n".into()));
}

#[tokio::test]
async fn bad_input_is_refused_with_a_reason() {
    let server = Server::start(Fake::default(), "").await;
    let cases = [
        ("POST /v1/members", "{", 400, "bad_request"),
        ("POST /v1/members", r#"{"resp": "h:1", "rcp": "h:2"}"#, 400, "bad_request"),
        ("POST /v1/members", r#"{"resp": "a b"}"#, 400, "bad_request"),
        ("POST /v1/members", r#"{"resp": "h:65000"}"#, 400, "bad_request"),
        ("POST /v1/members", r#"{"resp": "h:1", "rpc": "h"}"#, 400, "bad_request"),
        ("POST /v1/members/x/promote", "", 400, "bad_request"),
        ("DELETE /v1/members/3?force=perhaps", "", 400, "bad_request"),
        ("DELETE /v1/members/3?farce=true", "", 400, "bad_request"),
        ("POST /v1/leader/transfer", r#"{"to": -1}"#, 400, "bad_request"),
        ("GET /v1/leader/transfer", "", 400, "bad_request"),
        ("POST /v1/verify?first=9&last=8", "", 400, "bad_request"),
        ("POST /v1/verify?last=16384", "", 400, "bad_request"),
        ("GET /v2", "", 404, "not_found"),
    ];
    for (line, body, status, code) in cases {
        let (found, answer) = server.ask(line, body).await;
        assert_eq!((found, &answer["code"]), (status, &json!(code)), "{line} {body} {answer}");
        assert!(answer["message"].is_string() && answer["help"].is_string(), "{answer}");
    }
    assert_eq!(server.asked(), []);
}

#[tokio::test]
async fn requests_are_bounded() {
    let server = Server::start(Fake::default(), "").await;
    let large = format!(r#"{{"resp": "{}"}}"#, "x".repeat(BODY_BYTES_MAX));
    let (status, answer) = server.ask("POST /v1/members", &large).await;
    assert_eq!((status, &answer["code"]), (413, &json!("bad_request")));
    let server = Server::start(Fake { slow: true, ..Fake::default() }, "").await;
    let (status, answer) = server.ask("GET /v1/cluster", "").await;
    assert_eq!((status, &answer["code"]), (504, &json!("timeout")));
}

#[tokio::test]
async fn a_refusal_says_what_it_would_break() {
    let cases = [
        (Code::WouldBreak, 409),
        (Code::Conflict, 409),
        (Code::NotFound, 404),
        (Code::NotLeader, 421),
        (Code::NoLeader, 503),
        (Code::Fault, 500),
    ];
    for (code, status) in cases {
        let refusal = Refusal::new(code, "1 of 2 voters would remain").help("add one first");
        let fake = Fake { refusal: Some(refusal.clone()), ..Fake::default() };
        let server = Server::start(fake, "").await;
        let (found, answer) = server.ask("DELETE /v1/members/2", "").await;
        assert_eq!((found, serde_json::from_value(answer).ok()), (status, Some(refusal)));
    }
}

#[tokio::test]
async fn the_token_guards_all_but_health_and_the_description() {
    let server = Server::start(Fake::default(), "secret").await;
    for header in ["", "Authorization: secret\r\n", "Authorization: Bearer secreT\r\n"] {
        assert_eq!(server.raw("GET /v1/cluster", header, "").await.0, 401);
    }
    assert_eq!(server.raw("GET /v1/cluster", "Authorization: Bearer secret\r\n", "").await.0, 200);
    assert_eq!(server.raw("GET /metrics", "", "").await.0, 401);
    for path in ["/health/live", "/health/ready", "/api/openapi.json"] {
        assert_eq!(server.raw(&format!("GET {path}"), "", "").await.0, 200, "{path}");
    }
}

#[tokio::test]
async fn without_a_token_others_than_this_machine_need_a_user_with_the_right() {
    use tonic::codegen::Service;
    const ANN: &str = "Basic YW5uOmE6Yg==";
    let mut router = router(Arc::new(Fake::default()), &limits(""));
    let (here, there) = ([127, 0, 0, 1], [10, 0, 0, 9]);
    for (from, host, sent, method, path, status) in [
        (here, "localhost:1", "", "POST", "/v1/snapshot", 200),
        (here, "[::1]:1", "", "GET", "/v1/config", 200),
        ([127, 0, 0, 6], "10.0.0.1:1", "", "POST", "/v1/snapshot", 401),
        (here, "evil.example:1", "", "POST", "/v1/snapshot", 401),
        (there, "localhost", "", "GET", "/metrics", 401),
        (there, "localhost", "Bearer ", "GET", "/v1/cluster", 401),
        (there, "db", "Basic YW5uOmE=", "GET", "/v1/cluster", 401),
        (there, "db", "", "GET", "/health/ready", 200),
        (there, "db", ANN, "GET", "/metrics", 200),
        (there, "localhost", "Bearer ", "GET", "/v1/export?format=rdb", 401),
        (here, "evil.example:1", "", "GET", "/v1/changes", 401),
        (there, "db", ANN, "GET", "/v1/config", 403),
        (there, "db", ANN, "GET", "/v1/members/2/config", 403),
        (there, "db", ANN, "GET", "/v1/audit", 403),
        (there, "db", "", "POST", "/v1/command", 401),
        (there, "db", "", "GET", "/console/", 200),
        (there, "db", ANN, "GET", "/v1/migration", 403),
        (there, "db", ANN, "GET", "/v1/digest", 403),
        (there, "db", ANN, "POST", "/v1/snapshot", 403),
        (there, "db", ANN, "POST", "/v1/finalize", 403),
        (there, "db", ANN, "POST", "/v1/backup/jobs", 403),
    ] {
        let request = axum::extract::Request::builder().method(method).uri(path);
        let request = request.header("Host", host).header("Authorization", sent);
        let request = request.extension(axum::extract::ConnectInfo(Peer((from, 1).into())));
        let answer = router.call(request.body(axum::body::Body::empty()).expect("a request")).await;
        assert_eq!(answer.expect("an answer").status(), status, "{from:?} {host} {sent} {path}");
    }
}

#[tokio::test]
async fn pages_of_other_origins_change_nothing() {
    let server = Server::start(Fake::default(), "").await;
    let evil = "Origin: http://evil.example\r\n";
    let own = format!("Origin: http://{}\r\n", server.address);
    assert_eq!(server.raw("POST /v1/members/3/promote", evil, "").await.0, 403);
    assert_eq!(server.asked(), []);
    assert_eq!(server.raw("POST /v1/members/3/promote", &own, "").await.0, 200);
    assert_eq!(server.raw("GET /v1/cluster", evil, "").await.0, 200);
}

#[tokio::test]
async fn readiness_has_a_reason() {
    let server = Server::start(Fake::default(), "").await;
    assert_eq!(server.ask("GET /health/ready", "").await, (200, json!({"ready": true})));
    let unready = Some("no leader".to_string());
    let server = Server::start(Fake { unready, ..Fake::default() }, "").await;
    let expected = json!({"ready": false, "reason": "no leader"});
    assert_eq!(server.ask("GET /health/ready", "").await, (503, expected));
    assert_eq!(server.raw("GET /health/live", "", "").await.0, 200);
}

#[tokio::test]
async fn silent_connections_do_not_keep_others_out_for_ever() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("it is bound");
    let listener =
        Limited::new(listener, None, 1, Duration::from_millis(100)).expect("it is bound");
    let router = router(Arc::new(Fake::default()), &limits(""));
    tokio::spawn(async move { axum::serve(listener, router).await });
    let silent = TcpStream::connect(address).await.expect("it listens");
    let server = Server { backend: Arc::default(), address };
    assert_eq!(server.raw("GET /health/live", "", "").await.0, 200);
    drop(silent);
}

#[tokio::test]
async fn every_path_is_described() {
    let server = Server::start(Fake::default(), "").await;
    let (_, description) = server.ask("GET /api/openapi.json", "").await;
    let paths = description["paths"].as_object().expect("paths");
    let verbs: usize = paths.values().filter_map(Value::as_object).map(serde_json::Map::len).sum();
    assert_eq!((paths.len(), verbs), (39, 46));
    for path in paths.keys() {
        let path = path.replace("{id}", "3");
        let statuses = [
            server.ask(&format!("GET {path}"), "").await.0,
            server.ask(&format!("POST {path}"), "{}").await.0,
            server.ask(&format!("DELETE {path}"), "").await.0,
        ];
        assert!(!statuses.contains(&404), "{path}: {statuses:?}");
    }
    for name in ["ClusterView", "Done", "Refusal", "DigestView", "Shown"] {
        assert!(description["components"]["schemas"][name].is_object(), "{name}");
    }
}

#[test]
fn health_follows_from_the_voters_that_are_there() {
    use State::{CatchingUp, Healthy, Unreachable};
    let view = |facts: ClusterFacts| {
        let view = ClusterView::from(facts);
        (view.health, view.quorum.reachable, view.quorum.needed, view.quorum.spare)
    };
    assert_eq!(view(facts(&[Healthy; 3])), (Health::Healthy, 3, 2, 1));
    assert_eq!(view(facts(&[Healthy, Unreachable, CatchingUp])), (Health::Degraded, 2, 2, 0));
    assert_eq!(view(facts(&[Healthy, Unreachable, Unreachable])), (Health::NoQuorum, 1, 2, 0));
    let leaderless = ClusterFacts { leader: None, ..facts(&[Healthy; 3]) };
    assert_eq!(view(leaderless), (Health::NoQuorum, 3, 2, 1));
    let states = [Healthy, Healthy, Unreachable, Unreachable];
    let joint = ClusterFacts { voter_sets: vec![vec![1, 2, 3], vec![2, 3, 4]], ..facts(&states) };
    assert_eq!(view(joint), (Health::NoQuorum, 1, 2, 0));
}

#[test]
fn a_password_on_some_members_only_names_the_others() {
    let warning = |asks: [Option<bool>; 3]| {
        let mut members = facts(&[State::Healthy; 3]).members;
        members.iter_mut().zip(asks).for_each(|(member, asks)| member.requires_password = asks);
        open_members(&members)
    };
    assert_eq!(warning([Some(false); 3]), None);
    assert_eq!(warning([Some(true), Some(true), None]), None);
    let open = warning([Some(false), Some(true), Some(false)]).expect("they differ");
    assert!(open.contains("at node 1 (10.0.0.1:6379), node 3 (10.0.0.3:6379),"), "{open}");
}

#[test]
fn the_level_is_held_up_by_those_who_know_no_higher_one() {
    let held_up = |known: [Option<u32>; 3]| held_up_by(2, (1..).zip(known));
    assert!(held_up([Some(2), Some(2), None]).is_empty(), "there is nothing to rise to");
    assert_eq!(held_up([Some(3), Some(2), None]), [2, 3]);
    assert!(held_up([Some(3), Some(4), Some(3)]).is_empty());
}

/// Of members 1, 2 …, with a letter for each digest; `-` has not answered.
fn compared(digests: &str, voter_sets: &[Vec<u64>]) -> DigestView {
    let replica = |(id, digest): (u64, char)| ReplicaDigest {
        id,
        digest: (digest != '-').then(|| digest.into()),
        error: (digest == '-').then(|| "away".into()),
    };
    DigestView::of(7, (1..).zip(digests.chars()).map(replica).collect(), voter_sets)
}

#[test]
fn digests_are_equal_if_all_that_answered_agree() {
    assert!(compared("aa-", &[]).equal);
    assert!(!compared("a-b", &[]).equal);
}

#[test]
fn only_a_majority_of_the_voters_condemns() {
    let three = [vec![1, 2, 3]];
    assert_eq!(compared("baa", &three).diverged, [1]);
    assert_eq!(compared("aa-b", &three).diverged, [4]);
    assert_eq!(compared("aabbb", &three).diverged, [3, 4, 5], "learners do not count");
    for digests in ["aaa", "a-b", "abc", "a-baa"] {
        assert!(compared(digests, &three).diverged.is_empty(), "{digests}");
    }
    assert!(compared("ab", &[vec![1, 2]]).diverged.is_empty());
    assert!(compared("aabbb", &[vec![1, 2, 3], vec![3, 4, 5]]).diverged.is_empty());
}

#[test]
fn actions_travel_as_json() {
    let text = serde_json::to_string(&Action::Remove { id: 3, force: false }).expect("it is JSON");
    assert_eq!(text, r#"{"verb":"remove","id":3,"force":false}"#);
    let back: Action = serde_json::from_str(&text).expect("it was written so");
    assert_eq!(back, Action::Remove { id: 3, force: false });
    let as_ever = serde_json::to_value(Action::Promote { id: 3, force: false });
    assert_eq!(as_ever.ok(), Some(json!({"verb": "promote", "id": 3})));
}

#[test]
fn a_preflight_counts_the_voters_that_would_be_there() {
    use State::{Drained, Healthy, Unreachable};
    let after = |states: &[State], action: Action| {
        let Quorum { reachable, voters, .. } =
            Preflight::of(&action, facts(states), String::new()).after;
        (reachable, voters)
    };
    let (force, away, drained) =
        (false, [Healthy, Healthy, Unreachable], [Healthy, Healthy, Drained]);
    assert_eq!(after(&away, Action::Remove { id: 3, force }), (2, 2));
    assert_eq!(after(&away, Action::Demote { id: 2, force }), (1, 2));
    assert_eq!(after(&away, Action::Promote { id: 2, force }), (2, 3));
    assert_eq!(after(&drained, Action::Drain { id: 2, force }), (1, 3));
    assert_eq!(after(&drained, Action::Undrain { id: 3 }), (3, 3));
}
