//! Admin operations on topics and subscriptions.

use super::fixture::{Fixture, at, subscribe};
use hulse_events::SubscriptionType::{Exclusive, Shared};
use hulse_events::{
    AdminOp, AdminResult, EntrySelector, ErrorCode, Expiry, SeekTarget, SessionEvent, TopicCommand,
};
use hulse_model::Position;

const ADMIN_SESSION: u64 = 8;

pub(super) fn submit(fixture: &mut Fixture, op: AdminOp) {
    let op = Box::new(op);
    let request_id = 5;
    fixture.send(ADMIN_SESSION, TopicCommand::Admin { request_id, op });
}

/// The result of the only submitted operation.
pub(super) fn outcome(fixture: &mut Fixture) -> Result<AdminResult, ErrorCode> {
    fixture.complete_all();
    let mut events = fixture.take_events_for(ADMIN_SESSION);
    assert_eq!(events.len(), 1, "{events:?}");
    match events.remove(0) {
        SessionEvent::AdminDone {
            request_id: 5,
            result,
        } => result.map_err(|error| error.code),
        SessionEvent::Unsubscribed { request_id: 5, .. }
        | SessionEvent::SeekDone { request_id: 5, .. } => Ok(AdminResult::Done),
        SessionEvent::AckDone {
            request_id: 5,
            error,
            ..
        } => error.map_or(Ok(AdminResult::Done), |error| Err(error.code)),
        SessionEvent::RequestRejected {
            request_id: 5,
            error,
        } => Err(error.code),
        other => panic!("{other:?}"),
    }
}

pub(super) fn assert_done(fixture: &mut Fixture, op: AdminOp) {
    submit(fixture, op);
    assert_eq!(outcome(fixture), Ok(AdminResult::Done));
}

fn create_subscription(subscription: &str, start: Position) -> AdminOp {
    AdminOp::Subscribe {
        subscription: subscription.to_owned(),
        start: SeekTarget::Id(start, None),
        properties: vec![("k".to_owned(), "v".to_owned())],
        is_replicated: true,
    }
}

fn skip(entries: Option<u64>) -> AdminOp {
    AdminOp::Skip {
        subscription: "sub".to_owned(),
        entries,
    }
}

fn peek_nth(fixture: &mut Fixture, n: u64) -> Option<i64> {
    let subscription = "sub".to_owned();
    submit(
        fixture,
        AdminOp::Read(EntrySelector::Unacked { subscription, n }),
    );
    match outcome(fixture) {
        Ok(AdminResult::Entry(entry)) => entry.map(|entry| entry.position.entry),
        other => panic!("{other:?}"),
    }
}

#[test]
fn subscription_is_created_at_position_and_persisted() {
    let mut fixture = Fixture::new();
    fixture.publish_many(5);
    assert_done(&mut fixture, create_subscription("sub", at(2)));
    submit(&mut fixture, create_subscription("sub", at(0)));
    assert_eq!(outcome(&mut fixture), Ok(AdminResult::NotDone));
    fixture.crash();
    fixture.consumer(1, 1, Exclusive);
    fixture.flow(1, 1, 10);
    fixture.complete_all();
    assert_eq!(fixture.take_entry_ids(1), [2, 3, 4]);
    let subscription = "sub".to_owned();
    submit(&mut fixture, AdminOp::Properties { subscription });
    let expected = AdminResult::Properties {
        properties: vec![("k".to_owned(), "v".to_owned())],
        is_replicated: true,
    };
    assert_eq!(outcome(&mut fixture), Ok(expected));
}

#[test]
fn creation_accepts_earliest_and_latest_and_rejects_reserved_names() {
    for (start, first) in [
        (Position::EARLIEST, Some(0)),
        (Position::LATEST, None),
        (Position::new(77, 0), None),
    ] {
        let mut fixture = Fixture::new();
        fixture.publish_many(2);
        assert_done(&mut fixture, create_subscription("sub", start));
        assert_eq!(peek_nth(&mut fixture, 1), first);
    }
    let mut fixture = Fixture::new();
    submit(
        &mut fixture,
        create_subscription("pulsar.dedup", Position::LATEST),
    );
    assert_eq!(outcome(&mut fixture), Err(ErrorCode::NotAllowedError));
}

