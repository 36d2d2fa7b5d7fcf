//! Clients: each writes and reads at one node, one thing after the other, and notes what it heard.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use proto::log::v1::{Item, Request, Watch};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use resp::Reply;
use storage::{Store, View, slot_of};
use talus_server::Replica;
use tokio::time::sleep;

use crate::history::{Action, History, SharedHistory};
use crate::journal::note;
use crate::parts::Parts;
use crate::power;

/// Lists, in pairs that transactions append to.
pub const LISTS: [&str; 4] = ["a", "b", "c", "d"];
/// Those of the lists that are extended from what was read, too. Few, so that clients meet there.
const GUARDED: [&str; 1] = ["a"];
/// The history's name for the elements of [`READY`] followed by those of [`INBOX`]. LMOVE must not change it.
pub const QUEUE: &str = "queue";
/// Redis lists that a split separates.
pub const INBOX: &str = "{a}inbox";
pub const READY: &str = "{b}ready";
/// Counters.
pub const COUNTERS: [&str; 2] = ["m", "n"];
/// Registers.
pub const REGISTERS: [&str; 2] = ["x", "y"];

/// A client at one node.
pub struct Client {
    pub parts: Arc<Parts>,
    pub history: SharedHistory,
    pub rng: StdRng,
    /// It waits up to so long between two requests.
    pub pause_ms: u64,
    reads: usize,
}

impl Client {
    /// A client with its own seed.
    pub fn new(parts: Arc<Parts>, history: SharedHistory, seed: u64, pause_ms: u64) -> Self {
        Self { parts, history, rng: StdRng::seed_from_u64(seed), pause_ms, reads: 0 }
    }

    /// Writes and reads until it is told to stop, or its node dies.
    pub async fn run(mut self) {
        while !self.history.lock().is_over() {
            let choices = self.choices();
            match self.rng.random_range(0..choices) {
                10 => self.read_all().await,
                11 => self.advance_queue().await,
                0..=4 => self.write(1).await,
                5 => self.write(2).await,
                _ => self.read().await,
            }
            let pause = self.rng.random_range(0..=self.pause_ms);
            sleep(Duration::from_millis(pause)).await;
        }
    }

    /// Runs with shards have two more kinds of operations, and two more kinds of writes.
    fn choices(&self) -> i32 {
        if self.parts.boot.common.requests.is_some() { 12 } else { 10 }
    }

    /// Reads the lists of all shards in one transaction.
    async fn read_all(&mut self) {
        let begun = note!("client of {} reads all lists", self.parts.boot.node);
        let mut reads = Vec::from(LISTS.map(|key| request(&["GET", key])));
        reads.extend([READY, INBOX].map(|key| request(&["LRANGE", key, "0", "-1"])));
        let reply = self.parts.shards.write(&[transaction(vec![], reads)], None).await.remove(0);
        if let Reply::Array(replies) = reply
            && power::is_on()
        {
            let mut texts = replies.into_iter().map(text);
            let mut lists = Vec::from_iter(LISTS.map(String::from).into_iter().zip(&mut texts));
            lists.push((QUEUE.to_owned(), texts.collect()));
            self.history.lock().saw_lists(begun, &lists);
        }
    }

    async fn advance_queue(&mut self) {
        let item = single(request(&["LMOVE", INBOX, READY, "LEFT", "RIGHT"]));
        let replies = self.parts.shards.write(&[item], None).await;
        note!("client of {} moved {replies:?}", self.parts.boot.node);
    }

