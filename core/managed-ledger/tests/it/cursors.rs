//! Cursor persistence and recovery, on scripted storage.

use crate::support::fixture::Fixture;
use crate::support::{Faults, OwnerId};
use bytes::Bytes;
use hulse_events::log::CursorRecord;
use hulse_events::{LogReply, LogRequest};
use hulse_managed_ledger::Settings;
use std::time::Duration;

fn no_min_rollover_age() -> Settings {
    Settings {
        rollover_age_min: Duration::ZERO,
        ..Settings::default()
    }
}

fn opened(fixture: &mut Fixture) -> OwnerId {
    let owner = fixture.open();
    fixture.settle();
    fixture.take_replies();
    owner
}

fn save(fixture: &mut Fixture, owner: OwnerId, op_id: u64, record: CursorRecord) {
    fixture.send(
        owner,
        LogRequest::SaveCursor {
            op_id,
            name: "a/b".to_owned(),
            record,
        },
    );
}

fn delta(text: &'static str) -> CursorRecord {
    CursorRecord::Delta(Bytes::from_static(text.as_bytes()))
}

fn snapshot(text: &'static str) -> CursorRecord {
    CursorRecord::Snapshot(Bytes::from_static(text.as_bytes()))
}

/// Snapshot and deltas of the one cursor, after a crash.
fn restored(fixture: &mut Fixture, owner: OwnerId) -> (OwnerId, String) {
    fixture.crash(owner);
    fixture.take_replies();
    let owner = fixture.open();
    fixture.settle();
    let replies = fixture.take_replies();
    let [(_, LogReply::Opened(log))] = replies.as_slice() else {
        panic!("{replies:?}")
    };
    let cursors = &log.cursors;
    let [cursor] = cursors.as_slice() else {
        return (owner, "none".to_owned());
    };
    assert_eq!(cursor.name, "a/b");
    let deltas = cursor
        .deltas
        .iter()
        .map(|delta| format!("+{}", String::from_utf8_lossy(delta)));
    (
        owner,
        format!(
            "{}{}",
            String::from_utf8_lossy(&cursor.snapshot),
            deltas.collect::<String>()
        ),
    )
}

fn with_cursor(settings: Settings) -> (Fixture, OwnerId) {
    let mut fixture = Fixture::new(1, settings);
    let owner = opened(&mut fixture);
    let snapshot = Bytes::from_static(b"zero");
    fixture.send(
        owner,
        LogRequest::CreateCursor {
            op_id: 1,
            name: "a/b".to_owned(),
            snapshot,
        },
    );
    fixture.settle();
    (fixture, owner)
}

#[test]
fn a_cursor_is_recovered_from_its_node_and_successive_ledgers() {
    let (mut fixture, owner) = with_cursor(no_min_rollover_age());
    assert!(
        fixture
            .storage
            .nodes
            .contains_key("/managed-ledgers/public/default/persistent/orders/a%2Fb")
    );
    let (owner, found) = restored(&mut fixture, owner);
    assert_eq!(found, "zero");
    for (op_id, record) in [delta("1"), delta("2")].into_iter().enumerate() {
        save(&mut fixture, owner, op_id as u64, record);
    }
    fixture.settle();
    let (owner, found) = restored(&mut fixture, owner);
    assert_eq!(found, "zero+1+2");
    save(&mut fixture, owner, 3, delta("3"));
    save(&mut fixture, owner, 4, snapshot("four"));
    save(&mut fixture, owner, 5, delta("5"));
    fixture.settle();
    let (owner, found) = restored(&mut fixture, owner);
    assert_eq!(found, "four+5");
    assert_eq!(
        fixture.storage.ledgers.len(),
        1,
        "a replaced ledger is deleted"
    );
    fixture.send(
        owner,
        LogRequest::DeleteCursor {
            op_id: 6,
            name: "a/b".to_owned(),
        },
    );
    fixture.settle();
    assert!(fixture.storage.ledgers.is_empty());
    assert_eq!(restored(&mut fixture, owner).1, "none");
}

