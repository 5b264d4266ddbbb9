//! A WebSocket producer. It answers its messages in their order.

mod encryption;

use crate::connections::CallerClient;
use crate::json::{BASE64, NewMessage, encode_id};
use crate::socket::{Close, Endpoint, Session};
use crate::{Caller, Gateway, Parameters, Refusal};
use base64::Engine;
use encryption::Encryption;
use futures_util::FutureExt;
use hulse_client::gateway::{Draft, ProducerOptions, send};
use hulse_client::{Batching, Compression, ErrorKind, KeyHash, Producer, Receipt};
use hulse_model::TopicName;
use serde::Serialize;
use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

/// The socket is not read while this much waits for receipts.
const PENDING_BYTES_MAX: usize = 1024 * 1024;

/// The memory of a pending message besides its text.
const MESSAGE_OVERHEAD: usize = 400;

/// Pulsar's `WebSocketError` codes.
const INVALID_JSON: &str = "send-error:3";
const INVALID_MESSAGE: &str = "send-error:7";
const SEND_FAILED: &str = "send-error:8";

impl Gateway {
    /// Creates the producer of a WebSocket.
    pub async fn open_producer(
        self: &Arc<Self>,
        caller: Caller,
        topic: &TopicName,
        query: &Parameters,
    ) -> Result<Session, Refusal> {
        let encryption = Encryption::from_query(query)?;
        let after = |last: &str| {
            hulse_model::number::whole::<i64>(last)?
                .checked_add(1)?
                .try_into()
                .ok()
        };
        let options = ProducerOptions {
            first_sequence_id: query.parse("initialSequenceId", "a number from -1", after)?,
            is_encrypted: encryption.is_some(),
            fails_when_blocked: true,
        };
        let client = CallerClient::connect(self, caller).await?;
        let hashes = [
            ("JavaStringHash", KeyHash::JavaString),
            ("Murmur3_32Hash", KeyHash::Murmur3),
        ];
        let mut builder = (options.producer(&client, topic.as_str(), None))
            .key_hash(query.choice("hashingScheme", hashes)?)
            .batching(batching(query)?);
        // Consumers decrypt before they decompress.
        if encryption.is_none() {
            builder = builder.compression(compression(query)?);
        }
        if let Some(name) = query.text("producerName").filter(|it| !it.is_empty()) {
            builder = builder.name(name);
        }
        if let Some(timeout) = query.millis("sendTimeoutMillis")? {
            builder = builder.send_timeout(Some(timeout).filter(|it| !it.is_zero()));
        }
        let modes = [
            ("SinglePartition", true),
            ("CustomPartition", true),
            ("RoundRobinPartition", false),
        ];
        let is_single = query.choice("messageRoutingMode", modes)?;
        let pending_max = query.number("maxPendingMessages")?.filter(|it| *it > 0);
        // Deduplication works within a partition, so a producer that returns needs the same one.
        let turn = (query.text("producerName"))
            .map_or_else(|| self.next_turn(), hulse_model::hash::java_string_hash);
        let producer = builder.create().await?;
        let endpoint = ProducerEndpoint {
            gateway: Arc::clone(self),
            partition: is_single.then(|| turn % producer.partitions()),
            producer,
            encryption,
            pending: VecDeque::new(),
            pending_bytes: 0,
            pending_max: pending_max.map_or(usize::MAX, |it| it as usize),
            failure: None,
        };
        Ok(Session::new(client, endpoint))
    }
}

fn batching(query: &Parameters) -> Result<Option<Batching>, Refusal> {
    let mut batching = Batching::new();
    if let Some(messages) = query.number("batchingMaxMessages")?.filter(|it| *it > 0) {
        batching = batching.max_messages(messages);
    }
    if let Some(delay) = query.millis("batchingMaxPublishDelay")? {
        batching = batching.max_delay(delay);
    }
    Ok(query.is_true("batchingEnabled").then_some(batching))
}

fn compression(query: &Parameters) -> Result<Compression, Refusal> {
    use Compression::*;
    let types = [
        ("NONE", None),
        ("LZ4", Lz4),
        ("ZLIB", Zlib),
        ("ZSTD", Zstd),
        ("SNAPPY", Snappy),
    ];
    query.choice("compressionType", types)
}

