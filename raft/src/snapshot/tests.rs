use std::fs;

use proto::node::v1::{SnapshotChunk, SnapshotFile};
use tempfile::TempDir;
use tokio::sync::mpsc;

use super::receive::Receiver;
use super::*;
use crate::types::{LeaderId, LogId, Vote};

const RECORD: &str = "record";

fn checkpointer(index: u64) -> Checkpointer {
    let last = LogId { leader_id: LeaderId { term: 2, node_id: 1 }, index };
    let record = Applied { last, membership: StoredMembership::default() }.encode();
    Box::new(move |dir| {
        fs::create_dir(dir)?;
        fs::write(dir.join("1.sst"), vec![7; 3000])?;
        fs::write(dir.join("2.sst"), format!("data of {index}"))?;
        fs::write(dir.join("empty"), "")?;
        fs::write(dir.join(RECORD), record)
    })
}

/// The same with another `1.sst`: nodes number their files alike.
fn checkpointer_with(table: Vec<u8>, index: u64) -> Checkpointer {
    let others = checkpointer(index);
    Box::new(move |dir| {
        others(dir)?;
        fs::write(dir.join("1.sst"), table)
    })
}

fn applied_in(dir: &Path) -> io::Result<Option<Bytes>> {
    Ok(Some(fs::read(dir.join(RECORD))?.into()))
}

fn open() -> (TempDir, Snapshots) {
    let dir = tempfile::tempdir().expect("creates");
    let snapshots = Snapshots::open(dir.path()).expect("opens");
    (dir, snapshots)
}

fn index(dir: &SnapshotDir) -> u64 {
    dir.meta().last_log_id.expect("not empty").index
}

/// Everything a transfer ships for what is wanted, in pieces of `size`.
fn chunks(
    from: &SnapshotDir,
    transfer: u64,
    wants: &[(String, u64)],
    size: usize,
) -> Vec<SnapshotChunk> {
    let mut chunks = Vec::new();
    for (name, offset) in wants {
        let bytes = fs::read(from.data().join(name)).expect("reads");
        let rest = &bytes[*offset as usize..];
        let pieces: Vec<&[u8]> =
            if rest.is_empty() { vec![&[]] } else { rest.chunks(size).collect() };
        let mut offset = *offset;
        for piece in pieces {
            let (name, data) = (name.clone(), Bytes::copy_from_slice(piece));
            let crc32 = crc32fast::hash(piece);
            chunks.push(SnapshotChunk { route: None, transfer, name, offset, data, crc32 });
            offset += piece.len() as u64;
        }
    }
    chunks
}

fn ship(
    receiver: &Arc<Receiver>,
    transfer: u64,
    chunks: Vec<SnapshotChunk>,
) -> io::Result<SnapshotDir> {
    let (sender, queue) = mpsc::channel(chunks.len().max(1));
    for chunk in chunks {
        sender.try_send(chunk).expect("has room");
    }
    drop(sender);
    futures::executor::block_on(receiver.begin(transfer)?.take(queue))
}

fn offer(receiver: &Receiver, from: &SnapshotDir) -> (u64, Vec<(String, u64)>) {
    let (transfer, wants) =
        receiver.offer(Vote::new_committed(2, 1), from.manifest().clone()).expect("offered");
    (transfer, wants.into_iter().map(|want| (want.name, want.offset)).collect())
}

#[test]
fn the_newest_is_current_and_found_again() {
    let (dir, snapshots) = open();
    let first = snapshots.build(checkpointer(10), applied_in).expect("builds");
    let held = first.clone();
    snapshots.build(checkpointer(20), applied_in).expect("builds");
    drop(first);
    assert!(held.data().exists(), "kept while it is read");
    let old = held.data();
    drop(held);
    let gone = (0..12_000).any(|_| {
        std::thread::sleep(std::time::Duration::from_millis(5));
        !old.exists()
    });
    assert!(gone, "removed afterwards");
    drop(snapshots);
    let again = Snapshots::open(dir.path()).expect("opens");
    assert_eq!(again.current().as_ref().map(index), Some(20));
}

#[test]
fn what_is_not_whole_does_not_count() {
    let (dir, snapshots) = open();
    snapshots.build(checkpointer(10), applied_in).expect("builds");
    let newer = snapshots.build(checkpointer(20), applied_in).expect("builds");
    fs::write(newer.data().join("1.sst"), "short").expect("damages");
    fs::create_dir_all(dir.path().join("snapshots/building/data")).expect("creates");
    drop((newer, snapshots));
    let again = Snapshots::open(dir.path()).expect("opens");
    assert!(again.current().is_none_or(|current| index(&current) == 10));
    assert!(!dir.path().join("snapshots/building").exists());
}