#[test]
fn an_incomplete_snapshot_is_ignored() {
    let (mut fixture, owner) = with_cursor(Settings {
        cursor_part_bytes_max: 2,
        ..no_min_rollover_age()
    });
    save(&mut fixture, owner, 1, snapshot("abcdef"));
    save(&mut fixture, owner, 2, delta("123"));
    fixture.settle();
    let (owner, found) = restored(&mut fixture, owner);
    assert_eq!(found, "abcdef+123");
    save(&mut fixture, owner, 3, delta("4"));
    fixture.settle();
    save(&mut fixture, owner, 4, snapshot("uvwxyz"));
    for _ in 0..2 {
        assert!(fixture.step());
    }
    let (owner, found) = restored(&mut fixture, owner);
    assert_eq!(found, "abcdef+123+4");
    save(&mut fixture, owner, 5, delta("567"));
    fixture.settle();
    assert_eq!(restored(&mut fixture, owner).1, "abcdef+123+4+567");
}

#[test]
fn a_full_cursor_ledger_rolls_over_at_a_snapshot() {
    let (mut fixture, owner) = with_cursor(Settings {
        cursor_ledger_entries_max: 3,
        ..no_min_rollover_age()
    });
    for op_id in 0..4 {
        save(&mut fixture, owner, op_id, delta("d"));
    }
    fixture.settle();
    let before: Vec<i64> = fixture.storage.ledgers.keys().copied().collect();
    save(&mut fixture, owner, 4, snapshot("s"));
    save(&mut fixture, owner, 5, delta("e"));
    fixture.settle();
    let after: Vec<i64> = fixture.storage.ledgers.keys().copied().collect();
    assert_ne!(before, after);
    assert_eq!(restored(&mut fixture, owner).1, "s+e");
}

#[test]
fn a_failed_record_requires_a_snapshot() {
    let (mut fixture, owner) = with_cursor(no_min_rollover_age());
    save(&mut fixture, owner, 1, delta("1"));
    fixture.settle();
    fixture.take_replies();
    fixture.storage.faults = Faults {
        errors: 1000,
        timeouts: 0,
    };
    save(&mut fixture, owner, 2, delta("2"));
    save(&mut fixture, owner, 3, delta("3"));
    assert!(fixture.step());
    fixture.storage.faults = Faults::default();
    save(&mut fixture, owner, 4, delta("4"));
    save(&mut fixture, owner, 5, snapshot("five"));
    save(&mut fixture, owner, 6, delta("6"));
    fixture.settle();
    let results: Vec<(u64, bool)> = fixture
        .take_replies()
        .into_iter()
        .filter_map(|(_, reply)| match reply {
            LogReply::CursorSaved { op_id, result, .. } => Some((op_id, result.is_ok())),
            _ => None,
        })
        .collect();
    assert_eq!(
        results,
        [(2, false), (3, false), (4, false), (5, true), (6, true)]
    );
    assert_eq!(restored(&mut fixture, owner).1, "five+6");
}

#[test]
fn a_second_owner_fences_the_cursor_ledger() {
    for saves_before in [0, 1] {
        let (mut fixture, first) = with_cursor(no_min_rollover_age());
        for op_id in 0..saves_before {
            save(&mut fixture, first, op_id, delta("1"));
        }
        fixture.settle();
        opened(&mut fixture);
        save(&mut fixture, first, 9, delta("2"));
        fixture.settle();
        let replies = fixture.take_replies();
        let ended = matches!(
            replies.as_slice(),
            [
                (
                    _,
                    LogReply::CursorSaved {
                        op_id: 9,
                        result: Err(hulse_events::LogError::Fenced(_)),
                        ..
                    }
                ),
                (_, LogReply::Lost { .. }),
            ]
        );
        assert_eq!(
            ended,
            saves_before > 0,
            "a cursor ledger is fenced, a node is not: {replies:?}"
        );
    }
}

