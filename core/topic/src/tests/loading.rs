//! Topic loading and unloading: the log opens for the first client and closes when the topic is
//! idle.

use super::admin_ops::assert_done;
use super::fixture::{Fixture, at, code, compacted_ledger, subscribe};
use hulse_events::{
    AdminOp, ErrorCode, LogError, LogReply, LogRequest, SessionEvent, SubscriptionType,
    TopicCommand,
};
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::{MarkerType, MessageMetadata};

#[test]
fn pending_clients_wait_for_load_and_are_admitted_in_order() {
    let mut fixture = Fixture::new();
    fixture.auto_complete_log = false;
    fixture.producer(1, 1, None);
    fixture.producer(2, 1, None);
    assert!(
        matches!(
            fixture.pending_requests()[..],
            [LogRequest::Open { create: true }]
        ),
        "opened once"
    );
    fixture.complete_all();
    let events: Vec<u64> = fixture
        .take_events()
        .iter()
        .map(|(session, _)| *session)
        .collect();
    assert_eq!(events, [1, 2]);
}

#[test]
fn open_failure_rejects_all_clients_and_unloads() {
    let no_namespace = LogError::NoSuchNamespace("public/default".to_owned());
    for (error, expected) in [
        (no_namespace, ErrorCode::TopicNotFound),
        (LogError::Fenced("t".to_owned()), ErrorCode::ServiceNotReady),
        (
            LogError::Timeout("t".to_owned()),
            ErrorCode::ServiceNotReady,
        ),
        (LogError::Io("t".to_owned()), ErrorCode::PersistenceError),
    ] {
        let mut fixture = Fixture::new();
        fixture.log.open_error = Some(error);
        fixture.producer(1, 1, None);
        fixture.consumer(2, 1, SubscriptionType::Shared);
        let events = fixture.take_events();
        assert_eq!(events.len(), 2);
        assert!(
            events
                .iter()
                .all(|(_, event)| code(event) == Some(expected)),
            "{events:?}"
        );
        assert!(fixture.unload_count > 0);
    }
}

#[test]
fn a_consumer_that_does_not_force_creation_creates_nothing() {
    let mut fixture = Fixture::new();
    let mut add = subscribe(1, SubscriptionType::Shared);
    add.force_topic_creation = false;
    fixture.auto_complete_log = false;
    fixture.subscribe(1, add);
    assert!(matches!(
        fixture.pending_requests()[..],
        [LogRequest::Open { create: false }]
    ));
    fixture.producer(2, 1, None);
    fixture.complete(0);
    assert_eq!(
        code(&fixture.take_events_for(1)[0]),
        Some(ErrorCode::TopicNotFound)
    );
    assert!(
        matches!(
            fixture.pending_requests()[..],
            [LogRequest::Open { create: true }]
        ),
        "a producer came meanwhile"
    );
    fixture.complete_all();
    assert!(matches!(
        fixture.take_events_for(2)[..],
        [SessionEvent::ProducerReady { .. }]
    ));
    let mut fixture = Fixture::with(|settings| settings.auto_create_topics = false);
    fixture.producer(1, 1, None);
    assert_eq!(
        code(&fixture.take_events_for(1)[0]),
        Some(ErrorCode::TopicNotFound)
    );
}

/// Each close seals a ledger and rewrites the whole ledger list, so an occasional producer should
/// not create more ledgers than one that stays connected.
#[test]
fn retained_ledger_stays_open_while_few_topics_are_loaded() {
    const HOUR_MS: u64 = 3_600_000;
    let idle_with = |is_retained, change: fn(&mut Fixture)| {
        let mut fixture = Fixture::with(|settings| {
            settings.has_retention = is_retained;
            settings.idle_timeout_after_write = std::time::Duration::from_secs(4 * 3600);
        });
        fixture.topic.set_loaded_topic_count(1000);
        fixture.consumer(1, 1, SubscriptionType::Shared);
        fixture.flow(1, 1, 10);
        fixture.publish_many(2);
        change(&mut fixture);
        fixture.send(1, TopicCommand::SessionClosed);
        fixture.send(900, TopicCommand::SessionClosed);
        fixture.advance(3 * HOUR_MS);
        let after_three_hours = fixture.unload_count;
        fixture.advance(2 * HOUR_MS);
        (after_three_hours, fixture.unload_count)
    };
    let idle = |change| idle_with(false, change);
    assert_eq!(idle(|_| {}), (0, 1));
    let acked = |fixture: &mut Fixture| fixture.ack(1, 1, &[at(0), at(1)]);
    assert_eq!(idle(acked), (1, 1), "the ledger is fully acknowledged");
    assert_eq!(idle_with(true, acked), (0, 1), "it is retained");
    assert_eq!(
        idle(|fixture| fixture.topic.set_loaded_topic_count(1001)),
        (1, 1)
    );
}

