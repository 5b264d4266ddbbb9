//! Non-persistent topics: messages go to the consumers available at that instant and are never
//! stored.
//!
//! Admission works as on any topic, but there is no log. Opening only checks that the namespace
//! exists, subscriptions last as long as their consumers, and the epoch as long as the topic. A
//! message without an available consumer is dropped and counted. Acks, seeks and redelivery
//! requests have no effect.

use crate::Topic;
use crate::context::{Caller, ClientKey, Context, broker_error};
use crate::dispatch::permits::{Disposition, compute_cost};
use crate::subscription::{Subscription, TopicView};
use bytes::Bytes;
use hulse_events::log::TopicExistence;
use hulse_events::{
    AddConsumer, BrokerError, ErrorCode, LogError, LogRequest, Publish, SessionEvent, StoredEntry,
};
use hulse_model::{Domain, Position};

/// The position reported to clients for every non-persistent message.
const PLACEHOLDER_POSITION: Position = Position {
    ledger: 0,
    entry: 0,
};

/// The result of dispatching a message to one subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DispatchOutcome {
    /// Delivered, or not meant for consumers.
    Handled,
    /// No consumer was available.
    Dropped,
}

impl Topic {
    pub(crate) fn is_non_persistent(&self) -> bool {
        self.name.domain() == Domain::NonPersistent
    }

    /// The error if this topic's domain is disabled. Pulsar uses the same text for both domains.
    pub(crate) fn domain_disabled_error(&self) -> Option<BrokerError> {
        let served = match self.name.domain() {
            Domain::Persistent => self.settings.persistent_enabled,
            Domain::NonPersistent => self.settings.non_persistent_enabled,
        };
        let text = "Broker is unable to load persistent topic";
        (!served).then(|| broker_error(ErrorCode::NotAllowedError, text))
    }

    /// Whether this is a non-persistent topic that currently exists: it has producers or consumers,
    /// or was explicitly created and has not timed out.
    #[must_use]
    pub fn is_live_non_persistent(&self) -> bool {
        self.is_non_persistent()
            && self.is_open()
            && (self.is_explicitly_created
                || !self.producers.is_empty()
                || !self.subscriptions.is_empty())
    }

    /// Counts messages that the producer's connection dropped.
    pub(crate) fn count_dropped(&mut self, client_key: ClientKey, messages: u64) {
        if let Some(producer) = self.producers.get_mut(client_key) {
            producer.messages_dropped += messages;
        }
    }

    /// Looks up the namespace and the partition count, before or instead of opening the log.
    pub(crate) fn check_existence(&mut self, ctx: &mut Context<'_>) {
        let op_id = ctx.next_op_id();
        self.existence_check = Some(op_id);
        ctx.send_log_request(LogRequest::Find { op_id });
    }

    /// Continues opening. Ignores replies to other lookups.
    pub(crate) fn on_existence_checked(
        &mut self,
        op_id: u64,
        result: &Result<TopicExistence, LogError>,
        may_create: bool,
        ctx: &mut Context<'_>,
    ) {
        let expected = self.existence_check.take_if(|expected| *expected == op_id);
        if expected.is_none() {
            return;
        }
        let existence = match result {
            Ok(existence) if !existence.namespace_exists => {
                let error = LogError::NoSuchNamespace(self.name.namespace().to_string());
                return self.on_open_failed(&error, ctx);
            }
            Ok(existence) => existence,
            Err(error) => return self.on_open_failed(error, ctx),
        };
        if self.name.partition().is_none()
            && existence.partitions.is_some()
            && self.deletion.is_none()
        {
            return self.on_open_failed(&LogError::IsPartitioned(self.name.to_string()), ctx);
        }
        let create = self.may_be_created(existence, may_create);
        match (self.is_non_persistent(), create) {
            (false, _) => ctx.send_log_request(LogRequest::Open { create }),
            (true, true) => {
                self.on_log_opened(Vec::new(), Vec::new(), Vec::new(), Vec::new(), None, ctx)
            }
            (true, false) => {
                self.on_open_failed(&LogError::NoSuchTopic(self.name.to_string()), ctx);
            }
        }
    }

    /// A partition may be created exactly if its index is below the partition count. Without
    /// partition metadata it is treated like any topic, except that a non-persistent one is never
    /// created (both as in Pulsar).
    fn may_be_created(&self, existence: &TopicExistence, may_create: bool) -> bool {
        if self.deletion.is_some() {
            return self.is_non_persistent();
        }
        match (self.name.partition(), existence.partitions) {
            (Some(index), Some(count)) => index < count,
            (Some(_), None) => may_create && !self.is_non_persistent(),
            (None, _) => may_create,
        }
    }

