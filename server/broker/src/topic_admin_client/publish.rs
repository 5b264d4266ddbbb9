//! Publishes one message through a producer of its own, so that the topic's policies apply as they
//! do to any client.

use super::{TopicAdminClient, TopicResponse, timeout_error};
use bytes::Bytes;
use hulse_events::{
    AddProducer, BrokerError, ErrorCode, Publish, SchemaRequest, SessionEvent, TopicCommand,
};
use hulse_model::{Position, ProducerId, TopicName};
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::{KeyValue, MessageMetadata};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A message to publish.
#[derive(Clone, Debug)]
pub struct NewMessage {
    /// The encoded value.
    pub payload: Vec<u8>,
    /// The partition key.
    pub key: Option<String>,
    /// User-defined properties.
    pub properties: BTreeMap<String, String>,
    /// The version of the topic's schema with which the payload was encoded.
    pub schema_version: Option<i64>,
}

impl TopicAdminClient {
    /// Returns the message's position once it is durable. The caller has authorized it.
    pub async fn publish(
        self: &Arc<Self>,
        topic: TopicName,
        message: NewMessage,
    ) -> Result<Position, BrokerError> {
        let client = Arc::clone(self);
        // In its own task, so that the producer is closed even if the caller stops waiting.
        let task = tokio::spawn(async move {
            // The producer's id is also the id of its requests.
            let id = client.next_id();
            let result = client.open_and_send(id, &topic, message).await;
            let close = TopicCommand::CloseProducer {
                request_id: id,
                producer_id: id,
            };
            client.send(topic, close).await;
            result
        });
        task.await.unwrap_or_else(|_| Err(unconfirmed()))
    }

    async fn open_and_send(
        &self,
        id: ProducerId,
        topic: &TopicName,
        message: NewMessage,
    ) -> Result<Position, BrokerError> {
        let add = AddProducer {
            is_schema_checked: self.check_schema(topic, message.schema_version).await?,
            client_version: "Hulse".to_owned(),
            address: "the REST API".to_owned(),
            ..AddProducer::with_defaults(id)
        };
        let add = TopicCommand::AddProducer(Box::new(add));
        let (name, sequence_id) = match self.producer_request(id, topic, add).await {
            Some(SessionEvent::ProducerReady {
                name,
                last_sequence_id,
                ..
            }) => (name, u64::try_from(last_sequence_id).map_or(0, |id| id + 1)),
            Some(SessionEvent::ProducerRejected { error, .. }) => return Err(refusal(error)),
            Some(SessionEvent::SchemaCheckRequired(_)) => {
                let text = "the topic enforces its schema, so the message needs a schemaVersion";
                return Err(not_allowed(text.to_owned()));
            }
            _ => return Err(timeout_error()),
        };
        let entry = entry_of(message, name, sequence_id, self.broker.now().wall.0);
        let limit = self.broker.session_settings.max_message_size;
        if entry.len() > limit as usize {
            let bytes = entry.len();
            return Err(not_allowed(format!(
                "the message has {bytes} bytes, more than the {limit} of maxMessageSize"
            )));
        }
        let publish = TopicCommand::Publish(Publish {
            is_chunk: false,
            producer_id: id,
            sequence_id,
            highest_sequence_id: None,
            messages: 1,
            deliver_at_ms: None,
            transaction: None,
            entry,
        });
        match self.producer_request(id, topic, publish).await {
            Some(SessionEvent::Stored { position, .. }) => Ok(position),
            Some(SessionEvent::NotStored { error, .. }) => Err(refusal(error)),
            _ => Err(unconfirmed()),
        }
    }

    /// Whether the message would satisfy `schemaValidationEnforced`. Fails if it names an unknown
    /// version, or does not satisfy the broker's setting.
    async fn check_schema(
        &self,
        topic: &TopicName,
        version: Option<i64>,
    ) -> Result<bool, BrokerError> {
        let found = self.schema(topic, SchemaRequest::Get { version }).await?;
        match (version, found) {
            (Some(version), None) => Err(not_allowed(format!(
                "{topic} has no schema version {version}"
            ))),
            (None, Some(_)) if self.broker.session_settings.schema_validation_enforced => {
                let text = "the broker enforces schemas, so the message needs a schemaVersion";
                Err(not_allowed(text.to_owned()))
            }
            (None, Some(_)) => Ok(false),
            (Some(_), Some(_)) | (None, None) => Ok(true),
        }
    }

    async fn producer_request(
        &self,
        id: ProducerId,
        topic: &TopicName,
        command: TopicCommand,
    ) -> Option<SessionEvent> {
        match self.request_with_id(id, topic.clone(), command).await? {
            TopicResponse::Producer(event) => Some(event),
            _ => None,
        }
    }
}

/// The producer whose request an event ends.
pub(super) fn producer_of(event: &SessionEvent) -> Option<ProducerId> {
    match event {
        SessionEvent::ProducerReady { producer_id, .. }
        | SessionEvent::ProducerRejected { producer_id, .. }
        | SessionEvent::Stored { producer_id, .. }
        | SessionEvent::NotStored { producer_id, .. }
        | SessionEvent::Dropped { producer_id }
        | SessionEvent::CloseProducer { producer_id }
        | SessionEvent::UnloadedProducer { producer_id } => Some(*producer_id),
        SessionEvent::SchemaCheckRequired(add) => Some(add.producer_id),
        _ => None,
    }
}

fn entry_of(message: NewMessage, producer: String, sequence_id: u64, now_ms: u64) -> Bytes {
    let pair = |(key, value)| KeyValue {
        key: Some(key),
        value: Some(value),
    };
    let version = message.schema_version;
    let metadata = MessageMetadata {
        producer_name: Some(producer),
        sequence_id: Some(sequence_id),
        publish_time: Some(now_ms),
        partition_key: message.key,
        properties: message.properties.into_iter().map(pair).collect(),
        uncompressed_size: u32::try_from(message.payload.len()).ok(),
        schema_version: version.map(|version| Bytes::copy_from_slice(&version.to_be_bytes())),
        ..MessageMetadata::default()
    };
    encode_entry(&metadata, &message.payload)
}

/// HTTP has no status for the errors by which a topic's state or policies refuse a producer.
fn refusal(error: BrokerError) -> BrokerError {
    match error.code {
        ErrorCode::ProducerBusy
        | ErrorCode::ProducerFenced
        | ErrorCode::ProducerBlockedQuotaExceededError
        | ErrorCode::ProducerBlockedQuotaExceededException
        | ErrorCode::TopicTerminatedError => not_allowed(error.message),
        // As in Pulsar, these have the same code as a failure of the metadata store.
        ErrorCode::MetadataError
            if error.message.starts_with("Encryption is required")
                || error.message == "Messages must be encrypted" =>
        {
            not_allowed(error.message)
        }
        _ => error,
    }
}

fn not_allowed(text: String) -> BrokerError {
    BrokerError::new(ErrorCode::NotAllowedError, text)
}

fn unconfirmed() -> BrokerError {
    let text = "the topic did not confirm the message, but may have stored it";
    BrokerError::new(ErrorCode::ServiceNotReady, text)
}
