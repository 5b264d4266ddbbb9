//! Messages for the tests of applications.

use crate::client::parse_topic;
use crate::consumer::{Delivery, Envelope, Options, Partition, Queue};
use crate::producer::Draft;
use crate::schema::{Raw, Schema};
use crate::util::{set_property, unix_millis};
use crate::{Message, MessageId, Result};
use bytes::Bytes;
use hulse_pulsar_wire::proto::MessageMetadata;
use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

/// Builds a [`Message`] without a broker or a runtime, to test the code that handles one. An ack of it
/// has no effect, and in a transaction it fails.
///
/// ```
/// use hulse_client::TestMessage;
/// use hulse_client::schema::Utf8;
///
/// let message = TestMessage::with_schema(Utf8, "one coffee").key("table-4").build()?;
/// assert_eq!((message.key(), &*message.value()?), (Some("table-4"), "one coffee"));
/// # Ok::<(), hulse_client::Error>(())
/// ```
#[must_use]
pub struct TestMessage<S = Raw> {
    schema: S,
    draft: Draft,
    encoded: Result<()>,
    topic: String,
    id: MessageId,
    entry: MessageMetadata,
    redelivery_count: u32,
}

impl TestMessage {
    /// A message with this payload.
    pub fn new(payload: impl Into<Bytes>) -> TestMessage {
        TestMessage::with_schema(Raw, payload)
    }
}

impl<S: Schema> TestMessage<S> {
    /// A message with this value.
    pub fn with_schema(schema: S, value: impl Into<S::Value>) -> TestMessage<S> {
        let (draft, error) = Draft::of_value(&schema, &value.into());
        TestMessage {
            schema,
            draft,
            encoded: error.map_or(Ok(()), Err),
            topic: "test".to_owned(),
            id: MessageId::of_entry(0, 0),
            entry: MessageMetadata::default(),
            redelivery_count: 0,
        }
    }

    /// Replaces the encoded value, such as by one that does not decode.
    pub fn payload(mut self, payload: impl Into<Bytes>) -> Self {
        self.draft.payload = payload.into();
        self
    }

    /// The topic or partition. Default: `test`.
    pub fn topic(mut self, topic: impl Into<String>) -> Self {
        self.topic = topic.into();
        self
    }

    /// The id; its partition is that of the topic. Default: entry 0 of ledger 0.
    pub fn id(mut self, id: MessageId) -> Self {
        self.id = id;
        self
    }

    /// The partition key.
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.draft.set_key(key.into());
        self
    }

    /// A binary partition key.
    pub fn key_bytes(mut self, key: impl AsRef<[u8]>) -> Self {
        self.draft.set_key_bytes(key.as_ref());
        self
    }

    /// The ordering key.
    pub fn ordering_key(mut self, key: impl Into<Bytes>) -> Self {
        self.draft.metadata.ordering_key = Some(key.into());
        self
    }

    /// Sets a property.
    pub fn property(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        set_property(
            &mut self.draft.metadata.properties,
            key.into(),
            value.into(),
        );
        self
    }

    /// The event time.
    pub fn event_time(mut self, time: SystemTime) -> Self {
        self.draft.metadata.event_time = Some(unix_millis(time));
        self
    }

    /// Default: the start of 1970.
    pub fn publish_time(mut self, time: SystemTime) -> Self {
        self.entry.publish_time = Some(unix_millis(time));
        self
    }

    /// Its producer's name and its number there. Default: an empty name, and 0.
    pub fn producer(mut self, name: impl Into<String>, sequence_id: u64) -> Self {
        self.entry.producer_name = Some(name.into());
        self.draft.metadata.sequence_id = Some(sequence_id);
        self
    }

    /// Default: 0.
    pub fn redelivery_count(mut self, count: u32) -> Self {
        self.redelivery_count = count;
        self
    }

    /// Fails if the value does not fit the schema, or the topic's name is invalid.
    pub fn build(self) -> Result<Message<S>> {
        self.encoded?;
        let (topic, options) = (parse_topic(&self.topic)?, Options::new("test".to_owned()));
        let (queue, driver) = (Queue::new(options.budget()), crate::driver::channel().0);
        let partition = Partition::new(0, topic, Arc::new(options), Arc::new(queue), driver);
        let delivery = Delivery::detached(partition, self.id, self.entry, self.redelivery_count);
        let size = self.id.context.batch_size;
        let batch = self
            .id
            .batch_index
            .map(|index| (index, size.max(index + 1)));
        let envelope = Envelope::new(delivery, batch, self.draft.metadata, self.draft.payload);
        Ok(Message::new(envelope, Arc::new(self.schema)))
    }
}

impl<S> fmt::Debug for TestMessage<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TestMessage")
            .field("topic", &self.topic)
            .finish_non_exhaustive()
    }
}
