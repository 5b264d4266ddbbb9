//! Message deduplication.

use super::fixture::{Fixture, add_producer, at, chunk_entry, entry, text};
use crate::TopicSettings;
use bytes::Bytes;
use hulse_events::SubscriptionType::{Exclusive, Shared};
use hulse_events::{AccessMode, BacklogQuota, BacklogQuotaPolicy, LogRequest, Publish};
use hulse_events::{AdminOp, SessionEvent, TopicCommand};
use hulse_model::Position;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::{KeyValue, MessageMetadata};
use std::sync::Arc;
use std::time::Duration;

fn with_deduplication(change: impl FnOnce(&mut TopicSettings)) -> Fixture {
    Fixture::with(|settings| {
        settings.deduplication.is_enabled = true;
        change(settings);
    })
}

/// Connects producer `p` and returns the last sequence id it receives.
fn last_sequence_id(fixture: &mut Fixture, session: u64) -> i64 {
    fixture.take_events_for(session);
    fixture.producer(session, 1, Some("p"));
    match fixture.take_events_for(session).as_slice() {
        [
            SessionEvent::ProducerReady {
                last_sequence_id, ..
            },
        ] => *last_sequence_id,
        others => panic!("{others:?}"),
    }
}

/// The `(sequence id, entry id)` of each send receipt.
fn receipts(fixture: &mut Fixture, session: u64) -> Vec<(u64, i64)> {
    let of = |event| match event {
        SessionEvent::Stored {
            sequence_id,
            position,
            ..
        } => Some((sequence_id, position.entry)),
        _ => None,
    };
    fixture
        .take_events_for(session)
        .into_iter()
        .filter_map(of)
        .collect()
}

fn set_deduplication(fixture: &mut Fixture, is_active: bool) {
    let mut settings = TopicSettings::clone(&fixture.settings);
    settings.deduplication.is_enabled = is_active;
    fixture.change_settings(Arc::new(settings));
}

fn publish(fixture: &mut Fixture, ids: (u64, Option<u64>), entry: Bytes) {
    let (sequence_id, highest_sequence_id) = ids;
    let publish = Publish {
        is_chunk: hulse_chunks::Chunk::of(&entry).is_some(),
        producer_id: 1,
        sequence_id,
        highest_sequence_id,
        messages: 1,
        deliver_at_ms: None,
        transaction: None,
        entry,
    };
    fixture.send(1, TopicCommand::Publish(publish));
}

#[test]
fn duplicate_gets_receipt_and_is_not_stored() {
    let mut fixture = with_deduplication(|_| {});
    assert_eq!(last_sequence_id(&mut fixture, 1), -1);
    for sequence_id in [5, 6, 5, 6, 7] {
        fixture.publish(1, 1, sequence_id);
    }
    assert_eq!(
        receipts(&mut fixture, 1),
        [(5, 0), (6, 1), (5, -1), (6, -1), (7, 2)]
    );
    assert_eq!(fixture.log.entries.len(), 3);
    // Sequence ids are tracked per producer.
    fixture.producer(2, 1, Some("q"));
    fixture.publish(2, 1, 5);
    assert_eq!(receipts(&mut fixture, 2), [(5, 3)]);
}

#[test]
fn without_deduplication_everything_is_stored() {
    let mut fixture = Fixture::new();
    assert_eq!(last_sequence_id(&mut fixture, 1), -1);
    fixture.publish(1, 1, 5);
    fixture.publish(1, 1, 5);
    assert_eq!(receipts(&mut fixture, 1), [(5, 0), (5, 1)]);
    assert!(fixture.log.cursors.is_empty());
}

/// Clients abandon a producer on an out-of-order receipt.
#[test]
fn duplicate_of_pending_publish_is_confirmed_after_it() {
    let mut fixture = with_deduplication(|_| {});
    last_sequence_id(&mut fixture, 1);
    fixture.auto_complete_log = false;
    fixture.publish(1, 1, 0);
    fixture.publish(1, 1, 0);
    fixture.publish(1, 1, 1);
    assert_eq!(receipts(&mut fixture, 1), []);
    fixture.complete(0);
    assert_eq!(receipts(&mut fixture, 1), [(0, 0), (0, -1)]);
    fixture.complete(0);
    assert_eq!(receipts(&mut fixture, 1), [(1, 1)]);
}