    /// Sends a pipeline of `count` writes, which may belong to different shards.
    async fn write(&mut self, count: usize) {
        let (mut ids, mut items) = (Vec::new(), Vec::new());
        for _ in 0..count {
            let action = self.action();
            let id = self.history.lock().begin(self.parts.boot.node, action.clone());
            match self.item(&action, id).await {
                Some(item) => {
                    ids.push(id);
                    items.push(item);
                }
                None => self.history.lock().refused(id),
            }
        }
        if items.is_empty() {
            return;
        }
        // A request that exceeds a limit ends its entry, so the writes behind it have to be resent.
        let ends_entry = ids[0].is_multiple_of(8)
            && self.parts.shards.system.level() >= talus_commands::COMPATIBILITY_LEVEL;
        if ends_entry {
            let mut runaway = request(&["EVAL", "return ('x'):rep(1e7)", "1"]);
            // A key of the same slot that is never locked: a cross-shard script would need a second thread.
            let key = &items[0].requests[0].args[1][..];
            let tag = if key == INBOX.as_bytes() { &b"a"[..] } else { key };
            runaway.args.push([&b"{"[..], tag, &b"}"[..]].concat().into());
            items.insert(0, single(runaway));
        }
        let mut answers = self.parts.shards.write(&items, None).await;
        assert!(!ends_entry || answers.remove(0).is_error(), "the runaway fails");
        if !power::is_on() {
            return; // Nobody hears it.
        }
        assert_eq!(answers.len(), ids.len(), "one reply for each write");
        let mut history = self.history.lock();
        for (id, answer) in ids.into_iter().zip(answers) {
            match numbers(answer) {
                Ok(numbers) => history.done(id, &numbers),
                Err(text) if text.starts_with("UNCERTAIN") => history.unknown(id),
                Err(_) => history.refused(id),
            }
        }
    }

    fn action(&mut self) -> Action {
        let any = |rng: &mut StdRng, keys: &[&str]| (*keys.choose(rng).expect("some")).to_owned();
        let choices = self.choices();
        match self.rng.random_range(0..choices) {
            10 => Action::Enqueue(QUEUE.into()),
            // `b` is its first key, so its lock order is the opposite of that of the pair.
            11 => Action::Extend(vec!["b".into(), "a".into()]),
            0..=2 => Action::Append(vec![any(&mut self.rng, &LISTS)]),
            8..=9 => Action::Extend(vec![any(&mut self.rng, &GUARDED)]),
            3..=4 => {
                let pair = self.rng.random_range(0..LISTS.len() / 2);
                Action::Append(
                    LISTS[2 * pair..2 * pair + 2].iter().map(|key| (*key).into()).collect(),
                )
            }
            5..=6 => Action::Count(any(&mut self.rng, &COUNTERS)),
            _ => Action::Set(any(&mut self.rng, &REGISTERS)),
        }
    }

    /// What is asked of the log; nothing if what has to be read before cannot be.
    async fn item(&mut self, action: &Action, id: u64) -> Option<Item> {
        let (element, number) = (History::element(id), id.to_string());
        Some(match action {
            Action::Append(keys) => {
                let each = keys.iter().map(|key| request(&["APPEND", key, &element]));
                Item { transaction: keys.len() > 1, ..transaction(vec![], each.collect()) }
            }
            Action::Extend(keys) => {
                let mut item = self.extension(&keys[0], &element).await?;
                item.requests
                    .extend(keys[1..].iter().map(|key| request(&["APPEND", key, &element])));
                item
            }
            Action::Enqueue(_) => single(request(&["RPUSH", INBOX, &element])),
            Action::Count(key) => single(request(&["INCR", key])),
            Action::Set(key) => single(request(&["SET", key, &number])),
        })
    }

    /// WATCH, GET, and what is between MULTI and EXEC.
    async fn extension(&mut self, key: &str, element: &str) -> Option<Item> {
        let version =
            self.state_with(key).await?.view(0, 0).version(key.as_bytes()).expect("a version");
        sleep(Duration::from_millis(self.rng.random_range(0..=5))).await;
        let value = get(&self.state_with(key).await?.view(0, 0), key).unwrap_or_default() + element;
        let watch = Watch { db: 0, key: Bytes::copy_from_slice(key.as_bytes()), version };
        Some(transaction(
            vec![watch],
            vec![request(&["SET", key, &value]), request(&["STRLEN", key])],
        ))
    }

    /// The latest state that has a key, if this node has a replica of that.
    async fn state_with(&self, key: &str) -> Option<Arc<Store>> {
        let replica = self.parts.shards.route_of(slot_of(key.as_bytes())).replica()?;
        latest(&replica).await.filter(|store| has(store, key))
    }

