//! Users: what one node is told holds at all, also at one that is behind, restarts or joins.

use std::time::{Duration, Instant};

use resp::Reply;
use resp::client::Client;

use crate::processes::{Cluster, Node};

fn ask(client: &mut Client, line: &str) -> Reply {
    client.request(&line.split(' ').collect::<Vec<_>>()).unwrap()
}

fn send(client: &mut Client, lines: &[&str]) {
    lines.iter().for_each(|line| client.send_raw(format!("{line}\r\n").as_bytes()));
    client.flush().unwrap();
}

fn set_user(admin: &mut Client, rules: &str) {
    assert_eq!(ask(admin, &format!("ACL SETUSER {rules}")), Reply::OK);
}

fn log_in(node: &Node, user: &str) -> Client {
    let mut client = node.client().unwrap();
    assert_eq!(client.request(&["AUTH", user, "geheim"]).unwrap(), Reply::OK);
    client
}

#[track_caller]
fn assert_error(reply: Reply, part: &str) {
    assert!(matches!(&reply, Reply::Error(it) if it.to_string().contains(part)), "{reply:?}");
}

#[track_caller]
fn assert_closed(client: &mut Client) {
    assert_eq!(client.receive().unwrap_err().kind(), std::io::ErrorKind::UnexpectedEof);
}

#[test]
fn a_change_at_one_node_holds_at_once_at_another() {
    let cluster = Cluster::start(3);
    let (admin, there) = (&mut cluster.nodes[1].client().unwrap(), &cluster.nodes[2]);
    set_user(admin, "u on >geheim");
    let mut client = log_in(there, "u");
    for line in ["SET k v", "GET k", "PUBLISH c m", "PING"].repeat(3) {
        set_user(admin, "u -@all");
        assert_error(ask(&mut client, line), "NOPERM");
        set_user(admin, "u +@all ~* &c");
        assert!(!ask(&mut client, line).is_error());
    }
    assert_eq!(there.number("acl_access_denied_cmd"), 12);
    ask(&mut client, "SUBSCRIBE c");
    set_user(admin, "u resetchannels");
    ask(admin, "PUBLISH c m");
    assert!(client.receive().is_err());
    cluster.wait_for("its end", |_| there.number("pubsub_channels") == 0);
}

#[test]
fn a_script_is_denied_on_all_replicas_and_logged_where_it_was_sent() {
    let cluster = Cluster::start(2);
    set_user(&mut cluster.nodes[0].client().unwrap(), "u on >geheim +@all ~a");
    let script = "redis.pcall('set', 'b', 1) return redis.call('incr', 'a')";
    let reply = log_in(&cluster.nodes[1], "u").request(&["EVAL", script, "0"]);
    assert_eq!(reply.unwrap(), Reply::Integer(1));
    for (denied, node) in (0..).zip(&cluster.nodes) {
        assert_eq!(node.ask(&["EXISTS", "a", "b"]), Reply::Integer(1));
        assert_eq!(node.number("acl_access_denied_key"), denied);
    }
}

#[test]
fn waiters_are_checked_again_and_keep_their_places() {
    let cluster = Cluster::start(2);
    let (admin, there) = (&mut cluster.nodes[0].client().unwrap(), &cluster.nodes[1]);
    set_user(admin, "u on >geheim +@all ~*");
    let mut waiters =
        ["BRPOP l 0", "XREAD BLOCK 0 STREAMS s $", "BLPOP l 0", "BLPOP l 0"].map(|line| {
            let (before, mut client) = (there.number("blocked_clients"), log_in(there, "u"));
            send(&mut client, &[line]);
            cluster.wait_for("it waits", |_| there.number("blocked_clients") > before);
            client
        });
    set_user(admin, "u -brpop -xread");
    ask(admin, "RPUSH l a b");
    ask(admin, "XADD s * f v");
    let [pop, read, first, second] = waiters.each_mut().map(|it| it.receive().unwrap());
    assert_error(pop, "NOPERM");
    assert_error(read, "NOPERM");
    let popped = |element| Reply::Array(vec![Reply::bulk("l"), Reply::bulk(element)]);
    assert_eq!([first, second], ["a", "b"].map(popped));
}

#[test]
fn a_node_that_is_behind_lets_nobody_use_what_was_revoked() {
    let mut cluster = Cluster::start(3);
    let leader = cluster.await_leader();
    let admin = &mut cluster.nodes[leader].client().unwrap();
    let behind = &mut cluster.nodes[(leader + 1) % 3];
    set_user(admin, "u on >geheim +@all ~*");
    let [mut reader, mut writer, mut rebel] = ["u"; 3].map(|user| log_in(behind, user));
    behind.freeze();
    set_user(admin, "u resetkeys ~n -acl");
    set_user(admin, "default >geheim");
    let mut stranger = behind.client().unwrap();
    send(&mut stranger, &["SET k v"]);
    send(&mut reader, &["GET k"]);
    send(&mut writer, &["INCR n", "SET k v", "INCR n"]);
    send(&mut rebel, &["ACL SETUSER u allkeys"]);
    behind.thaw();
    assert_error(reader.receive().unwrap(), "NOPERM");
    assert_error(rebel.receive().unwrap(), "NOPERM");
    assert_eq!(writer.receive().unwrap(), Reply::Integer(1));
    assert_error(writer.receive().unwrap(), "NOPERM");
    assert_eq!(writer.receive().unwrap(), Reply::Integer(2));
    // It may have been closed instead.
    stranger.receive().into_iter().for_each(|reply| assert_error(reply, "NOAUTH"));
    assert_eq!(ask(admin, "GET k"), Reply::Null);
}

