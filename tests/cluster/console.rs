//! The console: sessions, commands and the audit log over HTTP, and its pages in Chromium (`console/`).

use std::io::{BufRead, BufReader, Write};
use std::net::{IpAddr, UdpSocket};
use std::process::{Command, Stdio};

use base64::prelude::{BASE64_STANDARD, Engine};
use needs::needs;
use serde_json::{Value, json};
use talus::config::address::HTTP_ABOVE;
use ureq::http::{Request, Response};

use super::redis_server::{Flavor, RedisServer};
use super::shards::{await_steady, await_votes};
use super::shards_faults::fill_with;
use crate::processes::{Cluster, Node, free_port, installed, url_at};

/// Somebody who sends the same headers with every request.
#[derive(Clone)]
struct Caller {
    url: String,
    headers: Vec<(&'static str, String)>,
}

impl Caller {
    fn at(node: &Node) -> Self {
        Self { url: url_at(node.port, ""), headers: Vec::new() }
    }

    fn with(&self, name: &'static str, value: &str) -> Self {
        let mut caller = self.clone();
        caller.headers.push((name, value.into()));
        caller
    }

    fn user(&self, login: &str) -> Self {
        self.with("Authorization", &format!("Basic {}", BASE64_STANDARD.encode(login)))
    }

    /// The headers of a new session: the cookie with its attributes, and the other half.
    fn sign_in(&self, login: &str) -> (String, String) {
        let answer = self.user(login).send("POST /v1/session", json!({}));
        let cookie = answer.headers()["set-cookie"].to_str().unwrap();
        (cookie.into(), answer.body()["session"].as_str().unwrap().into())
    }

    fn session(&self, login: &str) -> Self {
        let (cookie, id) = self.sign_in(login);
        self.with("Cookie", &cookie).with("Talus-Session", &id)
    }

    fn send(&self, line: &str, body: Value) -> Response<Value> {
        let (method, path) = line.split_once(' ').unwrap();
        let mut request = Request::builder().method(method).uri(format!("{}{path}", self.url));
        for (name, value) in &self.headers {
            request = request.header(*name, value);
        }
        let request = request.header("Content-Type", "application/json");
        let agent = ureq::Agent::config_builder().http_status_as_error(false).proxy(None);
        let body = if method == "POST" { body.to_string() } else { String::new() };
        let answer = agent.build().new_agent().run(request.body(body).unwrap()).unwrap();
        answer.map(|mut body| body.read_json().unwrap_or_default())
    }

    fn status(&self, line: &str) -> u16 {
        self.send(line, json!({})).status().as_u16()
    }

    /// The replies of the first member, or the message of a refusal.
    fn batch(&self, batch: Value) -> Value {
        let answer = self.send("POST /v1/command", batch).into_body();
        answer.get("message").unwrap_or(&answer[0]["replies"]).clone()
    }

    fn run(&self, commands: &[&str]) -> Value {
        self.batch(json!({ "commands": commands, "allow_changes": true }))
    }

