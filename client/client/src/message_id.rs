//! Message ids, and positions to read from.

use crate::{Error, Result};
use hulse_model::Position as EntryPosition;
use hulse_pulsar_wire::Message as _;
use hulse_pulsar_wire::client::ClusterId;
use hulse_pulsar_wire::proto::MessageIdData;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::time::SystemTime;

/// Identifies a message within a topic. The ids of one partition are ordered as its messages are.
///
/// It is displayed as the Java client prints it: `ledger:entry:partition`, followed by
/// `:batch_index` for a message in a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MessageId {
    pub(crate) position: EntryPosition,
    pub(crate) batch_index: Option<u32>,
    pub(crate) partition: Option<u32>,
    /// Set for a chunked message, whose `position` is that of its last chunk.
    pub(crate) first_chunk: Option<EntryPosition>,
    pub(crate) context: Context,
}

/// What a consumer knows beyond a message's place. It takes no part in comparisons, because a
/// producer's id lacks it and must equal the consumer's.
#[derive(Clone, Copy, Debug, Default, Eq)]
pub(crate) struct Context {
    /// 0 if it is unknown.
    pub batch_size: u32,
    /// The first chunk of the messages that began before this one and end after it.
    pub resume_at: Option<EntryPosition>,
    /// It is not serialized.
    pub origin: Option<Origin>,
}

/// Where an id comes from. Each client numbers the clusters for itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Origin {
    pub client: u32,
    pub cluster: ClusterId,
}

/// Follows the fields of `MessageIdData`. Other clients skip it.
#[derive(prost::Message)]
struct Extension {
    #[prost(message, optional, tag = "1000")]
    resume_at: Option<MessageIdData>,
}

impl PartialEq for Context {
    fn eq(&self, _: &Context) -> bool {
        true
    }
}

impl Ord for Context {
    fn cmp(&self, _: &Context) -> Ordering {
        Ordering::Equal
    }
}

impl PartialOrd for Context {
    fn partial_cmp(&self, other: &Context) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Hash for Context {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl MessageId {
    /// The id of a whole entry, of a topic without partitions or of one partition.
    pub fn of_entry(ledger: i64, entry: i64) -> MessageId {
        MessageId {
            position: EntryPosition::new(ledger, entry),
            batch_index: None,
            partition: None,
            first_chunk: None,
            context: Context::default(),
        }
    }

    /// The ledger that stores the message; -1 if the broker dropped it as a duplicate.
    pub fn ledger(&self) -> i64 {
        self.position.ledger
    }

    /// The entry within the ledger. The messages of a batch share it.
    pub fn entry(&self) -> i64 {
        self.position.entry
    }

    /// The partition, if the topic has partitions.
    pub fn partition(&self) -> Option<u32> {
        self.partition
    }

    /// The index within the batch, if the message was batched.
    pub fn batch_index(&self) -> Option<u32> {
        self.batch_index
    }

    /// Whether it is known to be from another cluster than this one.
    pub(crate) fn is_foreign(&self, here: Origin) -> bool {
        (self.context.origin)
            .is_some_and(|it| it.client == here.client && it.cluster != here.cluster)
    }

    /// Serializes the id in the format of the Java client's `MessageId.toByteArray`.
    pub fn to_bytes(&self) -> Vec<u8> {
        let partition = self.partition.map(u32::cast_signed);
        let first_chunk = self.first_chunk.map(|position| MessageIdData {
            partition,
            ..to_wire(position)
        });
        let data = MessageIdData {
            partition,
            batch_index: self.batch_index.map(u32::cast_signed),
            batch_size: Some(self.context.batch_size.cast_signed()).filter(|size| *size > 0),
            first_chunk_message_id: first_chunk.map(Box::new),
            ..to_wire(self.position)
        };
        let resume_at = self.context.resume_at.map(to_wire);
        [
            data.encode_to_vec(),
            Extension { resume_at }.encode_to_vec(),
        ]
        .concat()
    }

    /// Reads what [`MessageId::to_bytes`] or the Java client wrote.
    pub fn from_bytes(bytes: &[u8]) -> Result<MessageId> {
        let data = MessageIdData::decode(bytes)
            .ok()
            .filter(|data| data.ledger_id.is_some() && data.entry_id.is_some())
            .ok_or_else(|| Error::invalid("the bytes are not a serialized message id"))?;
        let extension = Extension::decode(bytes).unwrap_or_default();
        Ok(MessageId {
            position: from_wire(&data),
            batch_index: data.batch_index().try_into().ok(),
            partition: data.partition().try_into().ok(),
            first_chunk: data.first_chunk_message_id.as_deref().map(from_wire),
            context: Context {
                batch_size: data.batch_size().try_into().unwrap_or(0),
                resume_at: extension.resume_at.as_ref().map(from_wire),
                origin: None,
            },
        })
    }
}

impl fmt::Display for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let partition = self.partition.map_or(-1, i64::from);
        write!(f, "{}:{partition}", self.position)?;
        self.batch_index.map_or(Ok(()), |at| write!(f, ":{at}"))
    }
}

/// Where a reader starts, or where a seek goes.
///
/// Several producers can interleave their chunks. The id of a received message knows where the
/// messages began that end after it. Any other position skips those with a warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Position {
    /// The oldest message that is still stored.
    Earliest,
    /// The next message to be published.
    Latest,
    /// This message.
    At(MessageId),
    /// The message that follows this one.
    After(MessageId),
    /// The first message published at or after this time.
    Time(SystemTime),
}

pub(crate) fn to_wire(position: EntryPosition) -> MessageIdData {
    let (ledger, entry) = position.to_wire();
    MessageIdData {
        ledger_id: Some(ledger),
        entry_id: Some(entry),
        ..MessageIdData::default()
    }
}

pub(crate) fn from_wire(id: &MessageIdData) -> EntryPosition {
    EntryPosition::from_wire(id.ledger_id(), id.entry_id())
}

#[cfg(test)]
mod tests;
