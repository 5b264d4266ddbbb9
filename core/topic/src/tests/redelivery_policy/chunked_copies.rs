//! A client can reassemble a chunked dead letter, whatever interrupts its transfer.

use super::*;
use hulse_events::DeadLetterRequest;

/// One message whose three chunks are in flight.
fn transferring(kind: SubscriptionType) -> Fixture {
    let mut fixture = with_chunks(kind, &[ONE_DELIVERY]);
    publish_chunks(&mut fixture, 0..3);
    fixture.take_events();
    fixture.redeliver(1, 1, &[at(2)], None);
    fixture
}

fn cancel_requests(fixture: &mut Fixture) {
    (0..fixture.dead_letter_requests.len()).for_each(|_| fixture.reject_dead_letter_as_busy());
}

fn store(fixture: &mut Fixture, count: usize) -> Vec<DeadLetterRequest> {
    Vec::from_iter((0..count).map(|_| fixture.complete_dead_letter(Ok(()))))
}

/// Stores all further requests. Returns the entries of each run of one uuid.
fn finish(mut fixture: Fixture, mut stored: Vec<DeadLetterRequest>) -> Vec<Vec<i64>> {
    for _ in 0..1000 {
        match fixture.dead_letter_requests.is_empty() {
            true => fixture.advance(50),
            false => stored.extend(store(&mut fixture, 1)),
        }
    }
    assert_eq!((backlog(&fixture), fixture.topic.find_leak()), (0, None));
    let uuid = |it: &DeadLetterRequest| it.chunk.clone().unwrap().uuid;
    let copies = stored.chunk_by(|a, b| uuid(a) == uuid(b));
    Vec::from_iter(copies.map(|copy| copy.iter().map(|it| it.entry.position.entry).collect()))
}

/// The chunk may be stored although its receipt is lost.
#[test]
fn a_failed_copy_starts_again_with_a_new_uuid() {
    for (kind, failed) in [(Shared, 0), (KeyShared, 1), (Shared, 2)] {
        let mut fixture = transferring(kind);
        let mut stored = store(&mut fixture, failed);
        stored.push(fixture.complete_dead_letter(Err("no receipt")));
        cancel_requests(&mut fixture);
        let whole = [0, 1, 2];
        assert_eq!(finish(fixture, stored), [&whole[..=failed], &whole]);
    }
}

#[test]
fn stored_chunks_do_not_reset_the_retry_delay() {
    let mut fixture = transferring(Shared);
    for delay in [1000, 2000, 4000] {
        store(&mut fixture, 2);
        fixture.complete_dead_letter(Err("no"));
        fixture.advance(delay - 1);
        assert!(fixture.dead_letter_requests.is_empty());
        fixture.advance(1);
    }
}

#[test]
fn a_copy_starts_again_after_a_busy_producer() {
    for (kind, busy) in [(Shared, 1), (KeyShared, 1), (Shared, 2)] {
        let mut fixture = transferring(kind);
        let stored = store(&mut fixture, busy);
        cancel_requests(&mut fixture);
        assert!(
            why(&fixture, 2)
                .1
                .contains("queued for the dead-letter topic")
        );
        let whole = [0, 1, 2];
        assert_eq!(finish(fixture, stored), [&whole[..busy], &whole]);
    }
}

#[test]
fn a_copy_needs_no_consumer() {
    let mut fixture = transferring(Shared);
    cancel_requests(&mut fixture);
    fixture.close_consumer(1, 1);
    assert_eq!(finish(fixture, Vec::new()), [[0, 1, 2]]);
}

#[test]
fn interleaved_messages_are_copied_one_after_another() {
    let mut fixture = with_chunks(Shared, &[ONE_DELIVERY]);
    for id in 0..120 {
        let chunk = chunk_entry(&(id % 40).to_string(), id / 40, 3);
        fixture.publish_entry(900, 1, id as u64, chunk);
    }
    fixture.redeliver(1, 1, &[], None);
    let mut copies = finish(fixture, Vec::new());
    copies.sort();
    assert_eq!(
        copies,
        Vec::from_iter((0..40).map(|it| [it, it + 40, it + 80]))
    );
}

#[test]
fn a_copy_interrupted_after_its_policy_is_removed_is_delivered_whole() {
    let mut fixture = transferring(Shared);
    set_properties(&mut fixture, &[]);
    store(&mut fixture, 2);
    cancel_requests(&mut fixture);
    fixture.advance(50);
    assert_eq!(fixture.take_entry_ids(1), [0, 1, 2]);
}

#[test]
fn a_policy_set_during_a_redelivery_waits_for_its_end() {
    for kind in [Shared, KeyShared] {
        let mut fixture = Fixture::new();
        fixture.subscribe(1, subscribe(1, kind));
        fixture.flow(1, 1, 4);
        fixture.producer(900, 1, None);
        publish_chunks(&mut fixture, 0..3);
        fixture.redeliver(1, 1, &[at(2)], None);
        assert_eq!(fixture.take_entry_ids(1), [0, 1, 2, 0, 1, 2]);
        set_properties(&mut fixture, &[ONE_DELIVERY]);
        fixture.flow(1, 1, 10);
        assert!(fixture.dead_letter_requests.is_empty());
        fixture.redeliver(1, 1, &[at(2)], None);
        assert_eq!(finish(fixture, Vec::new()), [[0, 1, 2]]);
    }
}

#[test]
fn a_message_whose_first_chunks_are_trimmed_holds_up_no_other_dead_letter() {
    let mut fixture = with_chunks(Shared, &[ONE_DELIVERY]);
    fixture.log.entries_per_ledger = 2;
    publish_chunks(&mut fixture, 0..3);
    let last = fixture.take_deliveries(1).pop().unwrap().position;
    let first = Position::new(last.ledger, 0);
    fixture.log.entries.retain(|position, _| *position >= first);
    fixture.reply(hulse_events::LogReply::Trimmed { first });
    fixture.redeliver(1, 1, &[last], None);
    assert!(finish(fixture, Vec::new()).is_empty());
}
