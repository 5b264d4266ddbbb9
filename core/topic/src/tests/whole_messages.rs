//! A chunked message is stored once, taken or left whole, finished if possible, and else abandoned.

use super::admin_ops::{assert_done, submit};
use super::fixture::{
    Fixture, add_producer, at, chunk_entry, code, compacted_ledger, sized_chunk_entry, subscribe,
};
use super::inbound_replication::connect_replicator;
use super::replicated_subscriptions::{receive, update};
use super::subscription_control::{redrive, returned};
use bytes::Bytes;
use hulse_events::AckKind::{Cumulative, Individual};
use hulse_events::SubscriptionType::{Exclusive, Failover, KeyShared, Shared};
use hulse_events::dead_letter::COPY_UUID_PREFIX;
use hulse_events::replication::Remotes;
use hulse_events::{
    AddConsumer, AdminOp, BacklogQuota, BacklogQuotaPolicy, Control, ErrorCode, Expiry, SeekTarget,
    SessionEvent, TopicCommand,
};
use hulse_model::Position;
use hulse_pulsar_wire::Message;
use hulse_pulsar_wire::entry::{EntryHeaders, encode_entry};
use hulse_pulsar_wire::proto::{KeyValue, MessageMetadata};
use std::time::Duration;

const NOTHING: [i64; 0] = [];

pub fn changed(entry: &Bytes, change: impl FnOnce(&mut MessageMetadata)) -> Bytes {
    let headers = EntryHeaders::parse(entry).unwrap();
    let mut metadata = MessageMetadata::decode(headers.metadata).unwrap();
    change(&mut metadata);
    encode_entry(&metadata, headers.payload)
}

/// Publishes an entry, and returns the entry id in its receipt.
fn send(fixture: &mut Fixture, entry: Bytes) -> Result<i64, String> {
    fixture.publish_entry(900, 1, 0, entry);
    match fixture.take_events_for(900).pop().unwrap() {
        SessionEvent::Stored { position, .. } => Ok(position.entry),
        SessionEvent::NotStored { error, .. } => Err(error.message),
        other => panic!("{other:?}"),
    }
}

/// Publishes chunks such as `A0` of messages that have two.
fn publish(fixture: &mut Fixture, chunks: &str) {
    for chunk in chunks.split(' ') {
        send(
            fixture,
            chunk_entry(&chunk[..1], chunk[1..].parse().unwrap(), 2),
        )
        .unwrap();
    }
}

/// A topic with the subscription `sub`, which has no consumer.
fn with_backlog(mut fixture: Fixture, chunks: &str) -> Fixture {
    fixture.consumer(7, 1, Exclusive);
    fixture.close_consumer(7, 1);
    fixture.publish_many(0);
    publish(&mut fixture, chunks);
    fixture
}

/// What a new consumer gets.
fn drain(fixture: &mut Fixture) -> Vec<i64> {
    fixture.consumer(7, 1, Exclusive);
    fixture.flow(7, 1, 100);
    let ids = fixture.take_entry_ids(7);
    fixture.close_consumer(7, 1);
    ids
}

fn reload(fixture: &mut Fixture, how: &str) {
    match how {
        "crash" => fixture.crash(),
        "unload" => assert_done(fixture, AdminOp::Unload),
        _ => fixture.send(900, TopicCommand::SessionClosed),
    }
    fixture.events.clear();
}

#[test]
fn a_resent_chunk_is_stored_once_with_or_without_deduplication() {
    for sender in ["client", "replicator", "edge"] {
        for (deduplicates, how) in [false, true]
            .into_iter()
            .flat_map(|it| ["reconnect", "unload", "crash"].map(|how| (it, how)))
        {
            let mut fixture =
                Fixture::with(|settings| settings.deduplication.is_enabled = deduplicates);
            let name = if sender == "edge" {
                "shop@1-0123abcd"
            } else {
                "p"
            };
            let connect = |fixture: &mut Fixture| match sender {
                "replicator" => connect_replicator(fixture, 900, "east", false),
                _ => fixture.producer(900, 1, Some(name)),
            };
            let chunk = |id| {
                changed(&chunk_entry("m", id, 3), |metadata| {
                    metadata.producer_name = Some(name.to_owned());
                    metadata.replicated_from = (sender == "replicator").then(|| "east".to_owned());
                })
            };
            let mut receipts = Vec::new();
            for ids in [&[0, 1][..], &[1, 2], &[0, 1, 2]] {
                connect(&mut fixture);
                receipts.extend(ids.iter().map(|id| send(&mut fixture, chunk(*id)).unwrap()));
                reload(&mut fixture, how);
            }
            let stored = Vec::from_iter(fixture.log.entries.keys().map(|it| it.entry));
            assert_eq!(stored.len(), 3, "{sender}, {deduplicates}, {how}");
            assert_eq!(
                receipts,
                [0, 1, 1, 2, 0, 1, 2].map(|id| stored[id]),
                "{sender}, {deduplicates}, {how}"
            );
        }
    }
}

#[test]
fn a_chunk_that_is_still_being_appended_is_not_appended_again() {
    let mut fixture = with_backlog(Fixture::new(), "A0 A1");
    fixture.auto_complete_log = false;
    for id in [0, 0, 1, 1, 2] {
        fixture.publish_entry(900, 1, 0, chunk_entry("m", id, 3));
    }
    fixture.complete_all();
    assert_eq!(fixture.log.entries.len(), 5);
}

/// A restarted producer with a fixed name counts from 0 again, and the uuid is made of both.
#[test]
fn another_message_with_the_same_uuid_is_stored() {
    for later_ms in [0, 1] {
        let mut fixture = with_backlog(Fixture::new(), "A0 A1");
        for id in 0..2 {
            let chunk = sized_chunk_entry("A", id, 2, 6 - later_ms as usize);
            let chunk = changed(&chunk, |metadata| {
                metadata.publish_time = Some(1 + later_ms)
            });
            assert_eq!(send(&mut fixture, chunk), Ok(2 + i64::from(id)));
        }
        assert_eq!(drain(&mut fixture), [0, 1, 2, 3]);
    }
}

#[test]
fn a_cumulative_ack_leaves_a_message_that_ends_later() {
    for crashes in [false, true] {
        let mut fixture = with_backlog(Fixture::new(), "A0 B0 A1 B1");
        fixture.consumer(1, 1, Exclusive);
        fixture.flow(1, 1, 3);
        fixture.ack_with(1, 1, Some(1), Cumulative, at(2), None);
        match crashes {
            true => fixture.crash(),
            false => fixture.close_consumer(1, 1),
        }
        assert_eq!(drain(&mut fixture), [1, 3]);
    }
}

