//! Received messages.

use crate::consumer::Envelope;
use crate::schema::{Parts, Raw, Schema, SchemaError, SchemaInfo};
use crate::{Error, ErrorKind, MessageId, Result};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tracing::Span;

/// A received message. Its payload shares the memory of its batch.
///
/// A consumer that sheds a partition waits for its messages to be dropped, so drop a message once
/// it is acknowledged.
pub struct Message<S = Raw> {
    pub(crate) envelope: Envelope,
    pub(crate) schema: Arc<S>,
    pub(crate) span: Option<Box<Span>>,
}

impl<S: Schema> Message<S> {
    /// Decodes the payload. A message that does not decode can still be acknowledged.
    pub fn value(&self) -> Result<S::Value> {
        self.decode(self.payload())
    }

    pub(crate) fn decode(&self, payload: &Bytes) -> Result<S::Value> {
        let writer = self.envelope.delivery.writer_schema.as_ref();
        let writer = writer.map(Result::as_deref).transpose();
        let value = writer.map_err(Error::clone).and_then(|writer| {
            let value = match self.schema.uses_key() {
                true => (self.parts(payload)).and_then(|it| self.schema.decode_parts(&it, writer)),
                false => self.schema.decode(payload, writer),
            };
            value.map_err(|error| Error::new(ErrorKind::Schema, error))
        });
        value.map_err(|error| error.for_message(self.id()))
    }

    fn parts(&self, payload: &Bytes) -> Result<Parts, SchemaError> {
        let metadata = self.envelope.metadata();
        let key = self.key_bytes();
        if key.is_none() && self.key().is_some() && !metadata.null_partition_key() {
            return Err(SchemaError::new("the message's key is not valid base64"));
        }
        Ok(Parts {
            key,
            payload: (!metadata.null_value()).then(|| payload.clone()),
        })
    }
}

impl<S> Message<S> {
    #[inline]
    pub(crate) fn new(envelope: Envelope, schema: Arc<S>) -> Message<S> {
        Message {
            envelope,
            schema,
            span: None,
        }
    }

    #[inline]
    pub(crate) fn record_answer(&self, kind: &str) {
        if let Some(span) = &self.span {
            span.record("messaging.pulsar.acknowledgment.type", kind);
        }
    }

    /// The payload, decrypted and decompressed.
    pub fn payload(&self) -> &Bytes {
        &self.envelope.payload
    }

    /// The message's id.
    pub fn id(&self) -> MessageId {
        self.envelope.id()
    }

    /// The full name of the topic or partition that it came from.
    pub fn topic(&self) -> &str {
        self.envelope.delivery.partition.name.as_str()
    }

    /// The partition key. A binary one is in base64.
    pub fn key(&self) -> Option<&str> {
        self.envelope.metadata().partition_key.as_deref()
    }

    /// The bytes of a [binary](crate::MessageBuilder::key_bytes) or textual partition key. `None` also for
    /// a binary one that is not valid base64.
    pub fn key_bytes(&self) -> Option<Bytes> {
        let metadata = self.envelope.metadata();
        let key = self.key().filter(|_| !metadata.null_partition_key())?;
        match metadata.partition_key_b64_encoded() {
            true => STANDARD.decode(key).ok().map(Bytes::from),
            false => Some(Bytes::copy_from_slice(key.as_bytes())),
        }
    }

    /// The key that a Key_Shared subscription uses instead of the partition key.
    pub fn ordering_key(&self) -> Option<&[u8]> {
        self.envelope.metadata().ordering_key.as_deref()
    }

    /// The value of a property.
    pub fn property(&self, key: &str) -> Option<&str> {
        self.envelope.property(key)
    }

    /// The properties, as key and value.
    pub fn properties(&self) -> impl Iterator<Item = (&str, &str)> {
        let properties = self.envelope.metadata().properties.iter();
        properties.map(|pair| (pair.key(), pair.value()))
    }

    /// When it was sent, by the producer's clock.
    pub fn publish_time(&self) -> SystemTime {
        time(self.envelope.delivery.metadata.publish_time())
    }

    /// The time that the producing application gave it.
    pub fn event_time(&self) -> Option<SystemTime> {
        let millis = self.envelope.metadata().event_time;
        millis.filter(|millis| *millis != 0).map(time)
    }

    /// The name of its producer.
    pub fn producer_name(&self) -> &str {
        self.envelope.delivery.metadata.producer_name()
    }

    /// The cluster that it was published in, if it was replicated from there.
    pub fn replicated_from(&self) -> Option<&str> {
        self.envelope.delivery.metadata.replicated_from.as_deref()
    }

    /// The schema that it was written with, if it names one and the consumer's schema
    /// [asks for it](Schema::needs_writer_schema).
    pub fn writer_schema(&self) -> Option<&SchemaInfo> {
        self.envelope
            .delivery
            .writer_schema
            .as_ref()?
            .as_deref()
            .ok()
    }

    /// Its span, in which to process it. It is disabled without
    /// [`ClientBuilder::tracing`](crate::ClientBuilder::tracing).
    pub fn span(&self) -> Span {
        self.span.as_deref().cloned().unwrap_or_else(Span::none)
    }

    /// Its number among the messages that its producer sent to this partition.
    pub fn sequence_id(&self) -> u64 {
        self.envelope.sequence_id.unwrap_or_else(|| {
            let index = self.envelope.batch.map_or(0, |(index, _)| index);
            let first = self.envelope.delivery.metadata.sequence_id();
            first.saturating_add(index.into())
        })
    }

    /// How often it was redelivered. Only Shared and Key_Shared subscriptions count.
    pub fn redelivery_count(&self) -> u32 {
        self.envelope.delivery.redelivery_count
    }

    /// Whether the payload is null or empty, which deletes the key from a compacted topic or a
    /// table view.
    pub fn is_tombstone(&self) -> bool {
        self.envelope.metadata().null_value() || self.payload().is_empty()
    }

    /// Whether it can no longer be acknowledged; see [`ErrorKind::Revoked`]. Work on it can be
    /// abandoned.
    pub fn is_revoked(&self) -> bool {
        self.envelope.is_revoked()
    }
}

impl<S> fmt::Debug for Message<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Message")
            .field("topic", &self.topic())
            .field("id", &self.id())
            .field("key", &self.key())
            .field("bytes", &self.payload().len())
            .finish_non_exhaustive()
    }
}

fn time(millis: u64) -> SystemTime {
    let time = UNIX_EPOCH.checked_add(Duration::from_millis(millis));
    time.unwrap_or(UNIX_EPOCH)
}
