//! Batch payloads: `length:u32 | SingleMessageMetadata | payload`, repeated `num_messages_in_batch`
//! times. The batch must already be decrypted and decompressed.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::Message;
use thiserror::Error;

use crate::lenient;
use crate::proto::SingleMessageMetadata;
use crate::validate::MissingField;

/// One message of a batch.
#[derive(Debug, Clone, PartialEq)]
pub struct SingleMessage {
    /// The message's validated metadata.
    pub metadata: SingleMessageMetadata,
    /// The payload, sharing the batch's buffer. Empty for tombstones and empty messages.
    pub payload: Bytes,
}

/// An error decoding a batch.
#[derive(Debug, Clone, PartialEq, Error)]
#[error("message {index} of a batch of {count}: {problem}")]
pub struct BatchError {
    /// The index of the invalid message.
    pub index: u32,
    /// The declared number of messages.
    pub count: u32,
    /// The kind of error.
    pub problem: BatchErrorKind,
}

/// The reason a message in a batch is invalid.
#[derive(Debug, Clone, PartialEq, Error)]
pub enum BatchErrorKind {
    /// The batch ends within or before the message.
    #[error("the batch ends within its {part}")]
    Truncated {
        /// The truncated part.
        part: &'static str,
    },
    /// The metadata is not a valid SingleMessageMetadata.
    #[error("its metadata cannot be decoded: {0}")]
    Undecodable(#[from] prost::DecodeError),
    /// A required metadata field is missing.
    #[error(transparent)]
    MissingField(#[from] MissingField),
    /// The metadata states a negative payload size.
    #[error("its payload size is {0}")]
    NegativeSize(i32),
}

/// Iterates over the messages of a batch. Stops after an error, because the next message's offset
/// is unknown.
///
/// Trailing bytes are ignored, as in Pulsar's clients; `rest` returns them.
#[derive(Debug, Clone)]
pub struct BatchIter {
    rest: Bytes,
    count: u32,
    next_index: u32,
    failed: bool,
}

impl BatchIter {
    /// Creates an iterator over `count` messages without reading or allocating.
    pub fn new(batch: Bytes, count: u32) -> BatchIter {
        BatchIter {
            rest: batch,
            count,
            next_index: 0,
            failed: false,
        }
    }

    /// The bytes not yet consumed.
    pub fn rest(&self) -> &Bytes {
        &self.rest
    }

    fn read_message(&mut self) -> Result<SingleMessage, BatchErrorKind> {
        let truncated = |part| BatchErrorKind::Truncated { part };
        let length = self.rest.try_get_u32().map_err(|_| truncated("length"))?;
        let metadata = take_bytes(&mut self.rest, length).ok_or(truncated("metadata"))?;
        let metadata = lenient::single_message_metadata(&metadata)?;
        metadata.validate()?;
        let size = metadata.payload_size();
        let size = u32::try_from(size).map_err(|_| BatchErrorKind::NegativeSize(size))?;
        let payload = take_bytes(&mut self.rest, size).ok_or(truncated("payload"))?;
        Ok(SingleMessage { metadata, payload })
    }
}

impl Iterator for BatchIter {
    type Item = Result<SingleMessage, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed || self.next_index == self.count {
            return None;
        }
        let index = self.next_index;
        self.next_index += 1;
        let message = self.read_message();
        self.failed = message.is_err();
        Some(message.map_err(|problem| BatchError {
            index,
            count: self.count,
            problem,
        }))
    }
}

fn take_bytes(from: &mut Bytes, length: u32) -> Option<Bytes> {
    let length = usize::try_from(length)
        .ok()
        .filter(|length| *length <= from.len())?;
    Some(from.split_to(length))
}

/// Collects single messages into the payload of a batch entry.
#[derive(Debug, Default)]
pub struct BatchBuilder {
    bytes: BytesMut,
    count: u32,
}

impl BatchBuilder {
    /// An empty batch.
    pub fn new() -> BatchBuilder {
        BatchBuilder::default()
    }

    /// Appends a message; its metadata's payload size is set here.
    pub fn push(&mut self, mut metadata: SingleMessageMetadata, payload: &[u8]) {
        // Invariant: callers keep batches within the negotiated message size, far below 2 GiB.
        assert!(
            i32::try_from(payload.len()).is_ok(),
            "a message of {} bytes",
            payload.len()
        );
        metadata.payload_size = Some(payload.len() as i32);
        self.bytes.put_u32(metadata.encoded_len() as u32);
        metadata.encode_raw(&mut self.bytes);
        self.bytes.put_slice(payload);
        self.count += 1;
    }

    /// The number of messages, for the entry's `num_messages_in_batch`.
    pub fn count(&self) -> u32 {
        self.count
    }

    /// The current size in bytes, for the entry's `uncompressed_size`.
    pub fn size_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The finished payload.
    pub fn finish(self) -> Bytes {
        self.bytes.freeze()
    }
}

#[cfg(test)]
mod tests;
