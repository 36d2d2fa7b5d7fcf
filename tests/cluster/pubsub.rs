//! What is published at one node is heard at all, whoever leads.

use std::io::ErrorKind;
use std::time::Duration;

use resp::Reply;
use resp::client::Client;

use crate::processes::{Cluster, Node, PATIENCE};

pub const CHANNEL: &str = "news";

pub fn subscribe(node: &Node) -> Client {
    let mut client = node.client().unwrap();
    assert!(matches!(client.request(&["SUBSCRIBE", CHANNEL]).unwrap(), Reply::Array(_)));
    client
}

/// The text of the next message.
pub fn hear(client: &mut Client) -> String {
    let Reply::Array(words) = client.receive().unwrap() else { panic!("no message") };
    let [Reply::Bulk(word), _, Reply::Bulk(text)] = &words[..] else { panic!("{words:?}") };
    assert_eq!(word, "message");
    String::from_utf8_lossy(text).into_owned()
}

/// Waits until a node reaches so many subscribers, at whichever nodes.
fn await_subscribers(cluster: &Cluster, node: &Node, count: i64) {
    let expected = Reply::Array(vec![Reply::bulk(CHANNEL), Reply::Integer(count)]);
    cluster.wait_for("subscribers", |_| node.ask(&["PUBSUB", "NUMSUB", CHANNEL]) == expected);
}

#[test]
fn all_nodes_hear_what_any_of_them_publishes_in_its_order() {
    const MESSAGES: usize = 2000;
    let mut cluster = Cluster::start(3);
    cluster.join(&["--replica"]);
    cluster.wait_for("a replica", |c| c.members() == 4);
    let mut subscribers: Vec<Client> = cluster.nodes.iter().map(subscribe).collect();
    for node in &cluster.nodes {
        await_subscribers(&cluster, node, 4);
        let text = |number| format!("{number} from {}", node.port);
        let texts: Vec<String> = (0..MESSAGES).map(text).collect();
        let requests = texts.iter().map(|text| vec!["PUBLISH", CHANNEL, text.as_str()]);
        let requests: Vec<_> = requests.collect();
        let counts = node.client().unwrap().pipeline(&requests).unwrap();
        assert!(counts.iter().all(|count| *count == Reply::Integer(1)), "only those here count");
        for subscriber in &mut subscribers {
            assert!(texts.iter().all(|text| hear(subscriber) == *text));
        }
    }
    assert!(cluster.nodes.iter().all(|node| node.number("messages_lost") == 0));
}

#[test]
fn no_message_is_lost_between_those_that_stay_when_the_leader_dies() {
    let mut cluster = Cluster::start(3);
    let leader = cluster.await_leader();
    let (from, to) = ((leader + 1) % 3, (leader + 2) % 3);
    let mut subscriber = subscribe(&cluster.nodes[to]);
    await_subscribers(&cluster, &cluster.nodes[from], 1);
    let mut publisher = cluster.nodes[from].client().unwrap();
    let mut publish = |text: &str| publisher.request(&["PUBLISH", CHANNEL, text]).unwrap();
    for number in 0..2000 {
        if number == 200 {
            cluster.nodes[leader].kill();
        }
        assert_eq!(publish(&number.to_string()), Reply::Integer(0));
        // Together they take longer than an election.
        std::thread::sleep(Duration::from_millis(1));
    }
    assert!((0..2000).all(|number| hear(&mut subscriber) == number.to_string()));
    assert!(cluster.nodes[from].number("messages_lost") > 0, "the dead one misses some");
    cluster.nodes[leader].restart();
    let mut back = subscribe(&cluster.nodes[leader]);
    await_subscribers(&cluster, &cluster.nodes[from], 2);
    publish("again");
    assert_eq!(hear(&mut subscriber), "again");
    // Where it is back before the next try to reach it, the last numbers are still on their way.
    let first_word = (0..2000).map(|_| hear(&mut back)).find(|text| text.parse::<u32>().is_err());
    assert_eq!(first_word.as_deref(), Some("again"));
}

#[test]
fn who_does_not_listen_is_cut_off_while_others_hear_all() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let limit = ["CONFIG", "SET", "client-output-buffer-limit", "pubsub 1mb 0 0"];
    assert_eq!(node.ask(&limit), Reply::OK);
    let (_deaf, mut subscriber) = (subscribe(node), subscribe(node));
    let mut publisher = node.client().unwrap();
    let text = "x".repeat(64 << 10);
    // What the kernel keeps for a client comes first.
    let mut messages = 0;
    while publisher.request(&["PUBLISH", CHANNEL, &text]).unwrap() == Reply::Integer(2) {
        assert_eq!(hear(&mut subscriber), text);
        messages += 1;
        assert!(messages < 1000, "a client that takes nothing is kept");
    }
    assert_eq!(hear(&mut subscriber), text);
    assert_eq!(node.number("client_output_buffer_limit_disconnections"), 1);
    assert_eq!(node.log().matches("unread push messages").count(), 1);
}

#[test]
fn subscribers_of_a_removed_node_are_sent_away() {
    let cluster = Cluster::start(3);
    let removed = (cluster.await_leader() + 1) % 3;
    let mut subscriber = subscribe(&cluster.nodes[removed]);
    subscriber.set_timeout(Some(PATIENCE)).unwrap();
    let id = cluster.id(removed).to_string();
    let (code, text) = cluster.nodes[(removed + 1) % 3].cli(&["remove", &id]);
    assert_eq!(code, 0, "remove: {text}");
    let ended = subscriber.receive().unwrap_err();
    assert_eq!(ended.kind(), ErrorKind::UnexpectedEof, "{ended}");
    let refusal = cluster.nodes[removed].ask(&["SUBSCRIBE", CHANNEL]);
    assert!(matches!(refusal, Reply::Error(error) if error.code() == "CLUSTERDOWN"));
}