#[test]
fn a_cursor_node_conflict_fences_the_log() {
    let (mut fixture, first) = with_cursor(no_min_rollover_age());
    let second = opened(&mut fixture);
    save(&mut fixture, second, 1, delta("1"));
    fixture.settle();
    fixture.take_replies();
    save(&mut fixture, first, 2, delta("2"));
    fixture.settle();
    let replies = fixture.take_replies();
    assert!(
        matches!(replies.last(), Some((owner, LogReply::Lost { .. })) if *owner == first),
        "{replies:?}"
    );
    assert_eq!(restored(&mut fixture, second).1, "zero+1");
}

/// Crashes and reopens the log. Returns the cursor's snapshot and why its ledger was lost.
fn restored_from_fallback(
    fixture: &mut Fixture,
    owner: OwnerId,
) -> (OwnerId, String, Option<String>) {
    fixture.crash(owner);
    fixture.take_replies();
    let owner = fixture.open();
    fixture.settle();
    let replies = fixture.take_replies();
    let [(_, LogReply::Opened(log))] = replies.as_slice() else {
        panic!("{replies:?}")
    };
    let cursors = &log.cursors;
    let [cursor] = cursors.as_slice() else {
        panic!("{cursors:?}")
    };
    assert!(cursor.deltas.is_empty());
    let snapshot = String::from_utf8_lossy(&cursor.snapshot).into_owned();
    (owner, snapshot, cursor.lost.clone())
}

#[test]
fn an_unreadable_cursor_ledger_falls_back_to_the_node() {
    for gone in [true, false] {
        for (small, fallback) in [(1024, "one"), (2, "")] {
            let (mut fixture, owner) = with_cursor(Settings {
                node_snapshot_bytes_max: small,
                ..no_min_rollover_age()
            });
            save(&mut fixture, owner, 1, snapshot("one"));
            save(&mut fixture, owner, 2, delta("2"));
            fixture.settle();
            let ids: Vec<i64> = fixture.storage.ledgers.keys().copied().collect();
            let [ledger] = ids[..] else { panic!("{ids:?}") };
            match gone {
                true => drop(fixture.storage.ledgers.remove(&ledger)),
                false => fixture.storage.damaged.push(ledger),
            }
            let (owner, found, lost) = restored_from_fallback(&mut fixture, owner);
            assert_eq!(found, fallback);
            let lost = lost.expect("something is lost");
            assert!(lost.contains(&format!("ledger {ledger}")), "{lost}");
            // A delta on a lost state is rejected; a snapshot starts a new ledger.
            save(&mut fixture, owner, 3, delta("3"));
            save(&mut fixture, owner, 4, snapshot("four"));
            save(&mut fixture, owner, 5, delta("5"));
            fixture.settle();
            let saved: Vec<(u64, bool)> = fixture
                .take_replies()
                .into_iter()
                .filter_map(|(_, reply)| match reply {
                    LogReply::CursorSaved { op_id, result, .. } => Some((op_id, result.is_ok())),
                    _ => None,
                })
                .collect();
            assert_eq!(saved, [(3, false), (4, true), (5, true)]);
            assert!(!fixture.storage.ledgers.contains_key(&ledger));
            assert_eq!(restored(&mut fixture, owner).1, "four+5");
        }
    }
}

#[test]
fn the_fallback_is_never_ahead_of_a_rewound_cursor() {
    for kept in [1024, 2] {
        let (mut fixture, owner) = with_cursor(Settings {
            node_snapshot_bytes_max: kept,
            ..no_min_rollover_age()
        });
        save(&mut fixture, owner, 1, snapshot("ahead"));
        save(&mut fixture, owner, 2, CursorRecord::Reset("back".into()));
        save(&mut fixture, owner, 3, delta("+"));
        fixture.settle();
        let ids: Vec<i64> = fixture.storage.ledgers.keys().copied().collect();
        let [ledger] = ids[..] else { panic!("{ids:?}") };
        fixture.storage.damaged.push(ledger);
        let (_, found, lost) = restored_from_fallback(&mut fixture, owner);
        let fallback = if kept == 2 { "" } else { "back" };
        assert_eq!((found.as_str(), lost.is_some()), (fallback, true));
    }
}

