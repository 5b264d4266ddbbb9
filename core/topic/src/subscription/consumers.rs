//! The commands of connected consumers (FLOW, ACK, REDELIVER, CLOSE_CONSUMER), and their removal.

use super::state::Subscription;
use super::{Interruptions, Subscriptions, view_of};
use crate::admission_queue::cancel_consumer;
use crate::context::{Caller, ClientKey, Context, broker_error};
use crate::ledgers::Ledgers;
use hulse_events::{AckId, AckKind, ErrorCode, SessionEvent};
use hulse_model::{ConsumerId, Position, RequestId, SessionId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Tells a consumer that it is closed.
pub(crate) type CloseEvent = fn(ConsumerId) -> SessionEvent;

impl Subscriptions {
    pub(crate) fn has_consumers(&self) -> bool {
        !self.consumers.is_empty()
    }

    pub(crate) fn consumer_count(&self) -> usize {
        self.consumers.len()
    }

    /// The name of a connected consumer's subscription.
    pub(crate) fn name_of(&self, client_key: ClientKey) -> Option<&Arc<str>> {
        self.consumers.get(&client_key)
    }

    /// A connected consumer's subscription.
    pub(super) fn subscription_of(&self, client_key: ClientKey) -> Option<&Subscription> {
        self.get(self.name_of(client_key)?)
    }

    /// Handles FLOW.
    pub(crate) fn handle_flow(
        &mut self,
        ledgers: &Ledgers,
        session: SessionId,
        consumer_id: ConsumerId,
        permits: u32,
        ctx: &mut Context<'_>,
    ) {
        let client_key = (session, consumer_id);
        let Some(name) = self.consumers.get(&client_key).cloned() else {
            return;
        };
        self.with_subscription(ledgers, &name, ctx, |subscription, _, ctx| {
            subscription.dispatcher.on_flow(client_key, permits, ctx);
        });
    }

    /// Returns byte credit after the connection has written dispatched entries.
    pub(crate) fn handle_written(
        &mut self,
        ledgers: &Ledgers,
        session: SessionId,
        consumer_id: ConsumerId,
        bytes: u64,
        ctx: &mut Context<'_>,
    ) {
        let client_key = (session, consumer_id);
        let Some(name) = self.consumers.get(&client_key).cloned() else {
            return;
        };
        self.with_subscription(ledgers, &name, ctx, |subscription, _, _| {
            subscription.dispatcher.on_written(client_key, bytes);
        });
    }

    /// Handles ACK.
    pub(crate) fn handle_ack(
        &mut self,
        ledgers: &Ledgers,
        client_key: ClientKey,
        request_id: Option<RequestId>,
        kind: AckKind,
        ids: &[AckId],
        ctx: &mut Context<'_>,
    ) {
        let (session, consumer_id) = client_key;
        let Some(name) = self.consumers.get(&client_key).cloned() else {
            return reject_ack(session, consumer_id, request_id, ctx);
        };
        if ctx.config.is_non_persistent() {
            if let Some(subscription) = self.by_name.get_mut(&name) {
                subscription
                    .dispatcher
                    .count_acks(client_key, 1, ctx.now.wall);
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
        self.with_subscription(ledgers, &name, ctx, |subscription, view, ctx| {
            subscription
                .dispatcher
                .inspect_ack(client_key, kind, ids, ctx);
            let translated = subscription.dispatcher.translate_ack(ids, view);
            let ids = translated.as_deref().unwrap_or(ids);
            subscription.ack((client_key, request_id), kind, ids, view, ctx)
        });
    }

    /// Handles REDELIVER_UNACKNOWLEDGED_MESSAGES.
    pub(crate) fn handle_redeliver(
        &mut self,
        ledgers: &Ledgers,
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
            .filter(|_| !ctx.config.is_non_persistent())
        else {
            return;
        };
        self.with_subscription(ledgers, &name, ctx, |subscription, view, ctx| {
            subscription
                .dispatcher
                .redeliver(client_key, positions, epoch, view, ctx.now)
        });
    }

    /// Handles an ACK with `ChecksumMismatch`.
    pub(crate) fn handle_checksum_mismatch(
        &mut self,
        ledgers: &Ledgers,
        client_key: ClientKey,
        positions: &[Position],
        ctx: &mut Context<'_>,
    ) {
        let Some(name) = self.consumers.get(&client_key).cloned() else {
            return;
        };
        self.with_subscription(ledgers, &name, ctx, |subscription, view, ctx| {
            for position in positions {
                subscription.refuse_overtaken_ack(client_key, *position, ctx);
                subscription
                    .dispatcher
                    .on_checksum_mismatch(client_key, *position, view, ctx);
            }
        });
    }

    /// Call for CLOSE_CONSUMER, before the consumer is removed.
    pub(crate) fn on_closed_by_client(&mut self, client_key: ClientKey) {
        let name = self.consumers.get(&client_key);
        if let Some(subscription) = name.and_then(|name| self.by_name.get_mut(name)) {
            subscription.dispatcher.on_closed_by_client(client_key);
        }
    }

    /// Applies the retry policies to a broken connection and returns its consumers.
    pub(crate) fn on_connection_lost(
        &mut self,
        ledgers: &Ledgers,
        session: SessionId,
        ctx: &Context<'_>,
    ) -> Vec<ClientKey> {
        let view = view_of(
            ledgers,
            ctx.config,
            self.delayed_index.as_deref(),
            self.is_terminated,
        );
        let of_session = self.consumers.range((session, 0)..=(session, u64::MAX));
        let client_keys: Vec<ClientKey> = of_session.map(|(client_key, _)| *client_key).collect();
        for client_key in &client_keys {
            let name = self.consumers.get(client_key);
            if let Some(subscription) = name.and_then(|name| self.by_name.get_mut(name)) {
                subscription
                    .dispatcher
                    .on_connection_lost(*client_key, &view, ctx.now);
            }
        }
        client_keys
    }

    /// Stops routing commands to these consumers and groups them by subscription, for
    /// [`Self::detach_consumers`].
    pub(crate) fn unregister_consumers(
        &mut self,
        client_keys: &[ClientKey],
    ) -> BTreeMap<Arc<str>, BTreeSet<ClientKey>> {
        let mut leaving: BTreeMap<Arc<str>, BTreeSet<ClientKey>> = BTreeMap::new();
        for client_key in client_keys {
            if let Some(name) = self.consumers.remove(client_key) {
                leaving.entry(name).or_default().insert(*client_key);
            }
        }
        leaving
    }

    /// Removes consumers in one step, so that none receives the pending acks of another.
    pub(crate) fn detach_consumers(
        &mut self,
        ledgers: &Ledgers,
        name: &str,
        client_keys: &BTreeSet<ClientKey>,
        ctx: &mut Context<'_>,
    ) {
        self.with_subscription(ledgers, name, ctx, |subscription, view, ctx| {
            subscription
                .dispatcher
                .remove_consumers(client_keys, view, ctx);
        });
    }

    /// The consumers of subscriptions that have nothing left to read.
    pub(crate) fn caught_up_consumers(&self, ledgers: &Ledgers) -> Vec<ClientKey> {
        let caught_up = self
            .iter()
            .filter(|subscription| !subscription.is_replicator())
            .filter(|subscription| subscription.is_caught_up(ledgers.entry_ranges()));
        let consumers = caught_up.flat_map(|subscription| subscription.consumers().iter());
        consumers.map(|consumer| consumer.client_key).collect()
    }

    /// Whether any consumer constrains the topic's schema.
    pub(crate) fn constrains_schema(&self) -> bool {
        let mut consumers = self
            .iter()
            .flat_map(|subscription| subscription.consumers().iter());
        consumers.any(|consumer| !consumer.accepts_any_schema)
    }

    /// Closes all consumers at once.
    pub(crate) fn disconnect_consumers(&mut self, ctx: &mut Context<'_>) {
        self.stop_replicators(ctx);
        for subscription in self.by_name.values_mut() {
            subscription
                .dispatcher
                .remove_all_consumers(&ctx.config.settings);
        }
        for (session, consumer_id) in std::mem::take(&mut self.consumers).into_keys() {
            ctx.send_event(session, SessionEvent::CloseConsumer { consumer_id });
        }
    }

    /// Closes the consumers of each subscription once they have the rest of their messages.
    pub(crate) fn close_consumers(
        &mut self,
        ledgers: &Ledgers,
        close_event: CloseEvent,
        ctx: &mut Context<'_>,
    ) {
        self.stop_replicators(ctx);
        let view = view_of(
            ledgers,
            ctx.config,
            self.delayed_index.as_deref(),
            self.is_terminated,
        );
        for subscription in self.by_name.values_mut() {
            if subscription.is_dispatching()
                && subscription.dispatcher.finish_messages(ctx.now.instant)
            {
                self.interruptions.get_or_insert_default().close_event = Some(close_event);
            } else {
                subscription.dispatcher.remove_all_consumers(view.settings);
            }
            self.timers.update(subscription);
        }
        let mut closed = Vec::new();
        for (client_key, name) in self.consumers.iter() {
            if self
                .get(name)
                .is_none_or(|found| found.consumers().is_empty())
            {
                closed.push(*client_key);
            }
        }
        for (session, consumer_id) in closed {
            self.consumers.remove(&(session, consumer_id));
            ctx.send_event(session, close_event(consumer_id));
        }
        self.remove_all_unused_non_durable(ctx);
    }

    /// Takes what has waited for the end of chunked messages, to be tried again.
    pub(crate) fn take_interruptions(&mut self) -> Interruptions {
        match self.interruptions.take() {
            Some(waiting) => *waiting,
            None => Interruptions::default(),
        }
    }

    /// A non-persistent topic has no last message. The misleading text is the one Pulsar returns.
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

/// Responds to an ACK from a consumer that is not connected, if it asks for a receipt.
pub(crate) fn reject_ack(
    session: SessionId,
    consumer_id: ConsumerId,
    request_id: Option<RequestId>,
    ctx: &mut Context<'_>,
) {
    if let Some(request_id) = request_id {
        let text = format!(
            "Consumer {consumer_id} is not connected to {}",
            ctx.config.name
        );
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
}

/// Responds to CLOSE_CONSUMER, and rejects the consumer if it is still waiting for admission.
pub(crate) fn confirm_close_consumer(caller: Caller, ctx: &mut Context<'_>) {
    let ((session, consumer_id), request_id) = (caller.client_key, caller.request_id);
    cancel_consumer(caller.client_key, ctx);
    ctx.send_event(
        session,
        SessionEvent::ConsumerClosed {
            request_id,
            consumer_id,
        },
    );
}