struct ProducerEndpoint {
    gateway: Arc<Gateway>,
    producer: Producer,
    /// The partition of all messages without a key.
    partition: Option<u32>,
    encryption: Option<Encryption>,
    pending: VecDeque<Pending>,
    pending_bytes: usize,
    pending_max: usize,
    /// Closes the socket after the pending answers, so that the client makes a new producer.
    failure: Option<Close>,
}

struct Pending {
    /// An error has its code and cause.
    receipt: Result<Receipt, (&'static str, String)>,
    context: Option<String>,
    bytes: usize,
}

/// Pulsar's `ProducerAck`.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Answer {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub result: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error_msg: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub context: Option<String>,
    pub error_code: u8,
    pub schema_version: i64,
}

impl ProducerEndpoint {
    fn draft(&self, message: &NewMessage<'_>) -> Result<Draft, String> {
        let payload = message
            .payload
            .as_deref()
            .ok_or("the message has no payload")?;
        let payload = (BASE64.decode(payload))
            .map_err(|error| format!("Invalid Base64 message-payload error={error}"))?;
        let mut draft = message.to_draft(payload.into(), || self.gateway.broker.now().wall)?;
        draft.partition = self.partition.filter(|_| message.key.is_none());
        if let Some(encryption) = &self.encryption {
            encryption.describe(message, draft.entry.get_or_insert_default())?;
        }
        Ok(draft)
    }
}

impl Endpoint for ProducerEndpoint {
    fn accepts_text(&self) -> bool {
        self.pending_bytes < PENDING_BYTES_MAX
            && self.pending.len() < self.pending_max
            && self.failure.is_none()
    }

    fn handle_text(&mut self, text: &str) -> Result<Option<String>, Close> {
        let (draft, context) = match serde_json::from_str::<NewMessage<'_>>(text) {
            Ok(message) => (
                self.draft(&message)
                    .map_err(|cause| (INVALID_MESSAGE, cause)),
                message.context.as_deref().map(str::to_owned),
            ),
            Err(error) => (Err((INVALID_JSON, error.to_string())), None),
        };
        let receipt = draft.and_then(|draft| {
            send(&self.producer, draft).map_err(|it| (SEND_FAILED, it.to_string()))
        });
        let bytes =
            text.len() + MESSAGE_OVERHEAD + self.encryption.as_ref().map_or(0, Encryption::size);
        self.pending_bytes += bytes;
        self.pending.push_back(Pending {
            receipt,
            context,
            bytes,
        });
        Ok(None)
    }

    fn poll_text(&mut self, cx: &mut Context<'_>) -> Poll<Result<String, Close>> {
        let Some(oldest) = self.pending.front_mut() else {
            return self
                .failure
                .clone()
                .map_or(Poll::Pending, |it| Poll::Ready(Err(it)));
        };
        let (result, message_id, error_msg) = match &mut oldest.receipt {
            Err((code, cause)) => (*code, None, Some(std::mem::take(cause))),
            Ok(receipt) => match ready!(receipt.poll_unpin(cx)) {
                Ok(id) => ("ok", Some(encode_id(id)), None),
                Err(error) => {
                    use ErrorKind::{Authorization, Closed, Fenced, NotFound, Schema};
                    if matches!(
                        error.kind(),
                        Authorization | Closed | Fenced | NotFound | Schema
                    ) {
                        self.failure = Some(Close::from(&error));
                    }
                    (SEND_FAILED, None, Some(error.to_string()))
                }
            },
        };
        let answer = Answer {
            result: Some(result),
            error_msg,
            message_id,
            context: oldest.context.take(),
            ..Answer::default()
        };
        self.pending_bytes -= oldest.bytes;
        self.pending.pop_front();
        Poll::Ready(Ok(
            serde_json::to_string(&answer).expect("Invariant: it has only strings and numbers")
        ))
    }

    fn held_bytes(&self) -> usize {
        self.pending_bytes
    }
}
