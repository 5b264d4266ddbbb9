//! Decodes a MESSAGE command into messages and their permits.
//!
//! Permits (PIP-491): the client returns exactly what the broker debited for the entry, per message
//! or all at once, even if the entry cannot be delivered.

use crate::batch::BatchIter;
use crate::client::interface::MessageId;
use crate::entry::EntryHeaders;
use crate::lenient;
use crate::proto::command_ack::ValidationError;
use crate::proto::{
    CommandMessage, CompressionType, KeyValue, MessageMetadata, SingleMessageMetadata,
};
use bytes::Bytes;
use hulse_model::{AckSet, ConsumerId, Position};
use std::sync::Arc;

/// Limit on an entry's declared batch size, far above what fits in the largest frame.
const MESSAGES_MAX: u32 = 16 * 1024 * 1024;

/// Limit on the number of messages preallocated for a batch.
const INITIAL_CAPACITY_MAX: u32 = 128;

/// A message, or a whole entry that only the application can read (compressed or encrypted).
#[derive(Clone, Debug, PartialEq)]
pub struct Received {
    /// The receiving consumer.
    pub consumer_id: ConsumerId,
    /// The consumer's incarnation; the permits are valid only for that one.
    pub incarnation: u64,
    /// The message id, or the entry's id if it was not unpacked.
    pub id: MessageId,
    /// Number of redeliveries.
    pub redelivery_count: u32,
    /// Permits that this message uses until they are released.
    pub permits: u32,
    /// The entry's metadata, shared by the messages of a batch.
    pub metadata: Arc<MessageMetadata>,
    /// Per-message metadata, if the message was batched.
    pub single: Option<SingleMessageMetadata>,
    /// The batch indexes still to deliver, if the entry was not unpacked; `None` means all.
    pub ack_set: Option<AckSet>,
    /// The payload, not decompressed or decrypted.
    pub payload: Bytes,
}

impl Received {
    /// The message properties.
    pub fn properties(&self) -> &[KeyValue] {
        match &self.single {
            Some(single) => &single.properties,
            None => &self.metadata.properties,
        }
    }

    /// The partition key, if it has one.
    pub fn key(&self) -> Option<&str> {
        match &self.single {
            Some(single) => single.partition_key.as_deref(),
            None => self.metadata.partition_key.as_deref(),
        }
    }

    /// The sequence id assigned by the producer.
    pub fn sequence_id(&self) -> u64 {
        match &self.single {
            Some(SingleMessageMetadata {
                sequence_id: Some(sequence_id),
                ..
            }) => *sequence_id,
            _ => {
                let index = self.id.batch.map_or(0, |(index, _)| u64::from(index));
                self.metadata.sequence_id().saturating_add(index)
            }
        }
    }
}

/// A decoded MESSAGE command.
#[derive(Debug)]
pub(crate) struct DecodedEntry {
    /// Permits debited by the broker.
    pub permits: u32,
    /// Whether `permits` is only a guess.
    pub is_debit_unknown: bool,
    /// The deliverable messages; their permits sum to at most `permits`.
    pub messages: Vec<Received>,
    /// Set if the entry or the remainder of its batch could not be decoded.
    pub problem: Option<DecodeFailure>,
}

#[derive(Debug)]
pub(crate) struct DecodeFailure {
    pub text: String,
    /// If set, the entry is acked with this error so that it is not redelivered.
    pub validation_error: Option<ValidationError>,
}

/// A protocol violation by the broker, which closes the connection.
#[derive(Debug)]
pub(crate) struct InvalidPermits(pub u32);

/// Decodes an entry, and splits it if it is a batch that is neither compressed nor encrypted.
pub(crate) fn decode_entry(
    command: &CommandMessage,
    entry: &Bytes,
    incarnation: u64,
) -> Result<DecodedEntry, InvalidPermits> {
    let whole = match decode_whole(command, entry, incarnation)? {
        Ok(whole) => whole,
        Err(unreadable) => return Ok(unreadable),
    };
    let size = whole.metadata.num_messages_in_batch.map(i32::unsigned_abs);
    let (permits, expected) = (whole.permits, message_count(whole.ack_set.as_ref(), size));
    if permits != expected {
        let text =
            format!("the broker debited {permits} permits for an entry with {expected} messages");
        let problem = Some(DecodeFailure {
            text,
            validation_error: None,
        });
        return Ok(DecodedEntry {
            permits,
            is_debit_unknown: false,
            messages: Vec::new(),
            problem,
        });
    }
    Ok(match size {
        Some(size) if is_plain(&whole.metadata) => unbatch(whole, size),
        _ => DecodedEntry {
            permits,
            is_debit_unknown: false,
            messages: vec![whole],
            problem: None,
        },
    })
}

