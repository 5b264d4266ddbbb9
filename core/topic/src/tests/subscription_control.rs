//! Pausing a subscription, skipping and releasing its messages, and returning its dead letters.

use super::admin_ops::{assert_done, outcome, submit};
use super::fixture::{Fixture, at, bits, chunk_entry, delayed_entry, entry, subscribe};
use super::waiting_dead_letters::dead_letter_of;
use hulse_events::SubscriptionType::{Exclusive, Failover, KeyShared, Shared};
use hulse_events::dead_letter::RedriveRequest;
use hulse_events::{
    AddConsumer, AdminOp, Control, ErrorCode, Expiry, SeekTarget, SubscriptionType,
};
use hulse_model::{Position, TopicName};
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::peek::ONLY_FOR_PREFIX;
use hulse_pulsar_wire::proto::MessageMetadata;

const NOTHING: [i64; 0] = [];
const DAY_MS: u64 = 86_400_000;

pub fn op(control: Control) -> AdminOp {
    AdminOp::Control {
        subscription: "sub".to_owned(),
        control,
    }
}

fn connect(fixture: &mut Fixture, kind: SubscriptionType) -> Vec<i64> {
    fixture.consumer(1, 1, kind);
    fixture.flow(1, 1, 100);
    fixture.take_entry_ids(1)
}

#[test]
fn a_paused_subscription_takes_acks_and_delivers_nothing_across_a_crash() {
    for kind in [Exclusive, Failover, Shared, KeyShared] {
        let mut fixture = Fixture::without_failover_delay();
        fixture.publish_many(2);
        assert_eq!(connect(&mut fixture, kind), [0, 1]);
        assert_done(&mut fixture, op(Control::Pause(true)));
        fixture.publish(900, 1, 2);
        fixture.ack_with(
            1,
            1,
            Some(1),
            hulse_events::AckKind::Individual,
            at(0),
            None,
        );
        fixture.redeliver(1, 1, &[], None);
        assert_eq!(
            (fixture.take_entry_ids(1), fixture.backlog()),
            (NOTHING.into(), 2),
            "{kind:?}"
        );
        fixture.crash();
        assert_eq!(connect(&mut fixture, kind), NOTHING, "{kind:?}");
        assert_eq!(fixture.reason(1), "paused");
        assert!(fixture.topic.stats().subscriptions[0].is_paused);
        assert_done(&mut fixture, op(Control::Pause(false)));
        assert_eq!(fixture.take_entry_ids(1), [1, 2], "{kind:?}");
        fixture.crash();
        assert_eq!(connect(&mut fixture, kind), [1, 2], "{kind:?}");
    }
}

#[test]
fn a_seek_does_not_end_a_pause() {
    let mut fixture = Fixture::new();
    fixture.publish_many(2);
    connect(&mut fixture, Shared);
    assert_done(&mut fixture, op(Control::Pause(true)));
    fixture.seek(1, SeekTarget::Id(Position::EARLIEST, None));
    fixture.crash();
    assert_eq!(connect(&mut fixture, Shared), NOTHING);
}

/// Three messages that are due in a day, and a consumer.
fn with_delayed(kind: SubscriptionType) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.publish_many(0);
    (0..3).for_each(|id| fixture.publish_entry(900, 1, id, delayed_entry(id, DAY_MS)));
    assert_eq!(connect(&mut fixture, kind), NOTHING);
    fixture
}

#[test]
fn a_skipped_delayed_message_never_comes() {
    for (kind, crashes) in [(Shared, false), (Shared, true), (KeyShared, false)] {
        let mut fixture = with_delayed(kind);
        assert_done(&mut fixture, op(Control::Skip(at(1), None)));
        if crashes {
            fixture.crash();
            connect(&mut fixture, kind);
        }
        assert_eq!(fixture.topic.stats().subscriptions[0].delayed_entries, 2);
        fixture.advance(DAY_MS);
        assert_eq!(fixture.take_entry_ids(1), [0, 2]);
    }
}

#[test]
fn one_message_of_a_batch_is_skipped() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, Shared);
    fixture.publish_many(0);
    fixture.publish_entry(900, 1, 0, entry(0, 3));
    assert_done(&mut fixture, op(Control::Skip(at(0), Some((1, 3)))));
    fixture.crash();
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.take_deliveries(1)[0].ack_set, Some(bits(&[0, 2])));
}

