//! The rules of a managed ledger, one per test, on scripted storage.

use crate::support::fixture::Fixture;
use crate::support::{Faults, OwnerId};
use bytes::Bytes;
use hulse_events::{LogError, LogReply, LogRequest};
use hulse_managed_ledger::Settings;
use hulse_model::Position;
use std::time::Duration;

fn no_min_rollover_age() -> Settings {
    Settings {
        rollover_age_min: Duration::ZERO,
        ..Settings::default()
    }
}

/// A fixture whose ledgers roll over after `entries` entries.
fn with_ledgers_of(entries: i64) -> Fixture {
    let settings = Settings {
        ledger_entries_max: entries,
        ..no_min_rollover_age()
    };
    Fixture::new(1, settings)
}

fn opened(fixture: &mut Fixture) -> OwnerId {
    let owner = fixture.open();
    fixture.settle();
    let replies = fixture.take_replies();
    assert!(
        matches!(replies.as_slice(), [(_, LogReply::Opened { .. })]),
        "{replies:?}"
    );
    owner
}

fn append(fixture: &mut Fixture, owner: OwnerId, numbers: std::ops::Range<u64>) {
    for op_id in numbers {
        fixture.send(
            owner,
            LogRequest::Append {
                op_id,
                messages: 3,
                deliver_at_ms: (op_id < 2).then_some(70 - op_id),
                body: Bytes::from(format!("m{op_id}")),
            },
        );
    }
}

fn stored(fixture: &mut Fixture) -> Vec<(u64, Position)> {
    let replies = fixture.take_replies();
    let stored = replies.iter().filter_map(|(_, reply)| match reply {
        LogReply::Stored { op_id, position } => Some((*op_id, *position)),
        _ => None,
    });
    stored.collect()
}

#[test]
fn no_ledger_is_created_before_the_first_append() {
    let mut fixture = Fixture::new(1, no_min_rollover_age());
    let owner = opened(&mut fixture);
    assert!(fixture.storage.ledgers.is_empty());
    fixture.send(
        owner,
        LogRequest::CreateCursor {
            op_id: 1,
            name: "a".to_owned(),
            snapshot: Bytes::from_static(b"s"),
        },
    );
    fixture.settle();
    assert!(
        fixture.storage.ledgers.is_empty(),
        "a new cursor is one node"
    );
    assert_eq!(fixture.storage.nodes.len(), 3);
}

#[test]
fn creation_requires_the_namespace() {
    let mut fixture = Fixture::new(1, no_min_rollover_age());
    fixture.storage.nodes.clear();
    fixture.open();
    fixture.settle();
    let namespace = LogReply::OpenFailed {
        error: LogError::NoSuchNamespace("public/default".to_owned()),
    };
    assert_eq!(fixture.take_replies(), [(1, namespace)]);
    assert!(fixture.storage.nodes.is_empty());
}

#[test]
fn creation_fails_on_concurrent_namespace_deletion_or_partitioning() {
    let record = "/admin/partitioned-topics/public/default/persistent/orders";
    let partitioned = (record.to_owned(), Some(Bytes::from_static(b"{}")));
    let ended = ("/admin/policies/public/default".to_owned(), None);
    let topic = "persistent://public/default/orders".to_owned();
    for (concurrent_write, error) in [
        (partitioned, LogError::IsPartitioned(topic)),
        (
            ended,
            LogError::NoSuchNamespace("public/default".to_owned()),
        ),
    ] {
        let mut fixture = Fixture::new(1, no_min_rollover_age());
        fixture.storage.concurrent_write = Some(concurrent_write);
        fixture.open();
        fixture.settle();
        let failed = LogReply::OpenFailed { error };
        assert_eq!(fixture.take_replies(), [(1, failed)]);
        assert_eq!(fixture.stored_list(), None);
    }
}