#[test]
fn failed_publish_can_be_resent() {
    let mut fixture = with_deduplication(|_| {});
    last_sequence_id(&mut fixture, 1);
    fixture.publish(1, 1, 0);
    fixture.log.appends_to_fail = 1;
    fixture.publish(1, 1, 1);
    assert_eq!(last_sequence_id(&mut fixture, 2), 0);
    fixture.publish(2, 1, 1);
    assert_eq!(receipts(&mut fixture, 2), [(1, 1)]);
}

#[test]
fn batch_covers_its_highest_sequence_id() {
    let mut fixture = with_deduplication(|_| {});
    last_sequence_id(&mut fixture, 1);
    publish(&mut fixture, (0, Some(9)), entry(0, 10));
    publish(&mut fixture, (9, None), entry(9, 1));
    publish(&mut fixture, (10, None), entry(10, 1));
    assert_eq!(receipts(&mut fixture, 1), [(0, 0), (9, -1), (10, 1)]);
}

/// All chunks of a message have its sequence id.
#[test]
fn sequence_id_is_recorded_at_last_chunk() {
    let mut fixture = with_deduplication(|_| {});
    last_sequence_id(&mut fixture, 1);
    // The connection fails once before the last chunk and once after it.
    for chunks in [2, 3, 3] {
        for chunk in 0..chunks {
            publish(&mut fixture, (4, None), chunk_entry("u", chunk, 3));
        }
    }
    let found: Vec<i64> = receipts(&mut fixture, 1)
        .iter()
        .map(|(_, at)| *at)
        .collect();
    assert_eq!(found, [0, 1, 0, 1, 2, 0, 1, 2]);
    publish(&mut fixture, (4, None), entry(4, 1));
    assert_eq!(receipts(&mut fixture, 1)[0].1, -1);
}

/// An application may copy the property, and all its chunks have one sequence id.
#[test]
fn only_the_named_producer_has_a_sequence_id_per_chunk() {
    for (named, last) in [("p", 4), ("edge", -1)] {
        let mut fixture = with_deduplication(|_| {});
        last_sequence_id(&mut fixture, 1);
        let metadata = MessageMetadata {
            producer_name: Some("p".to_owned()),
            sequence_id: Some(4),
            publish_time: Some(1),
            chunk_id: Some(0),
            num_chunks_from_msg: Some(2),
            properties: vec![KeyValue {
                key: Some("hulse.own-sequence-id".to_owned()),
                value: Some(named.to_owned()),
            }],
            ..MessageMetadata::default()
        };
        publish(&mut fixture, (4, None), encode_entry(&metadata, b"c"));
        fixture.crash();
        assert_eq!(last_sequence_id(&mut fixture, 1), last);
    }
}

#[test]
fn sequence_ids_survive_crash() {
    for snapshot_entries in [1, 3, 1000] {
        let mut fixture = with_deduplication(|settings| {
            settings.deduplication.snapshot_entries = snapshot_entries;
        });
        last_sequence_id(&mut fixture, 1);
        (0..8).for_each(|sequence_id| fixture.publish(1, 1, sequence_id));
        fixture.crash();
        assert_eq!(last_sequence_id(&mut fixture, 1), 7, "{snapshot_entries}");
        fixture.publish(1, 1, 7);
        fixture.publish(1, 1, 8);
        // The log continues in a new ledger.
        assert_eq!(receipts(&mut fixture, 1), [(7, -1), (8, 0)]);
    }
}

#[test]
fn producers_wait_for_sequence_id_recovery() {
    let mut fixture = with_deduplication(|_| {});
    last_sequence_id(&mut fixture, 1);
    (0..5).for_each(|sequence_id| fixture.publish(1, 1, sequence_id));
    fixture.crash();
    fixture.auto_complete_log = false;
    fixture.producer(1, 1, Some("p"));
    fixture.complete(0);
    assert_eq!(fixture.take_events(), [], "entries are still being read");
    fixture.complete_all();
    let events = fixture.take_events_for(1);
    let ready = |event: &SessionEvent| {
        matches!(
            event,
            SessionEvent::ProducerReady {
                last_sequence_id: 4,
                ..
            }
        )
    };
    assert!(events.iter().any(ready), "{events:?}");
}