/// Checks an entry and reads its metadata. The inner error is an entry without messages.
pub(crate) fn decode_whole(
    command: &CommandMessage,
    entry: &Bytes,
    incarnation: u64,
) -> Result<Result<Received, DecodedEntry>, InvalidPermits> {
    let explicit = command.message_permits;
    if let Some(permits) = explicit
        && (permits == 0 || i32::try_from(permits).is_err())
    {
        return Err(InvalidPermits(permits));
    }
    let ack_set = (!command.ack_set.is_empty()).then(|| AckSet::from_wire(&command.ack_set));
    let corrupt = |text: String, error| {
        // Without `message_permits` or readable metadata the cost is unknown. Assume 1, as other
        // clients do.
        let problem = DecodeFailure {
            text,
            validation_error: Some(error),
        };
        Ok(Err(DecodedEntry {
            permits: explicit.unwrap_or(1),
            is_debit_unknown: explicit.is_none(),
            messages: Vec::new(),
            problem: Some(problem),
        }))
    };
    let headers = match EntryHeaders::parse(entry) {
        Ok(headers) => headers,
        Err(error) => return corrupt(error.to_string(), ValidationError::ChecksumMismatch),
    };
    if let Err(error) = headers.verify_checksum() {
        return corrupt(error.to_string(), ValidationError::ChecksumMismatch);
    }
    let metadata = match lenient::message_metadata(headers.metadata) {
        Ok(metadata) => metadata,
        Err(error) => return corrupt(error.to_string(), ValidationError::BatchDeSerializeError),
    };
    let size = match metadata.num_messages_in_batch.map(u32::try_from) {
        None => None,
        Some(Ok(size @ 1..=MESSAGES_MAX)) => Some(size),
        Some(_) => {
            let text = format!("invalid batch size {}", metadata.num_messages_in_batch());
            return corrupt(text, ValidationError::BatchDeSerializeError);
        }
    };
    let permits = explicit.unwrap_or_else(|| message_count(ack_set.as_ref(), size));
    let id = command.message_id.as_ref();
    Ok(Ok(Received {
        consumer_id: command.consumer_id(),
        incarnation,
        id: MessageId {
            position: id.map_or(Position::EARLIEST, |id| {
                Position::from_wire(id.ledger_id(), id.entry_id())
            }),
            batch: None,
        },
        redelivery_count: command.redelivery_count(),
        permits,
        ack_set,
        single: None,
        payload: entry.slice_ref(headers.payload),
        metadata: Arc::new(metadata),
    }))
}

/// The messages that a delivery contains, which is what the broker debits.
fn message_count(ack_set: Option<&AckSet>, batch_size: Option<u32>) -> u32 {
    let size = batch_size.unwrap_or(1);
    ack_set.map_or(size, |set| set.count_within(size))
}

fn is_plain(metadata: &MessageMetadata) -> bool {
    metadata.compression.unwrap_or_default() == CompressionType::None as i32
        && metadata.encryption_keys.is_empty()
}

fn unbatch(whole: Received, size: u32) -> DecodedEntry {
    let permits = whole.permits;
    // The declared batch size is untrusted and may be in the millions.
    let mut messages = Vec::with_capacity(size.min(INITIAL_CAPACITY_MAX) as usize);
    for (index, message) in (0..).zip(BatchIter::new(whole.payload.clone(), size)) {
        let message = match message {
            Ok(message) => message,
            Err(error) => {
                let validation_error = Some(ValidationError::BatchDeSerializeError);
                let problem = Some(DecodeFailure {
                    text: error.to_string(),
                    validation_error,
                });
                return DecodedEntry {
                    permits,
                    is_debit_unknown: false,
                    messages,
                    problem,
                };
            }
        };
        let wanted = whole.ack_set.as_ref().is_none_or(|set| set.contains(index));
        if wanted && !message.metadata.compacted_out() {
            messages.push(Received {
                id: MessageId {
                    batch: Some((index, size)),
                    ..whole.id
                },
                permits: 1,
                ack_set: None,
                single: Some(message.metadata),
                payload: message.payload,
                metadata: whole.metadata.clone(),
                ..whole
            });
        }
    }
    DecodedEntry {
        permits,
        is_debit_unknown: false,
        messages,
        problem: None,
    }
}

#[cfg(test)]
mod tests;