#[test]
fn a_full_ledger_rolls_over() {
    let mut fixture = with_ledgers_of(3);
    let owner = opened(&mut fixture);
    append(&mut fixture, owner, 0..7);
    fixture.settle();
    let at = |ledger, entry| Position::new(ledger, entry);
    let expected = [
        at(1, 0),
        at(1, 1),
        at(1, 2),
        at(2, 0),
        at(2, 1),
        at(2, 2),
        at(3, 0),
    ];
    assert_eq!(
        stored(&mut fixture),
        (0..7).zip(expected).collect::<Vec<_>>()
    );
    let list = fixture.stored_list().expect("a list");
    let entries: Vec<(i64, i64)> = list.ledgers.iter().map(|l| (l.ledger, l.entries)).collect();
    assert_eq!(entries, [(1, 3), (2, 3), (3, 0)]);
}

#[test]
fn a_ledger_younger_than_the_minimum_is_never_full() {
    let settings = Settings {
        ledger_entries_max: 3,
        ..Settings::default()
    };
    let mut fixture = Fixture::new(1, settings);
    let owner = opened(&mut fixture);
    append(&mut fixture, owner, 0..7);
    fixture.settle();
    fixture.now_ms += 10 * 60 * 1000;
    append(&mut fixture, owner, 7..9);
    fixture.settle();
    let ledgers: Vec<i64> = stored(&mut fixture)
        .iter()
        .map(|(_, position)| position.ledger)
        .collect();
    assert_eq!(ledgers, [1, 1, 1, 1, 1, 1, 1, 1, 2]);
}

#[test]
fn an_old_ledger_is_sealed_without_an_append() {
    let mut fixture = Fixture::new(1, Settings::default());
    let owner = opened(&mut fixture);
    append(&mut fixture, owner, 0..1);
    fixture.settle();
    let wake = fixture.owners[&owner]
        .next_deadline()
        .expect("a rollover deadline");
    let minutes = wake.since(fixture.now().instant).as_secs_f64() / 60.0;
    assert!((240.0..=252.0).contains(&minutes), "{minutes}");
    fixture.advance_time(253 * 60 * 1000);
    fixture.settle();
    assert_eq!(fixture.owners[&owner].next_deadline(), None);
    assert!(fixture.owners[&owner].open_ledger().is_none());
    assert_eq!(fixture.stored_list().expect("a list").ledgers[0].entries, 1);
}

#[test]
fn consumed_ledgers_are_unlisted_then_deleted() {
    let mut fixture = with_ledgers_of(2);
    let owner = opened(&mut fixture);
    append(&mut fixture, owner, 0..5);
    fixture.settle();
    fixture.take_replies();
    fixture.send(
        owner,
        LogRequest::Trim {
            up_to: Position::new(2, 0),
            no_subscription: false,
        },
    );
    fixture.settle();
    assert_eq!(
        fixture.take_replies(),
        [(
            owner,
            LogReply::Trimmed {
                first: Position::new(2, 0)
            }
        )]
    );
    assert_eq!(fixture.storage.deleted, [1]);
    fixture.send(
        owner,
        LogRequest::Trim {
            up_to: Position::new(3, 0),
            no_subscription: false,
        },
    );
    fixture.settle();
    assert_eq!(fixture.storage.deleted, [1, 2], "the open ledger stays");
}

#[test]
fn trim_now_can_delete_the_consumed_current_ledger() {
    let mut fixture = Fixture::new(1, no_min_rollover_age());
    let owner = opened(&mut fixture);
    append(&mut fixture, owner, 0..3);
    fixture.settle();
    let trim = |entry| LogRequest::TrimNow {
        op_id: 7,
        up_to: Position::new(1, entry),
        ignore_retention: false,
        include_open_ledger: true,
    };
    fixture.send(owner, trim(1));
    fixture.settle();
    assert!(fixture.storage.deleted.is_empty(), "one entry is needed");
    fixture.send(owner, trim(2));
    fixture.settle();
    assert_eq!(fixture.storage.deleted, [1]);
    append(&mut fixture, owner, 3..4);
    fixture.settle();
    assert!(fixture.owners[&owner].open_ledger().is_some());
}

