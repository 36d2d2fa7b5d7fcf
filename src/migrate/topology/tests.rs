//! Topologies from `CLUSTER NODES` replies that are hard to provoke in a real cluster.

use super::*;

fn parsed(url: &str, text: &str) -> Option<Topology> {
    let seed = Endpoint::parse(url).unwrap();
    Some(Topology::from_lines(&seed, &nodes::parse(text, &seed)?))
}

fn masters(topology: &Topology) -> Vec<String> {
    topology.masters.iter().map(|it| format!("{} {}", it.endpoint, it.slots)).collect()
}

fn two_masters(first: &str, second: &str) -> Option<Topology> {
    let text = format!(
        "a a:1@2 myself,master - 0 0 1 connected {first}\nb b:1@2 master - 0 0 2 connected {second}\n"
    );
    parsed("redis://seed", &text)
}

#[test]
fn all_address_forms_are_parsed() {
    let text = "a :7@17 myself,master - 0 0 1 connected 9-16383\n\
                b ::1:8@18,b.example,shard-id=x master - 0 0 2 connected 0 1 3-8\n\
                c 127.0.0.3:9 master - 0 0 3 connected 2\n\
                d :0@0 slave,noaddr a 0 0 1 disconnected\n\
                e 127.0.0.5:9@19 handshake - 0 0 0 connected\n";
    let plain = parsed("redis://seed:1", text).unwrap();
    assert_eq!(masters(&plain), ["[::1]:8 0-1,3-8", "127.0.0.3:9 2", "seed:1 9-16383"]);
    let failed = Vec::from_iter(plain.members.iter().map(|member| member.has_failed));
    assert_eq!(failed, [false, false, false, true]);
    assert_eq!(masters(&parsed("rediss://seed:1", text).unwrap())[0], "b.example:8 0-1,3-8");
}

#[test]
fn the_higher_epoch_wins_a_contested_slot() {
    assert_eq!(masters(&two_masters("0-16383", "0-16383").unwrap()), ["b:1 0-16383"]);
}

#[test]
fn open_and_uncovered_slots_are_not_a_completed_resharding() {
    let layout = two_masters("0-99", "100-16383").unwrap().layout();
    for (first, why) in [
        ("0-99 [7->-b]", "slot 7 is open on a:1"),
        ("0-99 [100-<-b]", "slot 100 is open"),
        ("", "serves slots 0-99"),
    ] {
        let topology = two_masters(first, "100-16383").unwrap();
        topology.check_layout(&layout).unwrap();
        assert!(topology.check_complete().unwrap_err().to_string().contains(why), "{why}");
    }
    let moved = two_masters("0-98", "99-16383").unwrap().check_layout(&layout);
    assert_eq!(moved.unwrap_err().kind(), io::ErrorKind::InvalidData);
}

#[test]
fn malformed_replies_are_rejected() {
    for slots in ["16384", "0-65535", "5-4", "x", "[", "0\nshort line"] {
        assert!(two_masters(slots, "").is_none(), "{slots}");
    }
}
