//! Adds and removes consumers and replicators, and takes their permits.

use super::consumer::Consumer;
use super::key_shared::policy::{KeySharingError, check_key_sharing};
use super::mode::Mode;
use super::outstanding::State;
use super::single_active::{SingleActive, ring_distance};
use super::{Dispatcher, PAUSED_PROPERTY, TopicView};
use crate::TopicSettings;
use crate::context::{ClientKey, Context};
use hulse_events::replication::{ReplicatorProgress, WINDOW_BYTES_MIN};
use hulse_events::{AckId, AckKind, AddConsumer, KeySharedPolicy, SessionEvent, SubscriptionType};
use std::collections::BTreeSet;

/// The most entries in a replicator's window, however small they are.
const WINDOW_ENTRIES_MAX: u32 = 32 * 1024;

impl Dispatcher {
    /// Checks the keys that a new consumer asks for. `add` must match the subscription's type.
    pub fn check_key_sharing(&self, add: &AddConsumer) -> Result<(), KeySharingError> {
        check_key_sharing(add, self.keys_in_use(), &self.consumers)
    }

    /// Adds an admitted consumer. The first one determines the subscription type.
    pub fn add_consumer(
        &mut self,
        mut consumer: Consumer,
        (kind, sharing): (SubscriptionType, KeySharedPolicy),
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        self.restore_rollbacks(view);
        self.restore_failures(view);
        if self.consumers.is_empty() {
            self.mode = Mode::new(kind, sharing, view.settings);
            self.rewind(view.settings);
        }
        let (client_key, is_failover) = (consumer.client_key, kind == SubscriptionType::Failover);
        // The Java client always sends an epoch, but only Exclusive and Failover use it.
        consumer.epoch.take_if(|_| self.mode.is_shared());
        if is_failover {
            consumer.ring_distance = ring_distance(&consumer.name, view.topic);
        }
        self.consumers.insert(consumer, is_failover);
        if let Some((keys, added)) = self.mode.keys_mut().zip(self.consumers.find(client_key)) {
            keys.add_consumer(added, &self.consumers);
        }
        if !self.choose_active(view, ctx) {
            self.notify(client_key, ctx);
        }
        self.report_policy_warnings(ctx);
    }

    /// Removes consumers, requeues their messages and discards their permits. Rebalances once,
    /// however many are removed.
    pub fn remove_consumers(
        &mut self,
        client_keys: &BTreeSet<ClientKey>,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        for client_key in client_keys {
            self.inspect_departure(*client_key, ctx);
        }
        if self
            .consumers
            .iter()
            .all(|consumer| client_keys.contains(&consumer.client_key))
        {
            return self.remove_all_consumers(view.settings);
        }
        for position in self.outstanding.positions(|row| {
            row.holder()
                .is_some_and(|holder| client_keys.contains(&holder))
        }) {
            self.give_back(position, view.settings);
        }
        self.consumers.remove(client_keys);
        if let Some(chunks) = &mut self.chunks {
            chunks.remove_consumers(client_keys);
        }
        if let Some(keys) = self.mode.keys_mut() {
            keys.remove_consumers(client_keys, &self.consumers);
        }
        self.choose_active(view, ctx);
    }

    /// Removes all consumers in one step, so that nothing is redelivered to one that is about to be
    /// removed.
    pub fn remove_all_consumers(&mut self, settings: &TopicSettings) {
        if self.consumers.is_empty() {
            return;
        }
        if !self.is_replicator()
            && let Some(kind) = self.kind()
        {
            // The indexes by key go at once, rather than row by row.
            self.mode = Mode::Shared(Default::default());
            for position in self
                .outstanding
                .positions(|row| row.holder().is_some() || row.is_in_key_queue())
            {
                self.set_state(position, State::Unread, settings);
            }
            self.mode = Mode::new(kind, KeySharedPolicy::default(), settings);
        }
        self.consumers = Default::default();
        self.rewind(settings);
        self.chunks = None;
    }

    /// Disconnects all consumers, or only the active one for Exclusive and Failover, as in Pulsar.
    pub fn disconnect_for_seek(
        &mut self,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) -> Vec<ClientKey> {
        let all = self.consumers.iter().map(|consumer| consumer.client_key);
        let removed = Vec::from_iter(all.filter(|consumer| {
            self.mode
                .active_key()
                .is_none_or(|active| active == *consumer)
        }));
        for (session, consumer_id) in removed.iter().copied() {
            ctx.send_event(session, SessionEvent::CloseConsumer { consumer_id });
        }
        self.remove_consumers(&removed.iter().copied().collect(), view, ctx);
        removed
    }

