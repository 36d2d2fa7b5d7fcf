//! Configuration files start a node, and their settings take effect.

mod effects;
mod tls;

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use needs::needs;
use resp::Reply;
use resp::client::Client;

use crate::processes::{Node, PATIENCE, Tool, flat, free_port, installed, until};

/// Starts a node with `text` as its `redis.conf`.
fn start(dir: &Path, text: &str) -> Node {
    let file = dir.join("redis.conf");
    fs::write(&file, text).unwrap();
    Node::start(dir, &["--config", file.to_str().unwrap()])
}

fn say(client: &mut Client, line: &str) -> String {
    flat(&client.request(&Vec::from_iter(line.split(' '))).unwrap())
}

/// Runs a shell script in `dir`, with the server binary as `$0`. Returns whether it succeeded, and its output.
fn shell(dir: &Path, script: &str) -> (bool, String) {
    let arguments = ["-ec", script, env!("CARGO_BIN_EXE_talus")];
    let output = Command::new("bash").args(arguments).current_dir(dir).output().unwrap();
    (
        output.status.success(),
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into(),
    )
}

/// Has a real server write every directive that it knows, and starts a node with that file.
fn starts_with_the_file_of(server: &Path) {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let file = dir.path().join("server.conf");
    fs::write(&file, format!("port {port}\nbind 127.0.0.1\nenable-debug-command yes\n")).unwrap();
    let _server =
        Tool::start(Command::new(server).arg(&file).current_dir(&dir).stdout(Stdio::null()));
    until("the server listens", || Client::connect(("127.0.0.1", port)).is_ok());
    let mut client = Client::connect(("127.0.0.1", port)).unwrap();
    client.set_timeout(Some(PATIENCE)).unwrap();
    for request in [
        "ACL SETUSER app on >secret ~app:* +get",
        "CONFIG SET requirepass grün\"",
        "DEBUG CONFIG-REWRITE-FORCE-ALL",
    ] {
        assert_eq!(say(&mut client, request), "OK");
    }

    let mut node = start(dir.path(), &fs::read_to_string(file).unwrap());
    assert_eq!(node.log().matches("'save' has no effect").count(), 1);
    let login = |node: &Node, credentials: &str| {
        let mut client = node.client().unwrap();
        until("a login", || say(&mut client, &format!("AUTH {credentials}")) == "OK");
        client
    };
    assert!(say(&mut login(&node, "app secret"), "GET other").starts_with("NOPERM"));
    let mut admin = login(&node, "grün\"");
    assert_eq!(say(&mut admin, "CONFIG SET slowlog-max-len 7"), "OK");
    assert_eq!(say(&mut admin, "CONFIG REWRITE"), "OK");
    node.kill();
    node.restart();
    assert_eq!(say(&mut login(&node, "grün\""), "CONFIG GET slowlog-max-len"), "slowlog-max-len 7");
}

#[needs(redis)]
#[test]
fn a_file_rewritten_by_redis_starts_a_node() {
    starts_with_the_file_of("redis-server".as_ref());
}

#[needs(valkey)]
#[test]
fn a_file_rewritten_by_valkey_starts_a_node() {
    starts_with_the_file_of(&installed("TALUS_VALKEY"));
}

#[test]
fn a_converted_pika_file_keeps_its_restrictions() {
    let dir = tempfile::tempdir().unwrap();
    let text = "thread-num : 1\nrequirepass : admin\nuserpass : app\nuserblacklist : KEYS\n";
    fs::write(dir.path().join("pika.conf"), text).unwrap();
    let (is_ok, output) = shell(dir.path(), "\"$0\" config convert pika.conf > talus.toml");
    assert!(is_ok && output.contains("not converted: thread-num"), "{output}");
    let node =
        Node::start(dir.path(), &["--config", dir.path().join("talus.toml").to_str().unwrap()]);
    let mut client = node.client().unwrap();
    until("a login", || say(&mut client, "AUTH limit app") == "OK");
    assert!(say(&mut client, "KEYS *").starts_with("NOPERM"));
    assert!(node.say("GET a").starts_with("NOAUTH"));
    assert_eq!(node.ask(&["AUTH", "admin"]), Reply::OK);
}

#[test]
fn a_misspelt_variable_is_reported_at_startup() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start_after("export TALUS_SERVER_PASSWORD=x", dir.path(), &[]);
    assert!(node.log().contains("did you mean TALUS_SERVER__PASSWORD?"));
}

#[test]
fn config_check_validates_acl_rules() {
    let dir = tempfile::tempdir().unwrap();
    let check = |rule| {
        shell(dir.path(), &format!("echo user a {rule} > a.conf; \"$0\" config check a.conf")).0
    };
    assert_eq!([check("on"), check("nonsense")], [true, false]);
}