#[test]
fn trim_now_respects_newer_subscriptions() {
    let mut fixture = with_ledgers_of(2);
    let owner = opened(&mut fixture);
    append(&mut fixture, owner, 0..5);
    fixture.settle();
    fixture.send(
        owner,
        LogRequest::Trim {
            up_to: Position::new(1, 1),
            no_subscription: false,
        },
    );
    fixture.send(
        owner,
        LogRequest::TrimNow {
            op_id: 7,
            up_to: Position::LATEST,
            ignore_retention: false,
            include_open_ledger: false,
        },
    );
    fixture.settle();
    assert_eq!(fixture.storage.deleted, [1]);
}

#[test]
fn trimming_is_delayed_without_a_subscription() {
    for no_subscription in [true, false] {
        let mut fixture = with_ledgers_of(2);
        let owner = opened(&mut fixture);
        append(&mut fixture, owner, 0..5);
        fixture.settle();
        let up_to = Position::new(2, 1);
        let trim = LogRequest::Trim {
            up_to,
            no_subscription,
        };
        fixture.send(owner, trim);
        fixture.settle();
        assert_eq!(fixture.storage.deleted.is_empty(), no_subscription);
        fixture.advance_time(5 * 3_600_000);
        fixture.settle();
        // The deletes run concurrently, in any order.
        fixture.storage.deleted.sort_unstable();
        assert_eq!(fixture.storage.deleted, [1, 2]);
    }
}

#[test]
fn retention_keeps_consumed_ledgers_for_their_time() {
    let retention_age = Some(Duration::from_secs(60));
    let mut fixture = Fixture::new(
        1,
        Settings {
            ledger_entries_max: 2,
            retention_age,
            retention_bytes: None,
            ..no_min_rollover_age()
        },
    );
    let owner = opened(&mut fixture);
    append(&mut fixture, owner, 0..3);
    fixture.settle();
    fixture.send(
        owner,
        LogRequest::Trim {
            up_to: Position::new(2, 0),
            no_subscription: false,
        },
    );
    fixture.settle();
    assert!(fixture.storage.deleted.is_empty());
    assert!(fixture.owners[&owner].next_deadline().is_some());
    fixture.advance_time(61_000);
    fixture.settle();
    assert_eq!(fixture.storage.deleted, [1]);
}

#[test]
fn a_failed_append_fails_later_ones_and_rolls_over() {
    let mut fixture = Fixture::new(1, no_min_rollover_age());
    let owner = opened(&mut fixture);
    append(&mut fixture, owner, 0..2);
    fixture.settle();
    fixture.take_replies();
    fixture.storage.faults = Faults {
        errors: 1000,
        timeouts: 0,
    };
    append(&mut fixture, owner, 2..5);
    assert!(fixture.step());
    fixture.storage.faults = Faults::default();
    append(&mut fixture, owner, 5..6);
    fixture.settle();
    let replies: Vec<LogReply> = fixture
        .take_replies()
        .into_iter()
        .map(|(_, reply)| reply)
        .collect();
    let failed = |op_id| LogReply::NotStored {
        op_id,
        error: LogError::Io("ledger storage failed: broken".to_owned()),
    };
    let position = Position::new(2, 0);
    assert_eq!(
        replies,
        [
            failed(2),
            failed(3),
            failed(4),
            LogReply::Stored { op_id: 5, position }
        ]
    );
    assert_eq!(fixture.entries(owner).len(), 3);
}

#[test]
fn a_second_owner_fences_the_first() {
    for written in [0, 2] {
        let mut fixture = Fixture::new(1, no_min_rollover_age());
        let first = opened(&mut fixture);
        append(&mut fixture, first, 0..written);
        fixture.settle();
        let second = open_second_owner(&mut fixture);
        append(&mut fixture, first, 10..11);
        fixture.settle();
        let error = LogError::Fenced(fixture.topic.to_string());
        let expected = [
            LogReply::NotStored {
                op_id: 10,
                error: error.clone(),
            },
            LogReply::Lost { error },
        ];
        let of_first = fixture
            .take_replies()
            .into_iter()
            .filter(|(caller, _)| *caller == first)
            .map(|(_, reply)| reply);
        assert_eq!(of_first.collect::<Vec<_>>(), expected);
        append(&mut fixture, second, 20..21);
        fixture.settle();
        assert_eq!(stored(&mut fixture).len(), 1);
        assert_eq!(fixture.entries(second).len(), written as usize + 1);
    }
}

