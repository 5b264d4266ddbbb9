//! The dead letters of a key are stored in order, whatever their topic refuses.

use super::{backlog, why, with_delivered};
use crate::TopicInput;
use crate::tests::fixture::{Fixture, add_producer, at, bits, entry, keyed_entry, sized_entry};
use hulse_dead_letter::key_hashes;
use hulse_events::{AddProducer, DeadLetterError, DeadLetterResponse, SessionEvent, TopicCommand};

const ONE_DELIVERY: (&str, &str) = ("hulse.dead-letter.max-deliveries", "1");

fn requested(fixture: &Fixture) -> Vec<i64> {
    let requests = fixture.dead_letter_requests.iter();
    requests
        .map(|request| request.entry.position.entry)
        .collect()
}

/// Refuses the oldest request as the producer does, which also fails the later ones.
fn refuse_as_unfit(fixture: &mut Fixture, stored: Vec<u32>) {
    let request = fixture.dead_letter_requests.remove(0);
    let later = fixture.dead_letter_requests.len();
    fixture.input(TopicInput::DeadLetterResponse(DeadLetterResponse {
        op_id: request.op_id,
        result: Err(DeadLetterError::Unfit {
            reason: "too large".to_owned(),
            keys: key_hashes(&request.entry.body, None),
        }),
        stored,
    }));
    (0..later).for_each(|_| fixture.reject_dead_letter_as_busy());
}

#[test]
fn they_begin_with_the_first_after_their_topic_was_missing() {
    let mut fixture = with_delivered(200, &[ONE_DELIVERY]);
    fixture.redeliver(1, 1, &[], None);
    for pause in [1000, 2000] {
        assert_eq!(requested(&fixture), Vec::from_iter(0..64));
        let follows = fixture.dead_letter_requests.iter().map(|it| it.follows);
        assert!(follows.eq((0..64).map(|number| number > 0)));
        (0..64).for_each(|_| drop(fixture.complete_dead_letter(Err("it is missing"))));
        fixture.advance(pause);
    }
    let stored = (0..200).map(|_| fixture.complete_dead_letter(Ok(())).entry.position.entry);
    assert_eq!(Vec::from_iter(stored), Vec::from_iter(0..200));
}

#[test]
fn nothing_is_sent_again_before_all_responses_are_in() {
    let mut fixture = with_delivered(2, &[ONE_DELIVERY]);
    fixture.redeliver(1, 1, &[], None);
    fixture.reject_dead_letter_as_busy();
    fixture.advance(1000);
    assert_eq!(requested(&fixture), [1]);
    fixture.reject_dead_letter_as_busy();
    fixture.advance(50);
    assert_eq!(requested(&fixture), [0, 1]);
}

#[test]
fn an_unfit_message_holds_up_its_key_and_no_other() {
    let mut fixture = with_delivered(0, &[ONE_DELIVERY]);
    for (id, key) in (0..).zip(["a", "b", "a", "b"]) {
        fixture.publish_entry(900, 1, id, keyed_entry(id, 1, key));
    }
    fixture.redeliver(1, 1, &[], None);
    refuse_as_unfit(&mut fixture, Vec::new());
    fixture.advance(50);
    assert_eq!(requested(&fixture), [1, 3]);
    (0..2).for_each(|_| drop(fixture.complete_dead_letter(Ok(()))));
    let (reason, text) = why(&fixture, 2);
    assert!(
        reason == "dead-letter-refused" && text.contains("too large"),
        "{text}"
    );
    fixture.advance(950);
    assert_eq!(requested(&fixture), [0, 2]);
    (0..2).for_each(|_| drop(fixture.complete_dead_letter(Ok(()))));
    assert_eq!(backlog(&fixture), 0);
}

#[test]
fn no_dead_letter_overtakes_one_that_cannot_be_read() {
    let mut fixture = with_delivered(2, &[ONE_DELIVERY]);
    fixture.log.unreadable.insert(at(0));
    fixture.redeliver(1, 1, &[at(0)], None);
    fixture.redeliver(1, 1, &[at(1)], None);
    fixture.advance(500);
    assert!(requested(&fixture).is_empty());
    fixture.log.unreadable.clear();
    fixture.advance(500);
    assert_eq!(requested(&fixture), [0, 1]);
}

#[test]
fn the_stored_messages_of_a_refused_batch_are_not_sent_again() {
    let mut fixture = with_delivered(0, &[ONE_DELIVERY]);
    fixture.publish_entry(900, 1, 0, entry(0, 3));
    fixture.redeliver(1, 1, &[at(0)], None);
    fixture.advance(250);
    refuse_as_unfit(&mut fixture, vec![0]);
    fixture.advance(1000);
    assert_eq!(
        fixture.dead_letter_requests[0].remaining,
        Some(bits(&[1, 2]))
    );
}

/// The second limit is the broker's, which no connection checks for a writer inside the broker.
#[test]
fn a_topic_stores_no_dead_letter_after_one_that_it_has_refused() {
    for (topic_limit, bytes) in [(100, 200), (0, 6_000_000)] {
        let mut fixture = Fixture::with(|settings| settings.message_size_max = topic_limit);
        let add = AddProducer {
            carries_dead_letters: true,
            ..add_producer(1)
        };
        fixture.send(5, TopicCommand::AddProducer(Box::new(add)));
        fixture.take_events();
        for (id, bytes) in (0..).zip([1, bytes, 1]) {
            fixture.publish_entry(5, 1, id, sized_entry(id, 1, bytes));
        }
        let events = fixture.take_events_for(5);
        let is_stored = events
            .iter()
            .map(|it| matches!(it, SessionEvent::Stored { .. }));
        assert_eq!(Vec::from_iter(is_stored), [true, false, false]);
    }
}
