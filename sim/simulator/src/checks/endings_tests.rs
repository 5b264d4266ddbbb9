use super::checks_tests::{AtTheDoor, delivery, name};
use super::endings::{CHECK, Endings};
use super::stalls::Rules;
use crate::plan::Plan;
use crate::violation::Violation;
use bytes::Bytes;
use hulse_events::{
    AckId, AckKind, AddConsumer, AddProducer, Delivery, InitialPosition, Publish, Refusal,
    RefusalCode, SessionLetter, SubscriptionType, TopicLetter,
};
use hulse_model::{AckSet, Now, Position};

const SHARED: SubscriptionType = SubscriptionType::Shared;

fn ask(at: &mut AtTheDoor, consumer_id: u64, force: bool) {
    at.tell(TopicLetter::Unsubscribe {
        request_id: 9,
        consumer_id,
        force,
    });
}

fn ends(at: &mut AtTheDoor, consumer_id: u64) -> Result<(), Violation> {
    at.hear(SessionLetter::Unsubscribed {
        request_id: 9,
        consumer_id,
    })
}

#[test]
fn who_is_not_alone_has_to_insist() {
    let mut at = AtTheDoor::with_consumers(SHARED, &[1, 2]);
    ask(&mut at, 1, false);
    assert!(ends(&mut at, 1).is_err(), "the other one uses it");
    let mut at = AtTheDoor::with_consumers(SHARED, &[1, 2]);
    ask(&mut at, 1, true);
    assert!(ends(&mut at, 1).is_ok());
    let mut at = AtTheDoor::with_consumers(SHARED, &[1, 2]);
    at.tell(TopicLetter::CloseConsumer {
        request_id: 3,
        consumer_id: 2,
    });
    ask(&mut at, 1, false);
    assert!(ends(&mut at, 1).is_ok(), "the other one was on its way out");
}

#[test]
fn acks_end_with_their_subscription_and_with_nothing_less() {
    let acknowledged = || {
        let mut at = AtTheDoor::with_consumers(SHARED, &[1]);
        assert!(at.deliver(1, 0).is_ok());
        at.tell(TopicLetter::Ack {
            consumer_id: 1,
            request_id: Some(8),
            kind: AckKind::Individual,
            ids: vec![AckId {
                position: Position::new(1, 0),
                remaining: None,
            }],
        });
        let done = at.hear(SessionLetter::AckDone {
            request_id: 8,
            consumer_id: 1,
            refusal: None,
        });
        assert!(done.is_ok());
        ask(&mut at, 1, false);
        at
    };
    let mut at = acknowledged();
    assert!(ends(&mut at, 1).is_ok());
    assert!(at.deliver(1, 0).is_err(), "nobody is there");
    at.come_in(SHARED, 1);
    assert!(at.deliver(1, 0).is_ok());
    let refused = |code| SessionLetter::RequestRefused {
        request_id: 9,
        refusal: Refusal::new(code, "no"),
    };
    let mut at = acknowledged();
    assert!(at.hear(refused(RefusalCode::MetadataError)).is_ok());
    assert!(at.deliver(1, 0).is_err(), "it goes on as it was");
    // A crash, or the end of the topic's log, keeps anybody from hearing more.
    let mut at = acknowledged();
    assert!(at.hear(refused(RefusalCode::ServiceNotReady)).is_ok());
    assert!(at.deliver(1, 0).is_ok());
    let mut at = acknowledged();
    at.door.house_died();
    at.come_in(SHARED, 1);
    assert!(at.deliver(1, 0).is_ok());
}

#[test]
fn what_begins_anew_begins_where_it_asks_to_and_knows_nothing() {
    let began = |begins_late| {
        let initial_position = match begins_late {
            true => InitialPosition::Latest,
            false => InitialPosition::Earliest,
        };
        let add = AddConsumer {
            initial_position,
            ..AddConsumer::plain(1, "s", SHARED)
        };
        let mut endings = Endings::default();
        endings.ended(name("s"), Position::new(1, 5));
        endings.subscribes(&name("s"), &add);
        endings
    };
    let gets = |endings: &mut Endings, delivery: &Delivery| {
        let found = endings.delivered(&name("s"), delivery);
        found.map_err(|violation| violation.check == CHECK)
    };
    assert_eq!(gets(&mut began(true), &delivery(5, None)), Err(true));
    assert_eq!(gets(&mut began(true), &delivery(6, None)), Ok(()));
    let endings = &mut began(false);
    assert_eq!(gets(endings, &delivery(5, None)), Ok(()));
    let again = Delivery {
        redelivery_count: 1,
        ..delivery(5, Some(AckSet::full(2)))
    };
    assert_eq!(gets(endings, &again), Ok(()), "it had it before");
    assert_eq!(gets(&mut began(false), &again), Err(true));
    let a_part = delivery(5, Some(AckSet::full(2)));
    assert_eq!(gets(&mut began(false), &a_part), Err(true));
}

fn subscribe(at: &mut AtTheDoor, id: u64, subscription: &str, from: InitialPosition) {
    at.tell(TopicLetter::AddConsumer(Box::new(AddConsumer {
        initial_position: from,
        ..AddConsumer::plain(id, subscription, SHARED)
    })));
    let subscribed = at.hear(SessionLetter::Subscribed {
        request_id: id,
        consumer_id: id,
    });
    assert!(subscribed.is_ok());
}

/// Whether something waits for a subscription that ended and began anew, though others have all.
fn waits_again(from: InitialPosition) -> bool {
    let mut at = AtTheDoor::with_consumers(SHARED, &[]);
    subscribe(&mut at, 1, "s", from);
    subscribe(&mut at, 2, "other", from);
    at.tell(TopicLetter::AddProducer(Box::new(AddProducer::plain(7))));
    at.tell(TopicLetter::Publish(Publish {
        producer_id: 7,
        sequence_id: 0,
        highest_sequence_id: None,
        messages: 1,
        deliver_at_ms: None,
        entry: Bytes::new(),
    }));
    let stored = at.hear(SessionLetter::Stored {
        producer_id: 7,
        sequence_id: 0,
        highest_sequence_id: None,
        position: Position::new(1, 0),
    });
    assert!(stored.is_ok());
    ask(&mut at, 1, false);
    assert!(ends(&mut at, 1).is_ok());
    subscribe(&mut at, 1, "s", from);
    at.tell(TopicLetter::Flow {
        consumer_id: 1,
        permits: 2,
    });
    let rules = Rules {
        now: Now::at_millis(100),
        clock_was_set: false,
        plan: &Plan::of_seed(1, None),
    };
    at.door.books.find_stalled(0, &rules).is_some()
}

#[test]
fn what_others_still_need_is_there_for_who_begins_anew() {
    assert!(waits_again(InitialPosition::Earliest));
    assert!(!waits_again(InitialPosition::Latest));
}
