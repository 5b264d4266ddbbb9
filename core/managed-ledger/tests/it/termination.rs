//! Termination and `TrimNow`.

use crate::support::fixture::Fixture;
use crate::support::{Faults, OwnerId};
use bytes::Bytes;
use hulse_events::{LogError, LogReply, LogRequest};
use hulse_managed_ledger::Settings;
use hulse_model::Position;
use std::time::Duration;

fn opened(settings: Settings) -> (Fixture, OwnerId) {
    let mut fixture = Fixture::new(1, settings);
    let owner = fixture.open();
    fixture.settle();
    fixture.take_replies();
    (fixture, owner)
}

fn append(fixture: &mut Fixture, owner: OwnerId, op_id: u64) {
    let body = Bytes::from(format!("m{op_id}"));
    fixture.send(
        owner,
        LogRequest::Append {
            op_id,
            messages: 1,
            deliver_at_ms: None,
            body,
        },
    );
}

fn take_replies(fixture: &mut Fixture) -> Vec<LogReply> {
    let replies = fixture.take_replies().into_iter();
    replies.map(|(_, reply)| reply).collect()
}

fn terminated(fixture: &mut Fixture, owner: OwnerId) -> Option<Position> {
    fixture.crash(owner);
    fixture.open();
    fixture.settle();
    match take_replies(fixture).as_slice() {
        [LogReply::Opened(log)] => log.terminated,
        other => panic!("{other:?}"),
    }
}

#[test]
fn termination_stores_earlier_appends_and_rejects_later_ones() {
    for in_flight in [false, true] {
        let (mut fixture, owner) = opened(Settings::default());
        append(&mut fixture, owner, 1);
        if !in_flight {
            fixture.settle();
        }
        append(&mut fixture, owner, 2);
        fixture.send(owner, LogRequest::Terminate);
        append(&mut fixture, owner, 3);
        fixture.settle();
        append(&mut fixture, owner, 4);
        let last = Position::new(1, 1);
        let late = |op_id| LogReply::NotStored {
            op_id,
            error: LogError::Terminated(fixture.topic.to_string()),
        };
        let position = Position::new(1, 0);
        let expected = [
            LogReply::Stored { op_id: 1, position },
            LogReply::Stored {
                op_id: 2,
                position: last,
            },
            late(3),
            LogReply::Terminated { result: Ok(last) },
            late(4),
        ];
        assert_eq!(take_replies(&mut fixture), expected);
        let list = fixture.stored_list().expect("a list");
        assert_eq!(list.terminated, Some(last));
        assert_eq!(terminated(&mut fixture, owner), Some(last));
    }
}

#[test]
fn an_empty_log_terminates_at_earliest() {
    let (mut fixture, owner) = opened(Settings::default());
    for _ in 0..2 {
        fixture.send(owner, LogRequest::Terminate);
        fixture.settle();
        let last = Position::EARLIEST;
        let ended = LogReply::Terminated { result: Ok(last) };
        assert_eq!(take_replies(&mut fixture), [ended]);
    }
    assert_eq!(terminated(&mut fixture, owner), Some(Position::EARLIEST));
}

#[test]
fn a_failed_termination_is_reported_and_can_be_retried() {
    let (mut fixture, owner) = opened(Settings::default());
    append(&mut fixture, owner, 1);
    fixture.settle();
    fixture.take_replies();
    fixture.storage.faults = Faults {
        errors: 1000,
        timeouts: 0,
    };
    fixture.send(owner, LogRequest::Terminate);
    append(&mut fixture, owner, 2);
    fixture.settle();
    let replies = take_replies(&mut fixture);
    let [
        LogReply::Terminated { result: Err(_) },
        LogReply::NotStored { op_id: 2, .. },
    ] = replies.as_slice()
    else {
        panic!("{replies:?}")
    };
    fixture.storage.faults = Faults::default();
    fixture.send(owner, LogRequest::Terminate);
    fixture.settle();
    let last = Position::new(1, 0);
    assert_eq!(
        take_replies(&mut fixture),
        [LogReply::Terminated { result: Ok(last) }]
    );
}

/// Producers see the termination, so consumers must be notified too.
#[test]
fn a_termination_stored_after_an_error_is_reported() {
    let (mut fixture, owner) = opened(Settings::default());
    append(&mut fixture, owner, 1);
    fixture.settle();
    fixture.take_replies();
    fixture.storage.faults = Faults {
        errors: 1000,
        timeouts: 0,
    };
    fixture.send(owner, LogRequest::Terminate);
    fixture.settle();
    assert!(matches!(
        take_replies(&mut fixture)[..],
        [LogReply::Terminated { result: Err(_) }]
    ));
    fixture.storage.faults = Faults::default();
    fixture.advance_time(10_000);
    fixture.settle();
    let last = Position::new(1, 0);
    assert_eq!(
        take_replies(&mut fixture),
        [LogReply::Terminated { result: Ok(last) }]
    );
}

#[test]
fn trim_now_respects_retention_unless_overridden() {
    let (mut fixture, owner) = opened(Settings {
        ledger_entries_max: 1,
        rollover_age_min: Duration::ZERO,
        retention_age: None,
        retention_bytes: None,
        ..Settings::default()
    });
    for op_id in 1..=3 {
        append(&mut fixture, owner, op_id);
        fixture.settle();
    }
    fixture.take_replies();
    let trim = |op_id, ignore_retention| LogRequest::TrimNow {
        op_id,
        up_to: Position::new(2, 0),
        ignore_retention,
        include_open_ledger: false,
    };
    let done = |op_id| LogReply::TrimDone {
        op_id,
        result: Ok(()),
    };
    fixture.send(owner, trim(7, false));
    fixture.settle();
    assert_eq!(take_replies(&mut fixture), [done(7)]);
    fixture.send(owner, trim(8, true));
    fixture.send(owner, trim(9, true));
    fixture.settle();
    let first = Position::new(3, 0);
    let trimmed = LogReply::Trimmed { first };
    assert_eq!(take_replies(&mut fixture), [trimmed, done(8), done(9)]);
    assert_eq!(fixture.entries(owner).len(), 1);
}