#[test]
fn idle_topic_saves_cursors_closes_log_and_unloads() {
    let mut fixture = Fixture::new();
    fixture.publish_many(2);
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.flow(1, 1, 10);
    fixture.auto_complete_log = false;
    fixture.ack(1, 1, &[at(0)]);
    fixture.send(1, TopicCommand::SessionClosed);
    fixture.send(900, TopicCommand::SessionClosed);
    fixture.advance(499);
    assert!(fixture.pending_requests().is_empty());
    fixture.advance(1);
    assert!(
        matches!(
            fixture.pending_requests()[..],
            [LogRequest::SaveCursor { .. }]
        ),
        "within the second"
    );
    fixture.advance(59_499);
    fixture.complete_all();
    assert!(fixture.log.is_open);
    fixture.advance(1);
    assert!(matches!(
        fixture.pending_requests()[..],
        [LogRequest::Close]
    ));
    assert_eq!(fixture.unload_count, 0);
    fixture.complete_all();
    assert_eq!(fixture.unload_count, 1);
}

#[test]
fn dirty_cursors_are_saved_before_close() {
    let mut fixture =
        Fixture::with(|settings| settings.ack_save_delay = std::time::Duration::from_secs(1000));
    fixture.publish_many(1);
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.flow(1, 1, 10);
    fixture.ack(1, 1, &[at(0)]);
    fixture.send(1, TopicCommand::SessionClosed);
    fixture.send(900, TopicCommand::SessionClosed);
    fixture.auto_complete_log = false;
    fixture.advance(60_000);
    assert!(matches!(
        fixture.pending_requests()[..],
        [LogRequest::SaveCursor { .. }]
    ));
    fixture.complete_all();
    assert_eq!(fixture.unload_count, 1);
    fixture.crash();
    fixture.auto_complete_log = true;
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.take_entry_ids(1), [] as [i64; 0]);
}

#[test]
fn a_log_that_cannot_save_is_closed_after_one_more_try() {
    let mut fixture = Fixture::new();
    fixture.publish_many(1);
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.flow(1, 1, 10);
    fixture.ack(1, 1, &[at(0)]);
    fixture.log.saves_to_fail = u32::MAX;
    fixture.shut_down();
    fixture.advance(20_000);
    assert!(fixture.unload_count > 0);
}

#[test]
fn client_arriving_during_close_reopens_log() {
    let mut fixture = Fixture::new();
    fixture.publish_many(1);
    fixture.send(900, TopicCommand::SessionClosed);
    fixture.auto_complete_log = false;
    fixture.advance(60_000);
    assert!(matches!(
        fixture.pending_requests()[..],
        [LogRequest::Close]
    ));
    fixture.producer(1, 1, None);
    assert_eq!(fixture.take_events(), []);
    fixture.complete_all();
    assert!(matches!(
        fixture.take_events()[..],
        [(1, SessionEvent::ProducerReady { .. })]
    ));
    assert_eq!(fixture.unload_count, 0);
}

#[test]
fn new_client_cancels_idle_unload() {
    let mut fixture = Fixture::new();
    fixture.publish_many(1);
    fixture.send(900, TopicCommand::SessionClosed);
    fixture.advance(59_000);
    fixture.producer(1, 1, None);
    fixture.advance(600_000);
    assert!(fixture.log.is_open);
    assert_eq!(fixture.unload_count, 0);
}

