//! Log deletion under storage faults and crashes.

use crate::support::fixture::Fixture;
use crate::support::{Faults, OwnerId};
use bytes::Bytes;
use hulse_events::log::CursorRecord;
use hulse_events::{LogError, LogReply, LogRequest};
use hulse_managed_ledger::Settings;
use std::time::Duration;

/// A log with three ledgers and two cursors, of which one has a ledger.
fn filled(seed: u64) -> (Fixture, OwnerId) {
    let settings = Settings {
        rollover_age_min: Duration::ZERO,
        ledger_entries_max: 2,
        ..Settings::default()
    };
    let mut fixture = Fixture::new(seed, settings);
    let owner = fixture.open();
    fixture.settle();
    for (op_id, name) in [(1, "a"), (2, "b c")] {
        fixture.send(
            owner,
            LogRequest::CreateCursor {
                op_id,
                name: name.to_owned(),
                snapshot: Bytes::from_static(b"s"),
            },
        );
    }
    for op_id in 3..8 {
        fixture.send(
            owner,
            LogRequest::Append {
                op_id,
                messages: 3,
                deliver_at_ms: None,
                body: Bytes::from_static(b"m"),
            },
        );
        fixture.settle();
    }
    fixture.send(
        owner,
        LogRequest::SaveCursor {
            op_id: 9,
            name: "a".to_owned(),
            record: CursorRecord::Delta(Bytes::from_static(b"d")),
        },
    );
    fixture.settle();
    fixture.send(
        owner,
        LogRequest::WriteBucket {
            op_id: 10,
            blocks: vec![Bytes::from_static(b"block")],
        },
    );
    fixture.settle();
    fixture.take_replies();
    assert!(fixture.storage.ledgers.len() >= 5, "ledgers to delete");
    (fixture, owner)
}

/// Only the namespace is left.
fn is_clean(fixture: &Fixture) -> bool {
    fixture.storage.ledgers.is_empty() && fixture.storage.nodes.len() == 1
}

#[test]
fn deletion_removes_all_nodes_and_ledgers() {
    let (mut fixture, owner) = filled(1);
    fixture.send(owner, LogRequest::Delete);
    fixture.settle();
    assert_eq!(
        fixture.take_replies(),
        [(owner, LogReply::Deleted { result: Ok(()) })]
    );
    assert!(is_clean(&fixture), "{:?}", fixture.storage);
}

#[test]
fn deletion_is_atomic_across_crashes() {
    for steps in 0..60 {
        let (mut fixture, owner) = filled(steps);
        let entries = fixture.entries(owner).len();
        fixture.send(owner, LogRequest::Delete);
        for _ in 0..steps {
            fixture.step();
        }
        fixture.crash(owner);
        let next = fixture.open();
        fixture.settle();
        let replies = fixture.take_replies();
        assert!(
            matches!(replies.last(), Some((_, LogReply::Opened { .. }))),
            "{replies:?}"
        );
        let left = fixture.entries(next).len();
        assert!(
            left == entries || (left == 0 && fixture.storage.ledgers.is_empty()),
            "after {steps} replies: {left} entries, {:?}",
            fixture.storage.ledgers.keys()
        );
    }
}

/// A bad sector under a cursor's newest record prevents opening the topic. Deleting it frees its
/// name and space.
#[test]
fn an_unopenable_log_can_be_deleted() {
    let (mut fixture, owner) = filled(1);
    fixture.crash(owner);
    fixture.storage.unreadable = fixture.storage.ledgers.keys().copied().collect();
    let next = fixture.open();
    fixture.settle();
    let replies = fixture.take_replies();
    assert!(
        matches!(&replies[..], [(of, LogReply::OpenFailed { error: LogError::Io(_) })] if *of == next),
        "{replies:?}"
    );
    let last = fixture.delete_unopened();
    fixture.settle();
    let gone = LogReply::Deleted { result: Ok(()) };
    assert_eq!(fixture.take_replies(), [(last, gone)]);
    assert!(is_clean(&fixture), "{:?}", fixture.storage);
}

#[test]
fn a_log_with_a_damaged_list_can_be_deleted() {
    let (mut fixture, owner) = filled(1);
    fixture.crash(owner);
    let path = hulse_model::paths::log(&fixture.topic);
    let list = fixture.storage.nodes.get_mut(&path).expect("a list");
    list.0 = Bytes::from_static(b"\xff\xff");
    let last = fixture.delete_unopened();
    fixture.settle();
    let gone = LogReply::Deleted { result: Ok(()) };
    assert_eq!(fixture.take_replies(), [(last, gone)]);
    assert_eq!(fixture.storage.nodes.len(), 1, "{:?}", fixture.storage);
}

#[test]
fn a_failed_deletion_is_reported_and_can_be_retried() {
    for seed in 0..200 {
        let (mut fixture, mut owner) = filled(seed);
        fixture.storage.faults = Faults {
            timeouts: 150,
            errors: 100,
        };
        fixture.send(owner, LogRequest::Delete);
        fixture.settle();
        for _ in 0..100 {
            fixture.advance_time(60_000);
            fixture.settle();
        }
        let replies = fixture.take_replies();
        let results = replies
            .iter()
            .filter(|(_, reply)| matches!(reply, LogReply::Deleted { .. } | LogReply::Lost { .. }));
        assert_eq!(results.count(), 1, "seed {seed}: {replies:?}");
        let done = replies.contains(&(owner, LogReply::Deleted { result: Ok(()) }));
        fixture.storage.faults = Faults::default();
        if !done {
            owner = fixture.open();
            fixture.settle();
            fixture.send(owner, LogRequest::Delete);
            fixture.settle();
            let replies = fixture.take_replies();
            assert!(
                replies.contains(&(owner, LogReply::Deleted { result: Ok(()) })),
                "seed {seed}: {replies:?}"
            );
        }
        let nodes: Vec<_> = fixture.storage.nodes.keys().collect();
        assert_eq!(nodes.len(), 1, "seed {seed}: {nodes:?}");
    }
}

#[test]
fn a_fenced_owner_deletes_nothing() {
    let (mut fixture, old) = filled(5);
    let new = fixture.open();
    fixture.settle();
    let entries = fixture.entries(new).len();
    fixture.take_replies();
    fixture.send(old, LogRequest::Delete);
    fixture.settle();
    let replies = fixture.take_replies();
    let fenced = replies.iter().any(|(of, reply)| {
        let error = match reply {
            LogReply::Deleted { result: Err(error) } | LogReply::Lost { error } => error,
            _ => return false,
        };
        *of == old && matches!(error, LogError::Fenced(_))
    });
    assert!(fenced, "{replies:?}");
    assert_eq!(fixture.entries(new).len(), entries);
}
