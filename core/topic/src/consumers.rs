//! Consumer admission and the handlers for consumer commands.

use crate::Topic;
use crate::admission_queue::{AdmissionRequest, PendingAdmission, WaitsFor};
use crate::consumer::Consumer;
use crate::context::{ClientKey, Context, broker_error};
use crate::cursor_persistence::AckWaiter;
use crate::dispatch::key_shared::admission::KeySharingError;
use crate::dispatch::retries::check_properties;
use hulse_events::{
    AckId, AckKind, AddConsumer, ErrorCode, SeekTarget, SessionEvent, SubscriptionType,
};
use hulse_model::{ConsumerId, Position, RequestId, SessionId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Names that Pulsar brokers reserve for internal cursors.
const RESERVED_NAMES: [&str; 4] = [
    "__compaction",
    "pulsar.dedup",
    "__pending_ack_state",
    "transaction.subscription",
];
const RESERVED_PREFIX: &str = "pulsar.repl.";

/// Whether clients may not use this subscription name.
pub(crate) fn is_reserved(name: &str) -> bool {
    RESERVED_NAMES.contains(&name) || name.starts_with(RESERVED_PREFIX)
}

/// The admission decision for a consumer.
enum Admission {
    Admit,
    Reject(ErrorCode, String),
    Wait(WaitsFor),
    CreateSubscription,
}

impl Topic {
    /// Handles SUBSCRIBE.
    pub(crate) fn add_consumer(
        &mut self,
        session: SessionId,
        mut add: Box<AddConsumer>,
        ctx: &mut Context<'_>,
    ) {
        self.adapt_for_non_persistent(&mut add);
        if self
            .admission_queue
            .has_consumer((session, add.consumer_id))
        {
            let text = format!(
                "Consumer {} is already being created on the connection",
                add.consumer_id
            );
            reject(session, add, ErrorCode::ServiceNotReady, &text, ctx);
            return;
        }
        if let Some(error) = self
            .domain_disabled_error()
            .or_else(|| self.deletion_error())
        {
            reject(session, add, error.code, &error.message, ctx);
            return;
        }
        if add.read_compacted && self.is_non_persistent() {
            let text = "readCompacted only valid on persistent topics";
            reject(session, add, ErrorCode::NotAllowedError, text, ctx);
            return;
        }
        if let Err((code, text)) = validate_request(&add) {
            reject(session, add, code, text, ctx);
            return;
        }
        let properties = &add.properties;
        if let Err(text) = check_properties(&self.name, &add.subscription, properties) {
            return reject(session, add, ErrorCode::NotAllowedError, &text, ctx);
        }
        if let Err(text) = self.check_subscribe_limits(&add, ctx.now.instant) {
            return reject(session, add, ErrorCode::NotAllowedError, &text, ctx);
        }
        if !self.ensure_ready(ctx) {
            self.enqueue_admission(session, AdmissionRequest::Consumer(add), WaitsFor::Log, ctx);
            self.open_if_needed(ctx);
            return;
        }
        self.admit_consumer(session, add, None, ctx);
    }

    /// `live_session` has just passed a liveness probe, so a conflict with one of its consumers is
    /// final.
    pub(crate) fn admit_consumer(
        &mut self,
        session: SessionId,
        add: Box<AddConsumer>,
        live_session: Option<SessionId>,
        ctx: &mut Context<'_>,
    ) {
        let (request_id, consumer_id) = (add.request_id, add.consumer_id);
        if self.consumers.contains_key(&(session, consumer_id)) {
            ctx.send_event(
                session,
                SessionEvent::Subscribed {
                    request_id,
                    consumer_id,
                },
            );
            return;
        }
        if self.should_redirect_new_subscription(&add) {
            return self.redirect_consumer(session, add, ctx);
        }
        match self.evaluate_consumer(session, &add, live_session) {
            Admission::Reject(code, text) => reject(session, add, code, &text, ctx),
            Admission::Wait(WaitsFor::Probe(owner)) => {
                self.wait_for_probe(session, AdmissionRequest::Consumer(add), owner, ctx)
            }
            Admission::Wait(waits_for) => {
                self.enqueue_admission(session, AdmissionRequest::Consumer(add), waits_for, ctx);
            }
            Admission::CreateSubscription => {
                let name = add.subscription.clone();
                if !add.durable && self.create_non_durable(&add, ctx) {
                    self.attach_or_roll_back(session, add, ctx);
                } else if add.durable && self.create_subscription_for(&add, ctx) {
                    self.enqueue_admission(
                        session,
                        AdmissionRequest::Consumer(add),
                        WaitsFor::Subscription(name),
                        ctx,
                    );
                } else {
                    let text = format!(
                        "Exceed the maximum number of subscriptions of the topic: {}",
                        self.name
                    );
                    reject(session, add, ErrorCode::NotAllowedError, &text, ctx);
                }
            }
            Admission::Admit => self.attach_or_roll_back(session, add, ctx),
        }
    }

    /// Attaches a consumer. If it requested a start rollback duration, seeks to that time first.
    fn attach_or_roll_back(
        &mut self,
        session: SessionId,
        mut add: Box<AddConsumer>,
        ctx: &mut Context<'_>,
    ) {
        let Some(seconds) = add.start_rollback_seconds.take() else {
            return self.attach_consumer(session, add, ctx);
        };
        let time_ms = ctx.now.wall.0.saturating_sub(seconds.saturating_mul(1000));
        let name = add.subscription.clone();
        let waits_for = WaitsFor::Subscription(name.clone());
        self.enqueue_admission(session, AdmissionRequest::Consumer(add), waits_for, ctx);
        self.start_seek(&name, None, SeekTarget::Time(time_ms), ctx);
    }

    fn attach_consumer(
        &mut self,
        session: SessionId,
        add: Box<AddConsumer>,
        ctx: &mut Context<'_>,
    ) {
        if self.should_redirect_subscription(&add.subscription) {
            let name = add.subscription.clone();
            self.redirect_consumer(session, add, ctx);
            return self.remove_unused_non_durable(&name, ctx);
        }
        let (request_id, consumer_id) = (add.request_id, add.consumer_id);
        let client_key = (session, consumer_id);
        let mode = (add.subscription_type, add.keys.clone());
        let (filter, share) = (add.filter.clone(), self.unacked_share);
        let Some(name) = self
            .subscriptions
            .get(add.subscription.as_str())
            .map(|subscription| subscription.name.clone())
        else {
            return;
        };
        let consumer = Consumer::new(client_key, *add, self.settings.unwritten_bytes_max, ctx.now);
        self.consumers.insert(client_key, name.clone());
        ctx.send_event(
            session,
            SessionEvent::Subscribed {
                request_id,
                consumer_id,
            },
        );
        self.with_subscription(&name, ctx, |subscription, view, ctx| {
            if subscription.consumers.is_empty() {
                subscription.set_consumer_filter(filter);
                subscription.set_unacked_share(share, view.settings);
            }
            subscription.add_consumer(consumer, mode, view, ctx)
        });
    }

    fn evaluate_consumer(
        &self,
        session: SessionId,
        add: &AddConsumer,
        live_session: Option<SessionId>,
    ) -> Admission {
        let limit = |text: &str| Admission::Reject(ErrorCode::ConsumerBusy, text.to_owned());
        let max = self.settings.consumers_max;
        if max > 0 && self.consumers.len() >= max {
            return limit("Topic reached max consumers limit");
        }
        let Some(subscription) = self.subscriptions.get(add.subscription.as_str()) else {
            if add.durable && !self.settings.auto_create_subscriptions {
                let text = "Subscription does not exist".to_owned();
                return Admission::Reject(ErrorCode::SubscriptionNotFound, text);
            }
            return Admission::CreateSubscription;
        };
        if subscription.cursor.is_durable() != add.durable {
            let existing = if add.durable { "NonDurable" } else { "Durable" };
            let text = format!("{existing} subscription with the same name already exists.");
            return Admission::Reject(ErrorCode::NotAllowedError, text);
        }
        if !subscription.is_ready() || subscription.is_fenced() {
            return Admission::Wait(WaitsFor::Subscription(add.subscription.clone()));
        }
        if let Some(text) = subscription.subscription_filter_conflict(add) {
            return Admission::Reject(ErrorCode::NotAllowedError, text);
        }
        let Some(first) = subscription.consumers.first() else {
            return self.evaluate_key_sharing(session, add, live_session);
        };
        if let Some(kind) = subscription
            .kind
            .filter(|kind| *kind != add.subscription_type)
        {
            let text = format!(
                "Subscription is of different type. Active subscription type of '{}' is different than the connecting \
                 consumer's type '{}'.",
                kind.name(),
                add.subscription_type.name()
            );
            return Admission::Reject(ErrorCode::ConsumerBusy, text);
        }
        if add.subscription_type == SubscriptionType::Exclusive {
            let owner = first.client_key.0;
            if owner == session || Some(owner) == live_session {
                return limit("Exclusive consumer is already connected");
            }
            return Admission::Wait(WaitsFor::Probe(owner));
        }
        if let Some(text) = subscription.consumer_filter_conflict(add) {
            return limit(&text);
        }
        let max = self.settings.consumers_per_subscription_max;
        if max > 0 && subscription.consumers.len() >= max {
            return limit("Subscription reached max consumers limit");
        }
        self.evaluate_key_sharing(session, add, live_session)
    }

    /// The final admission check, for an existing subscription.
    fn evaluate_key_sharing(
        &self,
        session: SessionId,
        add: &AddConsumer,
        live_session: Option<SessionId>,
    ) -> Admission {
        let Some(subscription) = self.subscriptions.get(add.subscription.as_str()) else {
            return Admission::CreateSubscription;
        };
        match subscription.check_key_sharing(add) {
            Ok(()) => Admission::Admit,
            Err(KeySharingError::Rejected(code, text)) => Admission::Reject(code, text),
            Err(KeySharingError::RangeConflict((owner, _)))
                if owner != session && Some(owner) != live_session =>
            {
                Admission::Wait(WaitsFor::Probe(owner))
            }
            Err(KeySharingError::RangeConflict(client_key)) => {
                let (code, text) = subscription.range_conflict_error(client_key);
                Admission::Reject(code, text)
            }
        }
    }

    /// Handles FLOW.
    pub(crate) fn handle_flow(
        &mut self,
        session: SessionId,
        consumer_id: ConsumerId,
        permits: u32,
        ctx: &mut Context<'_>,
    ) {
        let client_key = (session, consumer_id);
        let Some(name) = self.consumers.get(&client_key).cloned() else {
            return;
        };
        self.with_subscription(&name, ctx, |subscription, _, ctx| {
            let now = ctx.now.wall;
            subscription.totals.last_flow_at = now;
            if let Some(consumer) = subscription.consumer(client_key) {
                consumer.add_permits(permits, now);
            }
            subscription.notify_on_first_flow(client_key, ctx);
        });
    }

    /// Returns byte credit after the connection has written dispatched entries.
    pub(crate) fn handle_written(
        &mut self,
        session: SessionId,
        consumer_id: ConsumerId,
        bytes: u64,
        ctx: &mut Context<'_>,
    ) {
        let client_key = (session, consumer_id);
        let Some(name) = self.consumers.get(&client_key).cloned() else {
            return;
        };
        self.with_subscription(&name, ctx, |subscription, _, _| {
            if let Some(consumer) = subscription.consumer(client_key) {
                consumer.on_written(bytes);
            }
        });
    }

    /// Handles ACK.
    pub(crate) fn handle_ack(
        &mut self,
        session: SessionId,
        consumer_id: ConsumerId,
        request_id: Option<RequestId>,
        kind: AckKind,
        ids: &[AckId],
        ctx: &mut Context<'_>,
    ) {
        let client_key = (session, consumer_id);
        let Some(name) = self.consumers.get(&client_key).cloned() else {
            if let Some(request_id) = request_id {
                let text = format!("Consumer {consumer_id} is not connected to {}", self.name);
                let error = Some(broker_error(ErrorCode::ConsumerNotFound, text));
                ctx.send_event(
                    session,
                    SessionEvent::AckDone {
                        request_id,
                        consumer_id,
                        error,
                    },
                );
            }
            return;
        };
        if self.is_non_persistent() {
            let subscription = self.subscriptions.get_mut(&name);
            if let Some(consumer) =
                subscription.and_then(|subscription| subscription.consumer(client_key))
            {
                consumer.last.acked = ctx.now.wall;
            }
            if let Some(request_id) = request_id {
                let error = None;
                let event = SessionEvent::AckDone {
                    request_id,
                    consumer_id,
                    error,
                };
                ctx.send_event(session, event);
            }
            return;
        }
        let max = self.settings.ack_waiters_max;
        self.with_subscription(&name, ctx, |subscription, view, ctx| {
            let acked = subscription.ack(client_key, kind, ids, view, ctx.now.wall);
            let Some(request_id) = request_id else { return };
            match acked {
                Ok(()) => subscription.persistence.add_waiter(
                    AckWaiter {
                        client_key,
                        request_id,
                    },
                    max,
                    ctx,
                ),
                Err(error) => {
                    let error = Some(error);
                    ctx.send_event(
                        session,
                        SessionEvent::AckDone {
                            request_id,
                            consumer_id,
                            error,
                        },
                    );
                }
            }
        });
    }

    /// Handles REDELIVER_UNACKNOWLEDGED_MESSAGES.
    pub(crate) fn handle_redeliver(
        &mut self,
        session: SessionId,
        consumer_id: ConsumerId,
        positions: &[Position],
        epoch: Option<u64>,
        ctx: &mut Context<'_>,
    ) {
        let client_key = (session, consumer_id);
        let Some(name) = self
            .consumers
            .get(&client_key)
            .cloned()
            .filter(|_| !self.is_non_persistent())
        else {
            return;
        };
        self.with_subscription(&name, ctx, |subscription, view, ctx| {
            let now = ctx.now.instant;
            subscription.redeliver(client_key, positions, epoch, view.settings, now)
        });
    }

    /// Handles CLOSE_CONSUMER.
    pub(crate) fn close_consumer(
        &mut self,
        session: SessionId,
        consumer_id: ConsumerId,
        request_id: RequestId,
        ctx: &mut Context<'_>,
    ) {
        let client_key = (session, consumer_id);
        self.cancel_consumer(client_key, ctx);
        ctx.send_event(
            session,
            SessionEvent::ConsumerClosed {
                request_id,
                consumer_id,
            },
        );
        self.remove_consumers(&[client_key], ctx);
    }

    /// Removes consumers in one step, so that none receives the pending acks of another. Then
    /// retries admissions that conflicted with them.
    pub(crate) fn remove_consumers(&mut self, client_keys: &[ClientKey], ctx: &mut Context<'_>) {
        let mut leaving: BTreeMap<Arc<str>, BTreeSet<ClientKey>> = BTreeMap::new();
        for client_key in client_keys {
            if let Some(name) = self.consumers.remove(client_key) {
                leaving.entry(name).or_default().insert(*client_key);
            }
        }
        for (name, client_keys) in leaving {
            self.with_subscription(&name, ctx, |subscription, view, ctx| {
                subscription.remove_consumers(&client_keys, view, ctx);
            });
            self.remove_unused_non_durable(&name, ctx);
            self.retry_admissions(|pending| pending.conflicts_on_subscription(&name), ctx);
        }
    }
}

/// Rejects requests that are invalid regardless of the topic's state.
fn validate_request(add: &AddConsumer) -> Result<(), (ErrorCode, &'static str)> {
    if add.subscription.is_empty() {
        return Err((ErrorCode::ProducerBusy, "Empty subscription name"));
    }
    if is_reserved(&add.subscription) {
        return Err((
            ErrorCode::ProducerBusy,
            "Subscription with reserved subscription name attempted",
        ));
    }
    // Topics are never compacted, so the compacted view is the whole topic. Table views request it.
    let is_single_active = matches!(
        add.subscription_type,
        SubscriptionType::Exclusive | SubscriptionType::Failover
    );
    if add.read_compacted && !is_single_active {
        let text = "readCompacted only allowed on failover or exclusive subscriptions";
        return Err((ErrorCode::NotAllowedError, text));
    }
    Ok(())
}

fn reject(
    session: SessionId,
    add: Box<AddConsumer>,
    code: ErrorCode,
    text: &str,
    ctx: &mut Context<'_>,
) {
    PendingAdmission {
        session,
        request: AdmissionRequest::Consumer(add),
        waits_for: WaitsFor::Log,
    }
    .reject(code, text, ctx);
}
