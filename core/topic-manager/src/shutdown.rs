//! Responses on behalf of unloaded topics during shutdown.

use crate::ManagerEffect;
use hulse_events::{SessionEvent, ToSession, TopicCommand};
use hulse_model::{SessionId, TopicName};

/// Responds to a command during shutdown so that the client retries later or elsewhere.
pub(crate) fn reject_at_shutdown(
    topic: &TopicName,
    session: SessionId,
    message: &TopicCommand,
    effects: &mut Vec<ManagerEffect>,
) {
    let error = || {
        hulse_events::BrokerError::new(
            hulse_events::ErrorCode::ServiceNotReady,
            format!("{topic} is unavailable: the broker is shutting down"),
        )
    };
    let message = match *message {
        TopicCommand::FindTopic { request_id, .. }
        | TopicCommand::DeleteTopic { request_id, .. } => {
            // ServiceNotReady in a lookup response makes clients drop the whole connection.
            let code = hulse_events::ErrorCode::MetadataError;
            let error = hulse_events::BrokerError { code, ..error() };
            SessionEvent::TopicRejected { request_id, error }
        }
        TopicCommand::Prepare { request_id, .. } => SessionEvent::Prepared {
            request_id,
            is_unused: Err(error()),
            schema_updates_disabled: false,
        },
        TopicCommand::Admin { request_id, .. } => SessionEvent::AdminDone {
            request_id,
            result: Err(error()),
        },
        TopicCommand::AddProducer(ref add) => SessionEvent::ProducerRejected {
            request_id: add.request_id,
            producer_id: add.producer_id,
            error: error(),
        },
        TopicCommand::AddConsumer(ref add) => SessionEvent::SubscribeRejected {
            request_id: add.request_id,
            consumer_id: add.consumer_id,
            error: error(),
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
            error: Some(error()),
        },
        _ => return,
    };
    effects.push(ManagerEffect::Event(ToSession {
        session,
        event: message,
    }));
}
