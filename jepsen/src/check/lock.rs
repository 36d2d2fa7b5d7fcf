//! A lock with fencing tokens: whoever holds an old token writes nothing.
//!
//! After Kleppmann's "How to do distributed locking" and what Jepsen found in etcd 3.4.3: a lease
//! may end while its holder sleeps, so that two believe to hold the lock. Such an overlap is
//! allowed and reported as a figure; what is promised is that nobody else gets the lock before the
//! lease ends, that tokens rise and that stores obey them.
//!
//! * `overlap`: the lock was acquired while somebody certainly held it, and his lease had more than
//!   half of its time left. Where clocks were wrong meanwhile a lease may end at any time.
//! * `token-repeated`: two acquisitions were given the same token.
//! * `token-fell`: an acquisition after another was given a smaller token.
//! * `unfenced`: a store with an older token succeeded after one with a newer token.

use std::collections::BTreeMap;
use std::time::Duration;

use super::faults::{self, Times};
use super::shape::{self, Odd};
use super::{Case, Finding};
use crate::history::{History, Operation, Value};

/// Clocks that are set right jump, too. The cluster follows when its nodes have compared them, within this time.
const CLOCKS_AGREED: Duration = Duration::from_secs(1);

/// Checks operations `acquire`, `release` and `store` of locks that are leased for so long.
pub fn check(history: &History, lease: Duration) -> Finding {
    Case::run("lock", |case| {
        let acquired = claims(&shape::named(history, "acquire"))?;
        let stored = claims(&shape::named(history, "store"))?;
        for (name, claims) in &acquired {
            unique(name, claims, case);
            rising(name, claims, ("token-fell", "acquired"), case);
        }
        for (name, claims) in &stored {
            rising(name, claims, ("unfenced", "stored"), case);
        }
        for (what, claims) in [("acquire", &acquired), ("store", &stored)] {
            if claims.is_empty() {
                case.doubt(format!("no {what} succeeded"));
            }
        }
        let held = holdings(history, &acquired)?;
        held.values().for_each(|held| exclusive(history, held, lease, case));
        case.figure("overlaps", held.values().map(|held| overlaps(held)).sum::<usize>());
        case.figure("acquired", acquired.values().map(Vec::len).sum::<usize>());
        case.figure("stored", stored.values().map(Vec::len).sum::<usize>());
        Ok(())
    })
}

/// A token in a successful operation.
struct Claim {
    token: i64,
    start: usize,
    end: usize,
}

/// By the lock's name, in the order of their invocations.
type Claims<'a> = BTreeMap<&'a Value, Vec<Claim>>;

fn claims<'a>(operations: &[Operation<'a>]) -> Result<Claims<'a>, Odd> {
    let mut claims = Claims::new();
    for operation in operations {
        let Some(end) = operation.ok() else { continue };
        let [name, token] = shape::tuple(operation, operation.value())?;
        let token = shape::int(operation, token)?;
        claims.entry(name).or_default().push(Claim { token, start: operation.start(), end });
    }
    Ok(claims)
}

fn unique(name: &Value, claims: &[Claim], case: &mut Case) {
    let mut first = BTreeMap::new();
    for claim in claims {
        let earlier = *first.entry(claim.token).or_insert(claim.end);
        if earlier != claim.end {
            let (token, end) = (claim.token, claim.end);
            let what =
                format!("{name} was acquired at {earlier} and {end}, both with token {token}");
            case.accuse("token-repeated", &[earlier, end], what);
        }
    }
}

/// No claim has a smaller token than one that ended before it began.
fn rising(name: &Value, claims: &[Claim], (anomaly, verb): (&'static str, &str), case: &mut Case) {
    let mut ended: Vec<&Claim> = claims.iter().collect();
    ended.sort_unstable_by_key(|claim| claim.end);
    let mut ended = ended.into_iter().peekable();
    let mut highest: Option<&Claim> = None;
    for claim in claims {
        while let Some(earlier) = ended.next_if(|earlier| earlier.end < claim.start) {
            highest = highest.filter(|highest| highest.token > earlier.token).or(Some(earlier));
        }
        if let Some(highest) = highest.filter(|highest| highest.token > claim.token) {
            let text = format!(
                "{name} was {verb} with token {} at {}, then with {} at {}, {}",
                highest.token, highest.end, claim.token, claim.start, claim.end
            );
            case.accuse(anomaly, &[highest.end, claim.start, claim.end], text);
        }
    }
}

/// A lock in somebody's hands: from the acquisition until he began to give it back, if he did.
struct Holding<'a> {
    name: &'a Value,
    claim: &'a Claim,
    released: Option<usize>,
}

/// By the lock's name, in the order of the acquisitions' invocations.
type Holdings<'a> = BTreeMap<&'a Value, Vec<Holding<'a>>>;

fn holdings<'a>(history: &'a History, acquired: &'a Claims<'a>) -> Result<Holdings<'a>, Odd> {
    let mut released = BTreeMap::new();
    for release in shape::named(history, "release") {
        let [name, token] = shape::tuple(&release, &release.invoked.value)?;
        released.entry((name, shape::int(&release, token)?)).or_insert(release.start());
    }
    let holdings = acquired.iter().map(|(&name, claims)| {
        let holding = |claim: &'a Claim| {
            let released = released.get(&(name, claim.token)).copied();
            Holding { name, claim, released }
        };
        (name, claims.iter().map(holding).collect())
    });
    Ok(holdings.collect())
}

/// Nobody acquires what another holds. Of two at the same time either may have been the first.
fn exclusive(history: &History, held: &[Holding<'_>], lease: Duration, case: &mut Case) {
    let clocks = faults::of(history);
    let clocks = clocks.iter().filter(|fault| fault.name == "clock");
    let clocks = Times::of(clocks, faults::CLOCK_JUMP_WAIT + CLOCKS_AGREED);
    let time = |index: usize| history.events[index].time;
    let certain = u64::try_from(lease.as_nanos() / 2).unwrap_or(u64::MAX);
    for (place, later) in held.iter().enumerate() {
        let near =
            |earlier: &&Holding<'_>| time(later.claim.start) - time(earlier.claim.start) < certain;
        for earlier in held[..place].iter().rev().take_while(near) {
            let (from, to) = (earlier.claim.start, later.claim.end.max(earlier.claim.end));
            let kept = |one: &Holding<'_>| one.released.is_none_or(|released| released > to);
            let in_time =
                time(to) - time(from) < certain && clocks.within(time(from), time(to)) == 0;
            if in_time && kept(earlier) && kept(later) {
                let (first, second) = (earlier.claim, later.claim);
                let what = format!(
                    "{} was acquired at {} with token {} and at {} with token {}, and nobody had \
                     given it back",
                    later.name, first.end, first.token, second.end, second.token
                );
                case.accuse("overlap", &[first.start, first.end, second.start, second.end], what);
            }
        }
    }
}

/// How often a lock was acquired while another certainly had not given it back.
fn overlaps(held: &[Holding<'_>]) -> usize {
    let given_back = held.iter().filter_map(|one| Some((one.claim.end, one.released?)));
    let mut spans: Vec<(usize, usize)> = given_back.collect();
    spans.sort_unstable();
    let mut until = 0;
    let overlaps = spans.into_iter().filter(|(from, to)| {
        let is_held = *from < until;
        until = until.max(*to);
        is_held
    });
    overlaps.count()
}