    /// Reselects the active consumer. Returns whether it has changed.
    fn choose_active(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>) -> bool {
        if !matches!(self.mode, Mode::SingleActive(_)) {
            return false;
        }
        let chosen = SingleActive::candidate(&self.consumers, view);
        if chosen == self.mode.active_key() {
            return false;
        }
        if let Mode::SingleActive(active) = &mut self.mode {
            active.activate(chosen, &mut self.consumers, ctx);
        }
        self.rewind(view.settings);
        true
    }

    fn notify(&mut self, client_key: ClientKey, ctx: &mut Context<'_>) {
        if let (Mode::SingleActive(active), Some(consumer)) =
            (&mut self.mode, self.consumers.find_mut(client_key))
        {
            active.notify(consumer, ctx);
        }
    }

    /// Handles FLOW. A consumer that sends it is ready to receive its active state.
    pub fn on_flow(&mut self, client_key: ClientKey, permits: u32, ctx: &mut Context<'_>) {
        self.totals.last_flow_at = ctx.now.wall;
        if let Some(consumer) = self.consumers.find_mut(client_key) {
            consumer.add_permits(permits, ctx.now.wall);
            if !consumer.active_state_sent {
                self.notify(client_key, ctx);
            }
        }
    }

    /// Returns byte credit after the connection has written dispatched entries.
    pub fn on_written(&mut self, client_key: ClientKey, bytes: u64) {
        if let Some(consumer) = self.consumers.find_mut(client_key) {
            consumer.on_written(bytes);
        }
    }

    /// While paused, consumers stay connected and may acknowledge, but receive no new message.
    pub fn set_paused(&mut self, is_paused: bool) {
        self.cursor
            .get_mut()
            .set_property(PAUSED_PROPERTY, is_paused.then_some(1));
        self.is_paused = is_paused;
    }

    /// Delivers all unacknowledged entries to a replicator, in place of any earlier one.
    pub fn attach_replicator(&mut self, client_key: ClientKey, ctx: &mut Context<'_>) {
        self.consumers = Default::default();
        self.chunks = None;
        self.rewind(&ctx.config.settings);
        let (_, consumer_id) = client_key;
        let add = AddConsumer {
            name: self.name.to_string(),
            uses_auto_consume: true,
            ..AddConsumer::with_defaults(consumer_id, &self.name, SubscriptionType::Exclusive)
        };
        let mut consumer = Consumer::new(client_key, add, WINDOW_BYTES_MIN, ctx.now);
        consumer.add_permits(WINDOW_ENTRIES_MAX, ctx.now.wall);
        self.consumers.insert(consumer, false);
    }

    /// Acknowledges entries and reopens the window. Returns false if they were delivered to an
    /// earlier replicator.
    pub fn on_replicator_progress(
        &mut self,
        progress: &ReplicatorProgress,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) -> bool {
        let attached = self.consumers.first().map(|consumer| consumer.client_key);
        let Some(client_key) = attached.filter(|(_, id)| *id == progress.consumer_id) else {
            return false;
        };
        let is_durable = self.cursor().is_durable();
        let ids = progress.positions.iter().map(|&position| AckId {
            position,
            remaining: None,
        });
        if is_durable
            && let Err(error) = self.ack(
                client_key,
                AckKind::Individual,
                &Vec::from_iter(ids),
                view,
                ctx.now,
            )
        {
            ctx.report(format!("{}: {}: {}", view.topic, self.name, error.message));
        }
        // Otherwise many idle topics could each keep a large window, and fill them all at once.
        let is_caught_up = is_durable && self.cursor().mark_delete() >= view.entry_ranges.end();
        if let Some(consumer) = self.consumers.first_mut() {
            let entries = u32::try_from(progress.positions.len()).unwrap_or(u32::MAX);
            consumer.add_permits(entries, ctx.now.wall);
            consumer.on_written(progress.bytes);
            consumer.set_unwritten_bytes_max(match is_caught_up {
                true => WINDOW_BYTES_MIN,
                false => progress.window_bytes.max(WINDOW_BYTES_MIN),
            });
        }
        true
    }
}