    /// A linearizable read of everything that a replica takes for its own, in one state. Those of
    /// the node take turns.
    async fn read(&mut self) {
        let begun = note!("client of {} reads", self.parts.boot.node);
        let replicas = self.parts.shards.replicas();
        self.reads += 1;
        if let Some(store) = latest(&replicas[self.reads % replicas.len()]).await {
            look(&mut self.history.lock(), &store, begun);
        }
    }
}

/// The state of a replica once it holds whatever was acknowledged before now.
async fn latest(replica: &Replica) -> Option<Arc<Store>> {
    let is_there = replica.consensus.read_barrier().await.is_ok() && power::is_on();
    is_there.then(|| replica.current.load_full())
}

fn has(store: &Store, key: &str) -> bool {
    store.slots().contains(&slot_of(key.as_bytes()))
}

/// Holds what a state shows against what anyone knows who asks since `begun`.
pub fn look(history: &mut History, store: &Store, begun: u64) {
    let (view, is_here) = (store.view(0, 0), |key: &&str| has(store, key));
    let text = |key| get(&view, key).unwrap_or_default();
    // A real read waits for a locked key.
    let is_free = |key: &&str| view.lock_holder(0, key.as_bytes()).expect("in memory").is_none();
    let lists =
        LISTS.into_iter().filter(is_here).filter(is_free).map(|key| (key.to_owned(), text(key)));
    history.saw_lists(begun, &Vec::from_iter(lists));
    for key in COUNTERS.into_iter().filter(is_here) {
        history.saw_counter(begun, key, text(key).parse().unwrap_or(0));
    }
    for key in REGISTERS.into_iter().filter(is_here) {
        let value = get(&view, key).map(|value| value.parse().expect("a number"));
        history.saw_register(begun, key, value);
    }
}

/// What a state says at the end: of its counters, and of how many keys it has.
pub fn check_counts(history: &History, store: &Store) {
    let (view, is_here) = (store.view(0, 0), |key: &&str| has(store, key));
    for key in COUNTERS.into_iter().filter(is_here) {
        let number = get(&view, key).map_or(0, |text| text.parse().expect("a number"));
        history.check_counter(key, number);
    }
    let keys = LISTS.into_iter().chain(COUNTERS).chain(REGISTERS).chain([INBOX, READY]);
    let exists = |key: &&str| answer(&view, &["EXISTS", *key]) == Reply::Integer(1);
    let found = keys.filter(is_here).filter(exists).count() as u64;
    assert_eq!(view.key_count(), found, "keys in {:?}", store.slots());
}

fn request(words: &[&str]) -> Request {
    Request { args: words.iter().map(|word| Bytes::copy_from_slice(word.as_bytes())).collect() }
}

fn single(request: Request) -> Item {
    Item { requests: vec![request], ..Item::default() }
}

fn transaction(watches: Vec<Watch>, requests: Vec<Request>) -> Item {
    Item { db: 0, transaction: true, watches, requests, ..Item::default() }
}

/// The numbers in an answer, or the error it is.
fn numbers(reply: Reply) -> Result<Vec<u64>, String> {
    match reply {
        Reply::Error(error) => Err(error.to_string()),
        Reply::NullArray => Err("what was watched has changed".into()),
        Reply::Integer(number) => Ok(vec![number as u64]),
        Reply::Array(replies) => {
            replies.into_iter().map(numbers).collect::<Result<Vec<_>, _>>().map(|all| all.concat())
        }
        _ => Ok(vec![]),
    }
}

fn get(view: &View<'_>, key: &str) -> Option<String> {
    Some(answer(view, &["GET", key])).filter(|reply| *reply != Reply::Null).map(text)
}

/// The reply to a read.
pub fn answer(view: &View<'_>, words: &[&str]) -> Reply {
    let reply = talus_commands::read(view, &request(words).args, 0);
    reply.unwrap_or_else(|error| panic!("{words:?} answers {error:?}"))
}

/// Concatenates the strings of a reply.
pub fn text(reply: Reply) -> String {
    match reply {
        Reply::Bulk(value) => String::from_utf8_lossy(&value).into_owned(),
        Reply::Array(replies) => replies.into_iter().map(text).collect(),
        Reply::Null => String::new(),
        other => panic!("a read answers {other:?}"),
    }
}
