//! Loaded topics during failures of the metadata store and of bookies.

use super::*;
use std::time::Duration;

fn with_small_ledgers() -> Cluster {
    Cluster::with(|_, ledgers| {
        ledgers.ledger_entries_max = 2;
        ledgers.rollover_age_min = Duration::ZERO;
    })
}

#[test]
fn a_rollover_that_cannot_be_done_is_postponed() {
    for is_metadata_down in [true, false] {
        let mut cluster = with_small_ledgers();
        cluster.producer(A);
        cluster.subscribe(A, SubscriptionType::Shared);
        let mut stored = vec![cluster.publish(A, 0)];
        (cluster.is_metadata_down, cluster.lacks_bookies) = (is_metadata_down, !is_metadata_down);
        stored.extend(cluster.publish_many(A, 5));
        // The ledger also becomes too old.
        assert_eq!(cluster.advance(A, 5 * 3_600_000), []);
        stored.push(cluster.publish(A, 6));
        assert!(
            stored
                .iter()
                .all(|position| position.ledger == stored[0].ledger)
        );
        (cluster.is_metadata_down, cluster.lacks_bookies) = (false, false);
        cluster.advance(A, 60_000);
        stored.push(cluster.publish(A, 7));
        assert!(stored.last().unwrap().ledger > stored[0].ledger);
        cluster.hand_over(A, B);
        assert_eq!(cluster.consume(B), stored);
    }
}

/// The outage begins before each storage call of a rollover in turn.
#[test]
fn publishes_wait_for_a_metadata_outage_to_end() {
    for calls_before_outage in 0..7 {
        let mut cluster = with_small_ledgers();
        cluster.producer(A);
        cluster.subscribe(A, SubscriptionType::Shared);
        (0..3).for_each(|id| cluster.queue(A, message(id, |_| {})));
        let count = std::cell::Cell::new(0);
        let mut events =
            cluster.run_until(A, |_| count.replace(count.get() + 1) == calls_before_outage);
        cluster.is_metadata_down = true;
        events.extend(cluster.send(A, message(3, |_| {})));
        events.extend(cluster.advance(A, 20_000));
        cluster.is_metadata_down = false;
        events.extend(cluster.advance(A, 2000));
        let stored = receipts(&events);
        assert_eq!((stored.len(), events.len()), (4, 4), "{events:?}");
        cluster.hand_over(A, B);
        assert_eq!(cluster.consume(B), stored);
    }
}

#[test]
fn producers_are_disconnected_with_a_reason_if_no_ledger_can_be_created() {
    for is_metadata_down in [true, false] {
        let mut cluster = Cluster::new();
        cluster.producer(A);
        (cluster.is_metadata_down, cluster.lacks_bookies) = (is_metadata_down, !is_metadata_down);
        let mut events = cluster.send(A, message(0, |_| {}));
        assert_eq!(events.is_empty(), is_metadata_down);
        events.extend(cluster.advance(A, 62_000));
        assert!(events.contains(&SessionEvent::CloseProducer { producer_id: 1 }));
        let cause = if is_metadata_down {
            "timed out"
        } else {
            "not enough bookies"
        };
        assert!(cluster.brokers[A].outputs.reports[0].1.contains(cause));
    }
}

#[test]
fn a_corrupt_entry_stalls_delivery_unless_it_may_be_skipped() {
    for may_skip in [false, true] {
        let mut cluster = Cluster::with(|topic, ledgers| {
            topic.skip_unreadable_entries = may_skip;
            ledgers.skip_missing_entries = may_skip;
        });
        cluster.producer(A);
        let stored = cluster.publish_many(A, 2);
        cluster.hand_over(A, B);
        cluster.corrupt = Some(stored[0]);
        let delivered = cluster.consume(B);
        if may_skip {
            assert_eq!(delivered, stored[1..]);
            continue;
        }
        assert_eq!(delivered, []);
        assert!(
            cluster.brokers[B].outputs.reports[0]
                .1
                .contains("autoSkipNonRecoverableData")
        );
        cluster.corrupt = None;
        assert_eq!(positions(&cluster.advance(B, 20_000)), stored);
    }
}