#[test]
fn snapshot_is_written_on_interval_and_on_unload() {
    let mut fixture = with_deduplication(|_| {});
    last_sequence_id(&mut fixture, 1);
    fixture.publish(1, 1, 0);
    let saves = fixture.log.saves;
    fixture.advance(119_000);
    assert_eq!(fixture.log.saves, saves);
    fixture.advance(2_000);
    assert_eq!(fixture.log.saves, saves + 1);
    fixture.advance(300_000);
    assert_eq!(fixture.log.saves, saves + 1, "nothing new, nothing written");
    fixture.publish(1, 1, 1);
    fixture.send(1, TopicCommand::SessionClosed);
    fixture.advance(100_000);
    assert_eq!((fixture.log.saves, fixture.unload_count), (saves + 2, 1));
}

/// The log briefly retains entries that are trimmable only because there is no subscription yet.
#[test]
fn trim_reports_when_topic_has_no_subscription() {
    let mut fixture = with_deduplication(|_| {});
    last_sequence_id(&mut fixture, 1);
    fixture.publish(1, 1, 0);
    fixture.advance(130_000);
    assert_eq!(fixture.log.trims.last(), Some(&Position::new(1, 0)));
    assert!(fixture.log.trims_without_subscription);
    fixture.consumer(2, 1, Exclusive);
    assert!(!fixture.log.trims_without_subscription);
}

/// Recovery needs these entries when the log is next opened.
#[test]
fn entries_after_last_snapshot_are_not_trimmed() {
    let mut fixture = with_deduplication(|settings| settings.deduplication.snapshot_entries = 4);
    last_sequence_id(&mut fixture, 1);
    (0..3).for_each(|sequence_id| fixture.publish(1, 1, sequence_id));
    let trimmed = |fixture: &Fixture| fixture.log.trims.iter().copied().max();
    assert!(
        trimmed(&fixture) < Some(Position::new(1, 0)),
        "{:?}",
        fixture.log.trims
    );
    fixture.publish(1, 1, 3);
    assert_eq!(trimmed(&fixture), Some(Position::new(1, 3)));
}

#[test]
fn can_be_toggled_with_connected_producers() {
    let mut fixture = Fixture::new();
    last_sequence_id(&mut fixture, 1);
    fixture.publish(1, 1, 0);
    set_deduplication(&mut fixture, true);
    // Entries stored before deduplication was enabled are ignored.
    (0..2).for_each(|_| fixture.publish(1, 1, 0));
    assert_eq!(receipts(&mut fixture, 1), [(0, 0), (0, 1), (0, -1)]);
    assert!(fixture.log.cursors.contains_key("pulsar.dedup"));
    set_deduplication(&mut fixture, false);
    fixture.publish(1, 1, 0);
    assert_eq!(receipts(&mut fixture, 1), [(0, 2)]);
    assert!(fixture.log.cursors.is_empty());
}

/// Fully acknowledged entries are retained until a snapshot covers them.
#[test]
fn disabling_releases_retained_entries() {
    let mut fixture = with_deduplication(|_| {});
    last_sequence_id(&mut fixture, 1);
    fixture.consumer(2, 1, Shared);
    fixture.flow(2, 1, 10);
    fixture.publish(1, 1, 0);
    fixture.ack(2, 1, &[at(0)]);
    fixture.advance(1000);
    assert_ne!(fixture.log.trims.last(), Some(&at(0)));
    set_deduplication(&mut fixture, false);
    assert_eq!(fixture.log.trims.last(), Some(&at(0)));
}

#[test]
fn producers_are_rejected_until_sequence_ids_can_be_stored() {
    let mut fixture = with_deduplication(|_| {});
    fixture.log.saves_to_fail = 1;
    fixture.producer(1, 1, Some("p"));
    let events = fixture.take_events_for(1);
    assert!(
        text(&events[0]).contains("sequence ids cannot be stored"),
        "{events:?}"
    );
    assert_eq!(last_sequence_id(&mut fixture, 1), -1);
}

