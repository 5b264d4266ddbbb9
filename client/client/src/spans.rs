//! The spans of messages, with the names and attributes of the Java client's.

#[cfg(feature = "opentelemetry")]
mod propagation;

use crate::consumer::Envelope;
use crate::{MessageId, Result};
use hulse_pulsar_wire::proto::KeyValue;
use tracing::field::{Empty, display};
use tracing::{Span, info_span};

/// Starts the span of a send, and puts its context among the message's properties.
pub(crate) fn send(topic: &str, properties: &mut Vec<KeyValue>) -> Span {
    let span = info_span!(
        "send",
        otel.name = format!("send {topic}"),
        otel.kind = "producer",
        otel.status_description = Empty,
        messaging.system = "pulsar",
        messaging.destination.name = topic,
        messaging.operation.name = "send",
        messaging.message.id = Empty,
    );
    propagation::inject(&span, properties);
    span
}

pub(crate) fn record_outcome(span: &Span, result: &Result<MessageId>) {
    match result {
        Ok(id) => span.record("messaging.message.id", display(id)),
        Err(error) => span.record("otel.status_description", error.to_string()),
    };
}

/// Starts the span of a received message, as a child of that of its send.
pub(crate) fn process(message: &Envelope) -> Span {
    let partition = &message.delivery.partition;
    let span = info_span!(
        "process",
        otel.name = format!("process {}", partition.name),
        otel.kind = "consumer",
        messaging.system = "pulsar",
        messaging.destination.name = partition.name.as_str(),
        messaging.destination.subscription.name = partition.options.subscription,
        messaging.operation.name = "process",
        messaging.message.id = %message.id(),
        messaging.pulsar.acknowledgment.type = Empty,
    );
    propagation::extract(&span, &message.metadata().properties);
    span
}

/// Spans have no ids that another process could use.
#[cfg(not(feature = "opentelemetry"))]
mod propagation {
    use super::{KeyValue, Span};

    pub fn inject(_: &Span, _: &mut Vec<KeyValue>) {}

    pub fn extract(_: &Span, _: &[KeyValue]) {}
}
