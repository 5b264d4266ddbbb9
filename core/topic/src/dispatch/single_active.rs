//! Selects the active consumer of an Exclusive or Failover subscription and applies the failover
//! delay.

use super::TopicView;
use super::consumer::Consumer;
use super::consumers::Consumers;
use crate::context::{ClientKey, Context};
use hulse_events::{SessionEvent, SubscriptionType};
use hulse_model::hash::murmur3_32;
use hulse_model::{Instant, TopicName};
use std::time::Duration;

/// Hash ring points per Failover consumer.
const RING_POINTS: u32 = 100;

/// How long the notification waits for the first FLOW of a client that would drop it before. A
/// zero-queue consumer may not send FLOW until it is active.
const NOTIFY_DELAY_MAX: Duration = Duration::from_secs(1);

/// The active consumer.
#[derive(Debug)]
pub(super) struct SingleActive {
    kind: SubscriptionType,
    client_key: Option<ClientKey>,
    /// Delivery waits until then: the previous consumer may have acks in flight, and others may be
    /// about to join.
    starts_at: Option<Instant>,
    /// When to notify consumers that have not been sent their active state yet.
    notify_at: Option<Instant>,
}

impl SingleActive {
    pub fn new(kind: SubscriptionType) -> SingleActive {
        SingleActive {
            kind,
            client_key: None,
            starts_at: None,
            notify_at: None,
        }
    }

    pub fn kind(&self) -> SubscriptionType {
        self.kind
    }

    pub fn client_key(&self) -> Option<ClientKey> {
        self.client_key
    }

    /// The active consumer, unless the failover delay is still running.
    pub fn started(&self) -> Option<ClientKey> {
        match self.starts_at {
            Some(_) => None,
            None => self.client_key,
        }
    }

    pub fn starts_at(&self) -> Option<Instant> {
        self.starts_at
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        Instant::earliest(&[self.starts_at, self.notify_at])
    }

    /// The consumer that should be active. Consumers are sorted by priority level, then name; only
    /// the highest priority is eligible.
    pub fn candidate(consumers: &Consumers, view: &TopicView<'_>) -> Option<ClientKey> {
        let best = consumers.first()?.priority_level;
        let count = consumers.partition_point(|consumer| consumer.priority_level == best);
        let candidates = consumers.get(..count)?;
        let chosen = match view.topic.partition() {
            Some(partition) if !view.settings.failover_consistent_hashing => {
                candidates.get(partition as usize % count)
            }
            // The later candidate wins a collision.
            _ => candidates
                .iter()
                .rev()
                .min_by_key(|consumer| consumer.ring_distance),
        };
        chosen.map(|consumer| consumer.client_key)
    }

    /// Makes another consumer the active one.
    pub fn activate(
        &mut self,
        chosen: Option<ClientKey>,
        consumers: &mut Consumers,
        ctx: &mut Context<'_>,
    ) {
        self.client_key = chosen;
        let delay = ctx.config.settings.failover_delay;
        if chosen.is_some() && self.kind == SubscriptionType::Failover && !delay.is_zero() {
            // As in Pulsar, further changes do not extend the delay: nothing has been delivered
            // since the first one.
            self.starts_at.get_or_insert(ctx.now.instant.after(delay));
        } else {
            self.starts_at = None;
            consumers
                .iter_mut()
                .for_each(|consumer| self.notify(consumer, ctx));
        }
    }

    /// Ends the failover delay, and notifies consumers that have not sent FLOW in time.
    pub fn handle_timeout(&mut self, consumers: &mut Consumers, ctx: &mut Context<'_>) {
        let is_due = |at: &mut Instant| *at <= ctx.now.instant;
        let has_started = self.starts_at.take_if(is_due).is_some();
        if self.notify_at.take_if(is_due).is_some() || has_started {
            for consumer in consumers.iter_mut() {
                if has_started || !consumer.active_state_sent {
                    self.notify(consumer, ctx);
                }
            }
        }
    }

    /// Sends ACTIVE_CONSUMER_CHANGE (Failover only). The new and the previous active consumer are
    /// both notified when the delay ends, so that they never both act as the active one.
    pub fn notify(&mut self, consumer: &mut Consumer, ctx: &mut Context<'_>) {
        let is_active = Some(consumer.client_key) == self.client_key;
        if self.kind != SubscriptionType::Failover || is_active && self.starts_at.is_some() {
            return;
        }
        // Before the first FLOW, `out_of_permits_since` is the connect time.
        let at = consumer.out_of_permits_since.after(NOTIFY_DELAY_MAX);
        consumer.active_state_sent |=
            !consumer.drops_early_commands || consumer.totals.granted > 0 || at <= ctx.now.instant;
        if consumer.active_state_sent {
            let (session, consumer_id) = consumer.client_key;
            ctx.send_event(
                session,
                SessionEvent::ActiveConsumerChanged {
                    consumer_id,
                    is_active,
                },
            );
        } else {
            self.notify_at = Instant::earliest(&[self.notify_at, Some(at)]);
        }
    }

    pub fn check(&self, consumers: &Consumers) {
        let is_connected = self
            .client_key
            .and_then(|active| consumers.index_of(active))
            .is_some();
        // Invariant: if any consumer is connected, one of the connected consumers is active.
        assert!(is_connected != consumers.is_empty(), "{self:?}");
        // Invariant: an Exclusive subscription has one consumer.
        assert!(
            self.kind != SubscriptionType::Exclusive || consumers.len() <= 1,
            "Exclusive with several consumers"
        );
    }
}

/// The distance on the hash ring from the topic to the next point of this consumer name. As in
/// Pulsar, the nearest consumer is active.
pub(super) fn ring_distance(name: &str, topic: &TopicName) -> u32 {
    let target = murmur3_32(topic.as_str().as_bytes());
    let points = (0..RING_POINTS).map(|point| murmur3_32(format!("{name}{point}").as_bytes()));
    let distances = points.map(|point| point.wrapping_sub(target));
    distances.min().unwrap_or(u32::MAX)
}
