//! Chunked messages whose consumer runs out of permits.

use super::fixture::{Fixture, at, chunk_entry};
use crate::TopicSettings;
use hulse_events::SubscriptionType::{KeyShared, Shared};
use hulse_model::Position;
use std::time::Duration;

/// Consumer 1 has the first chunk and no permits; consumer 2 has permits. Publishes the other
/// chunks and an ordinary message.
fn with_stuck_consumer(chunks: i32, change: impl FnOnce(&mut TopicSettings)) -> Fixture {
    let mut fixture = Fixture::with(change);
    fixture.publish_many(0);
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 1);
    fixture.publish_entry(900, 1, 0, chunk_entry("m", 0, chunks));
    fixture.consumer(2, 1, Shared);
    fixture.flow(2, 1, 1000);
    for chunk in 1..chunks {
        fixture.publish_entry(900, 1, 0, chunk_entry("m", chunk, chunks));
    }
    fixture.publish(900, 1, 1);
    assert_eq!(fixture.take_entry_ids(1), [0]);
    fixture
}

fn why(fixture: &Fixture, position: Position) -> (String, String) {
    let now = fixture.topic.why("sub", Some(position), fixture.now());
    now.map(|why| (why.reason, why.text)).unwrap()
}

#[test]
fn chunks_waiting_for_one_consumer_do_not_block_others() {
    let mut fixture = with_stuck_consumer(5_000, |settings| settings.deferred_max = 10);
    assert_eq!(fixture.take_entry_ids(2), [5_000]);
    let (reason, text) = why(&fixture, at(20));
    assert!(
        reason == "no-permits" && text.contains("other chunks"),
        "{text}"
    );
    fixture.flow(1, 1, 10_000);
    assert_eq!(fixture.take_entry_ids(1), Vec::from_iter(1..5_000));
}

#[test]
fn chunks_read_for_closed_consumer_do_not_overtake_first_chunk() {
    let mut fixture = with_stuck_consumer(3, |_| {});
    assert_eq!(fixture.take_entry_ids(2), [3]);
    fixture.auto_complete_log = false;
    fixture.flow(1, 1, 10);
    fixture.close_consumer(1, 1);
    while !fixture.pending_requests().is_empty() {
        fixture.complete_all();
    }
    assert_eq!(fixture.take_entry_ids(2), [0, 1, 2]);
}

/// These chunks were never delivered, so only their positions show that they belong together.
#[test]
fn a_chunk_that_is_being_read_does_not_overtake_one_that_has_to_be_read_again() {
    let mut fixture = with_stuck_consumer(5, |settings| settings.read_entries_max = 1);
    assert_eq!(fixture.take_entry_ids(2), [5]);
    fixture.auto_complete_log = false;
    // Each flow starts another chunk read, because no read has completed yet.
    fixture.flow(1, 1, 1);
    fixture.flow(2, 1, 1);
    fixture.flow(2, 1, 1);
    fixture.complete(0);
    assert_eq!(fixture.take_entry_ids(1), [1]);
    // The second read completes without a permit left; the third is in flight when a new permit
    // arrives.
    fixture.complete(0);
    fixture.flow(1, 1, 1);
    while !fixture.pending_requests().is_empty() {
        fixture.complete(0);
    }
    assert_eq!(fixture.take_entry_ids(1), [2]);
    fixture.auto_complete_log = true;
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.take_entry_ids(1), [3, 4]);
}

#[test]
fn expired_waiting_chunks_leave_no_state() {
    for kind in [Shared, KeyShared] {
        let mut fixture = Fixture::with(|settings| settings.message_ttl = Duration::from_secs(60));
        fixture.publish_many(0);
        fixture.consumer(1, 1, kind);
        fixture.flow(1, 1, 1);
        for chunk in 0..3 {
            fixture.publish_entry(900, 1, 0, chunk_entry("m", chunk, 4));
        }
        assert_eq!(fixture.take_entry_ids(1), [0]);
        fixture.advance(600_000);
        let stats = &fixture.topic.stats().subscriptions[0];
        let left = (stats.backlog_entries, stats.unacked_messages);
        assert_eq!((left, stats.replay_entries), ((0, 0), 0), "{kind:?}");
        fixture.publish(900, 1, 1);
        fixture.flow(1, 1, 10);
        assert_eq!(fixture.take_entry_ids(1), [3], "{kind:?}");
        fixture.ack(1, 1, &[at(3)]);
        assert_eq!(fixture.topic.find_leak(), None);
    }
}
