mod fixture;
mod power_cut;

use std::sync::Arc;
use std::time::Duration;

use bytes::Buf;
use hulse_bookkeeper_wire::frame::LAST_ENTRY;
use hulse_bookkeeper_wire::server::{Read, Reply, encode_entry_list};
use hulse_bookkeeper_wire::{Response, Status};
use hulse_disk_log::LogSettings;
use hulse_io::{Disk, OpenMode};
use hulse_sim_io::{OpKind, SimDisk};

use super::test_node::{
    KEY, OTHER_KEY, TestNode, add, add_with, entry, fence, recovery_add, settings, tag, write_lac,
};
use super::{Admission, Node, ReadCall, Session, WriteCall};
use crate::Bookie;

const UNKNOWN: Status = Status::UNKNOWN_LEDGER_STATE;

/// The ids that the first of three bookies gets with a write quorum of two.
pub(super) fn stripe(end: i64) -> Vec<i64> {
    (0..end).filter(|id| id % 3 != 1).collect()
}

pub(super) fn adds(ledger: i64, ids: &[i64]) -> Vec<WriteCall> {
    ids.iter().map(|id| add(ledger, *id)).collect()
}

/// Flips a bit of the first record of an entry in a segment, relative to its ids.
fn damage(test: &TestNode, path: &str, ledger: i64, id: i64, offset: u64) {
    let ids = [ledger.to_be_bytes(), id.to_be_bytes()].concat();
    let bytes = test.disk.bytes_of(path).unwrap();
    let is_record = |window: &[u8]| window.starts_with(b"HuRe") && window.ends_with(&ids);
    let at = bytes.windows(36).position(is_record).unwrap() as u64;
    test.disk.flip_bits(path, at + 20 + offset, 1);
}

#[test]
fn a_stripe_is_one_run_per_segment() {
    let (mut test, ids) = (TestNode::new(), stripe(300));
    for ledger in 0..4 {
        test.store(adds(ledger, &ids));
    }
    for _ in 0..2 {
        for ledger in 0..4 {
            test.assert_holds(ledger, &ids, 305);
            assert_eq!(test.read(ledger, LAST_ENTRY), Ok(entry(ledger, 299)));
            let list = test.ask(ledger, 0, Read::List);
            assert_eq!(list, Ok(Reply::List(encode_entry_list(&ids))));
            let runs = test.node.lookup().with(ledger, |it| it.ranges().len());
            assert!(runs.unwrap() <= 8, "{runs:?}");
        }
        assert_eq!(test.read(4, 0), Err(Status::NO_LEDGER));
        test.restart();
    }
}

#[test]
fn later_adds_fill_holes_and_repeat_entries() {
    let mut test = TestNode::new();
    test.store(adds(1, &stripe(200)));
    let unordered: Vec<i64> = (0..200).map(|id| id * 37 % 200).collect();
    test.store(adds(1, &unordered));
    test.store(adds(1, &[1 << 40, 5, 5]));
    for _ in 0..2 {
        test.assert_holds(1, &unordered, 210);
        assert_eq!(test.read(1, LAST_ENTRY), Ok(entry(1, 1 << 40)));
        test.restart();
    }
}

#[test]
fn reserved_and_huge_ids_are_refused() {
    let mut test = TestNode::new();
    test.store([add(1, 0)]);
    for id in [-1, -0x1000, -0x2000, i64::MAX] {
        assert_eq!(test.write([add(1, id)]), [Err(Status::BAD_REQUEST)]);
    }
    assert_eq!(test.read(1, -0x1000), Err(Status::BAD_REQUEST));
    assert_eq!(test.read(1, i64::MAX), Err(Status::NO_ENTRY));
}

#[test]
fn a_fence_divides_the_adds_of_one_commit() {
    let mut test = TestNode::new();
    let results = test.write([add(1, 0), fence(1), add(1, 1), recovery_add(1, 2), fence(2)]);
    assert_eq!(
        results,
        [Ok(()), Ok(()), Err(Status::FENCED), Ok(()), Ok(())]
    );
    for _ in 0..2 {
        test.assert_holds(1, &[0, 2], 4);
        assert_eq!(test.read(2, LAST_ENTRY), Err(Status::NO_ENTRY));
        assert_eq!(test.write([add(1, 3), add(2, 0)]), [Err(Status::FENCED); 2]);
        test.restart();
    }
    assert_eq!(test.node.lookup().ledgers(), [1, 2]);
}

