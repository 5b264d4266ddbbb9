//! Invalid frames and session timers.

use bytes::BytesMut;
use hulse_events::SessionEvent;
use hulse_model::{Instant, Now, SessionId, TopicName, WallTime};
use hulse_pulsar_wire::Message;
use hulse_pulsar_wire::client_frame::{ClientFrame, decode_client_frame};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{
    BaseCommand, CommandConnect, CommandFlow, CommandPing, CommandPong, CommandProducer,
};
use hulse_pulsar_wire::proto::{CommandSubscribe, command_subscribe};
use hulse_session::{AllowAll, CloseReason, Session, SessionEffect, SessionInput, SessionSettings};
use std::sync::Arc;
use std::time::Duration;

pub(crate) fn session() -> Session {
    let settings = SessionSettings::with_service_urls("pulsar://localhost:6650".to_owned(), None);
    let (settings, authorization) = (Arc::new(settings), Arc::new(AllowAll));
    Session::new(
        SessionId(1),
        settings,
        authorization,
        "client:1".to_owned(),
        Now::at_millis(0),
    )
}

fn connect() -> Cmd {
    let client_version = Some("x".to_owned());
    Cmd::Connect(CommandConnect {
        client_version,
        protocol_version: Some(21),
        ..Default::default()
    })
}

pub(crate) fn handle(
    session: &mut Session,
    millis: u64,
    input: SessionInput,
) -> Vec<SessionEffect> {
    let mut effects = Vec::new();
    session.handle(Now::at_millis(millis), input, &mut effects);
    effects
}

pub(crate) fn frame(command: Cmd) -> SessionInput {
    SessionInput::Frame(ClientFrame::new(command, None))
}

/// Encodes a possibly invalid command and decodes it as a received frame.
fn from_peer(command: &BaseCommand) -> SessionInput {
    let mut bytes = BytesMut::new();
    let length = command.encoded_len() as u32;
    bytes.extend_from_slice(&(length + 4).to_be_bytes());
    bytes.extend_from_slice(&length.to_be_bytes());
    bytes.extend_from_slice(&command.encode_to_vec());
    match decode_client_frame(&mut bytes, 1_000_000) {
        Ok(frame) => SessionInput::Frame(frame.expect("whole")),
        Err(error) => SessionInput::InvalidFrame(error),
    }
}

fn closes(effects: &[SessionEffect]) -> bool {
    matches!(
        effects.last(),
        Some(SessionEffect::Close {
            reason: CloseReason::InvalidFrame(_)
        })
    )
}

#[test]
fn each_required_field_that_is_missing_ends_the_connection() {
    let producer = CommandProducer {
        topic: Some("t".to_owned()),
        producer_id: Some(1),
        request_id: Some(1),
        ..Default::default()
    };
    let subscribe = CommandSubscribe {
        topic: Some("t".to_owned()),
        subscription: Some("s".to_owned()),
        sub_type: Some(command_subscribe::SubType::Shared as i32),
        consumer_id: Some(1),
        request_id: Some(1),
        ..Default::default()
    };
    let flow = CommandFlow {
        consumer_id: Some(1),
        message_permits: Some(1),
    };
    let incomplete: Vec<Cmd> = vec![
        Cmd::Producer(CommandProducer {
            topic: None,
            ..producer.clone()
        }),
        Cmd::Producer(CommandProducer {
            producer_id: None,
            ..producer.clone()
        }),
        Cmd::Producer(CommandProducer {
            request_id: None,
            ..producer.clone()
        }),
        Cmd::Subscribe(CommandSubscribe {
            topic: None,
            ..subscribe.clone()
        }),
        Cmd::Subscribe(CommandSubscribe {
            subscription: None,
            ..subscribe.clone()
        }),
        Cmd::Subscribe(CommandSubscribe {
            sub_type: None,
            ..subscribe.clone()
        }),
        // An unknown enum value counts as absent.
        Cmd::Subscribe(CommandSubscribe {
            sub_type: Some(99),
            ..subscribe.clone()
        }),
        Cmd::Subscribe(CommandSubscribe {
            consumer_id: None,
            ..subscribe.clone()
        }),
        Cmd::Subscribe(CommandSubscribe {
            request_id: None,
            ..subscribe.clone()
        }),
        Cmd::Flow(CommandFlow {
            consumer_id: None,
            ..flow
        }),
        Cmd::Flow(CommandFlow {
            message_permits: None,
            ..flow
        }),
    ];
    for command in incomplete {
        let mut session = session();
        handle(&mut session, 0, frame(connect()));
        let effects = handle(
            &mut session,
            1,
            from_peer(&BaseCommand::new(command.clone())),
        );
        assert!(closes(&effects), "{command:?}: {effects:?}");
        assert!(
            handle(&mut session, 2, frame(Cmd::Ping(CommandPing {}))).is_empty(),
            "nothing follows Close"
        );
    }
    for command in [
        Cmd::Producer(producer),
        Cmd::Subscribe(subscribe),
        Cmd::Flow(flow),
    ] {
        let mut session = session();
        handle(&mut session, 0, frame(connect()));
        assert!(!closes(&handle(
            &mut session,
            1,
            from_peer(&BaseCommand::new(command))
        )));
    }
}

