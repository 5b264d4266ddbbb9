//! Responses on behalf of unloaded topics during shutdown.

use crate::ManagerEffect;
use hulse_events::{BrokerError, ErrorCode, SessionEvent, ToSession, TopicCommand};
use hulse_model::{SessionId, TopicName};

/// Responds to a command during shutdown so that the client retries later or elsewhere.
pub(crate) fn reject_at_shutdown(
    topic: &TopicName,
    session: SessionId,
    message: &TopicCommand,
    effects: &mut Vec<ManagerEffect>,
) {
    let code = match message {
        // ServiceNotReady in a lookup response makes clients drop the whole connection.
        TopicCommand::FindTopic { .. } | TopicCommand::DeleteTopic { .. } => {
            ErrorCode::MetadataError
        }
        _ => ErrorCode::ServiceNotReady,
    };
    let text = format!("{topic} is unavailable: the broker is shutting down");
    let event = rejection(message, BrokerError::new(code, text));
    effects.extend(event.map(|event| ManagerEffect::Event(ToSession { session, event })));
}

/// The response to a command whose topic is unavailable, if the command has one.
#[must_use]
pub fn rejection(command: &TopicCommand, error: BrokerError) -> Option<SessionEvent> {
    Some(match *command {
        TopicCommand::FindTopic { request_id, .. }
        | TopicCommand::DeleteTopic { request_id, .. } => {
            SessionEvent::TopicRejected { request_id, error }
        }
        TopicCommand::Prepare { request_id, .. } => SessionEvent::Prepared {
            request_id,
            schema_updates_disabled: false,
            schema_validation_enforced: false,
            schema_strategy: None,
            at: None,
            is_unused: Err(error),
        },
        TopicCommand::Admin { request_id, .. } => SessionEvent::AdminDone {
            request_id,
            result: Err(error),
        },
        TopicCommand::AddProducer(ref add) => SessionEvent::ProducerRejected {
            request_id: add.request_id,
            producer_id: add.producer_id,
            error,
        },
        TopicCommand::AddConsumer(ref add) => SessionEvent::SubscribeRejected {
            request_id: add.request_id,
            consumer_id: add.consumer_id,
            error,
        },
        TopicCommand::Publish(ref publish) => SessionEvent::Dropped {
            producer_id: publish.producer_id,
        },
        TopicCommand::CloseProducer {
            request_id,
            producer_id,
        } => SessionEvent::ProducerClosed {
            request_id,
            producer_id,
        },
        TopicCommand::CloseConsumer {
            request_id,
            consumer_id,
            ..
        } => SessionEvent::ConsumerClosed {
            request_id,
            consumer_id,
        },
        TopicCommand::Ack {
            consumer_id,
            request_id: Some(request_id),
            ..
        } => SessionEvent::AckDone {
            request_id,
            consumer_id,
            error: Some(error),
        },
        TopicCommand::TransactionalAck(ref ack) => SessionEvent::AckDone {
            request_id: ack.request_id,
            consumer_id: ack.consumer_id,
            error: Some(error),
        },
        _ => return None,
    })
}