/// X stays incomplete, so the mark-delete position never moves.
#[test]
fn successive_cumulative_acks_take_each_message_at_its_end_also_after_a_seek() {
    let mut fixture = with_backlog(Fixture::new(), "X0 A0 B0 C0 A1 B1 C1");
    for _ in 0..2 {
        fixture.consumer(1, 1, Exclusive);
        fixture.flow(1, 1, 10);
        for (end, backlog) in [(4, 5), (5, 3), (6, 1)] {
            fixture.ack_with(1, 1, None, Cumulative, at(end), None);
            assert_eq!(fixture.backlog(), backlog);
        }
        fixture.seek(1, SeekTarget::Id(at(0), None));
    }
}

#[test]
fn the_ack_of_the_last_chunk_takes_a_message_and_no_other_does() {
    for kind in [Exclusive, Shared, KeyShared] {
        let mut fixture = with_backlog(Fixture::new(), "A0 B0 A1 B1");
        fixture.consumer(1, 1, kind);
        fixture.flow(1, 1, 10);
        fixture.ack(1, 1, &[at(1), at(2)]);
        fixture.close_consumer(1, 1);
        assert_eq!(drain(&mut fixture), [1, 3], "{kind:?}");
    }
}

#[test]
fn operators_take_a_message_whole() {
    let subscription = || "sub".to_owned();
    let skip = |position| AdminOp::Control {
        subscription: subscription(),
        control: Control::Skip(position, None),
    };
    for op in [
        AdminOp::Skip {
            subscription: subscription(),
            entries: Some(1),
        },
        AdminOp::Expire {
            subscription: subscription(),
            until: Expiry::To(at(0)),
        },
        skip(at(0)),
        skip(at(2)),
    ] {
        let mut fixture = with_backlog(Fixture::new(), "A0 B0 A1 B1");
        assert_done(&mut fixture, op.clone());
        assert_eq!(
            (fixture.backlog(), drain(&mut fixture)),
            (2, vec![1, 3]),
            "{op:?}"
        );
    }
}

#[test]
fn ttl_takes_a_message_whole() {
    let mut fixture = Fixture::with(|settings| {
        settings.message_ttl = Duration::from_secs(480);
        settings.chunked_message_timeout = Duration::from_secs(3600);
    });
    fixture = with_backlog(fixture, "A0");
    fixture.advance(240_000);
    let now_ms = fixture.now().wall.0;
    let late = |id| {
        changed(&chunk_entry("B", id, 2), |metadata| {
            metadata.publish_time = Some(now_ms)
        })
    };
    for entry in [
        late(0),
        changed(&chunk_entry("A", 1, 2), |it| it.publish_time = Some(now_ms)),
        late(1),
    ] {
        send(&mut fixture, entry).unwrap();
    }
    fixture.advance(400_000);
    assert_eq!((fixture.backlog(), drain(&mut fixture)), (2, vec![1, 3]));
}

fn with_quota(policy: BacklogQuotaPolicy) -> Fixture {
    let mut fixture = Fixture::with(|settings| {
        settings.backlog_bytes = BacklogQuota {
            limit: Some(1000),
            policy,
        }
    });
    fixture.consumer(7, 1, Exclusive);
    fixture.close_consumer(7, 1);
    fixture.publish_many(0);
    send(&mut fixture, sized_chunk_entry("A", 0, 2, 1000)).unwrap();
    fixture
}

#[test]
fn eviction_takes_a_message_whole() {
    let mut fixture = with_quota(BacklogQuotaPolicy::ConsumerBacklogEviction);
    publish(&mut fixture, "B0 A1 B1");
    fixture.advance(61_000);
    assert_eq!((fixture.backlog(), drain(&mut fixture)), (2, vec![1, 3]));
}

#[test]
fn an_incomplete_message_does_not_fill_the_quota() {
    let mut fixture = with_quota(BacklogQuotaPolicy::ProducerException);
    fixture.advance(61_000);
    publish(&mut fixture, "A1");
    fixture.producer(3, 1, None);
    assert_eq!(
        code(&fixture.take_events_for(3)[0]),
        Some(ErrorCode::ProducerBlockedQuotaExceededException)
    );
}

#[test]
fn a_full_quota_drains_without_the_rest_of_a_replicated_message() {
    let mut fixture = Fixture::with(|settings| {
        settings.backlog_bytes = BacklogQuota {
            limit: Some(1000),
            policy: BacklogQuotaPolicy::ProducerException,
        }
    });
    fixture.consumer(7, 1, KeyShared);
    connect_replicator(&mut fixture, 900, "east", false);
    for entry in [
        chunk_entry("A", 0, 2),
        sized_chunk_entry("B", 0, 2, 5000),
        chunk_entry("B", 1, 2),
    ] {
        let entry = changed(&entry, |it| it.replicated_from = Some("east".to_owned()));
        send(&mut fixture, entry).unwrap();
    }
    fixture.send(900, TopicCommand::SessionClosed);
    fixture.producer(3, 1, None);
    assert_eq!(
        code(&fixture.take_events_for(3)[0]),
        Some(ErrorCode::ProducerBlockedQuotaExceededException)
    );
    fixture.flow(7, 1, 10);
    assert_eq!(fixture.take_entry_ids(7), [1, 2]);
    fixture.ack(7, 1, &[at(2)]);
    connect_replicator(&mut fixture, 901, "east", false);
}

#[test]
fn a_seek_or_a_reader_begins_with_the_messages_that_it_would_cut() {
    let mut fixture = with_backlog(Fixture::new(), "A0 B0 A1 C0 B1 C1");
    let target = SeekTarget::Id(at(3), None);
    assert_done(
        &mut fixture,
        AdminOp::Seek {
            subscription: "sub".to_owned(),
            target: target.clone(),
        },
    );
    assert_eq!(first_unacked(&fixture), 1, "B0 must not be trimmed");
    assert_eq!(drain(&mut fixture), [1, 4, 3, 5]);
    let (subscription, properties) = ("new".to_owned(), Vec::new());
    assert_done(
        &mut fixture,
        AdminOp::Subscribe {
            subscription,
            start: target,
            properties,
            is_replicated: false,
        },
    );
    for (session, name, durable) in [(1, "new", true), (2, "reader", false)] {
        let start = (!durable).then_some((at(3), None));
        fixture.subscribe(
            session,
            AddConsumer {
                subscription: name.to_owned(),
                durable,
                start,
                ..subscribe(1, Exclusive)
            },
        );
        fixture.flow(session, 1, 10);
        assert_eq!(fixture.take_entry_ids(session), [1, 4, 3, 5], "{name}");
    }
}

