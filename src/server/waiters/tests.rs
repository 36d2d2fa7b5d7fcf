use futures::FutureExt;
use storage::{Options, Shared};

use super::*;

const HERE: u64 = 1;
const THERE: u64 = 2;

/// The waiters for one list, and the log that they follow.
struct Log {
    waiters: Waiters,
    store: Arc<Store>,
    _dir: tempfile::TempDir,
}

fn wait() -> Wait {
    Wait { keys: vec!["list".into()], want: Want::Element, timeout_ms: 0 }
}

impl Log {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("creates");
        let options = Options { background: false, ..Options::default() };
        let store = Store::open(dir.path(), &options, &Shared::new(8 << 20)).expect("opens");
        Self { waiters: Waiters::default(), store, _dir: dir }
    }

    /// Applies a request, which is an attempt if it has a waiter and its node.
    fn apply(&self, request: &'static str, waiter: Option<(u64, u64)>) {
        let mut txn = self.store.begin();
        let request: Vec<_> = request.split(' ').map(Bytes::from).collect();
        let reply = talus_commands::run(&mut txn, &request).expect("succeeds");
        let touched = self.store.commit(txn, Bytes::new()).expect("commits");
        let (wait, changes) = (talus_commands::is_nothing(&reply).then(wait), touched.changes());
        let changes = 0..changes.len();
        let attempt = |(waiter, node)| Attempt {
            in_vain: Vec::new(),
            waiter,
            node,
            incarnation: 1,
            db: 0,
            wait,
            changes,
        };
        self.waiters.applied(
            Some(&self.store),
            &touched,
            waiter.map(attempt).into_iter().collect(),
        );
    }

    fn pop(&self, waiter: u64, node: u64) {
        self.apply("BLPOP list 0", Some((waiter, node)));
    }

    fn block(&self) -> Place<'_> {
        let place = self.waiters.enter(0, &wait());
        self.pop(place.id, HERE);
        place
    }
}

fn is_woken(place: &Place<'_>) -> bool {
    place.woken().now_or_never().is_some()
}

#[test]
fn as_many_are_woken_as_there_is_for_one_after_the_other() {
    let log = Log::new();
    let places = [log.block(), log.block(), log.block()];
    log.apply("RPUSH list a b", None);
    assert_eq!(places.each_ref().map(is_woken), [true, false, false]);
    places[0].has_asked();
    assert_eq!(places.each_ref().map(is_woken), [false, true, false]);
    places[1].has_asked();
    places[..2].iter().for_each(|place| log.pop(place.id, HERE));
    assert_eq!(places.each_ref().map(is_woken), [false; 3]);
    drop(places);
    assert!(!log.waiters.has_any() && log.waiters.key_count() == 0);
}

#[test]
fn who_comes_too_late_keeps_its_place_and_who_leaves_gives_its_turn_away() {
    let log = Log::new();
    let (first, second) = (log.block(), log.block());
    log.apply("RPUSH list a", None);
    assert!(is_woken(&first));
    log.apply("LPOP list", None);
    log.pop(first.id, HERE);
    log.apply("RPUSH list b", None);
    assert!(is_woken(&first) && !is_woken(&second));
    drop(first);
    assert!(is_woken(&second));
}

#[test]
fn waiters_of_another_node_come_first_unless_that_is_silent() {
    let log = Log::new();
    [2, 4, 6].into_iter().for_each(|waiter| log.pop(waiter, THERE));
    let own = log.block();
    log.apply("RPUSH list a b", None);
    log.pop(2, THERE);
    assert!(!is_woken(&own));
    log.waiters.change(|queues| queues.pass_over_silent(now() + TURN_MAX));
    assert!(is_woken(&own));
}

#[test]
fn a_writer_waits_for_whom_it_has_woken() {
    let log = Log::new();
    let (place, key) = (log.block(), Bytes::from("list"));
    log.apply("RPUSH list a b", None);
    let keys = [(0, &key)];
    let mut served = Box::pin(log.waiters.served(&keys));
    assert!(served.as_mut().now_or_never().is_none());
    log.pop(place.id, HERE);
    assert!(served.now_or_never().is_some());
}

#[test]
fn a_turn_for_which_there_is_nothing_any_more_is_not_missed() {
    let log = Log::new();
    log.pop(2, THERE);
    let own = log.block();
    log.apply("RPUSH list a", None);
    log.apply("LPOP list", None);
    log.waiters.change(|queues| queues.pass_over_silent(now() + TURN_MAX));
    log.apply("RPUSH list b", None);
    assert!(!is_woken(&own));
}

#[test]
fn a_connection_that_is_stuck_holds_up_nobody_for_long() {
    let log = Log::new();
    let places = [log.block(), log.block()];
    log.apply("RPUSH list a", None);
    log.waiters.change(|queues| queues.pass_over_silent(now() + TURN_MAX));
    assert_eq!(places.each_ref().map(is_woken), [true, true]);
}

/// A fruitless attempt of a cross-shard waiter, during which something else happens.
fn attempt_across(place: &Place<'_>, meanwhile: impl FnOnce()) {
    let mark = place.begin_attempt(0, &wait());
    meanwhile();
    place.found_nothing(0, &wait(), mark);
}

#[test]
fn a_push_during_a_cross_shard_attempt_wakes_once() {
    let log = Log::new();
    let place = log.waiters.enter(0, &wait());
    attempt_across(&place, || log.apply("RPUSH list a", None));
    assert!(is_woken(&place));
    // Another client took the element, which this node has not applied yet.
    attempt_across(&place, || ());
    assert!(!is_woken(&place));
}

#[test]
fn cross_shard_waiters_take_turns_with_the_others() {
    let log = Log::new();
    let first = log.waiters.enter(0, &wait());
    attempt_across(&first, || ());
    let second = log.block();
    log.apply("RPUSH list a b", None);
    assert!(is_woken(&first) && !is_woken(&second));
    drop(first);
    assert!(is_woken(&second));
}

#[test]
fn a_slow_cross_shard_waiter_misses_no_push() {
    let log = Log::new();
    let place = log.waiters.enter(0, &wait());
    attempt_across(&place, || {
        log.apply("RPUSH list a", None);
        log.waiters.change(|queues| queues.pass_over_silent(now() + TURN_MAX));
        assert_eq!(log.waiters.key_count(), 0);
    });
    assert!(is_woken(&place));
    attempt_across(&place, || ());
    assert!(!is_woken(&place));
    log.apply("RPUSH list b", None);
    assert!(is_woken(&place));
}
