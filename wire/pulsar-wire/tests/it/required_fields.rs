//! Removes each required field of each message and checks that the error names it.
//!
//! The messages are built from the original descriptors by reflection, independently of the code
//! under test.

mod reflected;

use bytes::{BufMut, BytesMut};
use hulse_pulsar_wire::Message;
use hulse_pulsar_wire::frame::{FrameError, decode_frame, encode_command, encode_payload_header};
use hulse_pulsar_wire::validate::{InvalidCommand, MissingField};
use prost_reflect::{Cardinality, MessageDescriptor};
use reflected::{
    DEPTH, IncompleteMessage, descriptor, every_command, filled, frame_of, omit_each_required_field,
};

type DecodeAndValidate = fn(&[u8]) -> Result<(), MissingField>;

/// Written by `xtask/codegen`: every message but BaseCommand.
const MESSAGES: &[(&str, DecodeAndValidate)] = include!("../../src/generated/validator_table.rs");

fn assert_names(incomplete: &IncompleteMessage, missing: MissingField) {
    assert_eq!(
        (missing.message, missing.field),
        (&incomplete.message[..], &incomplete.field[..])
    );
}

#[test]
fn message_without_required_field_is_rejected() {
    let mut own_fields = 0;
    for (name, decode_and_validate) in MESSAGES {
        let complete = filled(&descriptor(name), DEPTH);
        assert_eq!(
            decode_and_validate(&complete.encode_to_vec()),
            Ok(()),
            "{name}"
        );
        for incomplete in omit_each_required_field(&complete) {
            let rejected = decode_and_validate(&incomplete.bytes.encode_to_vec());
            assert_names(&incomplete, rejected.expect_err(name));
        }
        own_fields += required_count(&descriptor(name));
    }
    // BaseCommand.type is the one that is checked elsewhere.
    assert_eq!(own_fields + 1, required_in_proto_files());
}

fn required_count(descriptor: &MessageDescriptor) -> usize {
    descriptor
        .fields()
        .filter(|field| field.cardinality() == Cardinality::Required)
        .count()
}

fn required_in_proto_files() -> usize {
    [
        include_str!("../../proto/PulsarApi.proto"),
        include_str!("../../proto/PulsarMarkers.proto"),
    ]
    .iter()
    .flat_map(|file| file.lines())
    .filter(|line| line.trim_start().starts_with("required "))
    .count()
}

#[test]
fn every_command_round_trips() {
    let commands = every_command();
    assert_eq!(commands.len(), 71);
    for (command, payload) in commands {
        let bytes = frame_of(&command, payload);
        let frame = decode_frame(&mut bytes.clone(), u32::MAX).unwrap().unwrap();
        assert_eq!(frame.payload.as_deref().unwrap_or_default(), payload);
        let mut again = BytesMut::new();
        match &frame.payload {
            None => encode_command(&frame.command, &mut again),
            Some(payload) => {
                encode_payload_header(&frame.command, payload.len(), &mut again);
                again.put_slice(payload);
            }
        }
        assert_eq!(again, bytes, "{command:?}");
        assert_eq!(frame.command.encode_to_vec(), command.encode_to_vec());
    }
}

#[test]
fn command_without_required_field_is_rejected() {
    for (command, payload) in every_command() {
        for incomplete in omit_each_required_field(&command) {
            let rejected = decode_frame(&mut frame_of(&incomplete.bytes, payload), u32::MAX);
            match rejected {
                Err(FrameError::Invalid(InvalidCommand::MissingField(missing))) => {
                    assert_names(&incomplete, missing);
                }
                other => panic!(
                    "{} without {}: {other:?}",
                    incomplete.message, incomplete.field
                ),
            }
        }
    }
}
