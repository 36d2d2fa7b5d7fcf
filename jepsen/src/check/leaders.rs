//! Leaders: each shard with data has them, by what the nodes say of their replicas.
//!
//! A history does not tell of which shard an answer was, so one that is dark hides behind the others.
//!
//! * `leaderless`: in liveness mode a shard was not [served](Track::served) for longer than [`RECOVERY_MAX`],
//!   at any time from the first fault to the healing. A further fault that begins starts the time anew.
//! * Of its elections as much must be seen as coverage wants of the system shard, or nothing is proved.

use std::collections::BTreeMap;
use std::time::Duration;

use super::availability::{HEAL, RECOVERY_MAX, gaps, nanoseconds, turns};
use super::{Case, Finding, faults, leadership};
use crate::cluster::Track;
use crate::history::History;

/// Checks shards, by their first slots, that have so many voters at least.
pub fn check(
    history: &History,
    shards: &BTreeMap<u16, Track>,
    voters: u32,
    liveness: bool,
) -> Finding {
    Case::run("leaders", |case| {
        if shards.is_empty() {
            case.doubt("no node told of a shard");
        }
        for (first, track) in shards {
            let place = format!("in the shard from slot {first} ");
            leadership::elected(history, &track.samples, voters, &place, case);
        }
        if liveness {
            let longest = shards.iter().map(|(first, track)| served(history, *first, track, case));
            let longest = longest.max().unwrap_or(0);
            case.figure("leaderless_ms", longest / 1_000_000);
        }
        case.figure("shards", shards.len());
        Ok(())
    })
}

/// The longest time in which a shard was not served, as far as it was looked at.
fn served(history: &History, first: u16, track: &Track, case: &mut Case) -> u64 {
    let (Some(born), Some(last)) = (track.samples.first(), track.samples.last()) else { return 0 };
    let heal = history.faults().filter(|event| event.f == HEAL).last();
    let end = heal.map_or(last.time, |heal| heal.time.min(last.time));
    let mut longest = 0;
    for (fault, until) in turns(&faults::of(history), end) {
        let from = fault.installed.time.max(born.time).min(until);
        let [a, b] = [from, until].map(|time| track.served.partition_point(|at| *at < time));
        let gap = gaps(&track.served[a..b], from, until).map(|(from, to)| to - from).max();
        let gap = gap.unwrap_or(0);
        if gap > nanoseconds(RECOVERY_MAX) {
            let (name, at, time) = (fault.name, fault.installed.index, Duration::from_nanos(gap));
            let what = format!(
                "nobody served the shard from slot {first} for {time:.1?} after {name} at {at}"
            );
            case.accuse("leaderless", &[at], what);
        }
        longest = longest.max(gap);
    }
    longest
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

    use std::ops::Range;

    use super::*;
    use crate::check::Verdict;
    use crate::cluster::{Role, Sample};
    use crate::history::Format;

    const SECOND: u64 = 1_000_000_000;
    /// Node 1 is killed from the second second to the twelfth.
    const KILL: &str = "\
        {:index 0, :type :info, :process :nemesis, :time 2000000000, :f :start-kill, :value [:kill [1]]}
        {:index 1, :type :info, :process :nemesis, :time 12000000000, :f :stop-kill, :value [:kill [1]]}\n";

    /// From a second to the twentieth. Node 1 leads until it is `dark`, and node 2 a newer term after that.
    fn track(born: u64, dark: Range<u64>) -> Track {
        let sample = |second: u64| {
            let node = if second < dark.end { 1 } else { 2 };
            let role = if dark.contains(&second) { Role::Down } else { Role::Leader };
            Sample { time: second * SECOND, node, role, term: node.into(), leader: Some(node) }
        };
        let served = (born..20).filter(|it| !dark.contains(it)).map(|it| it * SECOND).collect();
        Track { samples: (born..20).map(sample).collect(), served }
    }

    /// Beside a shard that is well.
    fn judge(other: Track, liveness: bool) -> Finding {
        let history = History::parse(KILL.as_bytes(), Format::Edn).unwrap();
        check(&history, &[(0, track(0, 2..3)), (77, other)].into(), 3, liveness)
    }

    #[test]
    fn one_shard_that_is_dark_is_found_among_others() {
        assert_eq!(judge(track(0, 2..6), true).verdict, Verdict::Valid);
        assert_eq!(judge(track(0, 2..9), false).verdict, Verdict::Valid);
        let dark = judge(track(0, 2..9), true);
        assert_eq!(dark.verdict, Verdict::Invalid);
        assert!(dark.summary.contains("from slot 77 for 7.0s after kill"), "{}", dark.summary);
    }

    #[test]
    fn nothing_is_demanded_of_a_shard_before_it_is_born() {
        assert_eq!(judge(track(10, 0..0), true).verdict, Verdict::Valid);
    }

    #[test]
    fn each_shard_that_loses_its_leader_must_be_seen_to_elect() {
        let never = judge(track(0, 2..20), false);
        assert_eq!(never.verdict, Verdict::Unknown);
        assert!(never.summary.starts_with("in the shard from slot 77 node 1 led term 1"));
    }
}
