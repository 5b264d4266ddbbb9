//! What a desk answers for topics that sleep while the process is going away.

use crate::DeskEffect;
use hulse_events::{SessionLetter, ToSession, TopicLetter};
use hulse_model::{SessionId, TopicName};

/// Answers what needs an answer while the process is going away: the client shall try again elsewhere, or later.
pub(crate) fn refuse_at_shutdown(
    topic: &TopicName,
    session: SessionId,
    letter: &TopicLetter,
    effects: &mut Vec<DeskEffect>,
) {
    let refusal = || {
        hulse_events::Refusal::new(
            hulse_events::RefusalCode::ServiceNotReady,
            format!("{topic} is not served any more: the broker is shutting down"),
        )
    };
    let letter = match *letter {
        TopicLetter::FindTopic { request_id, .. } | TopicLetter::DeleteTopic { request_id, .. } => {
            // ServiceNotReady in a lookup answer makes clients drop the whole connection (SEMANTICS 5).
            let code = hulse_events::RefusalCode::MetadataError;
            let refusal = hulse_events::Refusal { code, ..refusal() };
            SessionLetter::TopicRefused {
                request_id,
                refusal,
            }
        }
        TopicLetter::Prepare { request_id, .. } => SessionLetter::Prepared {
            request_id,
            is_blank: Err(refusal()),
        },
        TopicLetter::DoTask { request_id, .. } => SessionLetter::TaskDone {
            request_id,
            result: Err(refusal()),
        },
        TopicLetter::AddProducer(ref add) => SessionLetter::ProducerRefused {
            request_id: add.request_id,
            producer_id: add.producer_id,
            refusal: refusal(),
        },
        TopicLetter::AddConsumer(ref add) => SessionLetter::SubscribeRefused {
            request_id: add.request_id,
            consumer_id: add.consumer_id,
            refusal: refusal(),
        },
        TopicLetter::Publish(ref publish) => SessionLetter::Dropped {
            producer_id: publish.producer_id,
        },
        TopicLetter::CloseProducer {
            request_id,
            producer_id,
        } => SessionLetter::ProducerLeft {
            request_id,
            producer_id,
        },
        TopicLetter::CloseConsumer {
            request_id,
            consumer_id,
        } => SessionLetter::ConsumerLeft {
            request_id,
            consumer_id,
        },
        TopicLetter::Ack {
            consumer_id,
            request_id: Some(request_id),
            ..
        } => SessionLetter::AckDone {
            request_id,
            consumer_id,
            refusal: Some(refusal()),
        },
        _ => return,
    };
    effects.push(DeskEffect::Letter(ToSession { session, letter }));
}
