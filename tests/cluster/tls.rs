//! TLS for Redis clients, HTTP and nodes, with the files of `talus tls init`; users at the port for HTTP.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use needs::needs;
use resp::Reply;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use talus::clock::unix_seconds;
use talus::config::address::HTTP_ABOVE;

use super::strangers::{assert_turned_away, says};
use crate::processes::{Node, PATIENCE, free_port, until};

/// What a program says, on both of its outputs.
fn output(command: &mut Command) -> String {
    let output = command.output().unwrap();
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

fn talus() -> Command {
    Command::new(env!("CARGO_BIN_EXE_talus"))
}

/// A directory of `talus tls init`.
struct Files(PathBuf);

impl Files {
    fn init(dir: PathBuf, args: &[&str]) -> Self {
        let said = output(talus().args(["tls", "init", "--dir"]).arg(&dir).args(args));
        assert!(!said.contains("error"), "{said}");
        Self(dir)
    }

    fn path(&self, name: &str) -> String {
        self.0.join(name).display().to_string()
    }

    fn config(&self, host: &str) -> String {
        format!("--config={}.toml", self.path(host))
    }

    /// A node that speaks nothing but TLS.
    fn start(&self, data: &Path, host: &str, args: &[&str]) -> Node {
        let (port, config) = (free_port(), self.config(host));
        let tls_port = format!("--tls-port={port}");
        let own = [&config, &tls_port, "--set=server.port=0"];
        let mut node = Node::new(data.join(host), &[&own, args].concat());
        node.port = port;
        node.spawn();
        says(&node, "ready");
        node
    }

    /// What redis-cli says, with the certificate of `holder` if one is named.
    fn redis_cli(&self, node: &Node, holder: Option<&str>, request: &[&str]) -> String {
        let mut command = Command::new("redis-cli");
        command.args(["--tls", "--cacert", &self.path("ca.crt"), "-p", &node.port.to_string()]);
        if let Some(holder) = holder.map(|holder| self.path(holder)) {
            command.args(["--cert", &format!("{holder}.crt"), "--key", &format!("{holder}.key")]);
        }
        output(command.args(request)).trim().to_owned()
    }

    /// A connection without a certificate, which checks the node's.
    fn connect(&self, node: &Node) -> StreamOwned<ClientConnection, TcpStream> {
        let mut roots = RootCertStore::empty();
        let pem = std::fs::read(self.path("ca.crt")).unwrap();
        roots.add_parsable_certificates(talus::tls::certificates(&pem).unwrap());
        let config = ClientConfig::builder_with_provider(talus::tls::provider());
        let config = config.with_safe_default_protocol_versions().unwrap();
        let config = Arc::new(config.with_root_certificates(roots).with_no_client_auth());
        let session = ClientConnection::new(config, "localhost".try_into().unwrap()).unwrap();
        let stream = TcpStream::connect(node.address()).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.set_write_timeout(Some(PATIENCE)).unwrap();
        StreamOwned::new(session, stream)
    }
}

/// The first line of the answer to an inline request.
fn ask(stream: &mut (impl Read + Write), request: &str) -> std::io::Result<String> {
    stream.write_all(format!("{request}\r\n").as_bytes())?;
    let mut line = String::new();
    std::io::BufRead::read_line(&mut std::io::BufReader::new(stream), &mut line)?;
    Ok(line.trim_end().to_owned())
}

#[needs(redis_cli)]
#[test]
fn a_cluster_speaks_nothing_but_tls() {
    let dir = tempfile::tempdir().unwrap();
    let files = Files::init(dir.path().join("tls"), &["a", "b"]);
    let files = Files::init(files.0, &["old", "--days=0"]);
    let expires = unix_seconds();
    let sentinel = Node::new(dir.path().join("sentinel"), &[]);
    let sentinel_port = format!("--set=server.sentinel_port={}", sentinel.port);
    let first = files.start(dir.path(), "a", &[&sentinel_port]);
    let join = format!("--join={}", first.address());
    let second = files.start(dir.path(), "b", &[&join]);
    let status = |args: &[&str]| {
        let url = format!("--url=https://127.0.0.1:{}", first.port + HTTP_ABOVE);
        output(talus().args(["cluster", "status", &url]).args(args))
    };
    let authority = format!("--ca-cert-file={}", files.path("ca.crt"));
    until("two voters", || status(&[&authority]).contains("of 2 voters, 2 there"));
    assert!(status(&[]).contains("UnknownIssuer"), "{}", status(&[]));
    let settings = [files.config("a"), format!("--tls-port={}", first.port), "--port=0".into()];
    let doctor =
        || output(talus().arg("doctor").args(&settings).arg("--data-dir").arg(first.dir()));
    until("the doctor's word", || doctor().contains("reach each other"));
    assert_ne!(first.cli(&["status"]).0, 0, "it answers without TLS");

    assert_eq!(files.redis_cli(&second, Some("client"), &["SET", "k", "v"]), "OK");
    assert_eq!(files.redis_cli(&first, Some("client"), &["GET", "k"]), "v");
    let master = ["SENTINEL", "get-master-addr-by-name", "mymaster"];
    assert!(files.redis_cli(&sentinel, Some("client"), &master).starts_with("127.0.0.1\n"));
    assert_ne!(files.redis_cli(&first, None, &["GET", "k"]), "v");
    says(&first, "rejected a connection from a client at 127.0.0.1: no certificate");
    assert!(first.client().unwrap().request(&["PING"]).is_err());
    says(&first, "rejected a connection from a client at 127.0.0.1: it does not speak TLS");

    // So that they get as far as the port for nodes.
    let relax = ["CONFIG", "SET", "tls-auth-clients", "no"];
    assert_eq!(files.redis_cli(&first, Some("client"), &relax), "OK");
    until("the expiry", || unix_seconds() > expires);
    let (config, other) = (files.config("a"), Files::init(dir.path().join("other"), &["a"]));
    for (own, why) in [
        (files.path("old"), "expired certificate"),
        (files.path("client"), "certificate for another purpose"),
        (other.path("a"), "no certificate of a trusted CA"),
    ] {
        let own =
            [format!("--set=tls.cert_file={own}.crt"), format!("--set=tls.key_file={own}.key")];
        let args = [&config, &own[0], &own[1], &join].map(String::as_str);
        assert_turned_away(dir.path(), &args, &format!("it refuses this node: {why}"));
        says(&first, &format!("rejected a connection from a node at 127.0.0.1: {why}"));
    }
    let line = format!("cannot join: {}: no certificate of a trusted CA", first.address());
    assert_turned_away(dir.path(), &[&other.config("a"), &join], &line);
}

#[test]
fn migrate_and_replicaof_speak_tls() {
    let dir = tempfile::tempdir().unwrap();
    let ours = Files::init(dir.path().join("ours"), &["a", "b"]);
    let theirs = Files::init(dir.path().join("theirs"), &["c"]);
    let start = |files: &Files, host| files.start(dir.path(), host, &["--set=tls.auth_clients=no"]);
    let (source, target, stranger) = (start(&ours, "a"), start(&ours, "b"), start(&theirs, "c"));
    let say = |node: &Node, request: &str| ask(&mut ours.connect(node), request).unwrap();
    let migrate = |port: u16| say(&source, &format!("MIGRATE 127.0.0.1 {port} k 0 20000"));
    until("a key", || say(&source, "SET k v") == "+OK");
    assert!(migrate(stranger.port).starts_with("-IOERR error or timeout connecting"));
    until("a leader", || say(&target, "EXISTS k") == ":0");
    assert_eq!(migrate(target.port), "+OK");
    assert_eq!([&source, &target].map(|node| say(node, "EXISTS k")), [":0", ":1"]);
    assert_eq!(say(&source, &format!("REPLICAOF 127.0.0.1 {}", target.port)), "+OK");
    until("the key", || say(&source, "EXISTS k") == ":1");
}

#[test]
fn certificates_are_replaced_without_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let old = Files::init(dir.path().join("old"), &["a", "--days=13"]);
    let new = Files::init(dir.path().join("new"), &["a"]);
    let node = old.start(dir.path(), "a", &["--set=tls.auth_clients=optional"]);
    let answers = |files: &Files| ask(&mut files.connect(&node), "PING").is_ok();
    let mut open = old.connect(&node);
    assert_eq!(ask(&mut open, "PING").unwrap(), "+PONG");
    says(&node, "the certificate of node 1 has expired, or will within two weeks");

    std::fs::copy(new.path("a.crt"), old.path("a.crt")).unwrap();
    says(&node, "the old certificates and secrets stay in use");
    assert!(answers(&old) && !answers(&new));
    std::fs::copy(new.path("a.key"), old.path("a.key")).unwrap();
    until("the new certificate", || answers(&new));
    assert!(!answers(&old));

    let third = Files::init(dir.path().join("third"), &["a"]);
    let set = format!("CONFIG SET tls-cert-file {}", third.path("a.crt"));
    assert!(ask(&mut open, &set).unwrap().contains("not the key of"));
    let set = format!("{set} tls-key-file {}", third.path("a.key"));
    assert_eq!(ask(&mut open, &set).unwrap(), "+OK");
    assert!(answers(&third));
}