#[test]
fn the_first_key_wins() {
    let mut test = TestNode::new();
    let results = test.write([add_with(OTHER_KEY, 1, 0, false), add(1, 1)]);
    assert_eq!(results, [Ok(()), Err(Status::UNAUTHORIZED)]);
    test.restart();
    let results = test.write([fence(1), recovery_add(1, 1), write_lac(1, 0)]);
    assert_eq!(results, [Err(Status::UNAUTHORIZED); 3]);
    test.store([add_with(OTHER_KEY, 1, 1, false)]);
}

#[test]
fn no_fence_is_confirmed_without_its_sync() {
    let mut test = TestNode::new();
    test.store([add(1, 0)]);
    test.disk.inject(Box::new(|op| {
        (op.kind == OpKind::Sync).then(|| std::io::Error::other("injected"))
    }));
    assert_eq!(test.write([fence(1), fence(1)]), [Err(Status::IO); 2]);
    assert_eq!(test.write([fence(1)]), [Err(Status::IO)]);
    assert!(test.node.bookie().poison_reason().is_some());
}

#[test]
fn a_failed_write_moves_on_to_a_new_segment() {
    let (mut test, ids) = (TestNode::new(), stripe(20));
    test.store(adds(1, &ids));
    let first = test.segments().remove(0);
    let failing = first.clone();
    test.disk.inject(Box::new(move |op| {
        (op.kind == OpKind::Sync && op.path == failing).then(|| std::io::Error::other("injected"))
    }));
    test.store([fence(1)]);
    test.node.bookie().compact_now();
    assert!(!test.segments().contains(&first));
    test.assert_holds(1, &ids, 22);
    test.restart();
    test.assert_holds(1, &ids, 22);
    assert_eq!(test.write([add(1, 20)]), [Err(Status::FENCED)]);
}

#[test]
fn a_key_that_a_full_disk_refused_is_written_again() {
    let mut test = TestNode::new();
    test.disk.limit_bytes(Some(test.disk.used_bytes()));
    let results = test.write([add(1, 0), fence(1)]);
    assert_eq!(results, [Err(Status::READ_ONLY); 2]);
    test.disk.limit_bytes(None);
    test.store([add(1, 0)]);
    test.restart();
    let results = test.write([add_with(OTHER_KEY, 1, 1, false)]);
    assert_eq!(results, [Err(Status::UNAUTHORIZED)]);
}

#[test]
fn a_read_only_node_accepts_fences_and_recovery() {
    let (mut test, refused) = (TestNode::new(), Err(Status::READ_ONLY));
    for (admission, recovery) in [
        (Admission::HighPriority, Ok(())),
        (Admission::None, refused),
    ] {
        let calls = [add(1, 0), write_lac(1, 0), recovery_add(1, 0), fence(1)];
        let results = test.node.write(calls, admission).into_iter();
        let results: Vec<_> = results.map(|done| done.result).collect();
        assert_eq!(results, [refused, refused, recovery, Ok(())]);
    }
}

#[test]
fn a_deleted_ledger_stays_fenced() {
    let mut test = TestNode::new();
    test.store([add(1, 0), add(1, 1), add(1, 2), fence(1)]);
    test.assert_holds(1, &[0, 1], 2);
    test.node.delete_ledger(1);
    assert_eq!(test.read(1, 2), Err(Status::NO_LEDGER));
    assert_eq!(test.write([add(1, 3)]), [Err(Status::FENCED)]);
}

#[test]
fn compaction_keeps_entries_keys_fences_and_the_highest_lac() {
    let (mut test, ids) = (TestNode::new(), stripe(60));
    for round in 0..2 {
        for &id in &ids[round * 20..][..20] {
            test.store([add(1, id), write_lac(1, id), write_lac(1, id - 5)]);
            test.store((0..12).map(|at| add(2 + round as i64, id * 12 + at)));
        }
        if round == 1 {
            test.store([fence(1)]);
        }
        test.node.bookie().close().unwrap();
        let before = test.segments().len();
        test.node.delete_ledger(2 + round as i64);
        test.node.bookie().compact_now();
        assert!(test.segments().len() * 2 <= before);
    }
    test.restart();
    test.assert_holds(1, &ids, 62);
    assert_eq!(test.explicit_lac(1), Some(59));
    let results = test.write([add(1, 60), add_with(OTHER_KEY, 1, 60, true)]);
    assert_eq!(results, [Err(Status::FENCED), Err(Status::UNAUTHORIZED)]);
    test.node.delete_ledger(1);
    assert_eq!(test.segments(), [""; 0]);
}