    /// Handles SEND: sends the receipt immediately and dispatches to each subscription.
    pub(crate) fn publish_non_persistent(
        &mut self,
        client_key: ClientKey,
        publish: Publish,
        ctx: &mut Context<'_>,
    ) {
        let (messages, bytes) = (u64::from(publish.messages), publish.entry.len() as u64);
        self.totals.messages_in += messages;
        self.totals.entries_in += 1;
        self.totals.bytes_in += bytes;
        if let Some(producer) = self.producers.get_mut(client_key) {
            producer.messages_in += messages;
            producer.entries_in += 1;
            producer.bytes_in += bytes;
        }
        let event = SessionEvent::Stored {
            producer_id: publish.producer_id,
            sequence_id: publish.sequence_id,
            highest_sequence_id: publish.highest_sequence_id,
            position: PLACEHOLDER_POSITION,
        };
        ctx.send_event(client_key.0, event);
        let names: Vec<_> = self.subscriptions.keys().cloned().collect();
        for name in names {
            let outcome = self.with_subscription(&name, ctx, |subscription, view, ctx| {
                subscription.dispatch_non_persistent(&publish.entry, view, ctx)
            });
            if outcome == Some(DispatchOutcome::Dropped) {
                self.totals.messages_dropped += messages;
                if let Some(subscription) = self.subscriptions.get_mut(&name) {
                    subscription.totals.messages_dropped += messages;
                }
            }
        }
    }

    /// Clears the SUBSCRIBE options that do not apply if the topic is non-persistent.
    pub(crate) fn adapt_for_non_persistent(&self, add: &mut AddConsumer) {
        if self.is_non_persistent() {
            add.durable = false;
            add.start = None;
            add.start_rollback_seconds = None;
            add.epoch = None;
        }
    }

    /// Confirms a SEEK without doing anything.
    pub(crate) fn ignore_seek(&self, caller: Caller, ctx: &mut Context<'_>) {
        let (session, consumer_id) = caller.client_key;
        match self.consumers.contains_key(&caller.client_key) {
            true => ctx.send_event(
                session,
                SessionEvent::SeekDone {
                    request_id: caller.request_id,
                    consumer_id,
                },
            ),
            false => caller.reject_unknown_consumer(ctx),
        }
    }

    /// There is no last message. The misleading text is the one Pulsar returns.
    pub(crate) fn reject_last_message_id(&self, caller: Caller, ctx: &mut Context<'_>) {
        match self.consumers.contains_key(&caller.client_key) {
            true => {
                let text = "Failed to recover Transaction Buffer.";
                caller.reject(ErrorCode::UnknownError, text, ctx);
            }
            false => caller.reject_unknown_consumer(ctx),
        }
    }
}

impl Subscription {
    /// Delivers an entry to the selected consumer, if one is available.
    fn dispatch_non_persistent(
        &mut self,
        entry: &Bytes,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) -> DispatchOutcome {
        let Some(remaining) = self.filter_non_persistent(entry, view, ctx) else {
            return DispatchOutcome::Handled;
        };
        let Disposition::Deliver(cost) = compute_cost(entry, remaining, self.key_hasher()) else {
            return DispatchOutcome::Handled;
        };
        let owner = self
            .key_shared
            .as_ref()
            .and_then(|keys| keys.owner(cost.hash));
        let chosen = match &self.key_shared {
            Some(_) => owner.filter(|at| {
                let consumer = self.consumers.get(*at);
                consumer.is_some_and(|consumer| consumer.has_capacity_for(entry.len()))
            }),
            None => self.select_consumer(entry.len(), view.settings),
        };
        self.round_robin.end_batch();
        let Some(consumer) = chosen.and_then(|at| self.consumers.get_mut(at)) else {
            return DispatchOutcome::Dropped;
        };
        self.totals.messages_out += u64::from(cost.batch_size);
        self.totals.bytes_out += entry.len() as u64;
        let stored = StoredEntry {
            position: PLACEHOLDER_POSITION,
            body: entry.clone(),
        };
        let deliveries = vec![consumer.debit(stored, cost, 0, ctx.now)];
        let (session, consumer_id) = consumer.client_key;
        ctx.send_event(
            session,
            SessionEvent::Deliver {
                consumer_id,
                deliveries,
            },
        );
        DispatchOutcome::Handled
    }
}
