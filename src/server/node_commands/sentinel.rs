//! SENTINEL and its events: consensus in the words of those who watch a master.
//!
//! The master is the leader, every other member is its replica, and the voters are the sentinels. These are listed
//! with their ports for clients, where every node answers all of this.
//!
//! Nothing depends on a client having heard of a change: a node that leads no more forwards.

use std::sync::Arc;
use std::time::Duration;

use resp::{Reply, ReplyError};

use super::place::{DOWN_AFTER, Member, Place};
use crate::Server;
use talus_commands::verbs::{Question, SentinelVerb};

/// Between two looks for who has become silent; other changes are heard of at once.
const PERIOD: Duration = Duration::from_millis(500);

type Facts = Vec<(&'static str, String)>;

/// ROLE, at the port of the Sentinel.
pub fn role(server: &Server) -> Reply {
    let name = Reply::bulk(server.config.now().server.sentinel_name.clone());
    Reply::Array(vec![Reply::bulk("sentinel"), Reply::Array(vec![name])])
}

/// SENTINEL.
pub async fn sentinel(server: &Server, verb: SentinelVerb) -> Result<Reply, ReplyError> {
    use Question::{Address, Master};
    let (replica, config) = (server.replica.load_full(), server.config.config());
    let name = &config.server.sentinel_name;
    let place = match &verb {
        SentinelVerb::About(asked, Address) if asked != name => return Ok(Reply::NullArray),
        SentinelVerb::About(asked, _) if asked != name => return Err(no_such_master()),
        SentinelVerb::Masters | SentinelVerb::About(_, Address | Master) => {
            Place::after_election(&replica).await
        }
        _ => Place::of(&replica),
    };
    match verb {
        SentinelVerb::MyId => Ok(Reply::bulk(place.node_name(place.me))),
        SentinelVerb::Masters => Ok(list(master(&place, name))),
        SentinelVerb::IsDown(host, port) => Ok(is_down(&place, &host, port)),
        SentinelVerb::About(_, question) => answer(server, &place, name, question).await,
    }
}

async fn answer(
    server: &Server,
    place: &Place,
    name: &str,
    question: Question,
) -> Result<Reply, ReplyError> {
    match question {
        Question::Address => Ok(place.leader().map_or(Reply::NullArray, |leader| {
            Reply::Array(vec![
                Reply::bulk(leader.host.clone()),
                Reply::bulk(leader.port.to_string()),
            ])
        })),
        Question::Master => master(place, name).map(map).ok_or_else(no_such_master),
        Question::Replicas => Ok(list(place.followers().map(|member| follower(place, member)))),
        Question::Sentinels => {
            let others = place.others().filter(|member| member.is_voter);
            Ok(list(
                others
                    .map(|it| instance(place, it, &place.node_name(it.id), "sentinel", it.is_down)),
            ))
        }
        Question::Quorum => check_quorum(place),
        Question::Failover => {
            let successor = server.replica.load().consensus.successor();
            let nobody = || ReplyError::Raw("NOGOODSLAVE No suitable replica to promote".into());
            server.control.transfer(successor.ok_or_else(nobody)?).await.map(|()| Reply::OK)
        }
    }
}

fn no_such_master() -> ReplyError {
    ReplyError::Raw("ERR No such master with that name".into())
}

/// What is told of masters, replicas and sentinels alike.
fn instance(place: &Place, member: &Member, name: &str, role: &str, is_down: bool) -> Facts {
    vec![
        ("name", name.to_owned()),
        ("ip", member.host.clone()),
        ("port", member.port.to_string()),
        ("runid", place.node_name(member.id)),
        ("flags", if is_down { format!("s_down,{role},disconnected") } else { role.to_owned() }),
        ("down-after-milliseconds", DOWN_AFTER.as_millis().to_string()),
    ]
}

fn master(place: &Place, name: &str) -> Option<Facts> {
    let mut facts = instance(place, place.master()?, name, "master", !place.is_served());
    facts.extend([
        ("role-reported", "master".to_owned()),
        ("config-epoch", place.term.to_string()),
        ("num-slaves", place.followers().count().to_string()),
        ("num-other-sentinels", place.others().filter(|it| it.is_voter).count().to_string()),
        ("quorum", quorum(place).to_string()),
    ]);
    Some(facts)
}

fn follower(place: &Place, member: &Member) -> Facts {
    let (host, port) = place.leader().map_or(("?", 0), |leader| (&leader.host, leader.port));
    let is_linked = place.is_served() && !member.is_down;
    let mut facts = instance(place, member, &member.address(), "slave", member.is_down);
    facts.extend([
        ("role-reported", "slave".to_owned()),
        ("master-link-status", if is_linked { "ok" } else { "err" }.to_owned()),
        ("master-host", host.to_owned()),
        ("master-port", port.to_string()),
        ("slave-priority", member.priority.to_string()),
        ("slave-repl-offset", place.offset_of(member).to_string()),
    ]);
    facts
}

fn map(facts: Facts) -> Reply {
    Reply::named(facts.into_iter().map(|(name, value)| (name, Reply::bulk(value))))
}

fn list(instances: impl IntoIterator<Item = Facts>) -> Reply {
    Reply::Array(instances.into_iter().map(map).collect())
}

fn quorum(place: &Place) -> usize {
    place.voters().count() / 2 + 1
}

fn check_quorum(place: &Place) -> Result<Reply, ReplyError> {
    let usable = place.voters().filter(|member| !member.is_down).count();
    if usable < quorum(place) {
        let why = "Not enough available Sentinels to reach the majority and authorize a failover";
        return Err(ReplyError::Raw(format!("NOQUORUM {usable} usable Sentinels. {why}")));
    }
    let text =
        format!("OK {usable} usable Sentinels. Quorum and failover authorization can be reached");
    Ok(Reply::Simple(text.into()))
}

/// Whether it is, and that this node votes for no Sentinel.
fn is_down(place: &Place, host: &str, port: i64) -> Reply {
    let is_meant = place.leader().is_some_and(|it| it.host == host && i64::from(it.port) == port);
    let is_down = Reply::Integer((is_meant && !place.is_served()).into());
    Reply::Array(vec![is_down, Reply::bulk("*"), Reply::Integer(0)])
}

/// Tells the subscribers at this node what Sentinel would, for as long as the node runs.
pub async fn announce_changes(server: Arc<Server>) {
    let name = server.config.now().server.sentinel_name.clone();
    let mut before = Place::of(&server.replica.load());
    loop {
        let replica = server.replica.load_full();
        let mut status = replica.consensus.watch();
        let leader = status.borrow_and_update().leader;
        // Who has just been elected has heard from nobody yet, and would call itself down.
        let now = match leader.is_some() && leader != before.leader {
            true => Place::after_election(&replica).await,
            false => Place::of(&replica),
        };
        drop(replica);
        if now.leader().is_some() {
            for (channel, message) in changes(&before, &now, &name) {
                server.announce(channel, message);
            }
            before = now;
        }
        tokio::select! {
            Ok(()) = status.changed() => {}
            () = tokio::time::sleep(PERIOD) => {}
        }
    }
}

/// Channels and messages for what has happened between two moments.
fn changes(before: &Place, now: &Place, name: &str) -> Vec<(&'static str, String)> {
    let (Some(old), Some(new)) = (before.leader(), now.leader()) else { return Vec::new() };
    let at = |member: &Member| format!("{} {}", member.host, member.port);
    let describe = |member: &Member| match member.id == new.id {
        true => format!("master {name} {}", at(new)),
        false => format!("slave {} {} @ {name} {}", member.address(), at(member), at(new)),
    };
    let mut events = Vec::new();
    let has_switched = at(old) != at(new);
    if has_switched {
        events.push(("+switch-master", format!("{name} {} {}", at(old), at(new))));
    }
    for member in &now.members {
        let earlier = before.at(&member.host, member.port);
        // After a switch, all replicas are new ones to a Sentinel.
        if member.id != new.id && (has_switched || earlier.is_none()) {
            events.push(("+slave", describe(member)));
        }
        if member.is_down != earlier.is_some_and(|it| it.is_down) {
            events.push((if member.is_down { "+sdown" } else { "-sdown" }, describe(member)));
        }
    }
    events
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node_commands::place::Link;
    use crate::node_commands::place::tests::shard_of_three;

    #[test]
    fn a_new_leader_is_a_switch_of_the_master() {
        let (before, mut now) = (shard_of_three(2), shard_of_three(2));
        assert_eq!(changes(&before, &now, "m"), []);
        now.leader = Some(2);
        now.members[0].is_down = true;
        let lines: Vec<_> =
            changes(&before, &now, "m").iter().map(|(on, text)| format!("{on} {text}")).collect();
        let expected = [
            "+switch-master m 10.0.0.1 6379 10.0.0.2 6379",
            "+slave slave 10.0.0.1:6379 10.0.0.1 6379 @ m 10.0.0.2 6379",
            "+sdown slave 10.0.0.1:6379 10.0.0.1 6379 @ m 10.0.0.2 6379",
            "+slave slave 10.0.0.3:6379 10.0.0.3 6379 @ m 10.0.0.2 6379",
        ];
        assert_eq!(lines, expected);
    }

    #[test]
    fn a_master_that_is_not_heard_is_down() {
        let flags = |place: &Place| master(place, "m").expect("there is one").swap_remove(4).1;
        assert_eq!(flags(&shard_of_three(2)), "master");
        assert!(flags(&Place { link: Link::Down, ..shard_of_three(2) }).contains("s_down"));
        assert!(flags(&Place { leader: None, ..shard_of_three(2) }).contains("s_down"));
    }
}