fn open_second_owner(fixture: &mut Fixture) -> OwnerId {
    fixture.take_replies();
    opened(fixture)
}

#[test]
fn a_fenced_append_ends_the_log_at_once() {
    let mut fixture = Fixture::new(1, no_min_rollover_age());
    let first = opened(&mut fixture);
    append(&mut fixture, first, 0..1);
    fixture.settle();
    open_second_owner(&mut fixture);
    append(&mut fixture, first, 1..2);
    assert!(fixture.step());
    let replies = fixture.take_replies();
    let ended = matches!(
        replies.as_slice(),
        [(_, LogReply::NotStored { .. }), (_, LogReply::Lost { .. })]
    );
    assert!(ended && !fixture.step(), "{replies:?}");
}

#[test]
fn a_timed_out_write_is_read_back() {
    for happened in [true, false] {
        let mut fixture = Fixture::new(1, no_min_rollover_age());
        let owner = opened(&mut fixture);
        fixture.storage.next_put_timeout = Some(happened);
        append(&mut fixture, owner, 0..2);
        fixture.settle();
        assert_eq!(stored(&mut fixture).len(), 2, "happened: {happened}");
        assert_eq!(fixture.storage.next_put_timeout, None);
    }
}

#[test]
fn a_conflict_after_a_timeout_fences_the_log() {
    let mut fixture = Fixture::new(1, no_min_rollover_age());
    let owner = opened(&mut fixture);
    fixture.storage.next_put_timeout = Some(false);
    append(&mut fixture, owner, 0..1);
    while fixture.storage.next_put_timeout.is_some() {
        assert!(fixture.step());
    }
    let node = fixture
        .storage
        .nodes
        .get_mut("/managed-ledgers/public/default/persistent/orders");
    node.expect("the list is there").1 += 1;
    fixture.settle();
    let replies = fixture.take_replies();
    let ended = matches!(
        replies.as_slice(),
        [(_, LogReply::NotStored { .. }), (_, LogReply::Lost { .. })]
    );
    assert!(ended, "{replies:?}");
}

#[test]
fn a_non_increasing_ledger_id_is_not_used() {
    let mut fixture = with_ledgers_of(1);
    fixture.storage.next_ledger = 10;
    let owner = opened(&mut fixture);
    append(&mut fixture, owner, 0..1);
    fixture.settle();
    fixture.storage.next_ledger = 9;
    append(&mut fixture, owner, 1..2);
    fixture.settle();
    let ledgers: Vec<i64> = stored(&mut fixture)
        .iter()
        .map(|(_, position)| position.ledger)
        .collect();
    assert_eq!(ledgers, [11, 12], "10 and 11 are not above 11");
}

#[test]
fn a_log_that_stalled_can_be_closed() {
    let mut fixture = Fixture::new(1, no_min_rollover_age());
    let owner = opened(&mut fixture);
    append(&mut fixture, owner, 0..1);
    assert!(fixture.step(), "the ledger is created");
    fixture.storage.faults = Faults {
        errors: 1000,
        timeouts: 0,
    };
    fixture.settle();
    fixture.storage.faults = Faults::default();
    fixture.send(owner, LogRequest::Close);
    fixture.settle();
    let replies = fixture.take_replies();
    assert!(
        matches!(
            replies.as_slice(),
            [
                (_, LogReply::NotStored { .. }),
                (_, LogReply::Closed { due: None })
            ]
        ),
        "{replies:?}"
    );
    assert!(
        fixture.storage.ledgers.is_empty(),
        "an empty ledger is not kept"
    );
}

