//! The consumers of a dispatcher: adding and removing them, and their permits.

use super::consumer::Consumer;
use super::consumer_list::ConsumerList;
use super::key_shared::KeyShared;
use super::single_active::{ActiveConsumer, ring_distance};
use super::{Dispatcher, TopicView};
use crate::context::{ClientKey, Context};
use hulse_events::{KeySharedPolicy, SessionEvent, SubscriptionType};
use std::collections::BTreeSet;

impl Dispatcher {
    pub fn index_of(&self, client_key: ClientKey) -> Option<usize> {
        self.consumers.index_of(client_key)
    }

    pub(super) fn consumer(&mut self, client_key: ClientKey) -> Option<&mut Consumer> {
        let at = self.index_of(client_key)?;
        self.consumers.get_mut(at)
    }

    /// Adds an admitted consumer. The first one determines the subscription type.
    pub fn add_consumer(
        &mut self,
        mut consumer: Consumer,
        (kind, sharing): (SubscriptionType, KeySharedPolicy),
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        if self.consumers.is_empty() {
            self.kind = Some(kind);
            self.active = ActiveConsumer::default();
            self.rewind();
            let by_key = kind == SubscriptionType::KeyShared;
            self.key_shared = by_key.then(|| Box::new(KeyShared::new(sharing, view.settings)));
        }
        if self.is_individual_ack_mode() {
            // The Java client always sends an epoch, but only Exclusive and Failover use it.
            consumer.epoch = None;
        }
        if kind == SubscriptionType::Failover {
            consumer.ring_distance = ring_distance(&consumer.name, view.topic);
        }
        let client_key = consumer.client_key;
        let order = |consumer: &Consumer| match kind {
            SubscriptionType::Failover => (consumer.priority_level, consumer.name.clone()),
            _ => (consumer.priority_level, String::new()),
        };
        let sort_key = order(&consumer);
        let at = self
            .consumers
            .partition_point(|other| order(other) <= sort_key);
        self.consumers.insert(at, consumer);
        if let (Some(keys), Some(added)) = (&mut self.key_shared, self.consumers.get(at)) {
            keys.add_consumer(added, &self.consumers);
        }
        if self.is_single_active() {
            self.choose_active(Some(client_key), view, ctx);
        }
        self.report_inactive_policy(view, ctx);
    }

    /// Removes consumers, requeues their pending acks and discards their permits. Rebalances once,
    /// however many are removed.
    pub fn remove_consumers(
        &mut self,
        client_keys: &BTreeSet<ClientKey>,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        let removed = self.consumers.extract(client_keys);
        if removed.is_empty() {
            return;
        }
        self.unacked -= removed.iter().map(|consumer| consumer.unacked).sum::<u64>();
        match self.key_shared {
            Some(_) => self.remove_key_shared_consumers(removed, client_keys),
            None => {
                let held = removed
                    .into_iter()
                    .flat_map(|consumer| consumer.pending_acks);
                held.for_each(|(position, pending)| self.replay.add(position, pending.bytes));
            }
        }
        self.release_chunks(client_keys);
        if self.consumers.is_empty() {
            self.key_shared = None;
            self.rewind();
            self.active = ActiveConsumer::default();
        } else if self.is_single_active() {
            self.choose_active(None, view, ctx);
        }
        self.maybe_unblock_subscription(view.settings);
    }

    /// Removes all consumers in one step, so that nothing is redelivered to one that is about to be
    /// removed.
    pub fn remove_all_consumers(&mut self) {
        self.consumers = ConsumerList::default();
        self.key_shared = None;
        self.unacked = 0;
        self.unacked_limit_reached = false;
        self.active = ActiveConsumer::default();
        self.rewind();
    }

    /// Disconnects all consumers, or only the active one for Exclusive and Failover, as in Pulsar.
    pub fn disconnect_for_seek(
        &mut self,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) -> Vec<ClientKey> {
        let removed: Vec<ClientKey> = match self.kind {
            Some(SubscriptionType::Exclusive | SubscriptionType::Failover) => {
                self.active.client_key.into_iter().collect()
            }
            _ => self
                .consumers
                .iter()
                .map(|consumer| consumer.client_key)
                .collect(),
        };
        for (session, consumer_id) in removed.iter().copied() {
            ctx.send_event(session, SessionEvent::CloseConsumer { consumer_id });
        }
        if removed.len() == self.consumers.len() {
            self.remove_all_consumers();
        } else {
            self.remove_consumers(&removed.iter().copied().collect(), view, ctx);
        }
        removed
    }

    /// Handles FLOW.
    pub fn on_flow(&mut self, client_key: ClientKey, permits: u32, ctx: &mut Context<'_>) {
        let now = ctx.now.wall;
        self.totals.last_flow_at = now;
        if let Some(consumer) = self.consumer(client_key) {
            consumer.add_permits(permits, now);
        }
        self.notify_on_first_flow(client_key, ctx);
    }

    /// Returns byte credit after the connection has written dispatched entries.
    pub fn on_written(&mut self, client_key: ClientKey, bytes: u64) {
        if let Some(consumer) = self.consumer(client_key) {
            consumer.on_written(bytes);
        }
    }

    /// When the backlog is empty, sends REACHED_END_OF_TOPIC once to each consumer that has sent
    /// FLOW. A backward seek re-arms the notification.
    pub fn notify_end_of_topic(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>) {
        let is_done =
            self.cursor.backlog(view.entry_ranges) == 0 && !self.has_trimmed_backlog(view);
        for consumer in self.consumers.iter_mut() {
            let should_notify =
                is_done && !consumer.end_of_topic_sent && consumer.totals.granted > 0;
            if should_notify {
                let (session, consumer_id) = consumer.client_key;
                ctx.send_event(session, SessionEvent::ReachedEndOfTopic { consumer_id });
            }
            consumer.end_of_topic_sent = is_done && (consumer.end_of_topic_sent || should_notify);
        }
    }
}
