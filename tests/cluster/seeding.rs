//! `user` and `rename-command` directives: they seed the cluster once and then apply on every node.

use resp::client::Client;
use serde_json::{Value, json};

use super::shards::{await_steady, await_votes, play};
use crate::processes::{Cluster, Node, flat, until, url_at};

const RENAMES: &str =
    "--set=server.renamed_commands=FLUSHALL ''\nDEL hush-del\nGET hush-get\nACL hush-acl\nVADD ''";

/// Restarts a node with other options.
pub fn restart_with(node: Node, args: &[&str]) -> Node {
    let dir = node.dir().to_owned();
    node.move_to(dir, args)
}

/// The cluster's warnings, as one text.
pub fn warnings(node: &Node) -> String {
    node.get("/v1/cluster")["warnings"].to_string()
}

/// A connection whose node has caught up.
pub fn connect(node: &Node) -> Client {
    until("the node to catch up", || !node.ask(&["FUNCTION", "LIST"]).is_error());
    node.client().unwrap()
}

fn over_http(node: &Node, command: &str, allow_changes: bool) -> String {
    let agent = ureq::Agent::config_builder().http_status_as_error(false).proxy(None);
    let request = agent.build().new_agent().post(url_at(node.port, "/v1/command"));
    let sent = request.send_json(json!({ "commands": [command], "allow_changes": allow_changes }));
    let answer: Value = sent.unwrap().body_mut().read_json().unwrap();
    answer.get("message").unwrap_or(&answer[0]["replies"]).to_string()
}

#[test]
fn renames_apply_on_all_nodes_and_shards_in_transactions_scripts_and_http() {
    let mut cluster = Cluster::start_with(1, &[RENAMES, "--shards=2", "--set=shards.voters=1"]);
    await_steady(&cluster, 2);
    cluster.join(&["--set=shards.voters=1"]);
    await_votes(&cluster);
    for node in &cluster.nodes {
        play(
            &mut connect(node),
            "MSET a 1 b 2 → OK
             flushall → ERR unknown command 'flushall'
             DEL a → ERR unknown command 'DEL'
             ACL WHOAMI → ERR unknown command 'ACL'
             HUSH-ACL WHOAMI → default
             hush-get → ERR wrong number of arguments for 'get'
             MULTI → OK
             DEL a → ERR unknown command
             EXEC → EXECABORT
             MULTI → OK
             hush-get a → QUEUED
             EXEC → 1
             EVAL return(redis.call('get','a')) 1 a → ERR Unknown Redis command
             EVAL return(redis.call('del','b')) 1 b → ERR Unknown Redis command
             EVAL return(redis.acl_check_cmd('del','b')) 1 b → ERR Invalid command
             EVAL_RO return(redis.call('hush-get','b')) 1 b → 2
             EVAL return(redis.call('hush-del','b')) 1 b → 1",
        );
        assert!(over_http(node, "DEL a", true).contains("unknown command"));
        assert!(over_http(node, "hush-del a", false).contains("not a read-only command"));
        assert_eq!(over_http(node, "hush-del a b", true), "[1]");
    }
    let warning = format!("rename-command on node {} differs", cluster.id(1));
    until("a warning", || warnings(&cluster.nodes[0]).contains(&warning));
    assert!(cluster.nodes[0].log().contains("does not implement: vadd"));
}