#[test]
fn a_filter_takes_a_message_whole() {
    let mut fixture = Fixture::new();
    let properties = vec![(
        hulse_entry_filter::PROPERTY.to_owned(),
        "properties.region == 'eu'".to_owned(),
    )];
    fixture.subscribe(
        1,
        AddConsumer {
            properties,
            ..subscribe(1, Shared)
        },
    );
    fixture.publish_many(0);
    // Only the last chunk decides.
    for (uuid, id, region) in [
        ("A", 0, "us"),
        ("B", 0, "eu"),
        ("A", 1, "eu"),
        ("B", 1, "us"),
    ] {
        let properties = vec![KeyValue {
            key: Some("region".to_owned()),
            value: Some(region.to_owned()),
        }];
        send(
            &mut fixture,
            changed(&chunk_entry(uuid, id, 2), |it| it.properties = properties),
        )
        .unwrap();
    }
    fixture.flow(1, 1, 10);
    assert_eq!(
        (fixture.take_entry_ids(1), fixture.backlog()),
        (vec![0, 2], 2)
    );
}

/// Consumer 1 has A0 and permits, and the read of A1 is in flight.
fn with_begun_message(kind: hulse_events::SubscriptionType) -> Fixture {
    let mut fixture = Fixture::with(|settings| {
        settings.failover_delay = Duration::ZERO;
        settings.read_entries_max = 1;
    });
    fixture = with_backlog(fixture, "Z0");
    for name in ["A", "B"] {
        for id in 0..3 {
            send(&mut fixture, chunk_entry(name, id, 3)).unwrap();
        }
    }
    fixture.subscribe(
        1,
        AddConsumer {
            name: "z".to_owned(),
            priority_level: 1,
            ..subscribe(1, kind)
        },
    );
    fixture.auto_complete_log = false;
    fixture.flow(1, 1, 10);
    fixture.complete(0);
    fixture.complete(0);
    assert_eq!(fixture.take_entry_ids(1), [1]);
    fixture
}

/// The entry ids that consumer 1 gets, with -1 for being closed.
fn until_closed(fixture: &mut Fixture) -> Vec<i64> {
    fixture.complete_all();
    let ids = |event| match event {
        SessionEvent::Deliver { deliveries, .. } => {
            Vec::from_iter(deliveries.iter().map(|it| it.position.entry))
        }
        SessionEvent::CloseConsumer { .. } | SessionEvent::UnloadedConsumer { .. } => vec![-1],
        _ => Vec::new(),
    };
    Vec::from_iter(fixture.take_events_for(1).into_iter().flat_map(ids))
}

#[test]
fn a_begun_message_is_finished_before_its_consumer_is_interrupted() {
    for kind in [Exclusive, Shared, KeyShared] {
        let mut fixture = with_begun_message(kind);
        fixture.seek(1, SeekTarget::Id(Position::EARLIEST, None));
        assert_eq!(until_closed(&mut fixture), [2, 3, -1], "seek, {kind:?}");
        fixture = with_begun_message(kind);
        submit(&mut fixture, AdminOp::Unload);
        assert_eq!(until_closed(&mut fixture), [2, 3, -1], "unload, {kind:?}");
        fixture = with_begun_message(kind);
        submit(
            &mut fixture,
            AdminOp::Control {
                subscription: "sub".to_owned(),
                control: Control::Pause(true),
            },
        );
        assert_eq!(until_closed(&mut fixture), [2, 3], "pause, {kind:?}");
    }
    let mut fixture = with_begun_message(Exclusive);
    fixture.redeliver(1, 1, &[], None);
    assert_eq!(until_closed(&mut fixture), [2, 3, 1, 2, 3, 4, 5, 6]);
    fixture = with_begun_message(Failover);
    fixture.consumer(2, 1, Failover);
    fixture.flow(2, 1, 10);
    assert_eq!(until_closed(&mut fixture), [2, 3]);
    assert_eq!(fixture.take_entry_ids(2), [1, 2, 3, 4, 5, 6]);
}

#[test]
fn a_seek_does_not_wait_for_ever_for_the_rest_of_a_message() {
    let mut fixture = with_begun_message(Exclusive);
    fixture.seek(1, SeekTarget::Id(Position::EARLIEST, None));
    fixture.advance(4999);
    assert_eq!(
        (fixture.take_events_for(1), fixture.reason(4).as_str()),
        (Vec::new(), "finishing")
    );
    fixture.advance(1);
    assert_eq!(until_closed(&mut fixture), [-1]);
}

#[test]
fn an_abandoned_message_stays_so_and_its_producer_is_told() {
    for how in ["reconnect", "unload", "crash"] {
        let mut fixture = with_backlog(Fixture::new(), "A0 B0 B1");
        fixture.advance(300_000);
        reload(&mut fixture, how);
        fixture.publish_many(0);
        let error = send(&mut fixture, chunk_entry("A", 1, 2)).unwrap_err();
        assert!(
            error.contains("hulse.chunkedMessageTimeoutSeconds"),
            "{error}"
        );
        assert_eq!(drain(&mut fixture), [1, 2], "{how}");
        // The application sends it again.
        publish(&mut fixture, "A0 A1");
        assert_eq!(drain(&mut fixture).len(), 4, "{how}");
    }
}

#[test]
fn a_chunk_of_an_abandoned_message_is_no_duplicate_of_later_messages() {
    let mut fixture = Fixture::with(|settings| settings.deduplication.is_enabled = true);
    fixture.producer(900, 1, Some("p"));
    publish(&mut fixture, "A0");
    fixture.advance(300_000);
    fixture.publish(900, 1, 1);
    let error = send(&mut fixture, chunk_entry("A", 1, 2)).unwrap_err();
    assert!(error.contains("abandoned"), "{error}");
}

#[test]
fn a_message_is_abandoned_soon_after_its_producer_has_closed_and_frees_its_ledger() {
    let mut fixture = with_backlog(Fixture::new(), "A0");
    fixture.consumer(1, 1, Shared);
    fixture.send(
        900,
        TopicCommand::CloseProducer {
            request_id: 3,
            producer_id: 1,
        },
    );
    fixture.advance(29_000);
    assert_eq!(fixture.backlog(), 1);
    fixture.advance(1000);
    assert_eq!(fixture.backlog(), 0);
    fixture.advance(5000);
    assert_eq!(fixture.log.trims.last(), Some(&at(0)));
}