    /// Who, what and outcome of each entry, the oldest first.
    fn audit(&self) -> Vec<String> {
        let entries = self.send("GET /v1/audit", Value::Null).into_body();
        let line = |it: &Value| {
            ["who", "what", "subject", "outcome"]
                .map(|name| it[name].as_str().unwrap_or("-"))
                .join("|")
        };
        entries.as_array().unwrap().iter().rev().map(line).collect()
    }
}

#[track_caller]
fn assert_says(answer: Value, text: &str) {
    assert!(answer.to_string().contains(text), "{answer}");
}

#[test]
fn a_session_takes_both_secrets_and_has_the_rights_that_its_user_has_now() {
    let cluster = Cluster::start(1);
    let (node, here) = (&cluster.nodes[0], Caller::at(&cluster.nodes[0]));
    node.say("ACL SETUSER ann on >geheim +info +config|set");
    for login in ["ann:wrong", "default:any"] {
        assert_eq!(here.user(login).status("POST /v1/session"), 401, "{login}");
    }
    let (cookie, id) = here.sign_in("ann:geheim");
    assert!(cookie.ends_with("; HttpOnly; SameSite=Strict"), "{cookie}");
    assert_eq!(here.with("Talus-Session", &id).status("GET /v1/cluster"), 401);
    let elsewhere = here.with("Host", "db.example");
    assert_eq!(elsewhere.with("Cookie", &cookie).status("GET /v1/cluster"), 401);

    let ann = here.session("ann:geheim");
    assert_eq!(ann.status("POST /v1/snapshot"), 200);
    assert_eq!(ann.with("Origin", "http://127.0.0.1:1").status("POST /v1/snapshot"), 403);
    node.say("ACL SETUSER ann -config|set");
    assert_eq!([ann.status("POST /v1/snapshot"), ann.status("GET /v1/cluster")], [403, 200]);
    node.say("ACL SETUSER ann resetpass >other");
    assert_eq!(ann.status("GET /v1/cluster"), 401);
    node.say("ACL SETUSER ann >geheim");
    assert_eq!(ann.status("GET /v1/cluster"), 401, "it has ended for good");

    let ann = here.session("ann:geheim");
    assert_eq!([ann.status("DELETE /v1/session"), ann.status("GET /v1/cluster")], [204, 401]);
}

#[test]
fn commands_have_the_rights_of_their_user_at_every_member() {
    let cluster = Cluster::start_with(2, &["--set=server.routing=redirect"]);
    let follower = 1 - cluster.await_leader();
    let here = Caller::at(&cluster.nodes[follower]);
    let binary =
        [r#"SET "app:\xff\n" "\x00é""#, r#"GET "app:\xff\n""#, "INCRBY n 9007199254740993"];
    assert_eq!(
        here.run(&binary),
        json!([{"status": "OK"}, r"\x00é", {"number": "9007199254740993"}])
    );
    assert_says(here.batch(json!({ "commands": ["DEL n"] })), "DEL is not a read-only");
    assert_says(here.run(&["SETRANGE long 3000000 x", "GET long"]), "too long");

    here.run(&["ACL SETUSER ann on >geheim ~app:* +info +@read +client|list"]);
    let ann = here.session("ann:geheim");
    assert_eq!(ann.run(&[r#"STRLEN "app:\xff\n""#]), json!([3]));
    assert_says(ann.run(&["GET n"]), "NOPERM");
    assert_says(ann.run(&["SET app:1 x"]), "NOPERM");
    assert_says(ann.batch(json!({ "commands": ["DBSIZE"], "db": 1 })), "NOPERM");
    let at_leader = |it| json!({ "commands": [it], "members": [cluster.id(1 - follower)] });
    assert_says(ann.batch(at_leader("CLIENT LIST")), "user=ann");
    assert_says(ann.batch(at_leader("SLOWLOG GET")), "NOPERM");
    assert_says(here.batch(at_leader("GET n")), "cannot run on other members");

    cluster.nodes[follower].say("CONFIG SET requirepass secret");
    assert_says(here.run(&["GET n"]), "requires a user's password");
    assert_says(here.batch(at_leader("SLOWLOG GET")), "requires a user's password");
    assert_eq!(here.user("default:secret").run(&["EXISTS n"]), json!([1]));
}

/// An address of this machine that is not that of loopback. Nothing is sent.
fn outer_address() -> Option<IpAddr> {
    let socket = UdpSocket::bind("0.0.0.0:0").ok()?;
    socket.connect("192.0.2.1:9").and_then(|()| socket.local_addr()).ok().map(|it| it.ip())
}

#[needs(network)]
#[test]
fn the_token_opens_no_data_that_is_protected() {
    let host = outer_address().unwrap();
    let address = format!("{host}:{}", free_port() + HTTP_ABOVE);
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), &["--http", &address, "--set=admin.token=t"]);
    let there = Caller { url: format!("http://{address}"), headers: Vec::new() };
    let operator = there.with("Authorization", "Bearer t");
    assert_says(operator.run(&["DBSIZE"]), "protected mode");
    node.say("CONFIG SET protected-mode no");
    assert_eq!(operator.run(&["DBSIZE"]), json!([0]));
    assert_says(there.user("default:any").run(&["DBSIZE"]), "password is wrong");
    node.say("CONFIG SET requirepass secret");
    assert_says(operator.run(&["DBSIZE"]), "requires a user's password");
}

#[test]
fn the_audit_log_has_every_change_and_no_secret() {
    let cluster = Cluster::start(1);
    let (node, here) = (&cluster.nodes[0], Caller::at(&cluster.nodes[0]));
    here.run(&["GET k"]);
    here.send("POST /v1/preflight", json!({ "verb": "remove", "id": 1 }));
    here.run(&["ACL SETUSER ann on >geheim +info", "SET k geheim"]);
    here.user("geheim:ann").status("POST /v1/session");
    let ann = here.session("ann:geheim");
    ann.run(&["SET k geheim"]);
    ann.status("DELETE /v1/members/1");
    here.send("POST /v1/migration", json!({ "server": "geheim" }));
    here.status("POST /v1/members/1/undrain");
    let audit = here.audit();
    let expected = [
        "this machine|2 commands: ACL SETUSER, SET|ann, k|done",
        "-|sign in||refused: unauthorized",
        "user ann|sign in||done",
        "user ann|SET|k|error: NOPERM",
        "user ann|DELETE /v1/members/1||refused: forbidden",
        "this machine|POST /v1/migration||refused: bad_request",
    ];
    assert_eq!(audit[..6], expected);
    assert!(audit.len() == 7 && audit[6].contains("/undrain||node 1 "), "{audit:?}");
    cluster.wait_for("the log", |_| node.log().matches("audit").count() >= audit.len());
    assert!(!node.log().contains("geheim"), "{}", node.log());
    node.say("CONFIG SET requirepass secret");
    assert_eq!(here.audit()[3], "user ann|SET||error: NOPERM", "names of keys are data");
}

/// Runs a script of `console/`, and kills or starts nodes when it asks for that.
fn browse(script: &str, cluster: &mut Cluster, source: Option<u16>) {
    let mut node = Command::new("node");
    node.env("TALUS_CLIENTS", installed("TALUS_CLIENTS"));
    node.arg(format!("tests/cluster/console/{script}.mjs"));
    node.args(cluster.nodes.iter().map(|it| url_at(it.port, "")));
    node.args(source.map(|port| port.to_string()));
    let mut child = node.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    for line in BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap) {
        let (verb, url) = line.split_once(' ').unwrap();
        let node = cluster.nodes.iter_mut().find(|it| url_at(it.port, "") == url).unwrap();
        if verb == "kill" {
            node.kill()
        } else {
            node.restart()
        }
        writeln!(child.stdin.as_mut().unwrap(), "done").unwrap();
    }
    assert!(child.wait().unwrap().success(), "see what {script}.mjs has said");
}

#[needs(browser)]
#[test]
fn every_page_goes_on_while_nodes_die() {
    let backups = tempfile::tempdir().unwrap();
    let location = format!("--backup-location={}", backups.path().display());
    browse("failover", &mut Cluster::start_with(3, &[&location]), None);
}

#[needs(browser, redis)]
#[test]
fn people_sign_in_migrate_and_work_with_keys() {
    let source = RedisServer::start(Flavor::Redis, None);
    source.say("SET migrated yes");
    browse("data", &mut Cluster::start(1), Some(source.port));
}

#[needs(browser)]
#[test]
fn people_move_replicas_and_pause_a_balance() {
    // A move takes some seconds: enough to press a button.
    let args = ["--shards=8", "--set=shards.voters=1", "--set=shards.move_bytes_per_s=256kb"];
    let mut cluster = Cluster::start_with(1, &args);
    await_steady(&cluster, 8);
    fill_with(&cluster.nodes[0], (0..128).map(|it| it.to_string()));
    cluster.join(&args);
    await_votes(&cluster);
    browse("shards", &mut cluster, None);
}