#[test]
fn changes_at_all_nodes_at_once_lose_neither_rules_nor_writes() {
    let cluster = Cluster::start(3);
    let mut writer = cluster.nodes[1].client().unwrap();
    let name = |node: &Node, round| format!("+echo|{}-{round}", node.port);
    let mut count = 0;
    std::thread::scope(|scope| {
        let change = |node: &Node| {
            let admin = &mut node.client().unwrap();
            (0..5).for_each(|round| set_user(admin, &format!("default {}", name(node, round))));
        };
        let admins: Vec<_> =
            cluster.nodes.iter().map(|it| scope.spawn(move || change(it))).collect();
        while !admins.iter().all(|admin| admin.is_finished()) {
            for reply in writer.pipeline(&vec![vec!["INCR", "n"]; 20]).unwrap() {
                count += 1;
                assert_eq!(reply, Reply::Integer(count));
            }
        }
    });
    assert_eq!(format!("{:?}", ask(&mut writer, "ACL LIST")).matches("+echo|").count(), 15);
    cluster.assert_equal_digests();
}

#[test]
fn users_outlast_a_crash_and_come_with_a_snapshot() {
    let short_log = ["--set=raft.log_keep_bytes=1mb", "--set=raft.log_segment_bytes=4mb"];
    let mut cluster = Cluster::start_with(1, &short_log);
    let admin = &mut cluster.nodes[0].client().unwrap();
    set_user(admin, "u on >geheim +@all ~k (+get %R~r*)");
    set_user(admin, "default off");
    let users = ask(admin, "ACL LIST");
    cluster.nodes[0].kill();
    cluster.nodes[0].restart();
    let client = &mut log_in(&cluster.nodes[0], "u");
    let large = format!("SET k {}", "v".repeat(1 << 20));
    (0..10).for_each(|_| assert_eq!(ask(client, &large), Reply::OK));
    assert_eq!(ask(client, "SAVE"), Reply::OK);
    let info = |node: &Node| format!("{:?}", ask(&mut log_in(node, "u"), "INFO raft"));
    cluster.wait_for("a purge", |it| !info(&it.nodes[0]).contains("raft_purged_index:0"));
    cluster.join(&["--set=node.peer_user=u", "--set=node.peer_password=geheim"]);
    cluster.await_voters(2);
    assert_eq!(ask(&mut log_in(&cluster.nodes[1], "u"), "ACL LIST"), users);
    // Also without a quorum.
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes[1].restart();
    assert_error(cluster.nodes[1].ask(&["PING"]), "NOAUTH");
    assert_error(ask(&mut log_in(&cluster.nodes[1], "u"), "GET x"), "NOPERM");
}

#[test]
fn a_file_gives_a_cluster_its_first_users_and_later_ones_when_asked() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("users.acl");
    std::fs::write(&path, "user default off\nuser u on >geheim +@all (+get ~k)\n").unwrap();
    let mut node = Node::start(dir.path(), &[&format!("--set=server.acl_file={}", path.display())]);
    assert_error(node.ask(&["PING"]), "NOAUTH");
    let admin = &mut log_in(&node, "u");
    set_user(admin, "saved");
    assert_eq!(ask(admin, "ACL SAVE"), Reply::OK);
    let saved = ask(admin, "ACL LIST");
    set_user(admin, "unsaved on >geheim");
    node.kill();
    node.restart();
    log_in(&node, "unsaved");
    let admin = &mut log_in(&node, "u");
    assert_eq!(ask(admin, "ACL LOAD"), Reply::OK);
    std::fs::write(&path, "user other\nuser u +nosuch").unwrap();
    assert_error(ask(admin, "ACL LOAD"), "users.acl:2: Unknown command");
    assert_eq!(ask(admin, "ACL LIST"), saved);
}

#[test]
fn passwords_are_kept_nowhere_and_slow_to_guess() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(
        dir.path(),
        &[
            "--set=log.slower_than_us=0",
            "--set=server.io_threads=1",
            "--set=raft.log_segment_bytes=4mb",
        ],
    );
    let admin = &mut node.client().unwrap();
    set_user(admin, "somebody on >geheim");
    assert_error(ask(admin, "ACL SETUSER somebody geheim"), "Syntax error");
    let (begun, mut guessers) = (Instant::now(), [(); 19].map(|()| node.client().unwrap()));
    guessers.iter_mut().for_each(|it| send(it, &["AUTH somebody x"]));
    guessers.iter_mut().for_each(|it| assert_error(it.receive().unwrap(), "WRONGPASS"));
    log_in(&node, "somebody");
    assert!(begun.elapsed() >= Duration::from_millis((10..=100).step_by(10).sum()));
    assert!(!format!("{:?}", ask(admin, "SLOWLOG GET -1")).contains("geheim"));
    let is_on_disk = |text| {
        std::process::Command::new("grep")
            .args(["-rqs", text])
            .arg(dir.path())
            .status()
            .unwrap()
            .success()
    };
    assert!(is_on_disk("somebody") && !is_on_disk("geheim"));
}