#[test]
fn a_message_that_does_not_exist_is_neither_skipped_nor_released() {
    let mut fixture = with_delayed(Shared);
    for control in [Control::Skip(at(3), None), Control::Release(Some(at(3)))] {
        submit(&mut fixture, op(control));
        assert_eq!(outcome(&mut fixture), Err(ErrorCode::NotAllowedError));
    }
}

#[test]
fn released_messages_are_due_for_this_subscription_alone_and_stay_so() {
    for kind in [Shared, KeyShared] {
        let mut fixture = with_delayed(kind);
        fixture.subscribe(
            2,
            AddConsumer {
                subscription: "two".to_owned(),
                ..subscribe(1, kind)
            },
        );
        fixture.flow(2, 1, 10);
        assert_done(&mut fixture, op(Control::Release(Some(at(1)))));
        assert_eq!(fixture.take_entry_ids(1), [1], "{kind:?}");
        assert_eq!(fixture.take_entry_ids(2), NOTHING);
        fixture.crash();
        assert_eq!(connect(&mut fixture, kind), [1], "{kind:?}");
        assert_done(&mut fixture, op(Control::Release(None)));
        assert_eq!(fixture.take_entry_ids(1), [0, 2], "{kind:?}");
        fixture.publish_many(0);
        fixture.publish_entry(900, 1, 3, delayed_entry(3, DAY_MS));
        fixture.crash();
        assert_eq!(connect(&mut fixture, kind), [0, 1, 2], "{kind:?}");
        fixture.advance(DAY_MS);
        assert_eq!(fixture.take_entry_ids(1).len(), 1, "{kind:?}");
    }
}

#[test]
fn a_message_stays_released_after_a_seek_that_could_not_be_stored() {
    let mut fixture = with_delayed(Shared);
    assert_done(&mut fixture, op(Control::Release(Some(at(1)))));
    assert_eq!(fixture.take_entry_ids(1), [1]);
    fixture.log.saves_to_fail = 1;
    fixture.seek(1, SeekTarget::Id(at(2), None));
    assert_eq!(connect(&mut fixture, Shared), [1]);
}

#[test]
fn a_release_ends_a_backoff() {
    for kind in [Shared, KeyShared] {
        let mut fixture = Fixture::new();
        fixture.publish_many(3);
        let properties = vec![("hulse.redelivery.backoff-ms".to_owned(), "60000".to_owned())];
        fixture.subscribe(
            1,
            AddConsumer {
                properties,
                ..subscribe(1, kind)
            },
        );
        fixture.flow(1, 1, 100);
        fixture.take_events();
        fixture.redeliver(1, 1, &[], None);
        assert_done(&mut fixture, op(Control::Release(Some(at(0)))));
        assert_eq!(fixture.take_entry_ids(1), [0], "{kind:?}");
        assert_done(&mut fixture, op(Control::Release(None)));
        let counts = fixture
            .take_deliveries(1)
            .into_iter()
            .map(|it| (it.position.entry, it.redelivery_count));
        assert_eq!(Vec::from_iter(counts), [(1, 1), (2, 1)], "{kind:?}");
    }
}

/// Makes all stored entries dead letters of one subscription, and starts to return them.
pub(super) fn redrive(fixture: &mut Fixture) {
    for entry in fixture.log.entries.values_mut() {
        *entry = dead_letter_of("work", entry);
    }
    let request = RedriveRequest {
        topic: TopicName::parse("persistent://public/default/source").unwrap(),
        subscription: "work".to_owned(),
        role: None,
        longer_names: Vec::new(),
    };
    assert_done(fixture, AdminOp::Redrive(Box::new(request)));
}

/// Confirms the copies that are requested, and returns their entry ids.
pub(super) fn returned(fixture: &mut Fixture) -> Vec<i64> {
    let mut ids = Vec::new();
    while !fixture.dead_letter_requests.is_empty() {
        let request = fixture.complete_dead_letter(Ok(()));
        assert!(
            request.is_redrive
                && request.subscription == "work"
                && request.target.as_str().ends_with("source")
        );
        ids.push(request.entry.position.entry);
    }
    ids
}