#[test]
fn a_segment_larger_than_the_output_is_compacted_in_parts() {
    let large = LogSettings {
        segment_bytes: 512 * 1024,
        ..settings()
    };
    let mut test = TestNode::open(&SimDisk::new(), large).unwrap();
    let ids = stripe(300);
    test.store(adds(1, &ids[100..]));
    test.store(adds(1, &ids[..120]));
    test.store((0..1000).map(|id| add(2, id)));
    test.node.bookie().close().unwrap();
    let first = test.segments().remove(0);
    test.restart();
    test.node.delete_ledger(2);
    test.node.bookie().compact_now();
    assert!(!test.segments().contains(&first));
    test.assert_holds(1, &ids, 302);
    test.restart();
    test.assert_holds(1, &ids, 302);
}

#[test]
fn a_damaged_entry_is_an_error_until_it_is_added_again() {
    let mut test = TestNode::new();
    test.store(adds(1, &[0, 2, 3, 5]));
    test.node.bookie().close().unwrap();
    let path = test.segments().remove(0);
    // One in the record's header, one in its body.
    damage(&test, &path, 1, 2, 0);
    damage(&test, &path, 1, 5, 50);
    test.restart();
    for id in [2, 5, LAST_ENTRY] {
        assert_eq!(test.read(1, id), Err(Status::IO));
    }
    assert_eq!(test.read(1, 3), Ok(entry(1, 3)));
    test.store([recovery_add(1, 2), recovery_add(1, 5)]);
    test.restart();
    test.assert_holds(1, &[0, 2, 3, 5], 7);
}

#[test]
fn a_zeroed_location_is_no_hole() {
    let mut test = TestNode::new();
    test.store(adds(1, &[0, 2]));
    test.node.bookie().close().unwrap();
    let file = test.disk.open(&test.segments()[0], OpenMode::ReadWrite);
    let file = file.unwrap();
    // The last location precedes the trailer.
    file.write_at(&[&[0; 8]], file.len().unwrap() - 36 - 8)
        .unwrap();
    assert_eq!(test.read(1, 2), Err(Status::IO));
}

/// Two commits of ledger 1 in the last of several segments.
fn node_to_damage() -> TestNode {
    let mut test = TestNode::new();
    test.store((0..150).map(|id| add(2, id)));
    test.node.bookie().close().unwrap();
    test.store(adds(1, &[0, 1, 2]));
    test.store([add(1, 3)]);
    test
}

#[track_caller]
fn assert_denies_nothing(test: &mut TestNode) {
    // Recovery seals the damaged segment, which must not hide the loss from the next startup.
    for _ in 0..2 {
        test.restart();
        assert_eq!(test.read(1, 9), Err(UNKNOWN));
        assert_eq!(test.read(9, LAST_ENTRY), Err(UNKNOWN));
        assert_eq!(test.ask(2, 0, Read::List), Err(UNKNOWN));
        assert_eq!(test.read(2, 149), Ok(entry(2, 149)));
        let results = test.write([add(3, 0), fence(3), recovery_add(3, 0)]);
        assert_eq!(results, [Err(Status::READ_ONLY), Ok(()), Ok(())]);
    }
}

#[test]
fn after_a_lost_record_nothing_is_denied() {
    let mut test = node_to_damage();
    damage(&test, &test.segments().pop().unwrap(), 1, 1, 0);
    assert_denies_nothing(&mut test);
}

#[test]
fn after_a_truncation_nothing_is_denied() {
    let mut test = node_to_damage();
    let last = test.segments().pop().unwrap();
    let file = test.disk.open(&last, OpenMode::ReadWrite).unwrap();
    file.set_len(4096).unwrap();
    assert_denies_nothing(&mut test);
}

#[test]
fn without_a_file_nothing_is_denied() {
    let segments = node_to_damage().segments();
    for path in [&segments[0], &segments[segments.len() - 1], "log/INVENTORY"] {
        let mut test = node_to_damage();
        test.disk.remove(path).unwrap();
        assert_denies_nothing(&mut test);
    }
}

#[test]
fn a_segment_that_is_readable_again_ends_the_doubt() {
    let mut test = node_to_damage();
    let last = test.segments().pop().unwrap();
    test.disk.make_unreadable(&last, 4096..8192);
    assert_denies_nothing(&mut test);
    test.disk.clear_faults();
    test.restart();
    test.assert_holds(1, &[0, 1, 2, 3], 5);
}

