//! Frames as a broker receives them. SEND and ACK come with every message, so they are decoded without
//! [`BaseCommand`](crate::proto::BaseCommand), which has the size of the largest command.
//!
//! The short decoder here reads only the usual forms of the two. It leaves everything else, and every
//! error, to [`decode_frame`].

use crate::frame::{Frame, FrameError, FrameLayout, decode_frame};
use crate::proto::base_command::{Cmd, Type};
use crate::proto::command_ack::AckType;
use crate::proto::{CommandAck, CommandSend, MessageIdData};
use crate::scan::{delimited_key, take_varint, varint_key};
use bytes::{Buf, Bytes, BytesMut};

/// A valid frame from a client.
#[derive(Clone, Debug, PartialEq)]
pub enum ClientFrame {
    /// SEND, with its entry.
    Send(SendCommand, Bytes),
    /// ACK.
    Ack(CommandAck),
    /// Any other command.
    Other(Box<Cmd>),
}

/// What a broker needs of a [`CommandSend`]. The entry's metadata repeats the rest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SendCommand {
    /// The producer, by its id on the connection.
    pub producer_id: u64,
    /// The sequence id of the (first) message.
    pub sequence_id: u64,
    /// The sequence id of a batch's last message.
    pub highest_sequence_id: Option<u64>,
    /// Low half of the transaction's id.
    pub txnid_least_bits: Option<u64>,
    /// High half of the transaction's id.
    pub txnid_most_bits: Option<u64>,
    /// Whether it says where to store the entry, as the replicator of a shadow topic does.
    pub has_message_id: bool,
}

impl From<&CommandSend> for SendCommand {
    fn from(command: &CommandSend) -> SendCommand {
        SendCommand {
            producer_id: command.producer_id(),
            sequence_id: command.sequence_id(),
            highest_sequence_id: command.highest_sequence_id,
            txnid_least_bits: command.txnid_least_bits,
            txnid_most_bits: command.txnid_most_bits,
            has_message_id: command.message_id.is_some(),
        }
    }
}

impl ClientFrame {
    /// A frame of this command. Only SEND keeps the payload.
    pub fn new(command: Cmd, payload: Option<Bytes>) -> ClientFrame {
        match command {
            Cmd::Send(send) => ClientFrame::Send((&send).into(), payload.unwrap_or_default()),
            Cmd::Ack(ack) => ClientFrame::Ack(ack),
            other => ClientFrame::Other(Box::new(other)),
        }
    }

    /// The type of its command.
    pub fn command_type(&self) -> Type {
        match self {
            ClientFrame::Send(..) => Type::Send,
            ClientFrame::Ack(_) => Type::Ack,
            ClientFrame::Other(command) => command.command_type(),
        }
    }
}

impl From<Frame> for ClientFrame {
    /// # Panics
    /// If the command has no body, which a decoded one always has.
    fn from(frame: Frame) -> ClientFrame {
        match frame.command.cmd {
            Some(command) => ClientFrame::new(command, frame.payload),
            None => panic!("Invariant: a frame's command has a body"),
        }
    }
}

/// Like [`decode_frame`], for a broker.
pub fn decode_client_frame(
    buffer: &mut BytesMut,
    max_frame_size: u32,
) -> Result<Option<ClientFrame>, FrameError> {
    let Some(layout) = FrameLayout::read(buffer, max_frame_size)? else {
        return Ok(None);
    };
    let command = layout.command(buffer);
    if layout.payload_length() > 0
        && let Some(send) = body_of(command, Type::Send).and_then(read_send)
    {
        buffer.advance(layout.payload_start());
        let entry = buffer.split_to(layout.payload_length()).freeze();
        return Ok(Some(ClientFrame::Send(send, entry)));
    }
    if let Some(ack) = body_of(command, Type::Ack).and_then(read_ack) {
        buffer.advance(layout.payload_start() + layout.payload_length());
        return Ok(Some(ClientFrame::Ack(ack)));
    }
    Ok(decode_frame(buffer, max_frame_size)?.map(ClientFrame::from))
}