#[test]
fn missing_topic_is_created_for_subscription_but_not_for_open() {
    let mut fixture = Fixture::new();
    submit(&mut fixture, AdminOp::Open);
    assert_eq!(outcome(&mut fixture), Err(ErrorCode::TopicNotFound));
    assert!(!fixture.log.existence.exists);
    assert_done(&mut fixture, create_subscription("sub", Position::LATEST));
    assert!(fixture.log.existence.exists);
    assert_done(&mut fixture, AdminOp::Open);
}

#[test]
fn failed_creation_leaves_no_subscription() {
    let mut fixture = Fixture::new();
    fixture.publish_many(1);
    fixture.log.saves_to_fail = 1;
    submit(&mut fixture, create_subscription("sub", at(0)));
    assert_eq!(outcome(&mut fixture), Err(ErrorCode::PersistenceError));
    submit(&mut fixture, skip(None));
    assert_eq!(outcome(&mut fixture), Err(ErrorCode::SubscriptionNotFound));
}

#[test]
fn skip_counts_unacked_entries_and_is_persisted() {
    let mut fixture = Fixture::new();
    fixture.publish_many(6);
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 6);
    fixture.ack(1, 1, &[at(1), at(3)]);
    fixture.close_consumer(1, 1);
    fixture.complete_all();
    fixture.take_events();
    assert_eq!(peek_nth(&mut fixture, 2), Some(2));
    assert_eq!(peek_nth(&mut fixture, 4), Some(5));
    assert_eq!(peek_nth(&mut fixture, 5), None);
    assert_eq!(peek_nth(&mut fixture, 0), None);
    assert_done(&mut fixture, skip(Some(2)));
    fixture.crash();
    assert_eq!(peek_nth(&mut fixture, 1), Some(4));
    assert_done(&mut fixture, skip(Some(0)));
    assert_eq!(peek_nth(&mut fixture, 1), Some(4));
    assert_done(&mut fixture, skip(None));
    assert_eq!(peek_nth(&mut fixture, 1), None);
}

#[test]
fn skip_removes_pending_acks() {
    let mut fixture = Fixture::with(|settings| settings.unacked_per_consumer_max = 4);
    fixture.publish_many(6);
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 100);
    assert_eq!(fixture.take_entry_ids(1), [0, 1, 2, 3]);
    assert_done(&mut fixture, skip(Some(4)));
    // The consumer is unblocked and receives the remaining entries.
    assert_eq!(fixture.take_entry_ids(1), [4, 5]);
    fixture.redeliver(1, 1, &[], None);
    fixture.complete_all();
    assert_eq!(fixture.take_entry_ids(1), [4, 5]);
}

#[test]
fn skip_removes_entries_awaiting_replay() {
    let mut fixture = Fixture::new();
    fixture.publish_many(3);
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 3);
    fixture.redeliver(1, 1, &[], None);
    assert_done(&mut fixture, skip(Some(2)));
    assert_eq!(fixture.topic.stats().subscriptions[0].replay_entries, 1);
    fixture.take_events();
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.take_entry_ids(1), [2]);
}

#[test]
fn expire_acks_old_messages() {
    let mut fixture = Fixture::new();
    fixture.publish_at(&[1_000, 2_000, 3_000, 9_000]);
    assert_done(&mut fixture, create_subscription("sub", at(0)));
    let expire = |seconds| AdminOp::Expire {
        subscription: "sub".to_owned(),
        until: Expiry::OlderThanSeconds(seconds),
    };
    fixture.wall_ms = 10_000;
    assert_done(&mut fixture, expire(1_000));
    assert_eq!(peek_nth(&mut fixture, 1), Some(0));
    assert_done(&mut fixture, expire(8));
    assert_eq!(peek_nth(&mut fixture, 1), Some(1));
    assert_done(
        &mut fixture,
        AdminOp::Expire {
            subscription: "sub".to_owned(),
            until: Expiry::To(at(2)),
        },
    );
    assert_eq!(peek_nth(&mut fixture, 1), Some(3));
    // An age of zero, then a position after the last entry.
    assert_done(&mut fixture, expire(0));
    let until = Expiry::To(Position::new(999, 0));
    let subscription = "sub".to_owned();
    submit(
        &mut fixture,
        AdminOp::Expire {
            subscription,
            until,
        },
    );
    assert_eq!(outcome(&mut fixture), Ok(AdminResult::NotDone));
    assert_eq!(peek_nth(&mut fixture, 1), Some(3));
    fixture.wall_ms = 20_000;
    assert_done(&mut fixture, expire(1));
    assert_eq!(peek_nth(&mut fixture, 1), None);
    submit(&mut fixture, expire(1));
    assert_eq!(outcome(&mut fixture), Ok(AdminResult::NotDone));
}

