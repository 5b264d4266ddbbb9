use crate::checks::terminations::Terminations;
use crate::violation::Violation;
use hulse_events::{BrokerError, ErrorCode, SessionEvent, ToSession};
use hulse_model::{Position, SessionId};

const SESSION: SessionId = SessionId(1);

fn at(entry: i64) -> Position {
    Position::new(1, entry)
}

/// Sends an event to a producer of topic 0.
fn send_event(topics: &mut Terminations, event: SessionEvent) -> Result<(), Violation> {
    topics.on_add_producer((SESSION, 7), 0);
    let session = SESSION;
    topics.on_event(&ToSession { session, event })
}

fn stored(entry: i64) -> SessionEvent {
    SessionEvent::Stored {
        producer_id: 7,
        sequence_id: 0,
        highest_sequence_id: None,
        position: at(entry),
    }
}

fn accepted() -> SessionEvent {
    SessionEvent::ProducerReady {
        request_id: 1,
        producer_id: 7,
        name: "p".to_owned(),
        last_sequence_id: -1,
        topic_epoch: None,
        ready: true,
    }
}

fn rejected() -> SessionEvent {
    SessionEvent::ProducerRejected {
        request_id: 1,
        producer_id: 7,
        error: BrokerError::new(ErrorCode::TopicTerminatedError, "it is over"),
    }
}

#[test]
fn terminated_topic_accepts_no_entries_or_producers() {
    let topics = &mut Terminations::default();
    assert!(send_event(topics, accepted()).is_ok());
    assert!(send_event(topics, stored(5)).is_ok());
    assert!(
        send_event(topics, rejected()).is_err(),
        "termination was not requested"
    );
    topics.requested(0);
    assert!(send_event(topics, rejected()).is_ok());
    assert!(
        send_event(topics, stored(6)).is_ok(),
        "termination is not confirmed yet"
    );
    assert!(
        topics.on_terminated(0, at(5), Some(at(6))).is_err(),
        "an entry is lost"
    );
    let topics = &mut Terminations::default();
    topics.requested(0);
    assert!(topics.on_terminated(0, at(6), Some(at(5))).is_ok());
    assert!(
        send_event(topics, stored(6)).is_ok(),
        "its receipt was late"
    );
    // Termination survives a restart.
    topics.on_broker_exit();
    assert!(send_event(topics, stored(7)).is_err());
    assert!(send_event(topics, accepted()).is_err());
    assert!(
        topics.on_terminated(0, at(7), Some(at(5))).is_err(),
        "the last position changed"
    );
}

#[test]
fn end_of_topic_requires_termination_and_an_empty_backlog() {
    let topics = &mut Terminations::default();
    assert!(
        topics.on_end_of_topic(0, false).is_err(),
        "the topic is not terminated"
    );
    topics.requested(0);
    assert!(
        topics.on_end_of_topic(0, true).is_err(),
        "the backlog is not empty"
    );
    assert!(topics.on_end_of_topic(0, false).is_ok());
}