/// The body of a command that consists of this type and then its body. The number of the body's field is
/// that of the type.
#[inline]
fn body_of(command: &[u8], kind: Type) -> Option<&[u8]> {
    let number = kind as u8;
    let mut rest = command.strip_prefix(&[varint_key(1), number, delimited_key(number)])?;
    let body = take_delimited(&mut rest)?;
    rest.is_empty().then_some(body)
}

fn read_send(mut fields: &[u8]) -> Option<SendCommand> {
    const PRODUCER_ID: u8 = varint_key(1);
    const SEQUENCE_ID: u8 = varint_key(2);
    const NUM_MESSAGES: u8 = varint_key(3);
    const TXNID_LEAST_BITS: u8 = varint_key(4);
    const TXNID_MOST_BITS: u8 = varint_key(5);
    const HIGHEST_SEQUENCE_ID: u8 = varint_key(6);
    const IS_CHUNK: u8 = varint_key(7);
    const MARKER: u8 = varint_key(8);

    let mut send = SendCommand::default();
    let (mut producer_id, mut sequence_id) = (None, None);
    while let Some(&key) = fields.split_off_first() {
        let value = take_varint(&mut fields).ok()?;
        match key {
            PRODUCER_ID => producer_id = Some(value),
            SEQUENCE_ID => sequence_id = Some(value),
            TXNID_LEAST_BITS => send.txnid_least_bits = Some(value),
            TXNID_MOST_BITS => send.txnid_most_bits = Some(value),
            HIGHEST_SEQUENCE_ID => send.highest_sequence_id = Some(value),
            NUM_MESSAGES | IS_CHUNK | MARKER => {}
            _ => return None,
        }
    }
    send.producer_id = producer_id?;
    send.sequence_id = sequence_id?;
    Some(send)
}

fn read_ack(mut fields: &[u8]) -> Option<CommandAck> {
    const CONSUMER_ID: u8 = varint_key(1);
    const ACK_TYPE: u8 = varint_key(2);
    const MESSAGE_ID: u8 = delimited_key(3);
    const REQUEST_ID: u8 = varint_key(8);

    let mut ack = CommandAck::default();
    while let Some(&key) = fields.split_off_first() {
        if key == MESSAGE_ID {
            let id = read_message_id(take_delimited(&mut fields)?)?;
            ack.message_id.push(id);
            continue;
        }
        let value = take_varint(&mut fields).ok()?;
        match key {
            CONSUMER_ID => ack.consumer_id = Some(value),
            ACK_TYPE => ack.ack_type = Some(AckType::try_from(value as i32).ok()? as i32),
            REQUEST_ID => ack.request_id = Some(value),
            _ => return None,
        }
    }
    (ack.consumer_id.is_some() && ack.ack_type.is_some()).then_some(ack)
}

#[inline]
fn read_message_id(mut fields: &[u8]) -> Option<MessageIdData> {
    const LEDGER_ID: u8 = varint_key(1);
    const ENTRY_ID: u8 = varint_key(2);
    const PARTITION: u8 = varint_key(3);
    const BATCH_INDEX: u8 = varint_key(4);
    const ACK_SET: u8 = varint_key(5);
    const BATCH_SIZE: u8 = varint_key(6);

    let mut id = MessageIdData::default();
    while let Some(&key) = fields.split_off_first() {
        let value = take_varint(&mut fields).ok()?;
        match key {
            LEDGER_ID => id.ledger_id = Some(value),
            ENTRY_ID => id.entry_id = Some(value),
            PARTITION => id.partition = Some(value as i32),
            BATCH_INDEX => id.batch_index = Some(value as i32),
            ACK_SET => id.ack_set.push(value.cast_signed()),
            BATCH_SIZE => id.batch_size = Some(value as i32),
            _ => return None,
        }
    }
    (id.ledger_id.is_some() && id.entry_id.is_some()).then_some(id)
}

#[inline]
fn take_delimited<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(take_varint(bytes).ok()?).ok()?;
    bytes.split_off(..length)
}

#[cfg(test)]
mod tests;
