use super::*;
use crate::proto;
use crate::validate::MissingField;

const LIMIT: u32 = 1000;

fn decode_error(bytes: &[u8]) -> FrameError {
    decode_frame(&mut BytesMut::from(bytes), LIMIT).unwrap_err()
}

/// Builds a frame from raw command bytes and a payload.
fn framed(command: &[u8], payload: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    out.put_u32((4 + command.len() + payload.len()) as u32);
    out.put_u32(command.len() as u32);
    out.put_slice(command);
    out.put_slice(payload);
    out
}

fn encoded(command: BaseCommand) -> Vec<u8> {
    command.encode_to_vec()
}

fn ping() -> BaseCommand {
    BaseCommand::new(Cmd::Ping(proto::CommandPing {}))
}

fn send() -> BaseCommand {
    BaseCommand::new(Cmd::Send(proto::CommandSend {
        producer_id: Some(1),
        sequence_id: Some(2),
        ..Default::default()
    }))
}

#[test]
fn frame_size_limit_is_checked_after_four_bytes() {
    let mut at_limit = framed(&encoded(send()), &[]);
    let payload = LIMIT as usize - (at_limit.len() - 4);
    at_limit = framed(&encoded(send()), &vec![1; payload]);
    assert_eq!(at_limit[..4], LIMIT.to_be_bytes());
    let mut buffer = BytesMut::from(&at_limit[..]);
    assert!(decode_frame(&mut buffer, LIMIT).unwrap().is_some());
    let beyond = (LIMIT + 1).to_be_bytes();
    assert_eq!(
        decode_error(&beyond),
        FrameError::TooLarge {
            total: LIMIT + 1,
            limit: LIMIT
        }
    );
}

#[test]
fn incomplete_large_frame_does_not_allocate() {
    let mut buffer = BytesMut::from(&LIMIT.to_be_bytes()[..]);
    assert_eq!(decode_frame(&mut buffer, LIMIT), Ok(None));
    assert!(buffer.capacity() < LIMIT as usize);
    assert_eq!(missing_bytes(&buffer, LIMIT), Some(LIMIT as usize));
    assert_eq!(missing_bytes(&buffer, LIMIT - 1), None);
    assert_eq!(missing_bytes(&buffer[..3], LIMIT), None);
}

#[test]
fn inconsistent_lengths_are_rejected_early() {
    assert_eq!(
        decode_error(&[0, 0, 0, 3]),
        FrameError::TooShort { total: 3 }
    );
    let beyond = FrameError::CommandBeyondFrame {
        command_length: 7,
        total: 10,
    };
    assert_eq!(decode_error(&[0, 0, 0, 10, 0, 0, 0, 7]), beyond);
    let most = FrameError::CommandBeyondFrame {
        command_length: u32::MAX,
        total: 10,
    };
    assert_eq!(decode_error(&[0, 0, 0, 10, 255, 255, 255, 255]), most);
}

#[test]
fn undecodable_commands_are_rejected() {
    let error = decode_error(&framed(&[0xff, 0xff], &[]));
    assert!(
        matches!(
            error,
            FrameError::Undecodable {
                command_length: 2,
                ..
            }
        ),
        "{error}"
    );
}

#[test]
fn an_absent_type_is_a_missing_field() {
    let missing = InvalidCommand::from(MissingField {
        message: "BaseCommand",
        field: "type",
    });
    assert_eq!(
        decode_error(&framed(&[], &[])),
        FrameError::Invalid(missing)
    );
    let body_only = &encoded(ping())[2..];
    assert_eq!(
        decode_error(&framed(body_only, &[])),
        FrameError::Invalid(missing)
    );
}

#[test]
fn unknown_types_are_rejected() {
    for number in [1, 41, 69, 83, -1] {
        let command = BaseCommand {
            r#type: number,
            ..ping()
        };
        let expected = FrameError::Invalid(InvalidCommand::UnknownType(number));
        assert_eq!(decode_error(&framed(&encoded(command), &[])), expected);
    }
}

