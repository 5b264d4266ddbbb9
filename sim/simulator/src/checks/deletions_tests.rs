use super::checks_tests::{AtTheDoor, delivery, name};
use super::deletions::{CHECK, Deletions};
use super::endings::{Endings, Fate};
use crate::violation::Violation;
use hulse_events::{Refusal, RefusalCode, SessionLetter, SubscriptionType, ToSession, TopicLetter};
use hulse_model::{Position, SessionId};

const SESSION: SessionId = SessionId(1);

fn hears(topics: &mut Deletions, letter: SessionLetter) -> Result<Option<Fate>, Violation> {
    let session = SESSION;
    let said = topics.letter_out(&ToSession { session, letter })?;
    Ok(said.map(|(_, fate)| fate))
}

const DELETED: SessionLetter = SessionLetter::TopicDeleted { request_id: 9 };

fn refused(code: RefusalCode) -> SessionLetter {
    SessionLetter::TopicRefused {
        request_id: 9,
        refusal: Refusal::new(code, "no"),
    }
}

#[test]
fn a_topic_that_is_used_goes_by_force_only() {
    let topics = &mut Deletions::default();
    topics.asked((SESSION, 9), 0, true, false);
    assert!(hears(topics, DELETED).is_err());
    topics.asked((SESSION, 9), 0, true, false);
    let answer = refused(RefusalCode::NotAllowedError);
    assert_eq!(hears(topics, answer), Ok(Some(Fate::Stays)));
    topics.asked((SESSION, 9), 0, true, true);
    assert_eq!(hears(topics, DELETED), Ok(Some(Fate::Ended)));
    assert_eq!(topics.take_answered(), [0, 0]);
    topics.asked((SESSION, 9), 0, false, true);
    let answer = refused(RefusalCode::PersistenceError);
    assert_eq!(hears(topics, answer), Ok(Some(Fate::InDoubt)));
    assert_eq!(topics.take_answered(), [0; 0]);
    topics.asked((SESSION, 9), 0, false, true);
    assert_eq!(topics.house_died(), [0]);
}

#[test]
fn no_receipt_comes_for_what_is_gone() {
    let topics = &mut Deletions::default();
    topics.produces((SESSION, 7), 0);
    let stored = |entry| SessionLetter::Stored {
        producer_id: 7,
        sequence_id: 0,
        highest_sequence_id: None,
        position: Position::new(1, entry),
    };
    assert!(hears(topics, stored(5)).is_ok());
    topics.gone(0, Position::new(1, 5));
    assert_eq!(hears(topics, stored(5)).expect_err("gone").check, CHECK);
    assert!(hears(topics, stored(6)).is_ok());
}

#[test]
fn no_entry_comes_from_an_earlier_life() {
    let mut endings = Endings::default();
    endings.ended_with_topic(name("s"), Position::new(1, 5));
    assert!(endings.delivered(&name("s"), &delivery(5, None)).is_err());
    assert!(endings.delivered(&name("s"), &delivery(6, None)).is_ok());
}

#[test]
fn all_subscriptions_end_with_their_topic() {
    let shared = SubscriptionType::Shared;
    let mut at = AtTheDoor::with_consumers(shared, &[1]);
    assert!(at.deliver(1, 0).is_ok());
    at.tell(TopicLetter::DeleteTopic {
        request_id: 9,
        force: true,
    });
    let closed = SessionLetter::CloseConsumer { consumer_id: 1 };
    assert!(at.hear(closed).is_ok());
    assert!(at.hear(DELETED).is_ok());
    at.come_in(shared, 1);
    let again = SessionLetter::Deliver {
        consumer_id: 1,
        deliveries: vec![hulse_events::Delivery {
            redelivery_count: 1,
            ..delivery(0, None)
        }],
    };
    assert!(at.hear(again).is_err(), "it knows of an earlier one");
}
