//! What the application has called for each message of a consumer.

use super::Envelope;
use crate::schema::Raw;
use crate::util::call_hook;
use crate::{Message, MessageId};
use std::sync::Arc;

/// How a message was answered; see [`ConsumerBuilder::after_ack`](crate::ConsumerBuilder::after_ack).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AckKind {
    /// It was acknowledged, also in a transaction or after it became a dead letter or a retry.
    Individual,
    /// It was acknowledged with all before it.
    Cumulative,
    /// It was nacked.
    Negative,
    /// Its ack timeout has passed.
    Timeout,
}

type ReceiveHook = Arc<dyn Fn(&Message) + Send + Sync>;
type AckHook = Arc<dyn Fn(&str, MessageId, AckKind) + Send + Sync>;

#[derive(Clone, Default)]
pub(crate) struct Hooks {
    pub(super) after_receive: Vec<ReceiveHook>,
    pub(super) after_ack: Vec<AckHook>,
}

impl Hooks {
    pub(super) fn received(&self, envelope: Envelope) -> Envelope {
        let message = Message::new(envelope, Arc::new(Raw));
        for hook in &self.after_receive {
            call_hook(|| hook(&message));
        }
        message.envelope
    }

    pub(super) fn answered(&self, topic: &str, id: impl Fn() -> MessageId, kind: AckKind) {
        for hook in &self.after_ack {
            call_hook(|| hook(topic, id(), kind));
        }
    }
}
