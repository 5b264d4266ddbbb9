//! Closes of consumers that the conversations cannot show.

use crate::delivered_entries::{connected, subscribed};
use crate::frames_and_waking::{frame, handle};
use hulse_events::{BrokerError, ErrorCode, SessionEvent, ToTopic, TopicCommand};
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

#[test]
fn cpp_gets_a_close_after_a_refusal_that_it_would_not_repeat() {
    for (version, code, expected) in [
        ("Pulsar-CPP-v3.7.2", ErrorCode::ServiceNotReady, false),
        ("Pulsar-CPP-v4.0.0", ErrorCode::ServiceNotReady, false),
        ("Pulsar-CPP-v4.0.1", ErrorCode::ConsumerBusy, true),
        ("Pulsar-CPP-v4.1.0", ErrorCode::PersistenceError, true),
        ("Pulsar-CPP-v4.2.0", ErrorCode::PersistenceError, false),
        ("Pulsar-CPP-v4.2.0", ErrorCode::ServiceNotReady, true),
        ("Pulsar-Java-v4.1.0", ErrorCode::ServiceNotReady, false),
    ] {
        let mut session = connected(version);
        let request_id = request_subscription(&mut session, 7);
        let error = BrokerError::new(code, "refused");
        let event = SessionEvent::SubscribeRejected {
            request_id,
            consumer_id: 7,
            error,
        };
        let mut sent = Vec::new();
        for effect in handle(&mut session, 0, SessionInput::Event(event)) {
            if let SessionEffect::SendFrame(frame) = effect {
                sent.extend(frame.command.to_base_command().cmd);
            }
        }
        assert!(matches!(sent[0], Cmd::Error(_)));
        let is_closed =
            matches!(&sent[1..], [Cmd::CloseConsumer(close)] if close.consumer_id() == 7);
        assert_eq!(is_closed, expected, "{version} {code:?}");
    }
}

const GO: &str = "Pulsar-Go-v0.19.0";

/// Returns the id of the request that the topic gets.
fn request_subscription(session: &mut Session, consumer_id: u64) -> u64 {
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
            return add.request_id;
        }
    }
    panic!("the topic is not asked");
}

fn subscribe(session: &mut Session, consumer_id: u64) {
    let event = SessionEvent::Subscribed {
        request_id: request_subscription(session, consumer_id),
        consumer_id,
    };
    handle(session, 0, SessionInput::Event(event));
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