#[test]
fn a_clean_close_needs_no_recovery() {
    let mut fixture = Fixture::new(1, no_min_rollover_age());
    let owner = opened(&mut fixture);
    append(&mut fixture, owner, 0..3);
    fixture.send(owner, LogRequest::Close);
    append(&mut fixture, owner, 3..4);
    fixture.settle();
    let replies: Vec<LogReply> = fixture
        .take_replies()
        .into_iter()
        .map(|(_, reply)| reply)
        .collect();
    assert!(
        matches!(
            replies.as_slice(),
            [
                LogReply::Stored { .. },
                LogReply::Stored { .. },
                LogReply::Stored { .. },
                LogReply::NotStored { op_id: 3, .. },
                LogReply::Closed { due: None },
            ]
        ),
        "{replies:?}"
    );
    assert_eq!(fixture.stored_list().expect("a list").ledgers[0].entries, 3);
    fixture.open();
    fixture.settle();
    let opened = fixture.take_replies();
    assert!(
        matches!(
            &opened[0].1,
            LogReply::Opened(log)
                if log.entry_ranges == [(1, 2)]
                    && matches!(log.messages[..], [hulse_events::log::LedgerMessages { ledger: 1, messages: 9, auxiliary_entries: 0 }])
                    && log.delayed == [(1, 70)]
        ),
        "{opened:?}"
    );
}

#[test]
fn malformed_metadata_errors_name_the_node() {
    let path = "/managed-ledgers/public/default/persistent/orders";
    let long = |start: &[u8]| [start, &[0xff; 40]].concat();
    let list_values = [
        vec![0xff],
        vec![0x0a, 0x00],
        vec![0x47, 0x78],
        vec![0x47, 0x78, 0xff, 0xff, 0xff, 0xff],
        vec![0x47, 0x78, 0, 0, 0, 4, 8, 3, 16, 1, 0],
        long(&[0x0a]),
        vec![0x0a, 2, 8, 5, 0x0a, 2, 8, 5],
        vec![
            0x0a, 11, 8, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1,
        ],
    ];
    for value in list_values {
        expect_damaged(path, path, value);
    }
    for value in [
        vec![],
        vec![0xff],
        vec![8, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1],
    ] {
        expect_damaged(&format!("{path}/c"), &format!("{path}/c"), value);
    }
}

fn expect_damaged(path: &str, named: &str, value: Vec<u8>) {
    let mut fixture = Fixture::new(1, no_min_rollover_age());
    let owner = opened(&mut fixture);
    fixture.crash(owner);
    fixture
        .storage
        .nodes
        .insert(path.to_owned(), (value.clone().into(), 7));
    fixture.open();
    fixture.settle();
    let replies = fixture.take_replies();
    let [
        (
            _,
            LogReply::OpenFailed {
                error: LogError::Damaged(text),
            },
        ),
    ] = replies.as_slice()
    else {
        panic!("{value:?}: {replies:?}");
    };
    assert!(text.contains(named), "{text}");
}

#[test]
fn a_recovered_ledger_is_stamped_with_the_recovery_time() {
    // Otherwise time-based retention would delete the ledger immediately.
    let mut fixture = Fixture::new(1, no_min_rollover_age());
    let first = opened(&mut fixture);
    append(&mut fixture, first, 0..3);
    fixture.settle();
    fixture.take_replies();
    fixture.crash(first);
    fixture.advance_time(60_000);
    let second = opened(&mut fixture);
    append(&mut fixture, second, 3..4);
    fixture.settle();
    let list = fixture.stored_list().expect("a list");
    let closed: Vec<u64> = list.ledgers.iter().map(|l| l.closed_at_ms as u64).collect();
    assert_eq!(closed, [fixture.now().wall.0, 0]);
}

#[test]
fn a_restored_log_has_a_new_opening_although_the_clock_is_behind() {
    let openings_at = |now_ms| {
        let mut fixture = Fixture::new(1, Settings::default());
        fixture.now_ms = 5000;
        let owner = opened(&mut fixture);
        append(&mut fixture, owner, 0..1);
        fixture.settle();
        fixture.crash(owner);
        fixture.now_ms = now_ms;
        fixture.open();
        fixture.settle();
        match fixture.take_replies().pop() {
            Some((_, LogReply::Opened(log))) => log.history.openings,
            other => panic!("{other:?}"),
        }
    };
    let (lost, restored) = (openings_at(2000), openings_at(1000));
    assert_eq!(lost[0], restored[0]);
    assert_ne!(lost[1], restored[1]);
}