#[test]
fn a_ledger_in_limbo_is_fenced_and_denies_nothing() {
    let mut test = TestNode::new();
    test.node.lookup().set_limbo([1].into());
    assert_eq!(test.read(1, 0), Err(UNKNOWN));
    let results = test.write([add(1, 0), recovery_add(1, 1), add(2, 0)]);
    assert_eq!(results, [Err(Status::FENCED), Ok(()), Ok(())]);
    assert_eq!(test.read(1, 0), Err(UNKNOWN));
    assert_eq!(test.read(2, 1), Err(Status::NO_ENTRY));
    test.node.lookup().end_limbo(1);
    test.assert_holds(1, &[1], 3);
}

#[test]
fn a_log_opens_only_as_its_own_kind() {
    let bookies = TestNode::new().disk;
    let error = Bookie::open(Arc::new(bookies), settings()).err().unwrap();
    assert!(error.to_string().contains("`hulse bookie`"), "{error}");
    let standalones = Arc::new(SimDisk::new());
    Bookie::open(standalones.clone(), settings()).unwrap();
    let error = Node::open(standalones, settings()).err().unwrap();
    assert!(error.to_string().contains("`hulse standalone`"), "{error}");
}

#[test]
fn a_batch_ends_at_a_gap_or_a_limit() {
    let mut test = TestNode::new();
    test.store(adds(1, &[0, 1, 2, 4]));
    let two = 36 + 4 + entry(1, 0).size() + 4 + entry(1, 1).size();
    for (count_max, bytes_max, count) in [
        (9, 9999, 3),
        (2, 9999, 2),
        (9, two, 2),
        (9, two - 1, 1),
        (9, 1, 1),
    ] {
        let read = Read::Batch {
            count_max,
            bytes_max,
        };
        let expected = (0..count).map(|id| entry(1, id)).collect();
        assert_eq!(test.ask(1, 0, read), Ok(Reply::Batch(expected)));
        assert_eq!(test.ask(1, 3, read), Err(Status::NO_ENTRY));
    }
}

#[test]
fn a_long_poll_waits_for_the_lac_of_entries_from_before_a_restart() {
    let mut test = TestNode::new();
    test.store(adds(1, &[0, 2, 3]));
    test.restart();
    let poll = |previous_lac, seconds| Read::LongPoll {
        previous_lac,
        timeout: Duration::from_secs(seconds),
        is_piggyback: true,
    };
    for (read, entry) in [
        (poll(1, 9), Some(entry(1, 2))),
        (poll(0, 9), None),
        (poll(2, 0), None),
    ] {
        assert_eq!(
            test.ask(1, LAST_ENTRY, read),
            Ok(Reply::Piggyback(2, entry))
        );
    }
    let (tag, read) = (tag(1, LAST_ENTRY), poll(2, 9));
    let calls = vec![ReadCall { tag, read }];
    assert_eq!(test.reader.read(calls.clone()).waiting, calls);
}

#[test]
fn sequential_reads_share_disk_accesses() {
    let (mut test, ids) = (TestNode::new(), stripe(40));
    test.store(adds(1, &ids));
    for id in &ids[..6] {
        test.read(1, *id).unwrap();
    }
    let before = test.disk.bytes_read();
    assert_eq!(test.read(1, ids[6]), Ok(entry(1, ids[6])));
    assert_eq!(test.disk.bytes_read(), before);
}

#[test]
fn no_read_overtakes_a_fence_of_its_connection() {
    let (mut test, mut session) = (TestNode::new(), Session::default());
    test.store([add(1, 0)]);
    let read = Read::Entry { wants_lac: false };
    for key in [Some(KEY), Some(OTHER_KEY), None] {
        session.read(tag(1, 5), read, key);
    }
    assert_eq!(session.take_reads(), []);
    let writes = session.take_writes();
    session.on_written(test.node.write(writes, Admission::All));
    while session.pending() > 0 {
        let reads = session.take_reads();
        session.on_read(test.reader.read(reads));
    }
    let output = session.output();
    let mut bytes = output.copy_to_bytes(output.remaining()).into();
    for status in [Status::NO_ENTRY, Status::UNAUTHORIZED, Status::NO_ENTRY] {
        let (ledger, entry, result) = (1, 5, Err(status));
        let expected = Response::Read {
            ledger,
            entry,
            result,
        };
        assert_eq!(Response::decode(&mut bytes, 100), Ok(Some(expected)));
    }
}