#[test]
fn corrupt_snapshot_is_rebuilt_from_entries() {
    let mut fixture = with_deduplication(|settings| settings.deduplication.snapshot_entries = 2);
    last_sequence_id(&mut fixture, 1);
    (0..5).for_each(|sequence_id| fixture.publish(1, 1, sequence_id));
    fixture.crash();
    let saved = fixture.log.cursors.get_mut("pulsar.dedup").unwrap();
    saved.snapshot = saved.snapshot.slice(0..20);
    assert_eq!(last_sequence_id(&mut fixture, 1), 4);
    assert!(
        fixture.reports[0].contains("truncated"),
        "{:?}",
        fixture.reports
    );
}

#[test]
fn inactive_and_excess_producers_are_evicted() {
    let mut fixture = with_deduplication(|settings| {
        settings.deduplication.snapshot_entries = 1;
        settings.deduplication.inactivity_timeout = Duration::from_secs(10);
        settings.deduplication.producers_max = 2;
    });
    for name in ["p", "q", "r"] {
        fixture.producer(1, 1, Some(name));
        fixture.publish(1, 1, 7);
        fixture.send(1, TopicCommand::SessionClosed);
        fixture.advance(1_000);
    }
    fixture.producer(2, 1, Some("s"));
    fixture.publish(2, 1, 0);
    assert_eq!(last_sequence_id(&mut fixture, 1), -1, "one too many");
    fixture.send(1, TopicCommand::SessionClosed);
    fixture.advance(20_000);
    fixture.publish(2, 1, 1);
    fixture.producer(3, 1, Some("r"));
    let events = fixture.take_events_for(3);
    let is_new = |event: &SessionEvent| {
        matches!(
            event,
            SessionEvent::ProducerReady {
                last_sequence_id: -1,
                ..
            }
        )
    };
    assert!(events.iter().any(is_new), "{events:?}");
}

#[test]
fn reconnected_producer_is_not_evicted() {
    let mut fixture = with_deduplication(|settings| {
        settings.deduplication.snapshot_entries = 1;
        settings.deduplication.inactivity_timeout = Duration::from_secs(10);
    });
    fixture.producer(1, 1, Some("p"));
    fixture.publish(1, 1, 7);
    fixture.send(1, TopicCommand::SessionClosed);
    assert_eq!(last_sequence_id(&mut fixture, 1), 7);
    fixture.advance(20_000);
    // Another producer's entries trigger a snapshot, which evicts inactive producers.
    fixture.producer(2, 1, Some("q"));
    fixture.publish(2, 1, 0);
    fixture.publish(2, 1, 1);
    fixture.take_events_for(1);
    fixture.publish(1, 1, 7);
    assert_eq!(receipts(&mut fixture, 1), [(7, -1)], "a duplicate");
}

/// A transient read error must not make recovery skip entries.
#[test]
fn after_a_failed_read_the_rest_is_read_and_not_skipped() {
    let mut fixture = with_deduplication(|_| {});
    last_sequence_id(&mut fixture, 1);
    (0..8).for_each(|sequence_id| fixture.publish(1, 1, sequence_id));
    fixture.crash();
    fixture.log.reads_to_fail = 1;
    fixture.producer(1, 1, Some("p"));
    let events = fixture.take_events_for(1);
    assert!(text(&events[0]).contains("cannot be read"), "{events:?}");
    assert_eq!(last_sequence_id(&mut fixture, 1), 7);
    fixture.publish(1, 1, 7);
    assert_eq!(receipts(&mut fixture, 1), [(7, -1)]);
}

#[test]
fn the_log_is_closed_when_the_sequence_ids_are_on_disk() {
    let mut fixture = with_deduplication(|_| {});
    last_sequence_id(&mut fixture, 1);
    fixture.publish(1, 1, 0);
    fixture.send(1, TopicCommand::SessionClosed);
    fixture.auto_complete_log = false;
    fixture.advance(100_000);
    let requests = fixture.pending_requests();
    assert!(
        matches!(requests[..], [LogRequest::SaveCursor { .. }]),
        "{requests:?}"
    );
    fixture.complete(0);
    assert!(fixture.pending_requests().contains(&&LogRequest::Close));
}