#[test]
fn a_replicated_message_is_waited_for_until_its_source_has_moved_on() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, Shared);
    connect_replicator(&mut fixture, 900, "east", false);
    let replicated = |entry, time_ms| {
        changed(&entry, |it| {
            (it.replicated_from, it.publish_time) = (Some("east".to_owned()), Some(time_ms))
        })
    };
    send(&mut fixture, replicated(chunk_entry("A", 0, 2), 1)).unwrap();
    fixture.advance(86_400_000);
    assert_eq!(fixture.backlog(), 1);
    for time_ms in [2, 700_000] {
        send(
            &mut fixture,
            replicated(super::fixture::entry(time_ms, 1), time_ms),
        )
        .unwrap();
    }
    fixture.advance(300_000);
    assert_eq!(
        (fixture.backlog(), fixture.reason(0).as_str()),
        (2, "abandoned")
    );
}

#[test]
fn a_truncation_leaves_a_clients_incomplete_message_and_takes_a_relays() {
    for (is_relayed, backlog) in [(false, 1), (true, 0)] {
        let mut fixture = Fixture::new();
        fixture.consumer(1, 1, Shared);
        let mut chunk = chunk_entry("A", 0, 2);
        if is_relayed {
            connect_replicator(&mut fixture, 900, "east", false);
            chunk = changed(&chunk, |it| it.replicated_from = Some("east".to_owned()));
        } else {
            fixture.publish_many(0);
        }
        send(&mut fixture, chunk).unwrap();
        // The index retains the chunk too, until its next snapshot.
        fixture.advance(20_000);
        let subscription = "sub".to_owned();
        assert_done(
            &mut fixture,
            AdminOp::Skip {
                subscription: subscription.clone(),
                entries: None,
            },
        );
        assert_eq!(fixture.backlog(), backlog);
        assert_done(
            &mut fixture,
            AdminOp::Unsubscribe {
                subscription,
                force: true,
            },
        );
        assert_done(
            &mut fixture,
            AdminOp::Trim {
                ignore_retention: true,
            },
        );
        assert_eq!(fixture.log.trims.last() >= Some(&at(0)), is_relayed);
    }
}

#[test]
fn a_seek_by_time_passes_no_newer_message_between_the_chunks_of_an_older_one() {
    // After the first chunk, each bit says whether an entry is a plain message, whose time is its entry id.
    for layout in 0..64_u32 {
        let is_plain = |id: &i64| layout << 1 >> id & 1 == 1;
        let mut chunks = 0..7 - layout.count_ones().cast_signed();
        let mut fixture = Fixture::new();
        fixture.publish_many(0);
        for id in 0..7 {
            let (entry, time_ms) = if is_plain(&id) {
                (super::fixture::entry(0, 1), id.unsigned_abs())
            } else {
                (chunk_entry("A", chunks.next().unwrap(), chunks.end), 0)
            };
            send(
                &mut fixture,
                changed(&entry, |it| it.publish_time = Some(time_ms)),
            )
            .unwrap();
        }
        for time in 1..8_i64 {
            fixture.consumer(1, 1, Exclusive);
            fixture.seek(1, SeekTarget::Time(time.unsigned_abs()));
            fixture.take_events();
            let mut plain = drain(&mut fixture);
            plain.retain(is_plain);
            assert_eq!(
                plain,
                Vec::from_iter((time..7).filter(is_plain)),
                "{layout:b}"
            );
        }
    }
}

/// An entry's producer name and `replicated_from`.
type Route = (&'static str, Option<&'static str>);

/// Whether a message is abandoned after much later ones have come by another route.
fn is_given_up(own: Route, later: Route) -> bool {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, Shared);
    connect_replicator(&mut fixture, 900, "east", false);
    let others = [2, 700_000].map(|time_ms| (super::fixture::entry(time_ms, 1), later, time_ms));
    let all = [(chunk_entry("A", 0, 2), own, 1)].into_iter().chain(others);
    for (entry, (producer, cluster), time_ms) in all {
        let entry = changed(&entry, |it| {
            (it.producer_name, it.publish_time) = (Some(producer.to_owned()), Some(time_ms));
            it.replicated_from = cluster.map(str::to_owned);
        });
        send(&mut fixture, entry).unwrap();
    }
    fixture.advance(300_000);
    fixture.reason(0) == "abandoned"
}

#[test]
fn an_edge_topic_that_was_created_again_is_the_same_source() {
    let later = ["shop@2-0123abcd", "shop@1-0123ffff", "mall@1-0123abcd"];
    let found = later.map(|it| is_given_up(("shop@1-0123abcd", None), (it, None)));
    assert_eq!(found, [true, false, false]);
}

#[test]
fn a_message_that_is_relayed_twice_waits_for_its_first_source() {
    let [own, other] = ["shop@1-0123abcd", "p"].map(|producer| (producer, Some("east")));
    assert_eq!(
        [own, other].map(|later| is_given_up(own, later)),
        [true, false]
    );
}

#[test]
fn a_restore_abandons_no_message_that_the_compacted_ledger_has() {
    let is_abandoned = |horizon| {
        let mut fixture = Fixture::new();
        fixture.log.entries_per_ledger = 2;
        let mut fixture = with_backlog(fixture, "A0 A1 B0 B1 C0 C1");
        reload(&mut fixture, "unload");
        fixture.log.entries.retain(|it, _| it.ledger != 2);
        fixture.log.compacted = Some(compacted_ledger(9, horizon));
        assert_eq!(drain(&mut fixture), [0, 1, 0, 1]);
        fixture
            .reports
            .iter()
            .any(|it| it.contains("at 2:0 is abandoned"))
    };
    let horizons = [0, 1].map(|entry| Position::new(2, entry));
    assert_eq!(horizons.map(is_abandoned), [true, false]);
}

#[test]
fn a_consumer_that_gets_chunks_as_read_gets_none_of_a_message_whose_start_is_trimmed() {
    let mut fixture = Fixture::new();
    fixture.log.entries_per_ledger = 3;
    let mut fixture = with_backlog(fixture, "B0 B1");
    for chunk in 0..3 {
        send(&mut fixture, chunk_entry("A", chunk, 3)).unwrap();
    }
    fixture.publish_many(1);
    reload(&mut fixture, "unload");
    fixture.log.entries.retain(|it, _| it.ledger != 1);
    fixture.log.cursors.remove(hulse_chunks::CURSOR_NAME);
    // From this subscription's reads, the index learns that the message has an end.
    assert_eq!(drain(&mut fixture), [2]);
    let mut add = AddConsumer::with_defaults(1, "other", Exclusive);
    add.initial_position = hulse_events::InitialPosition::Earliest;
    add.chunk_habits.needs_rising_ids = true;
    fixture.subscribe(1, add);
    fixture.flow(1, 1, 100);
    assert_eq!(fixture.take_entry_ids(1), [2]);
}