#[test]
fn a_script_that_answers_as_if_outdated_runs_once() {
    let cluster = Cluster::start(2);
    let script = "redis.call('INCR', 'n') return {err = ARGV[1]}";
    let outdated = resp::ReplyError::OutdatedUser.to_string();
    for node in &cluster.nodes {
        assert_error(node.ask(&["EVAL", script, "0", &outdated]), &outdated);
    }
    assert_eq!(cluster.nodes[0].ask(&["GET", "n"]), Reply::bulk("2"));
}

#[test]
fn a_node_that_waits_for_the_users_of_its_cluster_is_not_open() {
    let cluster = Cluster::start(1);
    // The log never gets there.
    let args = ["--advertise=127.0.0.2", "--set=node.peer_password=geheim"];
    let (leader, node) = (&cluster.nodes[0], &Node::start(cluster.dir(), &args));
    for node in [leader, node] {
        set_user(&mut node.client().unwrap(), "default >geheim");
    }
    let stranger = &mut node.client().unwrap();
    assert_error(ask(stranger, "PING"), "NOAUTH");
    let follow = format!("REPLICAOF 127.0.0.1 {}", leader.port);
    assert_eq!(ask(&mut log_in(node, "default"), &follow), Reply::OK);
    assert_error(ask(stranger, "CONFIG GET masterauth"), "LOADING");
    assert_error(node.ask(&["MONITOR"]), "LOADING");
}

#[test]
fn a_node_without_quorum_can_only_be_looked_at_and_shut_down() {
    let mut cluster = Cluster::start_with(2, &["--set=raft.read_timeout_ms=500"]);
    cluster.nodes[1].kill();
    let node = &cluster.nodes[0];
    let lines = ["CONFIG GET *", "MONITOR", "SLOWLOG GET", "SUBSCRIBE c", "PUBLISH c m"];
    let mut clients = lines.map(|_| node.client().unwrap());
    clients.iter_mut().zip(lines).for_each(|(client, line)| send(client, &[line]));
    clients.iter_mut().for_each(|client| assert_error(client.receive().unwrap(), "CLUSTERDOWN"));
    let operator = &mut clients[0];
    for line in ["INFO", "ROLE", "CLIENT LIST", "MULTI", "CONFIG GET *"] {
        assert!(!ask(operator, line).is_error(), "{line}");
    }
    assert!(format!("{:?}", ask(operator, "EXEC")).contains("CLUSTERDOWN"));
    send(operator, &["SHUTDOWN"]);
    cluster.wait_for("its end", |_| node.log().contains("SHUTDOWN"));
}

#[test]
fn a_node_that_has_restarted_is_not_open_by_the_users_that_it_had() {
    let mut cluster = Cluster::start(1);
    cluster.join(&["--replica"]);
    cluster.await_health();
    cluster.nodes[1].kill();
    set_user(&mut cluster.nodes[0].client().unwrap(), "default -config");
    cluster.nodes[0].freeze();
    cluster.nodes[1].restart();
    let client = &mut cluster.nodes[1].client().unwrap();
    send(client, &["CONFIG GET masterauth"]);
    cluster.nodes[0].thaw();
    assert!(client.receive().unwrap().is_error());
}

#[test]
fn a_monitor_ends_with_its_permission_or_the_quorum() {
    let mut cluster = Cluster::start_with(2, &["--set=raft.read_timeout_ms=1000"]);
    let admin = &mut cluster.nodes[0].client().unwrap();
    set_user(admin, "u on >geheim +@all");
    let [mut revoked, mut other] = ["u", "default"].map(|user| log_in(&cluster.nodes[1], user));
    assert_eq!([&mut revoked, &mut other].map(|it| ask(it, "MONITOR")), [Reply::OK; 2]);
    set_user(admin, "u -monitor");
    ask(admin, "ECHO secret");
    assert_closed(&mut revoked);
    assert!(format!("{:?}", other.receive()).contains("secret"));
    cluster.nodes[0].kill();
    assert_closed(&mut other);
}

#[test]
fn a_login_does_not_hold_in_the_cluster_that_its_node_joins() {
    let cluster = Cluster::start(1);
    let leader = &cluster.nodes[0];
    leader.ask(&["SET", "k", "secret"]);
    set_user(&mut leader.client().unwrap(), "default >geheim");
    let node = &Node::start(cluster.dir(), &["--set=node.peer_password=geheim"]);
    let stranger = &mut node.client().unwrap();
    assert_eq!(ask(stranger, &format!("REPLICAOF 127.0.0.1 {}", leader.port)), Reply::OK);
    assert_closed(stranger);
    cluster.await_health();
    assert_eq!(ask(&mut log_in(node, "default"), "GET k"), Reply::bulk("secret"));
}