#[test]
fn producer_closed_by_broker_is_evicted_when_inactive() {
    let mut fixture = with_deduplication(|settings| {
        settings.deduplication.snapshot_entries = 1;
        settings.deduplication.inactivity_timeout = Duration::from_secs(10);
    });
    fixture.producer(1, 1, Some("p"));
    fixture.publish(1, 1, 7);
    fixture.log.appends_to_fail = 1;
    fixture.publish(1, 1, 8);
    fixture.advance(20_000);
    fixture.producer(2, 1, Some("q"));
    fixture.publish(2, 1, 0);
    fixture.publish(2, 1, 1);
    assert_eq!(last_sequence_id(&mut fixture, 1), -1);
}

#[test]
fn negative_chunk_count_does_not_overflow() {
    let mut fixture = with_deduplication(|_| {});
    last_sequence_id(&mut fixture, 1);
    publish(&mut fixture, (4, None), chunk_entry("u", 0, i32::MIN));
    assert_eq!(receipts(&mut fixture, 1), [(4, 0)]);
}

fn complete_all_but_appends(fixture: &mut Fixture) {
    let is_other = |request: &&LogRequest| !matches!(request, LogRequest::Append { .. });
    while let Some(other) = fixture.pending_requests().iter().position(is_other) {
        fixture.complete(other);
    }
}

/// The client times out and retries. A rejection would fail the producer permanently.
#[test]
fn reconnecting_exclusive_producer_waits_for_its_pending_publishes() {
    let add_exclusive = |fixture: &mut Fixture, session| {
        let mut add = add_producer(1);
        add.name = Some("p".to_owned());
        add.access_mode = AccessMode::Exclusive;
        fixture.send(session, TopicCommand::AddProducer(Box::new(add)));
        complete_all_but_appends(fixture);
    };
    let mut fixture = with_deduplication(|_| {});
    add_exclusive(&mut fixture, 1);
    fixture.auto_complete_log = false;
    fixture.publish(1, 1, 0);
    fixture.send(1, TopicCommand::SessionClosed);
    add_exclusive(&mut fixture, 2);
    let (request_id, producer_id) = (7, 1);
    fixture.send(
        2,
        TopicCommand::CloseProducer {
            request_id,
            producer_id,
        },
    );
    fixture.take_events();
    add_exclusive(&mut fixture, 2);
    assert_eq!(fixture.take_events_for(2), [], "it waits");
    // The same client reconnects after losing its connection.
    add_exclusive(&mut fixture, 3);
    let probes = fixture.take_events_for(2);
    assert!(matches!(probes[..], [SessionEvent::CheckLiveness { .. }]));
    fixture.send(2, TopicCommand::SessionClosed);
    complete_all_but_appends(&mut fixture);
    fixture.complete_all();
    let events = fixture.take_events_for(3);
    let is_ready = |event: &SessionEvent| {
        matches!(
            event,
            SessionEvent::ProducerReady {
                last_sequence_id: 0,
                ready: true,
                ..
            }
        )
    };
    assert!(events.iter().any(is_ready), "{events:?}");
}

/// Clients continue from the reported id. If it were too low, a new message would be dropped as a
/// duplicate of the pending one.
#[test]
fn reconnecting_producer_gets_last_sequence_id_after_pending_publishes() {
    for access_mode in [AccessMode::Shared, AccessMode::ExclusiveWithFencing] {
        for append_fails in [false, true] {
            let mut fixture = with_deduplication(|_| {});
            last_sequence_id(&mut fixture, 1);
            fixture.publish(1, 1, 0);
            fixture.auto_complete_log = false;
            fixture.publish(1, 1, 1);
            fixture.send(1, TopicCommand::SessionClosed);
            fixture.log.appends_to_fail = u32::from(append_fails);
            let mut add = add_producer(1);
            add.name = Some("p".to_owned());
            add.access_mode = access_mode;
            fixture.send(2, TopicCommand::AddProducer(Box::new(add)));
            complete_all_but_appends(&mut fixture);
            assert_eq!(
                fixture.take_events_for(2),
                [],
                "{access_mode:?}: the outcome is not known yet"
            );
            fixture.complete_all();
            let events = fixture.take_events_for(2);
            let reported = events.iter().find_map(|event| match event {
                SessionEvent::ProducerReady {
                    last_sequence_id, ..
                } => Some(*last_sequence_id),
                _ => None,
            });
            assert_eq!(reported, Some(i64::from(!append_fails)), "{access_mode:?}");
        }
    }
}