#[test]
fn a_consumer_that_gets_chunks_as_read_gets_none_after_one_that_is_being_trimmed() {
    for (received, rewinds) in [(0, false), (1, false), (2, true)] {
        let mut fixture = Fixture::new();
        fixture.log.entries_per_ledger = 2;
        fixture.publish_many(0);
        for chunk in 0..4 {
            send(&mut fixture, chunk_entry("A", chunk, 4)).unwrap();
        }
        fixture.publish_many(1);
        let mut add = subscribe(1, Exclusive);
        add.initial_position = hulse_events::InitialPosition::Earliest;
        add.chunk_habits.needs_rising_ids = true;
        fixture.subscribe(1, add);
        fixture.flow(1, 1, received);
        assert_eq!(fixture.take_entry_ids(1).len(), received as usize);
        // The log skips a ledger as soon as it trims it, and tells the topic once that is stored.
        fixture.log.entries.retain(|entry, _| entry.ledger != 1);
        if rewinds {
            fixture.redeliver(1, 1, &[], None);
        }
        fixture.flow(1, 1, 100);
        assert_eq!(fixture.take_entry_ids(1), [0], "{received}");
        fixture.ack(1, 1, &[Position::new(3, 0)]);
        assert_eq!(fixture.backlog(), 0);
    }
}

#[test]
fn a_consumer_that_gets_chunks_as_read_does_not_miss_an_acknowledged_copy() {
    let mut fixture = with_backlog(Fixture::new(), "B0 B1 C0 C1");
    reload(&mut fixture, "unload");
    fixture.log.cursors.remove(hulse_chunks::CURSOR_NAME);
    for (entry, chunk) in [(0, 0), (1, 1), (2, 1), (3, 2)] {
        fixture
            .log
            .entries
            .insert(at(entry), chunk_entry("A", chunk, 3));
    }
    let mut add = subscribe(1, Exclusive);
    add.chunk_habits.needs_rising_ids = true;
    fixture.subscribe(1, add);
    // Without an index, the broker takes this ack as an older version did.
    fixture.ack(1, 1, &[at(2)]);
    fixture.flow(1, 1, 100);
    assert_eq!(fixture.take_entry_ids(1), [0, 1, 3]);
}

#[test]
fn a_message_is_whole_again_when_a_restore_brings_its_end_back() {
    let mut fixture = Fixture::new();
    fixture.log.entries_per_ledger = 2;
    let mut fixture = with_backlog(fixture, "A0 B0 A1 B1");
    reload(&mut fixture, "unload");
    let newer = fixture.log.entries.split_off(&Position::new(2, 0));
    assert_eq!(drain(&mut fixture), NOTHING);
    fixture.advance(20_000);
    reload(&mut fixture, "unload");
    fixture.log.entries.extend(newer);
    assert_eq!(drain(&mut fixture), [0, 0, 1, 1]);
}

#[test]
fn a_replicated_message_from_before_the_index_is_given_up_too() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, Shared);
    connect_replicator(&mut fixture, 900, "east", false);
    let replicated = |entry, time_ms| {
        changed(&entry, |it| {
            (it.replicated_from, it.publish_time) = (Some("east".to_owned()), Some(time_ms))
        })
    };
    send(&mut fixture, replicated(chunk_entry("A", 0, 2), 1)).unwrap();
    reload(&mut fixture, "unload");
    fixture.log.cursors.remove(hulse_chunks::CURSOR_NAME);
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 10);
    connect_replicator(&mut fixture, 900, "east", false);
    fixture.advance(86_400_000);
    assert_eq!(fixture.backlog(), 1);
    for time_ms in [2, 700_000] {
        send(
            &mut fixture,
            replicated(super::fixture::entry(time_ms, 1), time_ms),
        )
        .unwrap();
    }
    fixture.advance(300_000);
    fixture.advance(1000);
    assert_eq!(fixture.backlog(), 2);
}

#[test]
fn dead_letters_arrive_when_complete_and_wait_for_no_other() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 100);
    let copy = |name: &str, id| chunk_entry(&format!("{COPY_UUID_PREFIX}{name}"), id, 2);
    for (session, name) in [(2, "A"), (3, "B"), (4, "C")] {
        fixture.send(
            session,
            TopicCommand::AddProducer(Box::new(add_producer(1))),
        );
        fixture.publish_entry(session, 1, 0, copy(name, 0));
    }
    fixture.advance(120_000);
    assert_eq!(fixture.take_entry_ids(1), NOTHING);
    // The copy of B is interrupted.
    fixture.send(3, TopicCommand::SessionClosed);
    fixture.publish_entry(4, 1, 0, copy("C", 1));
    fixture.publish_entry(2, 1, 0, copy("A", 1));
    assert_eq!(fixture.take_entry_ids(1), [2, 3, 0, 4]);
    fixture.ack(1, 1, &[at(3), at(4)]);
    fixture.advance(180_000);
    assert_eq!(fixture.backlog(), 0);
}

#[test]
fn chunks_from_before_the_index_are_messages_too() {
    let mut fixture = with_backlog(Fixture::new(), "A0 B0 A1 B1");
    reload(&mut fixture, "unload");
    assert!(
        fixture
            .log
            .cursors
            .remove(hulse_chunks::CURSOR_NAME)
            .is_some()
    );
    fixture.consumer(1, 1, Exclusive);
    fixture.flow(1, 1, 3);
    fixture.ack_with(1, 1, Some(1), Cumulative, at(2), None);
    fixture.close_consumer(1, 1);
    assert_eq!(drain(&mut fixture), [1, 3]);
}

/// A topic whose index has forgotten A, B and C. A is longer than the least that a scan reads.
fn with_forgotten(how: &str) -> Fixture {
    let mut fixture = with_backlog(Fixture::with(|settings| settings.chunks_kept = 2), "A0");
    fixture.publish_many(40);
    publish(&mut fixture, "B0 C0 B1 A1 C1 D0 D1 E0 E1 F0 F1 G0 G1 H0 H1");
    reload(&mut fixture, how);
    fixture
}

/// What follows B's last chunk, with the first chunks of A and C.
fn after_b() -> Vec<i64> {
    [0, 44, 42].into_iter().chain(45..56).collect()
}

/// The entries of that topic in the order of delivery, except those that are `gone`.
fn forgotten_without(gone: &[i64]) -> Vec<i64> {
    let all = (1..42).chain([43]).chain(after_b());
    all.filter(|id| !gone.contains(id)).collect()
}

