//! Reports of acknowledged messages being redelivered and unacknowledged ones being lost.

use super::super::fixture::{Fixture, at, bits, entry};
use super::{backlog, consume, entries};
use hulse_events::AckKind::Individual;
use hulse_events::SubscriptionType::{Exclusive, Shared};

const NOTHING: [i64; 0] = [];

fn consumer(entries: u64, kind: hulse_events::SubscriptionType) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.publish_many(entries);
    fixture.consumer(1, 1, kind);
    fixture.flow(1, 1, 1000);
    fixture
}

/// Crashes, resubscribes and returns the delivered entry ids.
fn after_a_crash(fixture: &mut Fixture, kind: hulse_events::SubscriptionType) -> Vec<i64> {
    fixture.crash();
    fixture.consumer(1, 1, kind);
    fixture.flow(1, 1, 1000);
    fixture.take_entry_ids(1)
}

/// apache/pulsar#4849: after a broker failure, the last of 100 promptly acknowledged messages were
/// redelivered.
#[test]
fn recent_acks_survive_crash() {
    let mut fixture = consumer(100, Exclusive);
    assert_eq!(consume(&mut fixture, &[1]).len(), 100);
    fixture.advance(500);
    assert_eq!(after_a_crash(&mut fixture, Exclusive), NOTHING);
}

/// apache/pulsar#742: one unacknowledged message caused all later ones to be redelivered after a
/// topic reload.
#[test]
fn one_unacked_message_does_not_redeliver_later_ones() {
    let mut fixture = consumer(200, Shared);
    let others: Vec<_> = (1..200).map(at).collect();
    fixture.ack(1, 1, &others);
    fixture.advance(500);
    assert_eq!(after_a_crash(&mut fixture, Shared), [0]);
}

/// apache/pulsar#22709: after storage and broker restarted, some acks were lost and some messages
/// were never delivered.
#[test]
fn only_unconfirmed_acks_are_lost_after_disk_failure_and_crash() {
    let mut fixture = consumer(6, Shared);
    for entry in [0, 3] {
        fixture.ack_with(1, 1, Some(1), Individual, at(entry), None);
    }
    fixture.log.saves_to_fail = 1000;
    fixture.ack(1, 1, &[at(1), at(4)]);
    fixture.advance(5_000);
    fixture.log.saves_to_fail = 0;
    assert_eq!(after_a_crash(&mut fixture, Shared), [1, 2, 4, 5]);
}

/// apache/pulsar#26485: while no cursor ledger could be created, acks of subscriptions with a
/// backlog were not persisted.
#[test]
fn failed_ack_saves_are_retried_regardless_of_backlog() {
    let mut fixture = consumer(10, Shared);
    fixture.log.saves_to_fail = 4;
    for entry in [0, 1, 5, 8] {
        fixture.ack(1, 1, &[at(entry)]);
        fixture.advance(500);
    }
    fixture.advance(30_000);
    assert_eq!(fixture.log.saves_to_fail, 0);
    assert_eq!(after_a_crash(&mut fixture, Shared), [2, 3, 4, 6, 7, 9]);
}

/// apache/pulsar#5969: a negative ack of one batch message also redelivered the acknowledged ones.
#[test]
fn only_nacked_batch_message_is_redelivered() {
    let mut fixture = consumer(0, Shared);
    fixture.publish_entry(900, 1, 0, entry(0, 3));
    fixture.take_events();
    for others in [[1, 2], [0, 1]] {
        fixture.ack_with(1, 1, None, Individual, at(0), Some(bits(&others)));
    }
    fixture.redeliver(1, 1, &[at(0)], None);
    let got = fixture.take_deliveries(1);
    assert_eq!(got.len(), 1);
    assert_eq!((got[0].permits, &got[0].ack_set), (1, &Some(bits(&[1]))));
}

/// apache/pulsar#23436: acknowledged messages were redelivered along with requested redeliveries.
#[test]
fn ack_cancels_pending_redelivery() {
    let mut fixture = consumer(3, Shared);
    assert_eq!(fixture.take_entry_ids(1), [0, 1, 2]);
    fixture.auto_complete_log = false;
    fixture.redeliver(1, 1, &[at(0), at(1)], None);
    assert_eq!(fixture.pending_requests().len(), 1, "they are being read");
    fixture.ack(1, 1, &[at(0)]);
    fixture.complete_all();
    assert_eq!(fixture.take_entry_ids(1), [1]);
    fixture.redeliver(1, 1, &[at(0)], None);
    fixture.complete_all();
    assert_eq!(fixture.take_entry_ids(1), NOTHING);
    assert_eq!(backlog(&fixture), 2);
    fixture.auto_complete_log = true;
    fixture.redeliver(1, 1, &[], None);
    assert_eq!(entries(consume(&mut fixture, &[1])), [1, 2]);
}