#[test]
fn a_connect_without_client_version_ends_the_connection() {
    let command = BaseCommand::new(Cmd::Connect(CommandConnect::default()));
    assert!(closes(&handle(&mut session(), 0, from_peer(&command))));
}

fn last_deadline(effects: &[SessionEffect]) -> Option<Instant> {
    effects.iter().rev().find_map(|effect| match effect {
        SessionEffect::WakeAt(instant) => Some(*instant),
        _ => None,
    })
}

#[test]
fn session_reports_its_next_deadline() {
    let mut session = session();
    let seconds = |seconds: u64| Instant(seconds * 1_000_000_000);
    assert_eq!(session.next_deadline(), seconds(30));
    let effects = handle(&mut session, 1_000, frame(connect()));
    assert_eq!(last_deadline(&effects), Some(seconds(30)));
    // An unchanged deadline is not repeated.
    assert_eq!(
        last_deadline(&handle(
            &mut session,
            2_000,
            frame(Cmd::Ping(CommandPing {}))
        )),
        None
    );
    let effects = handle(&mut session, 30_000, SessionInput::Timeout);
    assert_eq!(last_deadline(&effects), Some(seconds(60)));
    // A pending probe has an earlier deadline.
    let topic = TopicName::parse("t").expect("a name");
    let probe = SessionInput::Event(SessionEvent::CheckLiveness { topic, token: 1 });
    assert_eq!(
        last_deadline(&handle(&mut session, 40_000, probe)),
        Some(seconds(45))
    );
    let effects = handle(&mut session, 41_000, frame(Cmd::Pong(CommandPong {})));
    assert_eq!(last_deadline(&effects), Some(seconds(60)));
    // Early calls do nothing.
    assert!(handle(&mut session, 59_999, SessionInput::Timeout).is_empty());
}

#[test]
fn keepalive_does_not_expire_while_reads_are_suspended() {
    let mut session = session();
    handle(&mut session, 0, frame(connect()));
    for tick in 1..5 {
        handle(&mut session, tick * 30_000, SessionInput::ReadSuspended);
        let effects = handle(&mut session, tick * 30_000, SessionInput::Timeout);
        assert!(matches!(effects[0], SessionEffect::SendFrame(_)));
    }
    let effects = handle(&mut session, 150_000, SessionInput::Timeout);
    let timeout = CloseReason::KeepaliveTimeout(Duration::from_secs(30));
    assert_eq!(
        effects.last(),
        Some(&SessionEffect::Close { reason: timeout })
    );
}

#[test]
fn ignored_requests_and_dropped_events_are_counted() {
    let mut session = session();
    handle(&mut session, 0, frame(connect()));
    handle(
        &mut session,
        0,
        frame(Cmd::Flow(CommandFlow {
            consumer_id: Some(1),
            message_permits: Some(1),
        })),
    );
    let event = SessionEvent::CloseConsumer { consumer_id: 5 };
    handle(&mut session, 0, SessionInput::Event(event));
    let counters = session.counters();
    assert_eq!((counters.requests_ignored, counters.events_dropped), (1, 1));
}

/// A wall clock jump must not cause a keepalive timeout.
#[test]
fn keepalive_does_not_look_at_the_wall_clock() {
    const DAY: u64 = 24 * 60 * 60 * 1000;
    let now = |millis, wall_ms| Now {
        wall: WallTime(wall_ms),
        ..Now::at_millis(millis)
    };
    for jumped in [9 * DAY, 11 * DAY] {
        let mut session = session();
        handle(&mut session, 0, frame(connect()));
        let mut effects = Vec::new();
        session.handle(now(1000, jumped), SessionInput::Timeout, &mut effects);
        assert_eq!(effects, []);
        session.handle(now(40_000, 10 * DAY), SessionInput::Timeout, &mut effects);
        let pings = effects.iter().filter(|effect| match effect {
            SessionEffect::SendFrame(frame) => {
                matches!(frame.command.to_base_command().cmd, Some(Cmd::Ping(_)))
            }
            _ => false,
        });
        assert_eq!(pings.count(), 1, "{effects:?}");
    }
}
