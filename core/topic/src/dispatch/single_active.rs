//! Selects the active consumer of an Exclusive or Failover subscription and applies the failover
//! delay.

use super::consumer::Consumer;
use super::{Dispatcher, TopicView};
use crate::context::{ClientKey, Context};
use hulse_events::{SessionEvent, SubscriptionType};
use hulse_model::hash::murmur3_32;
use hulse_model::{Instant, TopicName};
use std::time::Duration;

/// Hash ring points per Failover consumer.
const RING_POINTS: u32 = 100;

/// The active consumer.
#[derive(Debug, Default)]
pub(crate) struct ActiveConsumer {
    pub client_key: Option<ClientKey>,
    /// Delivery waits until then: the previous consumer may have acks in flight, and others may be
    /// about to join.
    pub starts_at: Option<Instant>,
    /// When to notify consumers that have not been sent their active state yet.
    pub notify_at: Option<Instant>,
}

/// Expectation: Go clients up to 0.19 drop commands that arrive before they have registered the
/// consumer, which happens between the SUBSCRIBE response and the first FLOW. So the notification
/// waits for FLOW, but only this long: a zero-queue consumer may not send FLOW until it is active.
/// Pulsar always waits this long.
const NOTIFY_DELAY_MAX: Duration = Duration::from_secs(1);

impl Dispatcher {
    /// The active consumer, unless the failover delay is still running.
    pub(crate) fn active_consumer(&self) -> Option<&Consumer> {
        match self.active.starts_at {
            Some(_) => None,
            None => self
                .consumers
                .iter()
                .find(|consumer| Some(consumer.client_key) == self.active.client_key),
        }
    }

    /// Reselects after a consumer was added or removed. If nothing changes, only `added` is
    /// notified.
    pub(crate) fn choose_active(
        &mut self,
        added: Option<ClientKey>,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        let chosen = self.candidate(view);
        if chosen == self.active.client_key {
            if let Some(added) = added {
                self.send_active_state(added, ctx);
            }
            return;
        }
        self.active.client_key = chosen;
        self.rewind();
        let delay = view.settings.failover_delay;
        let waits = chosen.is_some() && self.kind == Some(SubscriptionType::Failover);
        if waits && !delay.is_zero() {
            // As in Pulsar, further changes do not extend the delay: nothing has been delivered
            // since the first one.
            let starts_at = ctx.now.instant.after(delay);
            self.active.starts_at.get_or_insert(starts_at);
        } else {
            self.active.starts_at = None;
            self.broadcast_active_state(ctx);
        }
    }

    /// Ends the failover delay. Nothing was read during it, so delivery starts after the
    /// mark-delete position and skips entries acknowledged meanwhile.
    pub(crate) fn activate_if_due(&mut self, ctx: &mut Context<'_>) {
        if self
            .active
            .starts_at
            .is_some_and(|at| at <= ctx.now.instant)
        {
            self.active.starts_at = None;
            self.broadcast_active_state(ctx);
        }
    }

    /// A consumer that sends FLOW is ready to receive its active state.
    pub(crate) fn notify_on_first_flow(&mut self, client_key: ClientKey, ctx: &mut Context<'_>) {
        if self
            .consumer(client_key)
            .is_some_and(|consumer| !consumer.active_state_sent)
        {
            self.send_active_state(client_key, ctx);
        }
    }

    /// Notifies consumers that have not sent FLOW in time.
    pub(crate) fn notify_active_state_if_due(&mut self, ctx: &mut Context<'_>) {
        if self
            .active
            .notify_at
            .is_some_and(|at| at <= ctx.now.instant)
        {
            self.active.notify_at = None;
            let waiting = self
                .consumers
                .iter()
                .filter(|consumer| !consumer.active_state_sent);
            let client_keys: Vec<ClientKey> = waiting.map(|consumer| consumer.client_key).collect();
            for client_key in client_keys {
                self.send_active_state(client_key, ctx);
            }
        }
    }

    fn broadcast_active_state(&mut self, ctx: &mut Context<'_>) {
        let client_keys: Vec<ClientKey> = self
            .consumers
            .iter()
            .map(|consumer| consumer.client_key)
            .collect();
        for client_key in client_keys {
            self.send_active_state(client_key, ctx);
        }
    }

    /// Sends ACTIVE_CONSUMER_CHANGE (Failover only). The new and the previous active consumer are
    /// both notified when the delay ends, so that they never both act as the active one.
    fn send_active_state(&mut self, client_key: ClientKey, ctx: &mut Context<'_>) {
        let is_active = Some(client_key) == self.active.client_key;
        let is_early = is_active && self.active.starts_at.is_some();
        if self.kind != Some(SubscriptionType::Failover) || is_early {
            return;
        }
        let Some(consumer) = self.consumer(client_key) else {
            return;
        };
        // Before the first FLOW, `out_of_permits_since` is the connect time.
        let at = consumer.out_of_permits_since.after(NOTIFY_DELAY_MAX);
        consumer.active_state_sent |= consumer.totals.granted > 0 || at <= ctx.now.instant;
        if consumer.active_state_sent {
            let (session, consumer_id) = client_key;
            let event = SessionEvent::ActiveConsumerChanged {
                consumer_id,
                is_active,
            };
            ctx.send_event(session, event);
        } else {
            self.active.notify_at = Instant::earliest(&[self.active.notify_at, Some(at)]);
        }
    }

    /// The consumer that should be active. Consumers are sorted by priority level, then name; only
    /// the highest priority is eligible.
    fn candidate(&self, view: &TopicView<'_>) -> Option<ClientKey> {
        let best = self.consumers.first()?.priority_level;
        let count = self
            .consumers
            .partition_point(|consumer| consumer.priority_level == best);
        let candidates = self.consumers.get(..count)?;
        let partition = view.topic.partition();
        let chosen = match partition.filter(|_| !view.settings.failover_consistent_hashing) {
            Some(partition) => candidates.get(partition as usize % count),
            // The later candidate wins a collision.
            None => {
                let reversed = candidates.iter().rev();
                reversed.min_by_key(|consumer| consumer.ring_distance)
            }
        };
        chosen.map(|consumer| consumer.client_key)
    }
}

/// The distance on the hash ring from the topic to the next point of this consumer name. As in
/// Pulsar, the nearest consumer is active.
pub(crate) fn ring_distance(name: &str, topic: &TopicName) -> u32 {
    let target = murmur3_32(topic.as_str().as_bytes());
    let points = (0..RING_POINTS).map(|point| murmur3_32(format!("{name}{point}").as_bytes()));
    let distances = points.map(|point| point.wrapping_sub(target));
    distances.min().unwrap_or(u32::MAX)
}
