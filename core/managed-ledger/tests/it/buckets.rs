//! A bucket is either stored completely or leaves no ledger behind.

use crate::support::fixture::Fixture;
use crate::support::{Faults, OwnerId};
use bytes::Bytes;
use hulse_events::log::BucketId;
use hulse_events::{LogReply, LogRequest};
use hulse_managed_ledger::Settings;

fn opened(seed: u64) -> (Fixture, OwnerId) {
    let mut fixture = Fixture::new(seed, Settings::default());
    let owner = fixture.open();
    fixture.settle();
    fixture.take_replies();
    (fixture, owner)
}

fn write(fixture: &mut Fixture, owner: OwnerId, op_id: u64) {
    let blocks = ["a", "b", "c"].map(Bytes::from).to_vec();
    let input = LogRequest::WriteBucket { op_id, blocks };
    fixture.send(owner, input);
}

fn written(fixture: &mut Fixture) -> Option<BucketId> {
    fixture.take_replies().into_iter().find_map(|(_, reply)| {
        let LogReply::BucketWritten { result, .. } = reply else {
            return None;
        };
        result.ok()
    })
}

/// Reopens the log, lets cleanup finish and returns the recovered buckets.
fn reopen(fixture: &mut Fixture) -> (OwnerId, Vec<BucketId>) {
    let next = fixture.open();
    fixture.settle();
    let found = fixture.take_replies().into_iter().find_map(|(_, reply)| {
        let LogReply::Opened(log) = reply else {
            return None;
        };
        Some(log.buckets.into_iter().map(|saved| saved.bucket).collect())
    });
    (next, found.expect("it opens"))
}

#[test]
fn a_bucket_write_is_atomic_across_crashes() {
    let mut outcomes = [0; 2];
    for steps in 0..20 {
        let (mut fixture, owner) = opened(steps);
        write(&mut fixture, owner, 1);
        fixture.settle();
        let old = written(&mut fixture).expect("it is written");
        write(&mut fixture, owner, 2);
        for _ in 0..steps {
            fixture.step();
        }
        let new = written(&mut fixture);
        fixture.crash(owner);
        let (_, buckets) = reopen(&mut fixture);
        assert_eq!(buckets.first(), Some(&old), "after {steps} replies");
        assert!(
            new.is_none_or(|new| buckets == [old, new]),
            "after {steps} replies: {buckets:?}, {new:?} was confirmed"
        );
        outcomes[buckets.len() - 1] += 1;
        // As with any ledger, a crash between creating and listing it leaves an empty orphan.
        let full = fixture.storage.ledgers.iter();
        let full = full.filter(|(_, ledger)| !ledger.entries.is_empty());
        let full: Vec<_> = full.map(|(id, _)| *id).collect();
        assert_eq!(full, buckets, "after {steps} replies");
    }
    assert!(outcomes.iter().all(|count| *count > 0), "{outcomes:?}");
}

#[test]
fn closing_leaves_no_orphan_ledger() {
    for steps in 0..12 {
        let (mut fixture, owner) = opened(steps);
        let body = Bytes::from("m");
        fixture.send(
            owner,
            LogRequest::Append {
                op_id: 9,
                messages: 1,
                deliver_at_ms: None,
                body,
            },
        );
        fixture.settle();
        write(&mut fixture, owner, 1);
        for _ in 0..steps {
            fixture.step();
        }
        fixture.send(owner, LogRequest::Close);
        fixture.settle();
        let (_, buckets) = reopen(&mut fixture);
        let kept = 1 + buckets.len();
        let ledgers: Vec<_> = fixture.storage.ledgers.keys().collect();
        assert_eq!(ledgers.len(), kept, "after {steps} replies: {ledgers:?}");
    }
}

#[test]
fn storage_faults_are_reported_and_leak_nothing() {
    let mut outcomes = [0; 2];
    for seed in 0..200 {
        let (mut fixture, owner) = opened(seed);
        fixture.storage.faults = Faults {
            timeouts: 100,
            errors: 100,
        };
        write(&mut fixture, owner, 1);
        for _ in 0..100 {
            fixture.settle();
            fixture.advance_time(60_000);
        }
        let replies = fixture.take_replies();
        let results = replies.iter().filter_map(|(_, reply)| match reply {
            LogReply::BucketWritten { op_id: 1, result } => Some(result.is_ok()),
            _ => None,
        });
        let results: Vec<bool> = results.collect();
        assert_eq!(results.len(), 1, "seed {seed}: {replies:?}");
        outcomes[usize::from(results[0])] += 1;
        fixture.storage.faults = Faults::default();
        fixture.crash(owner);
        let (next, buckets) = reopen(&mut fixture);
        assert!(!results[0] || buckets.len() == 1, "seed {seed}");
        fixture.send(next, LogRequest::Delete);
        fixture.settle();
        let full = fixture.storage.ledgers.values();
        let full = full.filter(|ledger| !ledger.entries.is_empty()).count();
        assert_eq!(full, 0, "seed {seed}: a ledger is left");
    }
    assert!(outcomes.iter().all(|count| *count > 20), "{outcomes:?}");
}

/// Only the index of delivery times is lost, not the messages.
#[test]
fn an_unreadable_bucket_does_not_prevent_open() {
    let (mut fixture, owner) = opened(1);
    write(&mut fixture, owner, 1);
    fixture.settle();
    let bucket = written(&mut fixture).expect("it is written");
    fixture.crash(owner);
    fixture.storage.unreadable.push(bucket);
    let (_, buckets) = reopen(&mut fixture);
    assert!(buckets.is_empty());
}
