//! Non-persistent topics: messages pass through to whoever can take them at that moment, and are kept nowhere.
//!
//! Producers, consumers and subscriptions are admitted as on any topic. There is no log behind it, though: opening asks
//! only whether the namespace exists, subscriptions live in memory as long as their consumers do, an epoch as long as the
//! topic. A message that nobody has permits for is dropped and counted; acks, seeks and redelivery have no effect.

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

/// Where every message of a non-persistent topic lies, as its clients are told.
const PLACEHOLDER_POSITION: Position = Position {
    ledger: 0,
    entry: 0,
};

/// What became of a message at a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DispatchOutcome {
    /// It was delivered, or is none for consumers.
    Handled,
    /// Nobody could take it.
    Dropped,
}

impl Topic {
    /// Its messages are kept nowhere.
    pub(crate) fn is_non_persistent(&self) -> bool {
        self.name.domain() == Domain::NonPersistent
    }

    /// What whoever comes is told where the operator wants no topics of this domain. Pulsar says the same of both.
    pub(crate) fn domain_disabled_error(&self) -> Option<BrokerError> {
        let served = match self.name.domain() {
            Domain::Persistent => self.settings.persistent_enabled,
            Domain::NonPersistent => self.settings.non_persistent_enabled,
        };
        let text = "Broker is unable to load persistent topic";
        (!served).then(|| broker_error(ErrorCode::NotAllowedError, text))
    }

    /// Whether a non-persistent topic is there: as long as it has producers or consumers. One that was made by hand waits a
    /// while for them.
    #[must_use]
    pub fn is_live_non_persistent(&self) -> bool {
        self.is_non_persistent()
            && self.is_open()
            && (self.is_explicitly_created
                || !self.producers.is_empty()
                || !self.subscriptions.is_empty())
    }

    /// SENDs of a producer were dropped on its connection.
    pub(crate) fn count_dropped(&mut self, client_key: ClientKey, messages: u64) {
        if let Some(producer) = self.producers.get_mut(client_key) {
            producer.messages_dropped += messages;
        }
    }

    /// In place of opening a log, or before: does the namespace exist, and how many partitions has the topic that this
    /// is one of?
    pub(crate) fn check_existence(&mut self, ctx: &mut Context<'_>) {
        let op_id = ctx.next_op_id();
        self.existence_check = Some(op_id);
        ctx.send_log_request(LogRequest::Find { op_id });
    }

    /// That is known; or the answer is for somebody else.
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

    /// A partition of a topic that has so many may always be made, one beyond never. One whose topic is not known, as any
    /// other topic; but not a non-persistent one (both as in Pulsar).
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

    /// SEND came: the receipt goes at once, the message to each subscription.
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

    /// What a consumer asks of a subscription means less here: there is nothing to begin at, and nothing is kept.
    pub(crate) fn adapt_for_non_persistent(&self, add: &mut AddConsumer) {
        if self.is_non_persistent() {
            add.durable = false;
            add.start = None;
            add.start_rollback_seconds = None;
            add.epoch = None;
        }
    }

    /// SEEK came, and has no effect here.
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

    /// There is no last message. The text is Pulsar's, which has no other for it.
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
    /// Gives an entry to whose turn it is, if somebody can take it.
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