#[test]
fn new_names_are_neither_shown_nor_stored() {
    let args = [RENAMES, "--set=log.slower_than_us=0", "--set=raft.log_segment_bytes=4mb"];
    let cluster = Cluster::start_with(1, &args);
    let node = &cluster.nodes[0];
    let monitor = &mut connect(node);
    play(monitor, "MONITOR → OK");
    assert_eq!(node.say("hush-del the-key"), "0");
    assert!(flat(&monitor.receive().unwrap()).ends_with(r#""del" "the-key""#));
    assert_eq!(node.say("hush-acl SETUSER u"), "OK");
    assert_eq!(over_http(node, "hush-del a", true), "[0]");
    let replies = ["SLOWLOG GET -1", "CONFIG GET *", "COMMAND LIST", "INFO everything"];
    let pages = ["/v1/config", "/v1/audit"].map(|path| node.get(path).to_string());
    for text in replies.map(|line| node.say(line)).into_iter().chain(pages) {
        assert!(!text.contains("hush"), "{text}");
    }
    let is_on_disk = |text| {
        let mut grep = std::process::Command::new("grep");
        grep.args(["-rqs", text]).arg(cluster.dir()).status().unwrap().success()
    };
    assert!(is_on_disk("the-key") && !is_on_disk("hush-"));
}

#[test]
fn a_lagging_node_cannot_run_a_command_that_was_disabled() {
    let mut cluster = Cluster::start(3);
    let (client, queued) = (&mut connect(&cluster.nodes[0]), &mut connect(&cluster.nodes[1]));
    play(client, "SET k v → OK");
    play(queued, "MULTI → OK \n DEL k → QUEUED");
    cluster.nodes[0].freeze();
    let node = restart_with(cluster.nodes.remove(2), &[RENAMES]);
    cluster.nodes.push(node);
    client.send_raw(b"FLUSHALL\r\n");
    client.flush().unwrap();
    cluster.nodes[0].thaw();
    assert!(client.receive().unwrap().is_error());
    assert!(queued.request(&["EXEC"]).unwrap().is_error());
    cluster.await_health();
    play(&mut connect(&cluster.nodes[0]), "hush-get k → v");
    cluster.assert_equal_digests();
}

#[test]
fn a_changed_file_is_reported_and_applies_only_with_reseed() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("redis.conf");
    let config = &format!("--config={}", path.display());
    let write = |text: &str| std::fs::write(&path, text).unwrap();
    write("rename-command KEYS \"\"\nuser default on nopass ~* &* +@all\n");
    let node = Node::start(dir.path(), &[config]);

    // Neither line above has changed a user, so these users are still the first.
    write("rename-command KEYS \"\"\nuser app on >one +ping (+get ~a)\n");
    let node = restart_with(node, &[config]);
    let first = "KEYS * → ERR unknown \n AUTH app one → OK \n GET a → Null \n GET b → NOPERM";
    play(&mut connect(&node), first);
    assert!(!warnings(&node).contains("rename-command"));

    write("user app on >two +@all\n");
    let node = restart_with(node, &[config]);
    play(&mut connect(&node), first);
    assert!(warnings(&node).contains("server.reseed=rename-command"));
    until("a warning", || node.log().contains("server.reseed=users"));

    let node = restart_with(node, &[config, "--set=server.reseed=users,rename-command"]);
    play(
        &mut connect(&node),
        "SET k v → OK \n AUTH app one → WRONGPASS \n AUTH app two → OK \n KEYS * → k",
    );
    assert!(!warnings(&node).contains("rename-command"));
}

#[test]
fn below_level_5_renames_apply_locally_and_the_rest_is_reported() {
    let args = [RENAMES, "--set=server.databases=32", "--set=node.feature_level_max=4"];
    let cluster = Cluster::start_with(1, &args);
    let node = &cluster.nodes[0];
    let client = &mut connect(node);
    play(
        client,
        "FLUSHALL → ERR unknown command
         CONFIG GET databases → databases 16
         SELECT 16 → ERR DB index is out of range
         EVAL return(redis.call('copy','a','b','db',16,'junk')) 0 → ERR DB index is out of range
         EVAL return(redis.call('del','a')) 0 → 0
         hush-acl SETUSER u db=1 → ERR Error in ACL SETUSER modifier 'db=1': The rule needs feature level 5
         hush-acl SETUSER u -vadd → ERR Error in ACL SETUSER modifier '-vadd': The rule needs feature level 5",
    );
    let found = warnings(node);
    assert!(
        found.contains("not yet restrict scripts") && found.contains("32 databases"),
        "{found}"
    );
    play(client, "CONFIG SET node.feature_level_max 0 → OK");
    until("the settings to be stored", || node.say("SELECT 31") == "OK");
    play(client, "EVAL return(redis.call('del','a')) 0 → ERR Unknown Redis command");
}

#[test]
fn invalid_directives_are_refused_without_showing_secrets() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("redis.conf");
    for (text, option, expected) in [
        ("user a on\nuser b on hush", "", "directive 2: Syntax error"),
        ("user a on >hush +@all -flushal", "", "directive 1: Unknown command"),
        ("rename-command FLUSHAL hush", "", "directive 1: no such command"),
        ("aclfile /dev/null\nuser a on >hush", "", "cannot be combined"),
        ("", "users", "this node has none"),
        ("", "everything", "unknown value"),
    ] {
        std::fs::write(&path, text).unwrap();
        let args =
            [format!("--config={}", path.display()), format!("--set=server.reseed={option}")];
        let data = tempfile::tempdir().unwrap();
        let mut node = Node::new(data.path().join("data"), &[&args[0], &args[1]]);
        node.spawn();
        until("the node to refuse", || node.has_ended());
        assert!(node.log().contains(expected) && !node.log().contains("hush"), "{}", node.log());
    }
}
