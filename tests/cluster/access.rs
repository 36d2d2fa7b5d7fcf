//! Local trust, directory permissions and the limits of the HTTP port.

use std::fs::{self, Permissions};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use talus::config::address::HTTP_ABOVE;

use crate::processes::{Node, PATIENCE, free_port, until, url_at};

/// Without eviction, these settings keep an idle connection for longer than any test waits.
const CROWDED: [&str; 2] =
    ["--set=admin.connections_max=4", "--set=admin.request_timeout_ms=3600000"];
/// `default:example`
const LOGIN: &str = "Authorization: Basic ZGVmYXVsdDpleGFtcGxl\r\n";

fn send(node: &Node, text: &str) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", node.port + HTTP_ABOVE)).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.write_all(text.as_bytes()).unwrap();
    stream
}

#[track_caller]
fn await_line(stream: &TcpStream, text: &str) {
    assert!(BufReader::new(stream).lines().any(|line| line.unwrap().contains(text)), "{text}");
}

#[track_caller]
fn expect(node: &Node, line: &str, headers: &str, body: &str, expected: &str) {
    let head = format!("{line} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{headers}");
    let content = format!("Content-Type: application/json\r\nContent-Length: {}", body.len());
    let mut answer = String::new();
    send(node, &format!("{head}{content}\r\n\r\n{body}")).read_to_string(&mut answer).unwrap();
    assert!(answer.contains(expected), "{head}{answer}");
}

/// Runs a command line in `dir` with a permissive umask. Returns its exit code and output.
fn talus(dir: &Path, variables: &str, args: &str) -> (i32, String) {
    let line = format!(r#"umask 022; {variables} "$0" {args} 2>&1"#);
    let mut shell = Command::new("sh");
    let output =
        shell.args(["-c", &line, env!("CARGO_BIN_EXE_talus")]).current_dir(dir).output().unwrap();
    (output.status.code().unwrap(), String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
fn forwarded_requests_need_credentials() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), &[]);
    expect(&node, "GET /v1/config", "", "", "200 OK");
    for name in ["X-Forwarded-For", "X-Forwarded-Proto", "Forwarded", "Via", "X-Real-IP"] {
        for line in ["POST /v1/snapshot", "GET /v1/export?format=json", "POST /v1/command"] {
            expect(&node, line, &format!("{name}: 127.0.0.1\r\n"), "", "401 Unauthorized");
        }
    }
    expect(&node, "GET /health/live", "Via: proxy\r\n", "", "200 OK");
    assert_eq!(node.say("CONFIG SET requirepass example"), "OK");
    expect(&node, "GET /v1/config", &format!("Via: proxy\r\n{LOGIN}"), "", "200 OK");
}

#[test]
fn a_local_proxy_does_not_lift_protected_mode() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), &["--set=admin.token=t"]);
    let (token, ping) = ("Authorization: Bearer t\r\n", r#"{"commands": ["PING"]}"#);
    expect(&node, "POST /v1/command", token, ping, "PONG");
    expect(&node, "POST /v1/command", &format!("Via: proxy\r\n{token}"), ping, "protected mode");
}

#[test]
fn local_trust_can_be_turned_off() {
    let dir = tempfile::tempdir().unwrap();
    let settings = ["--set=admin.trust_local=false", "--set=server.password=example"];
    let node = Node::start(dir.path(), &settings);
    for line in ["POST /v1/snapshot", "GET /metrics", "GET /v1/export?format=json"] {
        expect(&node, line, "", "", "admin.trust_local is off");
    }
    expect(&node, "GET /metrics", LOGIN, "", "200 OK");
    until("the readiness probe", || node.is_ready());
    let doctor = format!("doctor --port {} --data-dir '{}'", node.port, node.dir().display());
    fs::write(dir.path().join("password"), "example").unwrap();
    for credentials in [settings[1], "--password-file password"] {
        let (_, text) = talus(dir.path(), "", &format!("{doctor} {} {credentials}", settings[0]));
        assert!(text.contains("1 of 1 voters") && text.contains("fix: set admin.token"), "{text}");
    }
}

#[test]
fn the_command_line_sends_a_configured_token_only_to_its_node() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), &["--set=admin.token=t"]);
    until("the node", || node.is_ready());
    fs::write(dir.path().join("talus.toml"), "[admin]\ntoken = 't'\n").unwrap();
    fs::write(dir.path().join("password"), "outdated").unwrap();
    for (port, variables, code) in [
        (node.port, "", 3),
        (node.port, "TALUS_CONFIG=talus.toml", 0),
        (node.port + 1, "TALUS_CONFIG=talus.toml", 3),
        (node.port, "TALUS_ADMIN__TOKEN=t TALUS_PASSWORD_FILE=password", 0),
        (node.port, "TALUS_ADMIN__TOKEN=t TALUS_PASSWORD_FILE=password TALUS_USER=ann", 3),
    ] {
        let variables =
            format!("TALUS_SERVER__PORT={port} TALUS_URL={} {variables}", url_at(node.port, ""));
        let (found, text) = talus(dir.path(), &variables, "cluster snapshot");
        assert_eq!(found, code, "{variables}: {text}");
    }
}