#[test]
fn the_same_state_again_takes_the_place_of_the_first() {
    let (_dir, snapshots) = open();
    let first = snapshots.build(checkpointer(10), applied_in).expect("builds");
    let second = snapshots.build(checkpointer(10), applied_in).expect("builds");
    assert!(first.data() != second.data() && first.data().exists(), "it may be read");
    assert_eq!(snapshots.current().map(|current| current.data()), Some(second.data()));
}

#[test]
fn a_child_reads_only_the_files_that_it_does_not_share_with_its_parent() {
    let ((_parent_dir, parent), (_dir, child)) = (open(), open());
    let before = parent.build(checkpointer(10), applied_in).expect("builds");
    let shared = before.data().join("1.sst");
    // Whoever reads it again finds another checksum.
    fs::write(&shared, vec![8; 3000]).expect("writes");
    let linking: Checkpointer = Box::new(move |dir| {
        checkpointer(11)(dir)?;
        fs::remove_file(dir.join("1.sst"))?;
        fs::hard_link(shared, dir.join("1.sst"))
    });
    child.inherit(&parent);
    let after = child.build(linking, applied_in).expect("builds");
    let is_same = |at: usize| before.manifest().files[at] == after.manifest().files[at];
    assert_eq!([is_same(0), is_same(1)], [true, false]);
}

#[test]
fn a_broken_transfer_goes_on_where_it_ended() {
    let (_from_dir, sender) = open();
    let from = sender.build(checkpointer(30), applied_in).expect("builds");
    let (dir, snapshots) = open();
    let snapshots = Arc::new(snapshots);
    let receiver = Arc::new(Receiver::new(Arc::clone(&snapshots)));
    let (transfer, wants) = offer(&receiver, &from);
    assert_eq!(wants.len(), 4, "nothing is here yet");
    let mut half = chunks(&from, transfer, &wants, 1000);
    half.truncate(2);
    assert!(ship(&receiver, transfer, half).is_err(), "not whole");
    let (transfer, wants) = offer(&receiver, &from);
    assert!(wants.contains(&("1.sst".into(), 2000)), "{wants:?}");
    let rest = chunks(&from, transfer, &wants, 1000);
    let arrived = ship(&receiver, transfer, rest).expect("whole");
    let copy = snapshots.copy(&snapshots.adopt(arrived).expect("adopted")).expect("copied");
    assert_eq!(fs::read(copy.join("1.sst")).expect("reads"), vec![7; 3000]);
    assert_eq!(snapshots.current().as_ref().map(index), Some(30));
    let incoming = fs::read_dir(dir.path().join("incoming")).expect("reads");
    assert_eq!(incoming.count(), 0, "no second name keeps its files on disk");
    drop(receiver);
    drop(snapshots);
    let again = Snapshots::open(dir.path()).expect("opens");
    assert_eq!(again.current().as_ref().map(index), Some(30));
}

#[test]
fn what_has_arrived_goes_once_the_log_has_brought_as_much() {
    let (_from_dir, sender) = open();
    let from = sender.build(checkpointer(30), applied_in).expect("builds");
    let (_dir, snapshots) = open();
    let receiver = Arc::new(Receiver::new(Arc::new(snapshots)));
    let (transfer, all) = offer(&receiver, &from);
    assert!(ship(&receiver, transfer, chunks(&from, transfer, &all[..1], 1000)).is_err());
    let wants_at = |applied| {
        receiver.discard_up_to(applied).expect("removes");
        offer(&receiver, &from).1
    };
    assert_eq!([wants_at(29), wants_at(30)], [&all[1..], &all]);
}

#[test]
fn files_of_an_older_snapshot_are_not_sent_again() {
    let (_from_dir, sender) = open();
    let from = sender.build(checkpointer(30), applied_in).expect("builds");
    let (_dir, snapshots) = open();
    snapshots.build(checkpointer(5), applied_in).expect("builds");
    let receiver = Arc::new(Receiver::new(Arc::new(snapshots)));
    let (transfer, wants) = offer(&receiver, &from);
    let names: Vec<&str> = wants.iter().map(|(name, _)| name.as_str()).collect();
    assert!(!names.contains(&"1.sst") && names.contains(&"2.sst"), "{names:?}");
    ship(&receiver, transfer, chunks(&from, transfer, &wants, 1000)).expect("whole");
}

#[test]
fn what_arrives_is_never_written_into_a_file_of_this_node() {
    let (_first_dir, first) = open();
    let first = first.build(checkpointer(30), applied_in).expect("builds");
    let (_next_dir, next) = open();
    let next = next.build(checkpointer_with(vec![8; 5000], 40), applied_in).expect("builds");
    let (_dir, snapshots) = open();
    let own = snapshots.build(checkpointer(5), applied_in).expect("builds");
    let receiver = Arc::new(Receiver::new(Arc::new(snapshots)));
    offer(&receiver, &first);
    // Its leader dies, and the next one has a longer file of the same name.
    let (transfer, wants) = offer(&receiver, &next);
    assert!(wants.contains(&("1.sst".into(), 0)), "{wants:?}");
    let arrived = ship(&receiver, transfer, chunks(&next, transfer, &wants, 1000)).expect("whole");
    assert_eq!(fs::read(arrived.data().join("1.sst")).expect("reads"), vec![8; 5000]);
    assert_eq!(fs::read(own.data().join("1.sst")).expect("reads"), vec![7; 3000]);
}