#[test]
fn a_snapshot_restores_a_cursor_after_a_failed_delete() {
    for removals in [[false, false, false], [false, false, true]] {
        let (mut fixture, owner) = with_cursor(no_min_rollover_age());
        save(&mut fixture, owner, 1, delta("1"));
        fixture.settle();
        fixture.take_replies();
        fixture.storage.write_timeouts = removals.into();
        let name = "a/b".to_owned();
        fixture.send(owner, LogRequest::DeleteCursor { op_id: 2, name });
        fixture.settle();
        save(&mut fixture, owner, 3, delta("3"));
        save(&mut fixture, owner, 4, snapshot("four"));
        save(&mut fixture, owner, 5, delta("5"));
        fixture.settle();
        let results: Vec<(u64, bool)> = fixture
            .take_replies()
            .into_iter()
            .map(|(_, reply)| match reply {
                LogReply::CursorSaved { op_id, result, .. }
                | LogReply::CursorDeleted { op_id, result, .. } => (op_id, result.is_ok()),
                other => panic!("{other:?}"),
            })
            .collect();
        assert_eq!(results, [(2, false), (3, false), (4, true), (5, true)]);
        assert_eq!(fixture.storage.ledgers.len(), 1, "the old one is gone");
        assert_eq!(restored(&mut fixture, owner).1, "four+5");
    }
}

/// Most calls time out for a while, but some of them are applied. There is no other writer.
#[test]
fn own_timed_out_writes_are_not_conflicts() {
    for seed in 0..300 {
        let mut fixture = Fixture::new(seed, no_min_rollover_age());
        let owner = opened(&mut fixture);
        let create = LogRequest::CreateCursor {
            op_id: 1,
            name: "a/b".to_owned(),
            snapshot: Bytes::from_static(b"0"),
        };
        fixture.send(owner, create);
        fixture.settle();
        fixture.storage.faults.timeouts = 700;
        for op_id in 2..40 {
            save(
                &mut fixture,
                owner,
                op_id,
                CursorRecord::Reset(Bytes::from_static(b"s")),
            );
            fixture.settle();
            fixture.advance_time(60_000);
        }
        fixture.storage.faults = Faults::default();
        save(&mut fixture, owner, 40, snapshot("last"));
        fixture.settle();
        let replies = fixture.take_replies();
        let lost = replies
            .iter()
            .find(|(_, reply)| matches!(reply, LogReply::Lost { .. }));
        assert_eq!(lost, None, "seed {seed}");
    }
}

/// The retry succeeds whatever the failed attempts left in the node.
#[test]
fn a_failed_cursor_creation_can_be_retried() {
    for seed in 0..300 {
        let mut fixture = Fixture::new(seed, no_min_rollover_age());
        let owner = opened(&mut fixture);
        fixture.storage.faults.timeouts = 700;
        let make = |fixture: &mut Fixture, op_id: u64, text: &'static str| {
            let create = LogRequest::CreateCursor {
                op_id,
                name: "a/b".to_owned(),
                snapshot: Bytes::from_static(text.as_bytes()),
            };
            fixture.send(owner, create);
            fixture.settle();
            let is_made = |(_, reply): &(OwnerId, LogReply)| {
                matches!(reply, LogReply::CursorSaved { result: Ok(()), .. })
            };
            fixture.take_replies().iter().any(is_made)
        };
        if ["0", "1", "2"]
            .into_iter()
            .zip(1..)
            .any(|(text, op_id)| make(&mut fixture, op_id, text))
        {
            continue;
        }
        fixture.storage.faults = Faults::default();
        assert!(make(&mut fixture, 9, "last"), "seed {seed}");
        assert_eq!(restored(&mut fixture, owner).1, "last");
    }
}