#[test]
fn a_redrive_returns_each_stored_dead_letter_once_and_resumes_after_a_crash() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, Shared);
    fixture.publish_many(2);
    (0..2).for_each(|id| fixture.publish_entry(900, 1, 0, chunk_entry("m", id, 2)));
    // Acknowledged by every subscription, so the redrive leaves it out.
    fixture.ack_with(
        1,
        1,
        Some(1),
        hulse_events::AckKind::Individual,
        at(0),
        None,
    );
    redrive(&mut fixture);
    fixture.publish(900, 1, 2);
    fixture.crash();
    assert_done(&mut fixture, AdminOp::Open);
    assert_eq!(returned(&mut fixture), [1, 2, 3]);
    redrive(&mut fixture);
    assert_eq!(returned(&mut fixture), [4]);
    redrive(&mut fixture);
    assert_eq!(returned(&mut fixture), NOTHING);
    assert_eq!(connect(&mut fixture, Shared), [1, 2, 3, 4]);
}

#[test]
fn a_redrive_leaves_out_what_all_subscriptions_have_acknowledged() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, Shared);
    fixture.subscribe(
        2,
        AddConsumer {
            subscription: "two".to_owned(),
            ..subscribe(1, Shared)
        },
    );
    fixture.publish_many(4);
    fixture.ack(1, 1, &[at(1), at(2)]);
    fixture.ack(2, 1, &[at(0), at(2)]);
    redrive(&mut fixture);
    assert_eq!(returned(&mut fixture), [0, 1, 3]);
}

#[test]
fn discarding_the_backlog_of_a_redrive_leaves_later_dead_letters_for_the_next() {
    let discards: [fn(String) -> AdminOp; 3] = [
        |subscription| AdminOp::Skip {
            subscription,
            entries: None,
        },
        |subscription| AdminOp::Skip {
            subscription,
            entries: Some(100),
        },
        |subscription| AdminOp::Expire {
            subscription,
            until: Expiry::To(at(3)),
        },
    ];
    for discard in discards {
        let mut fixture = Fixture::new();
        fixture.consumer(1, 1, Shared);
        fixture.publish_many(2);
        redrive(&mut fixture);
        (0..2).for_each(|_| drop(fixture.complete_dead_letter(Err("it is full"))));
        (2..4).for_each(|id| fixture.publish(900, 1, id));
        let cursor = fixture.topic.stats().subscriptions[0].name.clone();
        assert_done(&mut fixture, discard(cursor));
        redrive(&mut fixture);
        assert_eq!(returned(&mut fixture), [2, 3]);
    }
}

#[test]
fn a_refused_redrive_keeps_its_order_and_is_explained() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, Shared);
    fixture.publish_many(0);
    for (uuid, id) in [("a", 0), ("a", 1), ("b", 0), ("b", 1)] {
        fixture.publish_entry(900, 1, 0, chunk_entry(uuid, id, 2));
    }
    redrive(&mut fixture);
    (0..2).for_each(|_| drop(fixture.complete_dead_letter(Err("it is full"))));
    let name = &fixture.topic.stats().subscriptions[0].name;
    let why = fixture.topic.why(name, Some(at(0)), fixture.now()).unwrap();
    assert_eq!(
        why.text,
        "it cannot be returned to its subscription yet: it is full"
    );
    fixture.advance(1000);
    assert_eq!(returned(&mut fixture), [0, 1, 2, 3]);
}

#[test]
fn a_returned_dead_letter_goes_to_its_subscription_and_no_other() {
    for kind in [Exclusive, Shared] {
        let mut fixture = Fixture::new();
        connect(&mut fixture, kind);
        fixture.publish_many(0);
        for name in ["sub", "other"] {
            let metadata = MessageMetadata {
                producer_name: Some("p".to_owned()),
                sequence_id: Some(0),
                publish_time: Some(1),
                replicate_to: vec![format!("{ONLY_FOR_PREFIX}{name}")],
                ..MessageMetadata::default()
            };
            fixture.publish_entry(900, 1, 0, encode_entry(&metadata, b"x"));
        }
        assert_eq!((fixture.take_entry_ids(1), fixture.backlog()), (vec![0], 1));
    }
}