#[test]
fn new_data_directories_are_private_and_the_doctor_reports_open_ones() {
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path();
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    let backups = format!("--backup-location={}/backups", dir.display());
    let mut node = Node::start_after("umask 022", dir, &[&backups]);
    assert_eq!([mode(node.dir()), mode(&node.dir().join("life-1"))], [0o700; 2]);
    assert_eq!(node.say("SET k v"), "OK");
    for args in [
        "export rdb dump.rdb",
        "import rdb dump.rdb --data-dir parent/imported",
        "backup create",
        "backup restore backups --data-dir restored",
    ] {
        let (code, text) = talus(dir, &format!("TALUS_URL={}", url_at(node.port, "")), args);
        assert_eq!(code, 0, "{args}: {text}");
    }
    let modes = ["parent", "parent/imported", "restored"].map(|name| mode(&dir.join(name)));
    assert_eq!(modes, [0o755, 0o700, 0o700]);

    node.kill();
    fs::set_permissions(node.dir(), Permissions::from_mode(0o755)).unwrap();
    node.restart();
    node.kill();
    let doctor = format!("doctor --port {} --data-dir", free_port());
    let (code, text) = talus(dir, "", &format!("{doctor} '{}'", node.dir().display()));
    assert!(text.contains("mode 755") && text.contains("admin.trust_local = false"), "{text}");
    let has_other_warnings = text.matches(" warn  ").count() > 2;
    assert_eq!(code, i32::from(has_other_warnings), "{text}");
    let (_, text) = talus(dir, "", &format!("{doctor} restored --set=admin.token=t"));
    assert!(text.contains("ok    access") && !text.contains("warn  access"), "{text}");
}

#[test]
fn idle_and_slow_connections_block_neither_health_checks_nor_the_change_feed() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), &CROWDED);
    until("the backlog", || node.say("TALUS BACKLOG 1000000") == "OK");
    let feed = send(&node, "GET /v1/changes HTTP/1.1\r\nHost: localhost\r\n\r\n");
    await_line(&feed, "200 OK");
    for sent in [
        "",
        "GET /health/live HTTP/1.1\r\nHo",
        "GET /health/live HTTP/1.1\r\nHost: localhost\r\n\r\n",
        "POST /v1/command HTTP/1.1\r\nContent-Type: application/json\r\nContent-Length: 9\r\n\r\n{",
    ] {
        let _idle = [(); 6].map(|()| send(&node, sent));
        expect(&node, "GET /health/live", "", "", "200 OK");
    }
    assert_eq!(node.say("SET watched v"), "OK");
    await_line(&feed, "watched");
    until("the warning", || node.log().contains("closed an idle HTTP connection"));
}

#[test]
fn idle_tls_connections_do_not_block_health_checks() {
    let dir = tempfile::tempdir().unwrap();
    let tls = dir.path().join("tls").display().to_string();
    talus(dir.path(), "", &format!("tls init --dir '{tls}' 127.0.0.1"));
    let config = format!("--config={tls}/127.0.0.1.toml");
    let node =
        Node::start(dir.path(), &[&config, "--set=tls.replication=false", CROWDED[0], CROWDED[1]]);
    let ca = ureq::tls::Certificate::from_pem(&fs::read(format!("{tls}/ca.crt")).unwrap()).unwrap();
    let trust = ureq::tls::TlsConfig::builder()
        .root_certs([ca].into())
        .unversioned_rustls_crypto_provider(talus::tls::provider());
    let client = ureq::Agent::config_builder()
        .proxy(None)
        .timeout_global(Some(PATIENCE))
        .tls_config(trust.build())
        .build();
    let url = url_at(node.port, "/health/live").replace("http:", "https:");
    let _before_handshake = [(); 6].map(|()| send(&node, ""));
    // Each agent keeps its connection alive.
    let agents = [(); 6].map(|()| client.new_agent());
    for agent in &agents {
        assert_eq!(agent.get(&url).call().unwrap().body_mut().read_to_string().unwrap(), "live\n");
    }
}

#[test]
fn an_oversized_body_is_refused_before_it_arrives() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), &CROWDED);
    let head = "POST /v1/command HTTP/1.1\r\nContent-Type: application/json\r\n";
    let stream = send(&node, &format!("{head}Content-Length: 10000000000\r\n\r\n"));
    await_line(&stream, "413 Payload Too Large");
    expect(&node, "POST /v1/command", "", &" ".repeat(1 << 20), "at most 65536 bytes");
}
