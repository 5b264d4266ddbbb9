use crate::checks::exclusive::ExclusiveAccess;
use crate::violation::Violation;
use bytes::Bytes;
use hulse_events::{
    AccessMode, AddProducer, Publish, SessionEvent, ToSession, ToTopic, TopicCommand,
};
use hulse_model::{Position, SessionId, TopicName};

fn send_command(access: &mut ExclusiveAccess, session: u64, command: TopicCommand) {
    let topic = TopicName::parse("persistent://public/default/t").expect("a name");
    access.on_command(&ToTopic {
        topic,
        session: SessionId(session),
        command,
    });
}

fn send_event(
    access: &mut ExclusiveAccess,
    session: u64,
    event: SessionEvent,
) -> Result<(), Violation> {
    access.on_event(&ToSession {
        session: SessionId(session),
        event,
    })
}

/// Grants access with `new_epoch` to a producer that presents `claimed_epoch`.
fn granted(
    access: &mut ExclusiveAccess,
    session: u64,
    claimed_epoch: Option<u64>,
    new_epoch: u64,
) -> Result<(), Violation> {
    let add = AddProducer {
        access_mode: AccessMode::WaitForExclusive,
        topic_epoch: claimed_epoch,
        ..AddProducer::with_defaults(1)
    };
    send_command(access, session, TopicCommand::AddProducer(Box::new(add)));
    let ready = SessionEvent::ProducerReady {
        request_id: 1,
        producer_id: 1,
        name: "p".to_owned(),
        last_sequence_id: -1,
        topic_epoch: Some(new_epoch),
        ready: true,
    };
    send_event(access, session, ready)
}

fn publish(access: &mut ExclusiveAccess, session: u64) -> Result<(), Violation> {
    let publish = Publish {
        producer_id: 1,
        sequence_id: 1,
        highest_sequence_id: None,
        messages: 1,
        deliver_at_ms: None,
        transaction: None,
        entry: Bytes::new(),
    };
    send_command(access, session, TopicCommand::Publish(publish));
    let stored = SessionEvent::Stored {
        producer_id: 1,
        sequence_id: 1,
        highest_sequence_id: None,
        position: Position::new(1, 0),
    };
    send_event(access, session, stored)
}

#[test]
fn access_is_exclusive_and_fenced_producers_cannot_publish() {
    let access = &mut ExclusiveAccess::default();
    assert!(granted(access, 1, None, 0).is_ok());
    assert!(publish(access, 1).is_ok());
    assert!(
        granted(access, 2, None, 1).is_err(),
        "the topic has an owner"
    );
    let fenced = SessionEvent::CloseProducer { producer_id: 1 };
    assert!(send_event(access, 1, fenced).is_ok());
    assert!(granted(access, 2, None, 1).is_ok());
    assert!(publish(access, 1).is_err(), "the producer is fenced");
    assert!(publish(access, 2).is_ok());
}

#[test]
fn epoch_increases_when_the_owner_changes() {
    let access = &mut ExclusiveAccess::default();
    assert!(granted(access, 1, None, 4).is_ok());
    send_command(access, 1, TopicCommand::SessionClosed);
    assert!(
        granted(access, 2, None, 4).is_err(),
        "a new owner reuses the epoch"
    );
    assert!(
        granted(access, 2, Some(4), 4).is_ok(),
        "the same owner reconnects"
    );
    access.on_broker_exit();
    assert!(
        granted(access, 3, Some(3), 5).is_err(),
        "the claimed epoch is stale"
    );
    assert!(granted(access, 3, None, 5).is_ok());
}