#[test]
fn entries_are_found_by_position_and_time() {
    let mut fixture = Fixture::new();
    fixture.publish_at(&[1_000, 2_000, 3_000]);
    let mut entry = |selector| {
        submit(&mut fixture, AdminOp::Read(selector));
        match outcome(&mut fixture) {
            Ok(AdminResult::Entry(entry)) => entry.map(|entry| entry.position.entry),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(entry(EntrySelector::At(at(1))), Some(1));
    assert_eq!(entry(EntrySelector::At(at(3))), None);
    assert_eq!(entry(EntrySelector::FromFirst(1)), Some(0));
    assert_eq!(entry(EntrySelector::FromFirst(99)), Some(2));
    assert_eq!(entry(EntrySelector::FromLast(1)), Some(2));
    assert_eq!(entry(EntrySelector::FromLast(3)), Some(0));
    assert_eq!(entry(EntrySelector::FromLast(4)), None);
    for (time_ms, first) in [(0, 0), (1_001, 1), (3_000, 2), (3_001, 3)] {
        submit(&mut fixture, AdminOp::FindTime { time_ms });
        assert_eq!(outcome(&mut fixture), Ok(AdminResult::Position(at(first))));
    }
    submit(&mut fixture, AdminOp::LastMessage);
    fixture.complete_all();
    let events = fixture.take_events_for(ADMIN_SESSION);
    assert!(
        matches!(events[..], [SessionEvent::LastMessageId { position, .. }] if position == at(2)),
        "{events:?}"
    );
}

#[test]
fn peek_creates_missing_subscription() {
    let mut fixture = Fixture::new();
    fixture.publish_many(2);
    assert_eq!(peek_nth(&mut fixture, 1), Some(0));
    fixture.crash();
    assert_eq!(peek_nth(&mut fixture, 2), Some(1));
    let mut fixture = Fixture::with(|settings| settings.auto_create_subscriptions = false);
    fixture.publish_many(2);
    let subscription = "sub".to_owned();
    submit(
        &mut fixture,
        AdminOp::Read(EntrySelector::Unacked { subscription, n: 1 }),
    );
    assert_eq!(outcome(&mut fixture), Err(ErrorCode::SubscriptionNotFound));
}

#[test]
fn deleting_subscription_with_consumers_requires_force() {
    let mut fixture = Fixture::new();
    fixture.publish_many(1);
    fixture.consumer(1, 1, Exclusive);
    fixture.complete_all();
    fixture.take_events();
    let end = |force| AdminOp::Unsubscribe {
        subscription: "sub".to_owned(),
        force,
    };
    submit(&mut fixture, end(false));
    assert_eq!(outcome(&mut fixture), Err(ErrorCode::ConsumerBusy));
    assert_done(&mut fixture, end(true));
    assert_eq!(
        fixture.take_events_for(1),
        [SessionEvent::CloseConsumer { consumer_id: 1 }]
    );
    assert!(fixture.log.cursors.is_empty());
    submit(&mut fixture, end(true));
    assert_eq!(outcome(&mut fixture), Err(ErrorCode::SubscriptionNotFound));
}

#[test]
fn admin_seek_resets_cursor_and_closes_consumers() {
    let mut fixture = Fixture::new();
    fixture.publish_many(3);
    fixture.consumer(1, 1, Exclusive);
    fixture.flow(1, 1, 10);
    fixture.ack(1, 1, &[at(0), at(1), at(2)]);
    fixture.complete_all();
    fixture.take_events();
    let target = SeekTarget::Id(at(1), None);
    let subscription = "sub".to_owned();
    assert_done(
        &mut fixture,
        AdminOp::Seek {
            subscription,
            target,
        },
    );
    assert_eq!(
        fixture.take_events_for(1),
        [SessionEvent::CloseConsumer { consumer_id: 1 }]
    );
    assert_eq!(peek_nth(&mut fixture, 1), Some(1));
}

#[test]
fn properties_are_replaced_and_kept() {
    let mut fixture = Fixture::new();
    fixture.publish_many(1);
    assert_done(&mut fixture, create_subscription("sub", at(0)));
    let pairs = |pairs: &[(&str, &str)]| -> Vec<(String, String)> {
        let pairs = pairs.iter();
        pairs
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
            .collect()
    };
    let properties = pairs(&[("a", "1"), ("b", "2")]);
    let subscription = || "sub".to_owned();
    assert_done(
        &mut fixture,
        AdminOp::SetProperties {
            subscription: subscription(),
            properties: properties.clone(),
        },
    );
    assert_done(
        &mut fixture,
        AdminOp::SetReplicated {
            subscription: subscription(),
            is_replicated: false,
        },
    );
    fixture.crash();
    submit(
        &mut fixture,
        AdminOp::Properties {
            subscription: subscription(),
        },
    );
    let expected = AdminResult::Properties {
        properties,
        is_replicated: false,
    };
    assert_eq!(outcome(&mut fixture), Ok(expected));
}

#[test]
fn unload_notifies_clients_saves_cursors_and_closes_log() {
    let mut fixture = Fixture::new();
    fixture.producer(1, 1, None);
    fixture.publish(1, 1, 0);
    fixture.subscribe(2, subscribe(1, Shared));
    fixture.flow(2, 1, 10);
    fixture.complete_all();
    fixture.ack(2, 1, &[at(0)]);
    fixture.take_events();
    fixture.auto_complete_log = false;
    submit(&mut fixture, AdminOp::Unload);
    assert_eq!(
        fixture.take_events_for(1),
        [SessionEvent::UnloadedProducer { producer_id: 1 }]
    );
    assert_eq!(
        fixture.take_events_for(2),
        [SessionEvent::UnloadedConsumer { consumer_id: 1 }]
    );
    // A client that reconnects immediately is admitted after the unload.
    fixture.producer(1, 2, None);
    assert_eq!(fixture.take_events_for(1), []);
    assert_eq!(outcome(&mut fixture), Ok(AdminResult::Done));
    assert!(matches!(
        fixture.take_events_for(1)[..],
        [SessionEvent::ProducerReady { .. }]
    ));
    assert_eq!(peek_nth(&mut fixture, 1), None);
}

#[test]
fn unload_sends_receipts_before_closing_producers() {
    let mut fixture = Fixture::new();
    fixture.producer(1, 1, None);
    fixture.producer(2, 1, None);
    fixture.auto_complete_log = false;
    fixture.publish(1, 1, 0);
    fixture.publish(1, 1, 1);
    fixture.take_events();
    submit(&mut fixture, AdminOp::Unload);
    assert_eq!(
        fixture.take_events_for(2),
        [SessionEvent::UnloadedProducer { producer_id: 1 }]
    );
    fixture.publish(1, 1, 2);
    assert_eq!(
        fixture.take_events_for(1),
        [SessionEvent::Dropped { producer_id: 1 }]
    );
    fixture.complete_all();
    assert!(matches!(
        fixture.take_events_for(1)[..],
        [
            SessionEvent::Stored { .. },
            SessionEvent::Stored { .. },
            SessionEvent::UnloadedProducer { .. }
        ]
    ));
    assert_eq!(outcome(&mut fixture), Ok(AdminResult::Done));
}

/// A client admitted just before the close would be dropped silently, along with its messages.
#[test]
fn clients_arriving_during_pending_unload_are_admitted_afterwards() {
    let mut fixture = Fixture::new();
    fixture.publish_many(1);
    fixture.crash();
    fixture.auto_complete_log = false;
    submit(&mut fixture, AdminOp::Unload);
    fixture.producer(1, 1, None);
    fixture.subscribe(2, subscribe(1, Shared));
    assert_eq!(outcome(&mut fixture), Ok(AdminResult::Done));
    assert!(matches!(
        fixture.take_events_for(1)[..],
        [SessionEvent::ProducerReady { .. }]
    ));
    assert!(matches!(
        fixture.take_events_for(2)[..],
        [SessionEvent::Subscribed { .. }]
    ));
    fixture.publish(1, 1, 0);
    fixture.complete_all();
    assert!(matches!(
        fixture.take_events_for(1)[..],
        [SessionEvent::Stored { .. }]
    ));
}

#[test]
fn lost_log_fails_pending_admin_ops() {
    let mut fixture = Fixture::new();
    fixture.publish_many(1);
    fixture.auto_complete_log = false;
    submit(&mut fixture, AdminOp::Read(EntrySelector::FromFirst(1)));
    let error = hulse_events::LogError::Fenced("t".to_owned());
    fixture.reply(hulse_events::LogReply::Lost { error });
    let events = fixture.take_events_for(ADMIN_SESSION);
    assert!(
        matches!(
            &events[..],
            [SessionEvent::RequestRejected { request_id: 5, .. }]
        ),
        "{events:?}"
    );
}

fn change(changes: &[(&str, Option<&str>)]) -> AdminOp {
    let changes = changes.iter();
    let changes = changes.map(|(key, value)| ((*key).to_owned(), value.map(str::to_owned)));
    AdminOp::ChangeTopicProperties {
        changes: changes.collect(),
    }
}

fn properties(fixture: &mut Fixture) -> Vec<(String, String)> {
    submit(fixture, AdminOp::TopicProperties);
    match outcome(fixture) {
        Ok(AdminResult::Properties { properties, .. }) => properties,
        other => panic!("{other:?}"),
    }
}

#[test]
fn topic_properties_are_visible_once_persisted() {
    let pair = |key: &str, value: &str| (key.to_owned(), value.to_owned());
    let mut fixture = Fixture::new();
    fixture.publish_many(1);
    assert_done(&mut fixture, change(&[("a", Some("1")), ("b", Some("2"))]));
    assert_done(&mut fixture, change(&[("b", None), ("c", Some("3"))]));
    assert_eq!(properties(&mut fixture), [pair("a", "1"), pair("c", "3")]);
    fixture.log.saves_to_fail = 1;
    submit(&mut fixture, change(&[("a", None)]));
    assert_eq!(outcome(&mut fixture), Err(ErrorCode::PersistenceError));
    assert_eq!(properties(&mut fixture).len(), 2);
    fixture.crash();
    assert_eq!(properties(&mut fixture), [pair("a", "1"), pair("c", "3")]);
}

#[test]
fn oversized_and_reserved_properties_are_rejected() {
    let mut fixture = Fixture::new();
    fixture.publish_many(1);
    let half = "x".repeat(150_000);
    assert_done(&mut fixture, change(&[("a", Some(&half))]));
    assert_done(&mut fixture, change(&[("a", Some(&half))]));
    for rejected in [
        change(&[("b", Some(&half))]),
        change(&[("pulsar.topic.epoch", Some("no number"))]),
        // Reserved by the log: setting the first would delete the topic, the second could delete
        // other topics' data.
        change(&[("hulse.deleting", Some(""))]),
        change(&[("a", Some("1")), ("hulse.buckets", None)]),
    ] {
        submit(&mut fixture, rejected);
        assert_eq!(outcome(&mut fixture), Err(ErrorCode::NotAllowedError));
    }
}

/// The fixture checks the topic's invariants after each input.
#[test]
fn unload_and_shutdown_remove_the_subscription_of_a_reader() {
    for is_shutdown in [false, true] {
        let mut fixture = Fixture::new();
        fixture.publish_many(2);
        let mut reader = subscribe(1, Exclusive);
        reader.durable = false;
        fixture.subscribe(1, reader);
        fixture.flow(1, 1, 10);
        fixture.auto_complete_log = false;
        match is_shutdown {
            true => fixture.shut_down(),
            false => submit(&mut fixture, AdminOp::Unload),
        }
        assert_eq!(fixture.topic.stats().subscriptions, []);
        fixture.complete_all();
        assert_eq!(fixture.unload_count, 1);
        assert_eq!(fixture.topic.stats().messages_out, 2);
    }
}

#[test]
fn a_subscription_is_said_to_exist_only_once_it_is_stored() {
    for (failures, expected) in [
        (0, Ok(AdminResult::NotDone)),
        (1, Err(ErrorCode::PersistenceError)),
    ] {
        let mut fixture = Fixture::new();
        fixture.publish_many(1);
        fixture.auto_complete_log = false;
        fixture.log.saves_to_fail = failures;
        fixture.consumer(1, 1, Shared);
        submit(&mut fixture, create_subscription("sub", Position::LATEST));
        assert_eq!(outcome(&mut fixture), expected);
    }
}

/// A new partition of a compacted topic would otherwise lose its keys.
#[test]
fn a_compaction_is_refused_if_its_subscription_cannot_be_stored() {
    let mut fixture = Fixture::new();
    fixture.publish_many(0);
    fixture.log.saves_to_fail = 1;
    submit(&mut fixture, AdminOp::Compact);
    assert_eq!(outcome(&mut fixture), Err(ErrorCode::PersistenceError));
    submit(&mut fixture, AdminOp::Compact);
    assert_eq!(outcome(&mut fixture), Ok(AdminResult::Done));
    assert!(fixture.log.cursors.contains_key("__compaction"));
}