#[test]
fn body_must_be_present_and_match_type() {
    let bare = BaseCommand {
        cmd: None,
        ..ping()
    };
    let expected = InvalidCommand::MissingBody(Type::Ping);
    assert_eq!(
        decode_error(&framed(&encoded(bare), &[])),
        FrameError::Invalid(expected)
    );
    let swapped = BaseCommand {
        r#type: Type::Pong as i32,
        ..ping()
    };
    let expected = InvalidCommand::MismatchedBody {
        announced: Type::Pong,
        carried: Type::Ping,
    };
    assert_eq!(
        decode_error(&framed(&encoded(swapped), &[])),
        FrameError::Invalid(expected)
    );
}

#[test]
fn last_of_several_bodies_wins() {
    let mut two = encoded(ping());
    two.extend_from_slice(&encoded(BaseCommand::new(Cmd::Pong(proto::CommandPong {})))[2..]);
    let expected = InvalidCommand::MismatchedBody {
        announced: Type::Ping,
        carried: Type::Pong,
    };
    assert_eq!(
        decode_error(&framed(&two, &[])),
        FrameError::Invalid(expected)
    );
}

#[test]
fn unknown_required_enum_value_is_missing_except_for_error_codes() {
    let ack = |ack_type| {
        BaseCommand::new(Cmd::Ack(proto::CommandAck {
            consumer_id: Some(1),
            ack_type: Some(ack_type),
            ..Default::default()
        }))
    };
    assert!(ack(1).validate().is_ok());
    let missing = MissingField {
        message: "CommandAck",
        field: "ack_type",
    };
    assert_eq!(ack(2).validate(), Err(missing.into()));
    let error = BaseCommand::new(Cmd::Error(proto::CommandError {
        request_id: Some(1),
        error: Some(9999),
        message: Some("of a later version".into()),
    }));
    assert!(error.validate().is_ok());
}

#[test]
fn payload_is_required_for_send_and_ignored_for_ping() {
    let mut buffer = BytesMut::from(&framed(&encoded(ping()), b"abc")[..]);
    let frame = decode_frame(&mut buffer, LIMIT).unwrap().unwrap();
    assert_eq!((frame.command, frame.payload), (ping(), None));
    assert!(buffer.is_empty());
    let expected = FrameError::MissingPayload {
        command: Type::Send,
    };
    assert_eq!(decode_error(&framed(&encoded(send()), b"")), expected);
}

#[test]
fn the_payload_shares_the_read_buffer() {
    let bytes = framed(&encoded(send()), b"payload");
    let mut buffer = BytesMut::from(&bytes[..]);
    let start = buffer.as_ptr();
    let frame = decode_frame(&mut buffer, LIMIT).unwrap().unwrap();
    let payload = frame.payload.unwrap();
    assert_eq!(payload, "payload");
    assert_eq!(payload.as_ptr() as usize - start as usize, bytes.len() - 7);
}

#[test]
fn error_message_names_missing_field() {
    assert_eq!(
        decode_error(&framed(
            &encoded(BaseCommand::new(Cmd::Flow(proto::CommandFlow::default()))),
            &[]
        ))
        .to_string(),
        "invalid command: required field `consumer_id` of CommandFlow is missing"
    );
}

#[test]
#[should_panic = "required field `producer_id` of CommandSend is missing"]
fn encoding_invalid_command_panics() {
    let command = BaseCommand::new(Cmd::Send(proto::CommandSend::default()));
    encode_payload_header(&command, 10, &mut BytesMut::new());
}

#[test]
#[should_panic = "payload and Send do not fit"]
fn encoding_send_without_payload_panics() {
    encode_command(&send(), &mut BytesMut::new());
}

#[test]
fn max_frame_size_adds_padding_without_overflow() {
    assert_eq!(max_frame_size(DEFAULT_MAX_MESSAGE_SIZE), 5_253_120);
    assert_eq!(max_frame_size(u32::MAX), u32::MAX);
}