#[test]
fn another_offer_takes_nothing_from_a_snapshot_that_has_arrived() {
    let (_first_dir, first) = open();
    let first = first.build(checkpointer(30), applied_in).expect("builds");
    let (_next_dir, next) = open();
    let next = next.build(checkpointer(40), applied_in).expect("builds");
    let (_dir, snapshots) = open();
    let snapshots = Arc::new(snapshots);
    let receiver = Arc::new(Receiver::new(Arc::clone(&snapshots)));
    let (transfer, wants) = offer(&receiver, &first);
    let arrived = ship(&receiver, transfer, chunks(&first, transfer, &wants, 1000)).expect("whole");
    offer(&receiver, &next);
    let copy = snapshots.copy(&snapshots.adopt(arrived).expect("adopted")).expect("copied");
    assert_eq!(fs::read(copy.join("1.sst")).expect("reads"), vec![7; 3000]);
    assert_eq!(snapshots.current().as_ref().map(index), Some(30));
}

#[test]
fn a_snapshot_that_nobody_installed_is_not_sent_again() {
    let (_from_dir, sender) = open();
    let from = sender.build(checkpointer(30), applied_in).expect("builds");
    let (_dir, snapshots) = open();
    let receiver = Arc::new(Receiver::new(Arc::new(snapshots)));
    let (transfer, wants) = offer(&receiver, &from);
    drop(ship(&receiver, transfer, chunks(&from, transfer, &wants, 1000)).expect("whole"));
    let (_, wants) = offer(&receiver, &from);
    assert!(wants.is_empty(), "{wants:?}");
}

#[test]
fn damage_and_strangers_are_refused() {
    let (_from_dir, sender) = open();
    let from = sender.build(checkpointer(30), applied_in).expect("builds");
    let (_dir, snapshots) = open();
    let receiver = Arc::new(Receiver::new(Arc::new(snapshots)));
    let (transfer, wants) = offer(&receiver, &from);
    let mut damaged = chunks(&from, transfer, &wants, 1000);
    damaged[0].crc32 ^= 1;
    assert!(ship(&receiver, transfer, damaged).is_err());
    assert!(ship(&receiver, transfer + 1, Vec::new()).is_err(), "was not offered");
    let mut outside = from.manifest().to_wire();
    outside.files.push(SnapshotFile { name: "../escape".into(), size: 1, crc32: 0 });
    assert!(Manifest::from_wire(outside).is_err());
    let begun = receiver.begin(transfer).expect("offered");
    let manifest = from.manifest().clone();
    assert!(receiver.offer(Vote::new_committed(2, 1), manifest).is_err(), "one at a time");
    drop(begun);
    offer(&receiver, &from);
}

#[test]
fn files_that_only_the_snapshot_has_make_it_stale() {
    let (dir, snapshots) = open();
    let store = dir.path().join("store");
    fs::create_dir(&store).expect("creates");
    for name in ["1.sst", "2.sst"] {
        fs::write(store.join(name), vec![7; STALE_BYTES_MIN as usize]).expect("writes");
    }
    let linked = store.clone();
    let record = checkpointer(5);
    let checkpointer: Checkpointer = Box::new(move |dir| {
        record(dir)?;
        fs::remove_file(dir.join("2.sst"))?;
        fs::remove_file(dir.join("1.sst"))?;
        let link = |name: &str| fs::hard_link(linked.join(name), dir.join(name));
        link("1.sst").and_then(|()| link("2.sst"))
    });
    assert!(!snapshots.is_stale().expect("looks"), "there is none");
    snapshots.build(checkpointer, applied_in).expect("builds");
    assert!(!snapshots.is_stale().expect("looks"));
    fs::remove_file(store.join("1.sst")).expect("removes");
    assert!(snapshots.is_stale().expect("looks"));
}

#[test]
fn a_large_snapshot_is_stale_with_a_small_share_of_garbage() {
    let (dir, snapshots) = open();
    snapshots.build(checkpointer(5), applied_in).expect("builds");
    let data = snapshots.current().expect("was built").data();
    for (name, gibibytes) in [("1.sst", 1), ("2.sst", 29)] {
        // Sparse, so that it takes no disk space.
        let file = fs::File::create(data.join(name)).expect("creates");
        file.set_len(gibibytes << 30).expect("grows");
        fs::hard_link(data.join(name), dir.path().join(name)).expect("links");
    }
    assert!(!snapshots.is_stale().expect("looks"));
    fs::remove_file(dir.path().join("1.sst")).expect("removes");
    assert!(snapshots.is_stale().expect("looks"));
}