#[test]
fn lost_log_closes_all_clients() {
    let mut fixture = Fixture::new();
    fixture.producer(1, 1, None);
    fixture.consumer(2, 1, SubscriptionType::Shared);
    fixture.flow(2, 1, 10);
    fixture.auto_complete_log = false;
    fixture.publish(1, 1, 0);
    fixture.complete(0);
    fixture.complete(0);
    fixture.ack_with(
        2,
        1,
        Some(8),
        hulse_events::AckKind::Individual,
        at(0),
        None,
    );
    fixture.publish(1, 1, 1);
    fixture.take_events();
    let late: Vec<LogRequest> = fixture.log.requests.drain(..).collect();
    fixture.reply(LogReply::Lost {
        error: LogError::Fenced("t".to_owned()),
    });
    assert_eq!(
        fixture.take_events_for(1),
        [
            SessionEvent::Dropped { producer_id: 1 },
            SessionEvent::CloseProducer { producer_id: 1 }
        ]
    );
    let events = fixture.take_events_for(2);
    assert_eq!(events[0], SessionEvent::CloseConsumer { consumer_id: 1 });
    assert_eq!(
        code(&events[1]),
        Some(ErrorCode::ServiceNotReady),
        "the ack has no receipt"
    );
    assert_eq!(fixture.unload_count, 1);
    // A late reply is ignored.
    for request in late {
        if let LogRequest::Append { op_id, .. } = request {
            fixture.reply(LogReply::Stored {
                op_id,
                position: at(1),
            });
        }
    }
    fixture.log.is_open = false;
    fixture.log.cursors.clear();
    fixture.consumer(2, 1, SubscriptionType::Shared);
    fixture.complete(0);
    fixture.take_events();
    let error = Err(LogError::Io("late".to_owned()));
    fixture.reply(LogReply::CursorSaved {
        op_id: 1,
        name: "sub".to_owned(),
        result: error,
    });
    assert_eq!(
        fixture.take_events(),
        [],
        "a late reply does not affect a new subscription with the same name"
    );
    fixture.auto_complete_log = true;
    fixture.producer(1, 2, None);
    assert!(
        matches!(
            fixture.take_events_for(1)[..],
            [SessionEvent::ProducerReady { .. }]
        ),
        "it can be opened again"
    );
}

#[test]
fn shutdown_closes_clients_sends_receipts_and_saves_cursors() {
    let mut fixture = Fixture::new();
    fixture.publish_many(1);
    fixture.producer(1, 1, None);
    fixture.producer(2, 1, None);
    fixture.consumer(3, 1, SubscriptionType::Shared);
    fixture.flow(3, 1, 10);
    fixture.ack(3, 1, &[at(0)]);
    fixture.auto_complete_log = false;
    fixture.publish(1, 1, 0);
    fixture.take_events();
    fixture.shut_down();
    assert_eq!(
        fixture.take_events_for(2),
        [SessionEvent::CloseProducer { producer_id: 1 }]
    );
    assert_eq!(
        fixture.take_events_for(3),
        [SessionEvent::CloseConsumer { consumer_id: 1 }]
    );
    assert_eq!(fixture.take_events_for(1), [], "its publish is pending");
    fixture.publish(1, 1, 1);
    assert_eq!(
        fixture.take_events_for(1),
        [SessionEvent::Dropped { producer_id: 1 }]
    );
    assert!(
        !fixture
            .pending_requests()
            .iter()
            .any(|request| matches!(request, LogRequest::Close))
    );
    fixture.complete_all();
    assert!(matches!(
        fixture.take_events_for(1)[..],
        [
            SessionEvent::Stored { sequence_id: 0, .. },
            SessionEvent::CloseProducer { producer_id: 1 }
        ]
    ));
    assert!(!fixture.log.is_open);
    assert_eq!(fixture.unload_count, 1);
    fixture.producer(4, 1, None);
    assert_eq!(
        code(&fixture.take_events_for(4)[0]),
        Some(ErrorCode::ServiceNotReady)
    );
}

#[test]
fn shutdown_during_open_rejects_pending_clients() {
    let mut fixture = Fixture::new();
    fixture.auto_complete_log = false;
    fixture.producer(1, 1, None);
    fixture.shut_down();
    assert_eq!(
        code(&fixture.take_events_for(1)[0]),
        Some(ErrorCode::ServiceNotReady)
    );
    fixture.complete_all();
    assert_eq!(fixture.unload_count, 1);
    assert!(!fixture.log.is_open);
}

