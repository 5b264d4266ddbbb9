//! What the application has called for each message of a producer, and the message's span.

use super::supervisor::Shared;
use super::{Draft, Receipt, RoutedMessage};
use crate::util::{call_hook, set_property};
use crate::{MessageId, Result, spans};
use bytes::Bytes;
use std::fmt;
use std::sync::Arc;
use tracing::Span;

pub(super) type BeforeSend = Arc<dyn Fn(&mut OutgoingMessage<'_>) + Send + Sync>;
pub(super) type AfterSend = Arc<dyn Fn(&RoutedMessage<'_>, &Result<MessageId>) + Send + Sync>;

/// A message that is about to be queued; see
/// [`ProducerBuilder::before_send`](crate::ProducerBuilder::before_send).
pub struct OutgoingMessage<'a>(&'a mut Draft);

impl OutgoingMessage<'_> {
    /// Its keys, properties and payload.
    pub fn get(&self) -> RoutedMessage<'_> {
        RoutedMessage(self.0)
    }

    /// Sets the partition key. With a separated `KeyValue` schema, that replaces the key of the value.
    pub fn set_key(&mut self, key: impl Into<String>) {
        self.0.set_key(key.into());
    }

    /// Sets a property.
    pub fn set_property(&mut self, key: impl Into<String>, value: impl Into<String>) {
        set_property(&mut self.0.metadata.properties, key.into(), value.into());
    }

    /// Removes a property.
    pub fn remove_property(&mut self, key: &str) {
        self.0.metadata.properties.retain(|it| it.key() != key);
    }

    /// Replaces the encoded value.
    pub fn set_payload(&mut self, payload: impl Into<Bytes>) {
        self.0.payload = payload.into();
    }
}

impl fmt::Debug for OutgoingMessage<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("OutgoingMessage").field(&self.get()).finish()
    }
}

/// Waits for the result of one message.
pub(super) struct Observer {
    span: Span,
    hooks: Option<(Vec<AfterSend>, Draft)>,
}

impl Observer {
    /// Starts the span and calls the hooks. `None` if nothing is to be done with the result.
    pub fn start(producer: &Shared, draft: &mut Draft) -> Option<Observer> {
        let options = &producer.options;
        let span = match options.has_spans {
            true => spans::send(producer.topic.as_str(), &mut draft.metadata.properties),
            false => Span::none(),
        };
        for hook in &options.before_send {
            span.in_scope(|| hook(&mut OutgoingMessage(draft)));
        }
        let copy = || Draft {
            metadata: draft.metadata.clone(),
            ..Draft::new(draft.payload.clone())
        };
        let hooks = (!options.after_send.is_empty()).then(|| (options.after_send.clone(), copy()));
        (hooks.is_some() || !span.is_disabled()).then_some(Observer { span, hooks })
    }

    pub fn attach(observer: Option<Observer>, queued: Result<Receipt>) -> Result<Receipt> {
        match (observer, &queued) {
            (Some(observer), Ok(receipt)) => receipt.observe(observer),
            (Some(observer), Err(error)) => observer.finish(&Err(error.clone())),
            (None, _) => {}
        }
        queued
    }

    pub fn finish(self, result: &Result<MessageId>) {
        spans::record_outcome(&self.span, result);
        if let Some((hooks, message)) = &self.hooks {
            for hook in hooks {
                call_hook(|| self.span.in_scope(|| hook(&RoutedMessage(message), result)));
            }
        }
        // The registry closes the parent through the thread's subscriber, which may be another.
        if let Some(subscriber) = self.span.with_subscriber(|(_, it)| it.clone()) {
            call_hook(|| tracing::dispatcher::with_default(&subscriber, || drop(self)));
        }
    }
}