/// A producer that was waiting for another reason when recovery failed also triggers a retry.
#[test]
fn failed_recovery_does_not_let_duplicates_through() {
    let mut fixture = with_deduplication(|settings| {
        settings.backlog_age = BacklogQuota {
            limit: Some(1000),
            policy: BacklogQuotaPolicy::ProducerRequestHold,
        };
    });
    fixture.consumer(2, 1, Shared);
    last_sequence_id(&mut fixture, 1);
    (0..8).for_each(|sequence_id| fixture.publish(1, 1, sequence_id));
    fixture.crash();
    fixture.log.reads_to_fail = 1;
    fixture.producer(1, 1, Some("p"));
    fixture.publish(1, 1, 7);
    let stored = fixture.log.entries.len();
    assert_eq!(stored, 8, "{:?}", fixture.take_events_for(1));
}

/// A full disk blocks publishing, and only trimming frees space.
#[test]
fn recovered_entries_are_trimmed_without_new_publishes() {
    let trims_with = |failures: u32| {
        let mut fixture = with_deduplication(|_| {});
        last_sequence_id(&mut fixture, 1);
        (0..3).for_each(|sequence_id| fixture.publish(1, 1, sequence_id));
        fixture.crash();
        fixture.set_disk_full(true);
        fixture.consumer(2, 1, Exclusive);
        fixture.flow(2, 1, 10);
        fixture.log.saves_to_fail = failures;
        let all: Vec<Position> = fixture.log.entries.keys().copied().collect();
        fixture.ack(2, 1, &all);
        fixture.advance(600_000);
        fixture.log.trims.last() >= all.last()
    };
    assert!(trims_with(0));
    assert!(trims_with(1), "after a snapshot that failed");
}

#[test]
fn can_be_reenabled_after_cursor_deletion_failed() {
    let mut fixture = with_deduplication(|_| {});
    last_sequence_id(&mut fixture, 1);
    fixture.log.deletes_to_fail = 1;
    set_deduplication(&mut fixture, false);
    assert!(fixture.log.cursors.contains_key("pulsar.dedup"));
    set_deduplication(&mut fixture, true);
    fixture.send(1, TopicCommand::SessionClosed);
    assert_eq!(last_sequence_id(&mut fixture, 2), -1);
}

/// The producer is already connected, so no new connection triggers the retry.
#[test]
fn failed_enabling_is_retried_with_connected_producers() {
    let mut fixture = Fixture::new();
    last_sequence_id(&mut fixture, 1);
    fixture.log.saves_to_fail = 1;
    set_deduplication(&mut fixture, true);
    assert!(fixture.log.cursors.is_empty());
    fixture.publish(1, 1, 0);
    fixture.advance(121_000);
    assert!(fixture.log.cursors.contains_key("pulsar.dedup"));
    fixture.take_events_for(1);
    fixture.publish(1, 1, 0);
    assert_eq!(receipts(&mut fixture, 1), [(0, -1)]);
}

#[test]
fn unload_during_recovery_logs_no_error() {
    let mut fixture = with_deduplication(|_| {});
    fixture.publish_many(3);
    fixture.crash();
    fixture.auto_complete_log = false;
    fixture.producer(1, 1, Some("p"));
    fixture.complete(0);
    let (request_id, op) = (5, Box::new(AdminOp::Unload));
    fixture.send(7, TopicCommand::Admin { request_id, op });
    assert!(
        matches!(
            fixture.pending_requests()[..],
            [LogRequest::Read { .. }, .., LogRequest::Close]
        ),
        "{:?}",
        fixture.pending_requests()
    );
    // The log closes before the read completes.
    fixture.log.reads_to_fail = 1;
    fixture.complete_all();
    assert!(fixture.reports.is_empty(), "{:?}", fixture.reports);
}