/// More than any buffer holds, in both directions, on a connection that changes its threads.
#[test]
fn a_client_of_tls_may_send_much_before_it_reads() {
    let dir = tempfile::tempdir().unwrap();
    let files = Files::init(dir.path().join("tls"), &["a"]);
    let args = [
        "--set=tls.auth_clients=no",
        "--set=server.io_threads=1",
        "--set=limits.clients_bytes_max=8mb",
    ];
    let node = files.start(dir.path(), "a", &args);
    let (mut requests, mut expected) = (bytes::BytesMut::new(), bytes::BytesMut::new());
    for length in [1, 16_384, 70_000, 3_000_000].repeat(20) {
        let value: Vec<u8> = (0..length).map(|at: u32| (at % 251) as u8).collect();
        resp::encode_request(&[b"SET", &b"k"[..], &value], &mut requests);
        resp::encode_request(&["GET", "k"], &mut requests);
        for reply in [Reply::OK, Reply::Bulk(value.into())] {
            resp::encode(&reply, resp::Protocol::Resp2, &mut expected);
        }
    }
    let (mut stream, mut replies) = (files.connect(&node), Vec::new());
    stream.write_all(&[&requests[..], b"QUIT\r\n"].concat()).unwrap();
    // It fails unless TLS is ended in order.
    stream.read_to_end(&mut replies).unwrap();
    assert!(replies == [&expected[..], b"+OK\r\n"].concat(), "{} bytes", replies.len());
}

#[test]
fn http_takes_a_user_who_has_the_right() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), &["--set=admin.token=unknown"]);
    let file = dir.path().join("password");
    std::fs::write(&file, "geheim\n").unwrap();
    let password = format!("--password-file={}", file.display());
    let refusal = |user: &str, verb: &str| {
        let (code, said) = node.cli(&[verb, "--user", user, &password]);
        if code == 0 { String::new() } else { said }
    };
    let set = |rules: &[&str]| node.ask(&[&["ACL", "SETUSER", "ann"], rules].concat());
    until("a user", || set(&["on", ">geheim", "+info"]) == Reply::OK);
    assert!(node.cli(&["status"]).1.contains("the token is missing"));
    assert!(refusal("default", "status").contains("password is wrong"), "it needs none");
    assert_eq!(refusal("ann", "status"), "");
    assert!(refusal("ann", "snapshot").contains("NOPERM"));
    set(&["+config|set"]);
    assert_eq!(refusal("ann", "snapshot"), "");
    set(&["resetpass", ">another"]);
    assert!(refusal("ann", "status").contains("password is wrong"));
    assert!(format!("{:?}", node.ask(&["ACL", "LOG"])).contains("config|set"));
}