#[test]
fn a_cursor_is_placed_before_messages_that_the_index_has_forgotten() {
    for how in ["reconnect", "unload", "crash"] {
        let (subscription, target) = ("sub".to_owned(), SeekTarget::Id(at(44), None));
        let mut fixture = with_forgotten(how);
        assert_done(
            &mut fixture,
            AdminOp::Seek {
                subscription: subscription.clone(),
                target: target.clone(),
            },
        );
        assert_eq!(drain(&mut fixture), after_b(), "seek, {how}");

        fixture = with_forgotten(how);
        assert_done(
            &mut fixture,
            AdminOp::Unsubscribe {
                subscription: subscription.clone(),
                force: false,
            },
        );
        assert_done(
            &mut fixture,
            AdminOp::Subscribe {
                subscription,
                start: target,
                properties: Vec::new(),
                is_replicated: false,
            },
        );
        assert_eq!(drain(&mut fixture), after_b(), "subscription, {how}");

        fixture = with_forgotten(how);
        fixture.subscribe(
            1,
            AddConsumer {
                subscription: "reader".to_owned(),
                durable: false,
                start: Some((at(44), None)),
                ..subscribe(1, Exclusive)
            },
        );
        fixture.flow(1, 1, 100);
        assert_eq!(fixture.take_entry_ids(1), after_b(), "reader, {how}");
    }
}

#[test]
fn a_cumulative_ack_of_an_unread_entry_leaves_forgotten_messages_whole() {
    let mut fixture = with_forgotten("crash");
    fixture.consumer(1, 1, Exclusive);
    fixture.auto_complete_log = false;
    fixture.ack_with(1, 1, None, Cumulative, at(43), None);
    fixture.close_consumer(1, 1);
    fixture.auto_complete_log = true;
    fixture.complete_all();
    assert_eq!(drain(&mut fixture), after_b());
}

#[test]
fn a_report_of_damage_refuses_the_cumulative_ack_that_waits_for_the_index() {
    for (damaged, is_refused) in [(at(5), true), (at(44), false)] {
        let mut fixture = with_forgotten("crash");
        fixture.consumer(1, 1, Exclusive);
        fixture.take_events();
        fixture.auto_complete_log = false;
        fixture.ack_with(1, 1, Some(9), Cumulative, at(43), None);
        let report = TopicCommand::ChecksumMismatch {
            consumer_id: 1,
            positions: vec![damaged],
        };
        fixture.send(1, report);
        fixture.auto_complete_log = true;
        fixture.complete_all();
        let errors = fixture
            .take_events()
            .into_iter()
            .filter_map(|(_, event)| match event {
                SessionEvent::AckDone { error, .. } => Some(error.is_some()),
                _ => None,
            });
        assert_eq!(Vec::from_iter(errors), [is_refused], "{damaged}");
    }
}

#[test]
fn a_cumulative_ack_of_an_unread_entry_leaves_an_incomplete_message_that_the_index_lacks() {
    // The ack's target is among the entries that the index lacks, or after them.
    for (target, later_entries) in [(at(40), 3), (Position::new(2, 2), 0)] {
        let mut fixture = with_backlog(Fixture::new(), "A0");
        fixture.publish_many(40);
        reload(&mut fixture, "unload");
        fixture.log.cursors.remove(hulse_chunks::CURSOR_NAME);
        fixture.publish_many(0);
        publish(&mut fixture, "B0 B1");
        fixture.publish_many(1);
        reload(&mut fixture, "unload");

        fixture.consumer(1, 1, Exclusive);
        fixture.ack_with(1, 1, None, Cumulative, target, None);
        assert_eq!(fixture.backlog(), 1 + later_entries, "{target}");
    }
}

#[test]
fn a_seek_fails_if_it_cannot_read_the_messages_that_it_might_cut() {
    let mut fixture = with_forgotten("unload");
    fixture.consumer(1, 1, Exclusive);
    fixture.log.reads_to_fail = u32::MAX;
    fixture.seek(1, SeekTarget::Id(at(44), None));
    (0..31).for_each(|_| fixture.advance(1000));
    let response = fixture.take_events_for(1).pop().unwrap();
    assert_eq!(code(&response), Some(ErrorCode::UnknownError));
    fixture.log.reads_to_fail = 0;
    assert_eq!(drain(&mut fixture), forgotten_without(&[]));
}

#[test]
fn a_seek_past_a_damaged_entry_cuts_no_other_message() {
    let mut fixture = with_forgotten("unload");
    fixture.consumer(1, 1, Exclusive);
    fixture.log.unreadable = [at(20)].into();
    fixture.seek(1, SeekTarget::Id(at(44), None));
    assert_eq!(drain(&mut fixture), after_b());
}

#[test]
fn a_seek_drops_the_ack_that_waits_for_forgotten_messages() {
    let mut fixture = with_forgotten("crash");
    fixture.consumer(1, 1, Exclusive);
    fixture.auto_complete_log = false;
    fixture.ack_with(1, 1, None, Cumulative, at(43), None);
    fixture.seek(1, SeekTarget::Id(Position::EARLIEST, None));
    fixture.auto_complete_log = true;
    fixture.complete_all();
    assert_eq!(drain(&mut fixture).len(), 56);
}

#[test]
fn operators_take_a_forgotten_message_whole_or_leave_it_whole() {
    let subscription = || "sub".to_owned();
    let skip = |position| AdminOp::Control {
        subscription: subscription(),
        control: Control::Skip(position, None),
    };
    for op in [
        skip(at(0)),
        skip(at(44)),
        AdminOp::Skip {
            subscription: subscription(),
            entries: Some(1),
        },
        AdminOp::Expire {
            subscription: subscription(),
            until: Expiry::To(at(0)),
        },
    ] {
        let mut fixture = with_forgotten("unload");
        assert_done(&mut fixture, op.clone());
        // Only a skip by id looks for the rest. The others end at a chunk that is no message.
        let gone: &[i64] = match op {
            AdminOp::Control { .. } => &[0, 44],
            _ => &[],
        };
        assert_eq!(drain(&mut fixture), forgotten_without(gone), "{op:?}");
    }
}

#[test]
fn a_consumer_that_starts_again_after_a_cancelled_failover_is_told_that_it_is_active() {
    let mut fixture = with_begun_message(Failover);
    fixture.consumer(2, 1, Failover);
    fixture.close_consumer(2, 1);
    fixture.complete_all();
    let is_told = |it: &SessionEvent| {
        matches!(
            it,
            SessionEvent::ActiveConsumerChanged {
                is_active: true,
                ..
            }
        )
    };
    assert!(fixture.take_events_for(1).iter().any(is_told));
}

