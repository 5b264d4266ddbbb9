//! Encodes the broker's frames and keeps the transcript.

use crate::failure::{Failure, FailureKind};
use bytes::{BufMut, Bytes, BytesMut};
use hulse_pulsar_wire::Message;
use hulse_pulsar_wire::frame::Frame;
use hulse_pulsar_wire::proto::BaseCommand;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_transcript::{Endpoint, Line, LineEvent};
use prost::encoding::{self, WireType};

/// Limits of one transcript. Only a client in a loop reaches them.
const LINES_MAX: usize = 20_000;
const RECEIVED_BYTES_MAX: usize = 64 * 1024 * 1024;

/// What to do with a connection.
pub enum Output {
    Write(Bytes),
    /// Gives the client a moment to read, so that the next write arrives separately.
    Pause,
    Close,
}

#[derive(Default)]
pub struct Wire {
    splits_frames: bool,
    adds_unknown_fields: bool,
    millis: u64,
    received_bytes: usize,
    outputs: Vec<(u32, Output)>,
    transcript: Vec<Line>,
}

impl Wire {
    pub fn split_frames(&mut self) {
        self.splits_frames = true;
    }

    pub fn add_unknown_fields(&mut self) {
        self.adds_unknown_fields = true;
    }

    pub fn set_time(&mut self, millis: u64) {
        self.millis = millis;
    }

    fn record(&mut self, connection: u32, event: LineEvent) {
        self.transcript.push(Line {
            at_millis: self.millis,
            connection,
            event,
        });
    }

    /// Records what the client did.
    pub fn receive(&mut self, connection: u32, event: LineEvent) -> Result<(), Failure> {
        if let LineEvent::Frame(_, frame) = &event {
            let entry = frame.payload.as_ref().map_or(0, Bytes::len);
            self.received_bytes += frame.command.encoded_len() + entry;
        }
        self.record(connection, event);
        match self.transcript.len() < LINES_MAX && self.received_bytes < RECEIVED_BYTES_MAX {
            true => Ok(()),
            false => {
                Err(FailureKind::Stalled.because("the client repeats requests without progress"))
            }
        }
    }

    pub fn send(&mut self, connection: u32, command: Cmd) {
        self.send_with(connection, command, None);
    }

    pub fn send_with(&mut self, connection: u32, command: Cmd, payload: Option<Bytes>) {
        let frame = Frame {
            command: BaseCommand::new(command),
            payload,
        };
        let mut bytes = self.encode(&frame);
        if self.splits_frames {
            // The first part ends within one of the two length fields.
            let first = bytes.split_to(1 + self.transcript.len() % 7);
            let second = bytes.split_to(bytes.len() / 2);
            for part in [first, second] {
                self.outputs.push((connection, Output::Write(part)));
                self.outputs.push((connection, Output::Pause));
            }
        }
        self.outputs.push((connection, Output::Write(bytes)));
        self.record(
            connection,
            LineEvent::Frame(Endpoint::Broker, Box::new(frame)),
        );
    }

    /// Sends a frame without its last bytes.
    pub fn send_truncated(&mut self, connection: u32, command: Cmd, entry: Bytes) {
        let missing = entry.len() / 2;
        let mut bytes = self.encode(&Frame {
            command: BaseCommand::new(command),
            payload: Some(entry),
        });
        bytes.truncate(bytes.len() - missing);
        self.outputs
            .push((connection, Output::Write(bytes.clone())));
        self.record(connection, LineEvent::Bytes(Endpoint::Broker, bytes));
    }

    pub fn close(&mut self, connection: u32, by: Endpoint) {
        self.outputs.push((connection, Output::Close));
        self.record(connection, LineEvent::Closed(by));
    }

    fn encode(&self, frame: &Frame) -> Bytes {
        let extended = self
            .adds_unknown_fields
            .then(|| with_unknown_fields(&frame.command));
        let command = extended
            .flatten()
            .unwrap_or_else(|| frame.command.encode_to_vec());
        let entry = frame.payload.as_deref().unwrap_or_default();
        let mut bytes = BytesMut::new();
        bytes.put_u32((4 + command.len() + entry.len()) as u32);
        bytes.put_u32(command.len() as u32);
        bytes.put_slice(&command);
        bytes.put_slice(entry);
        bytes.freeze()
    }

    pub fn take_outputs(&mut self) -> Vec<(u32, Output)> {
        std::mem::take(&mut self.outputs)
    }

    pub fn transcript(&self) -> &[Line] {
        &self.transcript
    }
}

/// Encodes a command with a number and a string added to its body.
fn with_unknown_fields(command: &BaseCommand) -> Option<Vec<u8>> {
    let mut field = Vec::new();
    command.cmd.as_ref()?.encode(&mut field);
    let mut body = field.as_slice();
    let (number, _) = encoding::decode_key(&mut body).ok()?;
    encoding::decode_varint(&mut body).ok()?;
    let mut body = body.to_vec();
    encoding::uint64::encode(1000, &u64::from(u32::MAX), &mut body);
    encoding::string::encode(1001, &"future".to_owned(), &mut body);
    let mut encoded = Vec::new();
    // A body's field number equals its command type.
    encoding::uint32::encode(1, &number, &mut encoded);
    encoding::encode_key(number, WireType::LengthDelimited, &mut encoded);
    encoding::encode_varint(body.len() as u64, &mut encoded);
    encoded.extend(body);
    Some(encoded)
}