#[test]
fn corrupt_cursor_restarts_at_first_entry_and_is_snapshotted() {
    let mut fixture = Fixture::new();
    fixture.publish_many(2);
    fixture.consumer(1, 1, SubscriptionType::Shared);
    let cursor = fixture.log.cursors.get_mut("sub").unwrap();
    let whole = cursor.snapshot.clone();
    cursor.snapshot = whole.slice(..whole.len() - 1);
    fixture.crash();
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.take_entry_ids(1), [0, 1]);
    assert!(
        fixture.reports[0].contains("restarting at the first entry"),
        "{:?}",
        fixture.reports
    );
    fixture.advance(1000);
    assert!(fixture.log.cursors["sub"].snapshot.len() >= whole.len());
}

#[test]
fn cursor_with_lost_records_uses_the_rest_and_is_snapshotted() {
    for remembered in [true, false] {
        let mut fixture = Fixture::new();
        fixture.publish_many(2);
        fixture.consumer(1, 1, SubscriptionType::Shared);
        let cursor = fixture.log.cursors.get_mut("sub").unwrap();
        cursor.lost = Some("the disk ate it".to_owned());
        cursor.deltas.clear();
        if !remembered {
            cursor.snapshot.clear();
        }
        fixture.crash();
        fixture.consumer(1, 1, SubscriptionType::Shared);
        fixture.flow(1, 1, 10);
        assert_eq!(fixture.take_entry_ids(1), [0, 1]);
        let report = &fixture.reports[0];
        assert!(
            report.contains("lost") && report.contains("the disk ate it"),
            "{report}"
        );
        assert!(report.contains("'sub'"), "{report}");
        fixture.log.cursors.get_mut("sub").unwrap().snapshot.clear();
        fixture.advance(1000);
        assert!(
            !fixture.log.cursors["sub"].snapshot.is_empty(),
            "a snapshot is saved"
        );
    }
}

#[test]
fn a_cursor_of_a_newer_version_is_left_alone() {
    let mut fixture = Fixture::new();
    fixture.publish_many(2);
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.log.cursors.get_mut("sub").unwrap().snapshot = bytes::Bytes::from_static(&[250, 0, 0]);
    fixture.crash();
    fixture.consumer(1, 1, SubscriptionType::Shared);
    assert_eq!(
        code(&fixture.take_events_for(1)[0]),
        Some(ErrorCode::PersistenceError)
    );
    assert_eq!(fixture.log.cursors["sub"].snapshot[0], 250);
    assert!(fixture.unload_count > 0 && !fixture.log.is_open);
}

#[test]
fn late_reply_for_previous_topic_instance_is_ignored() {
    let mut fixture = Fixture::new();
    fixture.producer(1, 1, None);
    fixture.auto_complete_log = false;
    fixture.publish(1, 1, 0);
    let [LogRequest::Append { op_id, .. }] = fixture.pending_requests()[..] else {
        panic!("no append")
    };
    let op_id = *op_id;
    fixture.crash();
    fixture.auto_complete_log = true;
    fixture.producer(1, 1, None);
    fixture.auto_complete_log = false;
    fixture.publish(1, 1, 0);
    fixture.take_events();
    fixture.reply(LogReply::Stored {
        op_id,
        position: at(0),
    });
    assert_eq!(fixture.take_events(), []);
    fixture.complete_all();
    assert!(matches!(
        fixture.take_events()[..],
        [(1, SessionEvent::Stored { .. })]
    ));
}

/// A topic that was loaded for trimming but could not open its log must try again later.
#[test]
fn maintenance_is_rescheduled_after_open_failure() {
    let mut fixture = Fixture::new();
    let mut effects = Vec::new();
    let now = fixture.now();
    fixture.topic.open_for_maintenance(now, &mut effects);
    assert!(matches!(
        effects[..],
        [crate::TopicEffect::Log(LogRequest::Open { create: false })]
    ));
    effects.clear();
    let failed = |error| crate::TopicInput::Log(LogReply::OpenFailed { error });
    let busy = LogError::Timeout("the disk is busy".to_owned());
    fixture.topic.handle(now, failed(busy), &mut effects);
    let last = effects.last();
    assert!(
        matches!(last, Some(crate::TopicEffect::Unloaded { due: Some(at) }) if *at > now.instant)
    );

    effects.clear();
    fixture.topic.open_for_maintenance(now, &mut effects);
    effects.clear();
    let gone = LogError::NoSuchTopic("t".to_owned());
    fixture.topic.handle(now, failed(gone), &mut effects);
    assert_eq!(
        effects.last(),
        Some(&crate::TopicEffect::Unloaded { due: None })
    );
}