#[test]
fn the_ack_of_an_unread_last_chunk_takes_a_forgotten_message() {
    let mut fixture = with_forgotten("crash");
    fixture.consumer(1, 1, Shared);
    fixture.ack(1, 1, &[at(44)]);
    fixture.close_consumer(1, 1);
    assert_eq!(drain(&mut fixture), forgotten_without(&[0, 44]));
    assert_eq!(fixture.reason(0), "acknowledged");
}

#[test]
fn a_forgotten_message_stays_whole_while_its_consumer_is_slow() {
    let mut fixture = with_forgotten("crash");
    fixture.consumer(1, 1, Exclusive);
    fixture.flow(1, 1, 2);
    (0..3).for_each(|_| fixture.advance(300_000));
    fixture.ack_with(1, 1, Some(1), Cumulative, at(1), None);
    fixture.close_consumer(1, 1);
    assert_eq!(drain(&mut fixture), forgotten_without(&[1]));
}

/// A topic from before the index. A's first chunk is further from `rest` than a scan reads.
fn with_old_message(rest: &str) -> Fixture {
    let mut fixture = with_backlog(Fixture::new(), "A0");
    fixture.publish_many(40);
    publish(&mut fixture, rest);
    reload(&mut fixture, "unload");
    fixture.log.cursors.remove(hulse_chunks::CURSOR_NAME);
    fixture
}

#[test]
fn no_ack_takes_a_half_received_message_from_before_the_index_after_a_break() {
    for (kind, entry) in [(Cumulative, 1), (Individual, 0)] {
        let mut fixture = with_old_message("A1");
        fixture.consumer(1, 1, Exclusive);
        fixture.flow(1, 1, 2);
        (0..3).for_each(|_| fixture.advance(300_000));
        fixture.ack(1, 1, &[at(1)]);
        fixture.ack_with(1, 1, Some(1), kind, at(entry), None);
        fixture.close_consumer(1, 1);
        assert_eq!(
            drain(&mut fixture),
            Vec::from_iter((2..41).chain([0, 41])),
            "{kind:?}"
        );
    }
}

#[test]
fn an_old_message_without_an_end_is_skipped_once_the_whole_log_is_read() {
    let mut fixture = with_old_message("B0 B1");
    fixture.consumer(1, 1, Exclusive);
    fixture.flow(1, 1, 2);
    (0..3).for_each(|_| fixture.advance(300_000));
    fixture.ack_with(1, 1, Some(1), Cumulative, at(1), None);
    assert_eq!(fixture.backlog(), 42);
    fixture.flow(1, 1, 100);
    assert_eq!(fixture.backlog(), 41);
}

#[test]
fn an_old_message_without_an_end_is_skipped_also_if_the_subscription_began_within_it() {
    let mut fixture = with_backlog(Fixture::new(), "B0 B1");
    send(&mut fixture, chunk_entry("A", 0, 3)).unwrap();
    send(&mut fixture, chunk_entry("A", 1, 3)).unwrap();
    reload(&mut fixture, "unload");
    fixture.log.cursors.remove(hulse_chunks::CURSOR_NAME);
    let saved = fixture.log.cursors.get_mut("sub").unwrap();
    saved.snapshot = hulse_cursor::Cursor::at(at(2)).snapshot_bytes();
    saved.deltas.clear();
    // Another subscription makes the index learn of the first chunk.
    let other = AddConsumer {
        initial_position: hulse_events::InitialPosition::Earliest,
        ..AddConsumer::with_defaults(1, "then", Exclusive)
    };
    fixture.subscribe(2, other);
    fixture.flow(2, 1, 100);
    fixture.consumer(1, 1, Exclusive);
    fixture.flow(1, 1, 100);
    (0..3).for_each(|_| fixture.advance(300_000));
    assert_eq!(fixture.backlog(), 0);
}

#[test]
fn an_old_message_is_continued_only_until_it_may_have_been_skipped() {
    for how in ["reconnect", "unload", "clock step", "lost index"] {
        for (timeouts, is_confirmed) in [(0, true), (2, false)] {
            let mut fixture = with_old_message("B0 B1");
            // The chunks were published before the index begins.
            fixture.wall_ms = 1_000_000;
            let last = changed(&chunk_entry("A", 1, 2), |it| {
                it.publish_time = Some(999_000)
            });
            fixture.consumer(1, 1, Exclusive);
            fixture.flow(1, 1, 100);
            // This stores the index, which then has the time at which it began.
            fixture.publish_many(0);
            publish(&mut fixture, "C0 C1");
            (0..timeouts).for_each(|_| fixture.advance(300_000));
            if how == "clock step" {
                fixture.wall_ms -= timeouts * 300_000;
            }
            if how == "lost index" {
                reload(&mut fixture, "unload");
                fixture.log.cursors.remove(hulse_chunks::CURSOR_NAME);
            } else {
                reload(&mut fixture, how);
            }
            fixture.publish_many(0);
            let result = send(&mut fixture, last);
            assert_eq!(result.is_ok(), is_confirmed, "{how}: {result:?}");
        }
    }
}

/// A compacted reader can find chunks that the log no longer has.
#[test]
fn a_message_is_not_continued_only_because_a_consumer_has_read_its_beginning() {
    let mut fixture = with_old_message("B0 B1");
    fixture.wall_ms = 1_000_000;
    fixture.consumer(1, 1, Exclusive);
    fixture.flow(1, 1, 100);
    fixture.publish_many(0);
    let last = changed(&chunk_entry("A", 1, 2), |it| it.publish_time = Some(1));
    assert!(send(&mut fixture, last).is_err());
}

#[test]
fn an_old_delayed_message_is_skipped_only_if_it_has_no_end() {
    for kind in [Shared, KeyShared] {
        for (rest, skipped) in [("A1", 0), ("B0 B1", 1)] {
            let mut fixture = Fixture::with(|it| it.delayed_bucket_entries = 2);
            fixture.consumer(7, 1, kind);
            fixture.publish_many(0);
            let due = fixture.now().wall.0 as i64 + 60_000;
            let chunk = |it: &str| chunk_entry(&it[..1], it[1..].parse().unwrap(), 2);
            let plain = super::fixture::entry(0, 1);
            let entries = [chunk("A0")].into_iter().chain(vec![plain; 40]);
            for entry in entries.chain(rest.split(' ').map(chunk)) {
                let delayed = changed(&entry, |it| it.deliver_at_time = Some(due));
                send(&mut fixture, delayed).unwrap();
            }
            reload(&mut fixture, "unload");
            fixture.log.cursors.remove(hulse_chunks::CURSOR_NAME);
            fixture.consumer(1, 1, kind);
            let stored = fixture.backlog();
            fixture.flow(1, 1, 2);
            (0..4).for_each(|_| fixture.advance(300_000));
            assert_eq!(fixture.backlog(), stored, "{kind:?} {rest}");
            fixture.flow(1, 1, 100);
            assert_eq!(fixture.backlog(), stored - skipped, "{kind:?} {rest}");
        }
    }
}

