use super::terminations::Terminations;
use crate::violation::Violation;
use hulse_events::{Refusal, RefusalCode, SessionLetter, ToSession};
use hulse_model::{Position, SessionId};

const SESSION: SessionId = SessionId(1);

fn at(entry: i64) -> Position {
    Position::new(1, entry)
}

/// A producer of topic 0 hears something.
fn hears(topics: &mut Terminations, letter: SessionLetter) -> Result<(), Violation> {
    topics.produces((SESSION, 7), 0);
    let session = SESSION;
    topics.letter_out(&ToSession { session, letter })
}

fn stored(entry: i64) -> SessionLetter {
    SessionLetter::Stored {
        producer_id: 7,
        sequence_id: 0,
        highest_sequence_id: None,
        position: at(entry),
    }
}

fn let_in() -> SessionLetter {
    SessionLetter::ProducerReady {
        request_id: 1,
        producer_id: 7,
        name: "p".to_owned(),
        last_sequence_id: -1,
        topic_epoch: None,
        ready: true,
    }
}

fn turned_away() -> SessionLetter {
    SessionLetter::ProducerRefused {
        request_id: 1,
        producer_id: 7,
        refusal: Refusal::new(RefusalCode::TopicTerminatedError, "it is over"),
    }
}

#[test]
fn nothing_is_stored_behind_the_end_and_nobody_let_in() {
    let topics = &mut Terminations::default();
    assert!(hears(topics, let_in()).is_ok());
    assert!(hears(topics, stored(5)).is_ok());
    assert!(hears(topics, turned_away()).is_err(), "nobody has ended it");
    topics.asked(0);
    assert!(hears(topics, turned_away()).is_ok());
    assert!(hears(topics, stored(6)).is_ok(), "not yet");
    assert!(topics.ended(0, at(5), Some(at(6))).is_err(), "one is lost");
    let topics = &mut Terminations::default();
    topics.asked(0);
    assert!(topics.ended(0, at(6), Some(at(5))).is_ok());
    assert!(hears(topics, stored(6)).is_ok(), "its receipt was late");
    // Also after the next start.
    topics.house_died();
    assert!(hears(topics, stored(7)).is_err());
    assert!(hears(topics, let_in()).is_err());
    assert!(topics.ended(0, at(7), Some(at(5))).is_err(), "it has moved");
}

#[test]
fn who_hears_of_the_end_has_everything() {
    let topics = &mut Terminations::default();
    assert!(topics.told_end(0, false).is_err(), "more may come");
    topics.asked(0);
    assert!(topics.told_end(0, true).is_err(), "something is left");
    assert!(topics.told_end(0, false).is_ok());
}