fn open_ledgers(fixture: &Fixture) -> usize {
    let ledgers = fixture.storage.ledgers.values();
    ledgers.filter(|it| !it.sealed).count()
}

fn with_inactive_timeout() -> (Fixture, OwnerId) {
    with_cursor(Settings {
        inactive_timeout: Some(Duration::from_secs(1)),
        node_snapshot_bytes_max: 8,
        ..Settings::default()
    })
}

/// Lets time pass, and runs the timer only if the log has asked for that.
fn idle(fixture: &mut Fixture, owner: OwnerId, millis: u64) {
    fixture.settle();
    fixture.now_ms += millis;
    let deadline = fixture.owners[&owner].next_deadline();
    if deadline.is_some_and(|at| at <= fixture.now().instant) {
        fixture.advance_time(0);
    }
    fixture.settle();
}

#[test]
fn an_inactive_log_seals_its_ledgers_and_goes_on_in_new_ones() {
    let (mut fixture, owner) = with_inactive_timeout();
    for (op_id, text) in [(2, "a"), (3, "b")] {
        let append = LogRequest::Append {
            op_id,
            messages: 1,
            deliver_at_ms: None,
            body: text.into(),
        };
        fixture.send(owner, append);
        idle(&mut fixture, owner, 600);
        save(&mut fixture, owner, op_id, delta(text));
        idle(&mut fixture, owner, 999);
        assert_eq!(open_ledgers(&fixture), 2);
        idle(&mut fixture, owner, 1);
        assert_eq!(open_ledgers(&fixture), 0);
        assert_eq!(fixture.owners[&owner].next_deadline(), None);
    }
    let listed = fixture.stored_list().unwrap().ledgers;
    assert_eq!(Vec::from_iter(listed.iter().map(|it| it.entries)), [1, 1]);
    assert_eq!(restored(&mut fixture, owner).1, "zero+a+b");
}

#[test]
fn a_cursor_ledger_is_not_sealed_under_a_slow_record_or_with_a_large_state() {
    let (mut fixture, owner) = with_inactive_timeout();
    save(&mut fixture, owner, 2, delta("a"));
    fixture.settle();
    fixture.take_replies();
    save(&mut fixture, owner, 3, delta("b"));
    fixture.advance_time(1000);
    fixture.settle();
    assert_eq!(
        (fixture.take_replies().len(), open_ledgers(&fixture)),
        (1, 1)
    );
    save(&mut fixture, owner, 4, snapshot("a large one"));
    idle(&mut fixture, owner, 1000);
    assert_eq!(open_ledgers(&fixture), 1);
    save(&mut fixture, owner, 5, delta("c"));
    fixture.settle();
    assert_eq!(restored(&mut fixture, owner).1, "a large one+c");
}

#[test]
fn an_inactive_log_of_a_cluster_stays_open_until_a_new_ledger_is_possible() {
    let (mut fixture, owner) = with_cursor(Settings {
        inactive_timeout: Some(Duration::from_secs(1)),
        is_clustered: true,
        ..Settings::default()
    });
    save(&mut fixture, owner, 2, delta("a"));
    fixture.settle();
    for (is_uncreatable, open) in [(true, 1), (false, 0)] {
        fixture.storage.uncreatable = is_uncreatable;
        idle(&mut fixture, owner, 1000);
        let closed = fixture.owners[&owner].details().closed_cursor_ledgers.len();
        assert_eq!((open_ledgers(&fixture), closed), (open, 1 - open));
    }
    assert_eq!(fixture.storage.ledgers.len(), 1, "only the cursor's");
    assert_eq!(restored(&mut fixture, owner).1, "zero+a");
}