#[test]
fn a_redrive_returns_an_old_message_whole_or_not_at_all() {
    for (rest, expected) in [("A1", 0..42), ("B0 B1", 1..43)] {
        let mut fixture = with_old_message(rest);
        fixture.log.unreadable = [at(41)].into();
        fixture.publish_many(0);
        redrive(&mut fixture);
        let mut ids = Vec::new();
        for round in 0..6 {
            if round == 3 {
                assert!(!ids.contains(&0));
                fixture.log.unreadable.clear();
            }
            fixture.advance(300_000);
            ids.extend(returned(&mut fixture));
        }
        ids.sort_unstable();
        assert_eq!(ids, Vec::from_iter(expected));
    }
}

#[test]
fn a_message_is_not_abandoned_because_a_load_could_not_read_its_last_chunk() {
    let mut fixture = with_backlog(Fixture::new(), "A0");
    fixture.advance(20_000);
    publish(&mut fixture, "A1");
    fixture.log.unreadable = [at(1)].into();
    reload(&mut fixture, "crash");
    fixture.publish_many(0);
    (0..3).for_each(|_| fixture.advance(300_000));
    fixture.log.unreadable.clear();
    assert_eq!(drain(&mut fixture), [0, 1]);
}

#[test]
fn a_chunk_that_was_stored_twice_is_delivered_once() {
    for kind in [Exclusive, Shared, KeyShared] {
        let mut fixture = with_backlog(Fixture::new(), "A0 A1");
        let publish = |fixture: &mut Fixture, ids: [i32; 2]| {
            ids.map(|id| send(fixture, chunk_entry("B", id, 3)).unwrap())
        };
        assert_eq!(publish(&mut fixture, [0, 1]), [2, 3]);
        fixture.advance(1_000);
        fixture.log.unreadable = [at(0)].into();
        reload(&mut fixture, "crash");
        fixture.publish_many(0);
        assert_eq!(publish(&mut fixture, [1, 2]), [0, 1]);
        fixture.log.unreadable.clear();
        fixture.consumer(1, 1, kind);
        fixture.flow(1, 1, 100);
        assert_eq!(fixture.take_entry_ids(1).len(), 5, "{kind:?}");
        fixture.ack(1, 1, &[at(1), Position::new(2, 1)]);
        assert_eq!(fixture.backlog(), 0, "{kind:?}");
    }
}

#[test]
fn a_message_whose_end_was_resent_to_a_lost_index_is_delivered_once_and_acknowledged() {
    for kind in [KeyShared, Shared, Exclusive] {
        for (count, resent) in [(2, 1..2), (3, 1..3), (3, 2..3), (3, 1..2)] {
            let mut fixture = Fixture::new();
            fixture.consumer(1, 1, kind);
            fixture.publish_many(0);
            for id in 0..count {
                send(&mut fixture, chunk_entry("A", id, count)).unwrap();
            }
            reload(&mut fixture, "unload");
            fixture.log.cursors.remove(hulse_chunks::CURSOR_NAME);
            fixture.advance(1000);
            fixture.publish_many(0);
            let case = format!("{kind:?}, {resent:?} of {count}");
            for id in resent {
                send(&mut fixture, chunk_entry("A", id, count)).unwrap();
            }
            fixture.consumer(1, 1, kind);
            fixture.flow(1, 1, 100);
            let deliveries = fixture.take_deliveries(1);
            let positions = Vec::from_iter(deliveries.iter().map(|it| it.position));
            fixture.ack(1, 1, &positions);
            assert_eq!(fixture.backlog(), 0, "{case}: {positions:?}");
            let originals = Vec::from_iter((0..count).map(|id| at(id.into())));
            assert_eq!(positions, originals, "{case}");
        }
    }
}

#[test]
fn a_held_chunk_is_stored_although_other_producers_are_disconnected() {
    let mut fixture = Fixture::new();
    fixture.publish_many(0);
    fixture.auto_complete_log = false;
    // The first chunk waits for the index to be stored.
    fixture.publish_entry(900, 1, 0, chunk_entry("A", 0, 2));
    assert_done(&mut fixture, AdminOp::DisconnectLinkProducers);
    let events = fixture.take_events_for(900);
    assert!(
        matches!(events[..], [SessionEvent::Stored { .. }]),
        "{events:?}"
    );
}

/// The update of a replicated subscription, or any other cumulative ack without a consumer that reads.
fn ack_as_another_cluster(fixture: &mut Fixture, entry: i64) {
    receive(fixture, "east", update("sub", &[("standalone", at(entry))]));
}

fn first_unacked(fixture: &Fixture) -> i64 {
    let mut all = fixture.topic.stats().subscriptions.into_iter();
    let found = all.find(|subscription| subscription.name == "sub");
    found.unwrap().mark_delete.entry + 1
}

#[test]
fn a_later_ack_takes_the_first_chunk_of_a_message_that_the_index_has_forgotten_meanwhile() {
    let mut fixture = Fixture::with(|settings| {
        settings.chunks_kept = 2;
        settings.replicators.remotes = Remotes::Known(["east".to_owned()].into());
    });
    connect_replicator(&mut fixture, 3, "east", true);
    fixture.publish_many(0);
    publish(&mut fixture, "A0 B0 B1");
    ack_as_another_cluster(&mut fixture, 2);
    assert_eq!(first_unacked(&fixture), 0);
    publish(&mut fixture, "A1 C0 C1 D0 D1 E0 E1 F0 F1");
    ack_as_another_cluster(&mut fixture, 12);
    assert!(first_unacked(&fixture) > 12);
}

#[test]
fn an_ack_takes_an_old_message_without_an_end_once_it_has_passed_all_old_entries() {
    let mut fixture = with_old_message("B0 B1");
    fixture.consumer(1, 1, Exclusive);
    fixture.flow(1, 1, 2);
    (0..3).for_each(|_| fixture.advance(300_000));
    fixture.publish_many(1);
    for (entry, expected) in [(40, 0), (42, 43)] {
        fixture.ack_with(1, 1, Some(1), Cumulative, at(entry), None);
        assert_eq!(first_unacked(&fixture), expected);
    }
}
