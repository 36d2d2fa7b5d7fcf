//! Pika's commands: that none is forgotten, and ranges against a sorted list.

use resp::Reply;

use super::Keyspace;
use super::keyspace::words;
use crate::{find, run};

/// Every command of Pika 4.
const NAMES: &str = "
    acl append auth bgsave bitcount bitop bitpos blpop brpop cache clearcache clearreplicationid
    client command compact compactrange config dbsize dbslaveof decr decrby del delbackup delvx
    disablewal discard diskrecovery dummy echo exec exists expire expireat flushall flushdb geoadd
    geodist geohash geopos georadius georadiusbymember get getbit getrange getset hdel hello hexists
    hget hgetall hincrby hincrbyfloat hkeys hlen hmget hmset hscan hscanx hset hsetnx hstrlen hvals
    incr incrby incrbyfloat info keys lastsave lindex linsert llen lpop lpush lpushx lrange lrem
    lset ltrim mget monitor mset msetnx multi padding persist pexpire pexpireat pfadd pfcount
    pfmerge ping pkhrscanrange pkhscanrange pkpatternmatchdel pkrscanrange pkscanrange pksetexat
    psetex psubscribe pttl publish pubsub punsubscribe purgelogsto quit rpop rpoplpush rpush rpushx
    sadd scan scandb scanx scard sdiff sdiffstore select set setbit setex setnx setrange shutdown
    sinter sinterstore sismember slaveof slotscleanup slotscleanupoff slotsdel slotshashkey
    slotsinfo slotsmgrt-async-cancel slotsmgrt-async-status slotsmgrt-exec-wrapper slotsmgrtone
    slotsmgrtslot slotsmgrttagone slotsmgrttagslot slotsmgrttagslot-async slotsreload slotsreloadoff
    slotsscan slowlog smembers smove spop srandmember srem sscan strlen subscribe sunion sunionstore
    time ttl type unlink unsubscribe unwatch watch xadd xdel xinfo xlen xrange xread xrevrange xtrim
    zadd zcard zcount zincrby zinterstore zlexcount zpopmax zpopmin zrange zrangebylex zrangebyscore
    zrank zrem zremrangebylex zremrangebyrank zremrangebyscore zrevrange zrevrangebylex
    zrevrangebyscore zrevrank zscan zscore zunionstore";

#[test]
fn every_command_is_there_or_says_what_replaces_it() {
    let errors = NAMES.split_whitespace().filter_map(|name| find(&words(name)).err());
    let unknown: Vec<_> = errors.filter(|it| !it.to_string().starts_with("ERR Pika's")).collect();
    assert!(unknown.is_empty(), "{unknown:?}");
}

/// What all pages from `start` on have.
fn all_pages(keyspace: &mut Keyspace, command: &str, start: &str, end: &str) -> Vec<Reply> {
    let (mut all, mut start) = (Vec::new(), start.to_owned());
    loop {
        let reply = keyspace.ask(&format!("{command} '{start}' '{end}' LIMIT 37"));
        let Reply::Array(parts) = &reply else { panic!("{reply:?}") };
        let [Reply::Bulk(next), Reply::Array(found)] = &parts[..] else { panic!("{reply:?}") };
        all.extend_from_slice(found);
        if next.is_empty() {
            return all;
        }
        start = String::from_utf8_lossy(next).into_owned();
    }
}

#[test]
fn pages_have_every_name_of_a_range_once_and_in_order() {
    let mut keyspace = Keyspace::new();
    // Some have a slot to themselves, some share one with their neighbours, some with far names.
    let three = |n| [format!("{n}"), format!("{{a}}{n}"), format!("{n}{{{}}}", n % 5)];
    let mut names: Vec<String> = (0..200).flat_map(three).chain([String::new()]).collect();
    names.sort();
    for name in &names {
        keyspace.ask(&format!("SET '{name}' '{name}'"));
        keyspace.ask(&format!("HSET hash '{name}' '{name}'"));
        keyspace.ask(&format!("COPY '{name}' '{name}x' DB 1"));
    }
    let commands = [
        ("PKSCANRANGE string_with_value", "PKRSCANRANGE string_with_value"),
        ("PKHSCANRANGE hash", "PKHRSCANRANGE hash"),
    ];
    for (low, high) in [("", ""), ("12", "7"), ("{a}1", "{a}8"), ("55x", ""), ("", "3")] {
        let within =
            names.iter().filter(|it| low <= &it[..] && (high.is_empty() || &it[..] <= high));
        let pairs: Vec<_> = within.flat_map(|it| vec![Reply::bulk(it.clone()); 2]).collect();
        for (up, down) in commands {
            assert_eq!(all_pages(&mut keyspace, up, low, high), pairs, "{up} {low} {high}");
            let descending = all_pages(&mut keyspace, down, high, low);
            assert!(descending.iter().rev().eq(&pairs), "{down} {high} {low}");
        }
    }
}

#[test]
fn a_page_costs_the_same_however_many_keys_are_around_it() {
    let mut keyspace = Keyspace::new();
    let costs = [2000..2020, 1000..4000].map(|numbers| {
        let pairs: Vec<_> = numbers.map(|number| format!("{{a}}{number} v")).collect();
        keyspace.ask(&format!("MSET {}", pairs.join(" ")));
        let cost = |txn: &mut storage::Txn<'_>| {
            txn.steps().grant(1 << 40);
            run(txn, &words("PKSCANRANGE string {a}2001 {a}9"))?;
            Ok(Reply::count(txn.steps().budget()))
        };
        keyspace.commit(cost).0
    });
    assert_eq!(costs[0], costs[1]);
}
