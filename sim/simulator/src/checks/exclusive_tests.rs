use super::exclusive::ExclusiveAccess;
use crate::violation::Violation;
use bytes::Bytes;
use hulse_events::{
    AccessMode, AddProducer, Publish, SessionLetter, ToSession, ToTopic, TopicLetter,
};
use hulse_model::{Position, SessionId, TopicName};

fn tell(access: &mut ExclusiveAccess, session: u64, letter: TopicLetter) {
    let topic = TopicName::parse("persistent://public/default/t").expect("a name");
    access.letter_in(&ToTopic {
        topic,
        session: SessionId(session),
        letter,
    });
}

fn hear(
    access: &mut ExclusiveAccess,
    session: u64,
    letter: SessionLetter,
) -> Result<(), Violation> {
    access.letter_out(&ToSession {
        session: SessionId(session),
        letter,
    })
}

/// Somebody who says that it had the topic under one epoch gets it under another.
fn granted(
    access: &mut ExclusiveAccess,
    session: u64,
    had: Option<u64>,
    gets: u64,
) -> Result<(), Violation> {
    let add = AddProducer {
        access_mode: AccessMode::WaitForExclusive,
        topic_epoch: had,
        ..AddProducer::plain(1)
    };
    tell(access, session, TopicLetter::AddProducer(Box::new(add)));
    let ready = SessionLetter::ProducerReady {
        request_id: 1,
        producer_id: 1,
        name: "p".to_owned(),
        last_sequence_id: -1,
        topic_epoch: Some(gets),
        ready: true,
    };
    hear(access, session, ready)
}

fn publish(access: &mut ExclusiveAccess, session: u64) -> Result<(), Violation> {
    let publish = Publish {
        producer_id: 1,
        sequence_id: 1,
        highest_sequence_id: None,
        messages: 1,
        deliver_at_ms: None,
        entry: Bytes::new(),
    };
    tell(access, session, TopicLetter::Publish(publish));
    let stored = SessionLetter::Stored {
        producer_id: 1,
        sequence_id: 1,
        highest_sequence_id: None,
        position: Position::new(1, 0),
    };
    hear(access, session, stored)
}

#[test]
fn one_at_a_time_has_the_topic_and_a_former_one_stores_nothing() {
    let access = &mut ExclusiveAccess::default();
    assert!(granted(access, 1, None, 0).is_ok());
    assert!(publish(access, 1).is_ok());
    assert!(granted(access, 2, None, 1).is_err(), "it is taken");
    let thrown_out = SessionLetter::CloseProducer { producer_id: 1 };
    assert!(hear(access, 1, thrown_out).is_ok());
    assert!(granted(access, 2, None, 1).is_ok());
    assert!(publish(access, 1).is_err(), "it has it no more");
    assert!(publish(access, 2).is_ok());
}

#[test]
fn an_epoch_tells_whether_somebody_had_the_topic_in_between() {
    let access = &mut ExclusiveAccess::default();
    assert!(granted(access, 1, None, 4).is_ok());
    tell(access, 1, TopicLetter::SessionGone);
    assert!(granted(access, 2, None, 4).is_err(), "another has the same");
    assert!(granted(access, 2, Some(4), 4).is_ok(), "it is the same one");
    access.house_died();
    assert!(granted(access, 3, Some(3), 5).is_err(), "it is outdated");
    assert!(granted(access, 3, None, 5).is_ok());
}
