//! Closes of consumers that the conversations cannot show.

use crate::delivered_entries::{connected, subscribed};
use crate::frames_and_waking::{frame, handle};
use hulse_events::{SessionEvent, ToTopic, TopicCommand};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandCloseConsumer, CommandFlow, CommandSubscribe};
use hulse_session::{Session, SessionEffect, SessionInput};

fn is_closed_by_broker(input: SessionInput) -> bool {
    let effects = handle(&mut subscribed("Pulsar-Java-v4.0.8", "t"), 0, input);
    match &effects[..] {
        [
            SessionEffect::Command(ToTopic {
                command: TopicCommand::CloseConsumer { is_by_broker, .. },
                ..
            }),
            ..,
        ] => *is_by_broker,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_shutdown_is_not_the_close_of_an_application() {
    assert!(is_closed_by_broker(SessionInput::Shutdown));
    let close = Cmd::CloseConsumer(CommandCloseConsumer::default());
    assert!(!is_closed_by_broker(frame(close)));
}

const GO: &str = "Pulsar-Go-v0.19.0";

fn subscribe(session: &mut Session, consumer_id: u64) {
    let subscribe = CommandSubscribe {
        topic: Some("t".to_owned()),
        subscription: Some("s".to_owned()),
        consumer_id: Some(consumer_id),
        request_id: Some(consumer_id),
        ..CommandSubscribe::default()
    };
    for effect in handle(session, 0, frame(Cmd::Subscribe(subscribe))) {
        if let SessionEffect::Command(ToTopic {
            command: TopicCommand::AddConsumer(add),
            ..
        }) = effect
        {
            let event = SessionEvent::Subscribed {
                request_id: add.request_id,
                consumer_id,
            };
            handle(session, 0, SessionInput::Event(event));
        }
    }
}

/// Whether a FLOW gets a response, which can only be the close again.
fn repeats_close(session: &mut Session, consumer_id: u64) -> bool {
    let flow = Cmd::Flow(CommandFlow {
        consumer_id: Some(consumer_id),
        message_permits: Some(1),
    });
    let effects = handle(session, 0, frame(flow));
    matches!(effects[..], [SessionEffect::SendFrame(_), ..])
}

#[test]
fn go_gets_the_early_close_of_a_shutdown_again() {
    let mut session = connected(GO);
    subscribe(&mut session, 1);
    // This one is slow to close, and keeps the connection open.
    subscribe(&mut session, 2);
    for effect in handle(&mut session, 0, SessionInput::Shutdown) {
        if let SessionEffect::Command(ToTopic {
            command:
                TopicCommand::CloseConsumer {
                    request_id,
                    consumer_id: consumer_id @ 1,
                    ..
                },
            ..
        }) = effect
        {
            let event = SessionEvent::ConsumerClosed {
                request_id,
                consumer_id,
            };
            handle(&mut session, 0, SessionInput::Event(event));
        }
    }
    assert!(repeats_close(&mut session, 1));
    assert!(!repeats_close(&mut session, 1));
}