/// Retention must apply even if its clients never return.
#[test]
fn a_topic_that_has_lost_its_log_is_opened_again_later() {
    let mut fixture = Fixture::new();
    fixture.producer(1, 1, None);
    let (now, mut effects) = (fixture.now(), Vec::new());
    let error = LogError::Fenced("t".to_owned());
    let lost = crate::TopicInput::Log(LogReply::Lost { error });
    fixture.topic.handle(now, lost, &mut effects);
    let last = effects.last();
    assert!(
        matches!(last, Some(crate::TopicEffect::Unloaded { due: Some(at) }) if *at > now.instant),
        "{effects:?}"
    );
}

/// A replay keeps the entries that it has yet to read from being trimmed.
/// Has the next load replay the entries after the first for transactions.
fn replay_transactions(fixture: &mut Fixture) {
    let saved = hulse_events::SavedCursor {
        name: hulse_events::transactions::CURSOR_NAME.to_owned(),
        snapshot: hulse_transactions::Buffer::first_record(at(0)),
        deltas: Vec::new(),
        lost: None,
    };
    fixture.log.cursors.insert(saved.name.clone(), saved);
}

#[test]
fn outcomes_that_were_logged_just_before_a_crash_are_no_backlog() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.publish_many(1);
    fixture.crash();
    let metadata = MessageMetadata {
        producer_name: Some("hulse.transactions".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(0),
        marker_type: Some(MarkerType::TxnCommit as i32),
        ..MessageMetadata::default()
    };
    let outcomes = encode_entry(&metadata, &[1, 0, 0, 0]);
    fixture.log.entries.insert(at(1), outcomes);
    replay_transactions(&mut fixture);
    fixture.producer(1, 1, None);
    assert_eq!(fixture.backlog(), 1);
}

#[test]
fn a_topic_with_an_unfinished_replay_stays_loaded_or_is_loaded_again() {
    for (has_transactions, is_stuck) in [(false, false), (false, true), (true, false), (true, true)]
    {
        let mut fixture = Fixture::with(|it| it.deduplication.is_enabled = !has_transactions);
        fixture.publish_many(2);
        if has_transactions {
            replay_transactions(&mut fixture);
        }
        fixture.log.unreadable.extend(is_stuck.then_some(at(1)));
        fixture.crash();
        fixture.producer(1, 1, None);
        fixture.send(1, TopicCommand::SessionClosed);
        fixture.advance(3_600_000);
        if is_stuck {
            assert_eq!(fixture.unload_count, 0, "{has_transactions}");
            fixture.shut_down();
        }
        assert_eq!(
            (fixture.unload_count, fixture.reload_at.is_some()),
            (1, is_stuck),
            "{has_transactions}"
        );
    }
}

#[test]
fn entries_that_a_restored_compacted_ledger_lacks_are_retained() {
    let compacted_to = |horizon, ledger| Some(compacted_ledger(ledger, horizon));
    for (restored, trimmed_to) in [
        (compacted_to(at(1), 8), at(1)),
        (None, at(-1)),
        // The cursor is past the horizon of its own ledger, as after a skip.
        (compacted_to(at(1), 9), at(4)),
    ] {
        let mut fixture = Fixture::new();
        fixture.publish_many(5);
        fixture.log.compacted = compacted_to(at(4), 9);
        fixture.crash();
        fixture.publish_many(0);
        assert_done(&mut fixture, AdminOp::Unload);
        assert_eq!(fixture.log.trims.last(), Some(&at(4)));

        fixture.log.compacted = restored;
        fixture.log.trims.clear();
        fixture.publish_many(0);
        assert_eq!(fixture.log.trims, [trimmed_to]);
    }
}
