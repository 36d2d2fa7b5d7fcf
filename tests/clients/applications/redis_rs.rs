//! redis-rs: a pipeline, a transaction, a script, a message and a blocking pop, from one node to the other.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::{Duration, Instant};

use redis::{Client, Commands, Connection, RedisResult, Script};

use super::{instances, replace_leader};
use crate::processes::Cluster;

const TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn survives_failover() {
    run(Cluster::start(3));
}

#[test]
fn full_size_survives_failover_on_16_shards() {
    run(Cluster::start_sharded(3, 16));
}

fn run(mut cluster: Cluster) {
    let leader = cluster.await_leader();
    let all = instances(&cluster, leader).map(|(name, ports)| (name, ports, AtomicUsize::new(0)));
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for (name, ports, steps) in &all {
            scope.spawn(|| work(name, *ports, steps, &is_over));
        }
        let await_steps = |cluster: &Cluster| {
            all.iter().for_each(|(.., steps)| steps.store(0, SeqCst));
            cluster.wait_for("steps", |_| all.iter().all(|(.., steps)| steps.load(SeqCst) >= 3));
        };
        await_steps(&cluster);
        replace_leader(&mut cluster, leader);
        await_steps(&cluster);
        is_over.store(true, SeqCst);
    });
    cluster.assert_equal_digests();
}

/// A synchronous connection is not renewed by the library: each step opens its own.
fn work(name: &str, ports: [u16; 2], steps: &AtomicUsize, is_over: &AtomicBool) {
    let (begun, mut done) = (Instant::now(), Vec::new());
    for number in (0..).take_while(|_| !is_over.load(SeqCst) && begun.elapsed() < 4 * TIMEOUT) {
        let key = format!("{name}:{number}");
        match step(&key, ports) {
            Ok(()) => {
                done.push(key);
                steps.fetch_add(1, SeqCst);
            }
            Err(error) => assert_eq!(name, "disconnected", "{error}"),
        }
        std::thread::sleep(Duration::from_millis(2));
    }
    let found: Vec<u32> = connect(ports[0], "resp2").unwrap().mget(&done).unwrap();
    assert_eq!(found, vec![14; done.len()]);
}

fn connect(port: u16, protocol: &str) -> RedisResult<Connection> {
    let client = Client::open(format!("redis://127.0.0.1:{port}/?protocol={protocol}"))?;
    let connection = client.get_connection()?;
    connection.set_read_timeout(Some(TIMEOUT))?;
    Ok(connection)
}

fn step(key: &str, [first, second]: [u16; 2]) -> RedisResult<()> {
    let (mut here, mut there) = (connect(first, "resp2")?, connect(second, "resp3")?);
    let (mut waiter, queue) = (connect(second, "resp2")?, format!("{key}:queue"));
    waiter.send_packed_command(&redis::cmd("BLPOP").arg(&queue).arg(0).get_packed_command())?;
    let counts: [u32; 3] = redis::pipe().incr(key, 1).get(key).incr(key, 1).query(&mut here)?;
    assert_eq!(counts, [1, 1, 2]);
    let counts: [u32; 2] = redis::transaction(&mut there, &[key], |there, transaction| {
        transaction.incr(key, 1).incr(key, 1).query(there)
    })?;
    assert_eq!(counts, [3, 4]);
    let add = Script::new("return redis.call('INCRBY', KEYS[1], ARGV[1])");
    assert_eq!(add.key(key).arg(10).invoke::<u32>(&mut there)?, 14);
    let () = here.rpush(&queue, key)?;
    let popped: [String; 2] = redis::from_redis_value(waiter.recv_response()?)?;
    assert_eq!(popped, [queue.as_str(), key]);
    let mut subscriber = there.as_pubsub();
    subscriber.subscribe(key)?;
    let () = here.publish(key, "hello")?;
    assert_eq!(subscriber.get_message()?.get_payload::<String>()?, "hello");
    Ok(())
}
