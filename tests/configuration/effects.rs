//! Settings in a file change what clients observe. Features with their own tests cover their own settings.

use needs::needs;

use super::{say, shell, start};
use crate::processes::{Node, flat, until};

fn with_node(text: &str, test: impl FnOnce(&Node)) {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path(), text);
    until("the node is ready", || node.is_ready());
    test(&node);
}

#[test]
fn names_and_permissions() {
    let text = "server.sentinel_name cache\nnode.cluster_name blue\nacl-pubsub-default allchannels\nenable-debug-command no";
    with_node(text, |node| {
        assert_eq!(
            node.say("SENTINEL GET-MASTER-ADDR-BY-NAME cache"),
            node.address().replace(':', " ")
        );
        assert_eq!(node.info("cluster_name"), "blue");
        assert_eq!(node.say("ACL SETUSER a"), "OK");
        assert!(node.say("ACL GETUSER a").contains("channels &*"));
        assert!(node.say("DEBUG SLEEP 0").starts_with("ERR DEBUG command not allowed"));
    });
    with_node("enable-debug-command local", |node| assert_eq!(node.say("DEBUG SLEEP 0"), "OK"));
}

#[test]
fn diagnostic_logs() {
    let text =
        "commandlog-execution-slower-than 0\nslowlog-max-len 2\nacllog-max-len 1\nloglevel warning";
    with_node(text, |node| {
        for user in ["first", "second", "third"] {
            assert!(node.say(&format!("AUTH {user} x")).starts_with("WRONGPASS"));
            assert_eq!(node.say("SET a b"), "OK");
        }
        assert_eq!(node.say("SLOWLOG LEN"), "2");
        let denials = node.say("ACL LOG");
        assert!(denials.contains("third") && !denials.contains("username second"), "{denials}");
        assert!(!node.log().contains("\"level\":\"INFO\""));
    });
}

#[test]
fn the_log_file_and_its_format() {
    let file = tempfile::NamedTempFile::new().unwrap();
    with_node(&format!("logfile {}\nlog-format legacy", file.path().display()), |node| {
        assert_eq!(node.say("DEBUG LOG marker"), "OK");
        until("a text line", || {
            std::fs::read_to_string(&file).unwrap().contains("text=\"marker\"")
        });
    });
}

#[test]
fn request_sizes() {
    with_node("proto-max-bulk-len 1MB\nclient-query-buffer-limit 2mb", |node| {
        let accepts = |keys: usize, bytes: usize| {
            let key = "k".repeat(bytes);
            let request = [vec!["EXISTS"], vec![&key; keys]].concat();
            node.client().unwrap().request(&request).is_ok_and(|reply| flat(&reply) == "0")
        };
        assert_eq!([accepts(30, 50_000), accepts(100, 50_000)], [true, false]);
        let mut client = node.client().unwrap();
        client.send_raw(b"*2\r\n$4\r\nECHO\r\n$1048577\r\n");
        client.flush().unwrap();
        assert!(flat(&client.receive().unwrap()).contains("invalid bulk length"));
    });
}

#[test]
fn the_tracking_table_size() {
    with_node("tracking-table-max-keys 2", |node| {
        let mut client = node.client().unwrap();
        client.hello(resp::Protocol::Resp3).unwrap();
        assert_eq!(say(&mut client, "CLIENT TRACKING ON"), "OK");
        assert_eq!(say(&mut client, "EXISTS a b c d e"), "0");
        until("an invalidation", || {
            say(&mut client, "EXISTS f") == "0" && client.take_push().is_some()
        });
    });
}

#[test]
fn the_script_time_limit() {
    with_node("lua-time-limit 1\nlimits.request_steps_max 1000000000000", |node| {
        let mut client = node.client().unwrap();
        client.send(&["EVAL_RO", "while true do end", "0"]).unwrap();
        client.flush().unwrap();
        until("BUSY", || node.say("GET a").starts_with("BUSY"));
        assert_eq!(node.say("SCRIPT KILL"), "OK");
    });
}

#[needs(ip)]
#[test]
fn socket_options() {
    with_node("tcp-backlog 77\ntcp-keepalive 6000", |node| {
        let mut client = node.client().unwrap();
        assert_eq!(say(&mut client, "PING"), "PONG");
        until("the kernel shows both options", || {
            let (_, sockets) = shell(node.dir(), &format!("ss -tano sport = :{}", node.port));
            sockets.contains(" 77 ") && sockets.contains("keepalive,9")
        });
    });
}

#[test]
fn the_sweep_batch_size() {
    with_node("storage.sweep_keys_max 1\nstorage.sweep_interval_ms 10", |node| {
        let before = node.number("master_repl_offset");
        let script = "for key = 1, 30 do redis.call('SET', key, '', 'PX', 1) end return 1";
        assert_eq!(flat(&node.ask(&["EVAL", script, "0"])), "1");
        until("the keys expire", || node.number("expired_keys") == 30);
        until("a log entry per key", || node.number("master_repl_offset") > before + 30);
    });
}

#[test]
fn the_usage_table_size() {
    with_node("storage.usage_keys 1", |node| {
        assert_eq!(node.say("MSET hot 1 cold 1"), "OK");
        // Both keys compete for one counter, which the more frequent key takes.
        for key in [["cold"; 20], ["hot"; 20], ["hot"; 20]].concat() {
            assert_eq!(node.say(&format!("GET {key}")), "1");
        }
        assert_eq!(node.say("OBJECT FREQ cold"), "0");
    });
}

#[test]
fn the_client_memory_limit() {
    with_node("maxmemory-clients 1mb", |node| {
        let value = "v".repeat(100_000);
        let requests = [vec![vec!["MULTI"]], vec![vec!["SET", "a", &value]; 30]].concat();
        let mut client = node.client().unwrap();
        let mut replies = requests.iter().map(|request| flat(&client.request(request).unwrap()));
        let refusal = replies.find(|reply| reply != "OK" && reply != "QUEUED").unwrap();
        assert!(refusal.contains("clients_bytes_max"), "{refusal}");
    });
}
