//! MIGRATE between two clusters: a key leaves only when the target has all of it.

use resp::Reply;

use crate::processes::{Cluster, Node};

fn migrate(from: &Node, to: &Node, rest: &str) -> String {
    let request = format!("MIGRATE 127.0.0.1 {} {rest}", to.port);
    match from.ask(&Vec::from_iter(request.split(' '))) {
        Reply::Error(error) => error.to_string(),
        reply if reply == Reply::OK => "OK".into(),
        reply => panic!("{reply:?}"),
    }
}

/// Begins a migration, does something while the target holds the key back, and returns the reply.
fn migrate_while(from: &Node, target: &Cluster, rest: &str, meanwhile: impl FnOnce()) -> String {
    let to = &target.nodes[0];
    assert_eq!(to.ask(&["CLIENT", "PAUSE", "60000", "WRITE"]), Reply::OK);
    std::thread::scope(|scope| {
        let migration = scope.spawn(|| migrate(from, to, rest));
        let is_held = || to.number("blocked_clients") > 0;
        target.wait_for("the key on its way", |_| is_held() || migration.is_finished());
        meanwhile();
        to.ask(&["CLIENT", "UNPAUSE"]);
        migration.join().unwrap()
    })
}

#[test]
fn keys_move_unless_they_are_refused_or_change_on_their_way() {
    let (source, target) = (Cluster::start(2), Cluster::start(1));
    let (from, to) = (&source.nodes[1], &target.nodes[0]);
    from.ask(&["SET", "a", "new"]);
    from.ask(&["SET", "b", "new", "EX", "1000"]);
    to.ask(&["SET", "a", "old"]);
    to.ask(&["ACL", "SETUSER", "mover", "on", ">secret", "~*", "+@all"]);
    assert!(migrate(from, to, "b 0 9000 AUTH2 mover wrong").contains("WRONGPASS"));
    assert!(migrate(from, to, " 0 9000 AUTH2 mover secret KEYS a b b c").contains("BUSYKEY"));
    assert_eq!(from.ask(&["GET", "b"]), Reply::Null);
    assert!(matches!(to.ask(&["TTL", "b"]), Reply::Integer(900..=1000)));
    assert_eq!(migrate(from, to, "a 0 9000 COPY REPLACE"), "OK");
    assert_eq!(to.ask(&["GET", "a"]), Reply::bulk("new"));

    let reply = migrate_while(from, &target, "a 0 9000 REPLACE", || {
        assert!(migrate(from, to, "a 0 50 REPLACE").starts_with("IOERR"));
        from.ask(&["APPEND", "a", "er"]);
    });
    assert!(reply.starts_with("TRYAGAIN"), "{reply}");
    assert_eq!(from.ask(&["GET", "a"]), Reply::bulk("newer"));
}

#[test]
fn a_stream_stays_whose_groups_change_on_its_way() {
    let (source, target) = (Cluster::start(1), Cluster::start(1));
    let (from, to) = (&source.nodes[0], &target.nodes[0]);
    assert_eq!(from.ask(&["XADD", "s", "1-1", "field", "value"]), Reply::bulk("1-1"));
    let reply = migrate_while(from, &target, "s 0 9000", || {
        from.ask(&["XGROUP", "CREATE", "s", "group", "0"]);
    });
    assert!(reply.starts_with("TRYAGAIN"), "{reply}");
    from.ask(&["XREADGROUP", "GROUP", "group", "worker", "STREAMS", "s", ">"]);
    assert_eq!(migrate(from, to, "s 0 9000 REPLACE"), "OK");
    assert_eq!(from.ask(&["EXISTS", "s"]), Reply::Integer(0));
}
