//! Exclusive and Failover: which consumer is the active one, and when it may begin.

use crate::consumer::Consumer;
use crate::context::{ClientKey, Context};
use crate::subscription::{Subscription, TopicView};
use hulse_events::{SessionEvent, SubscriptionType};
use hulse_model::hash::murmur3_32;
use hulse_model::{Instant, TopicName};
use std::time::Duration;

/// Points that each candidate has on the ring that chooses among Failover consumers of a topic without partitions.
const RING_POINTS: u32 = 100;

/// The active consumer.
#[derive(Debug, Default)]
pub(crate) struct ActiveConsumer {
    pub client_key: Option<ClientKey>,
    /// It gets nothing before this moment: acks of the one before may still be on their way.
    pub starts_at: Option<Instant>,
    /// Who does not know by then whether it is the active one is told.
    pub notify_at: Option<Instant>,
}

/// Expectation: Go clients up to 0.19 forget what comes before they have made the consumer, which they do between the answer to SUBSCRIBE
/// and the first FLOW. So that is waited for, though not for long: who takes one message at a time may ask for the first one only when
/// it is active. Pulsar waits as long in any case.
const NOTIFY_DELAY_MAX: Duration = Duration::from_secs(1);

impl Subscription {
    /// The consumer that may get entries now.
    pub(crate) fn active_consumer(&self) -> Option<&Consumer> {
        match self.active.starts_at {
            Some(_) => None,
            None => self
                .consumers
                .iter()
                .find(|consumer| Some(consumer.client_key) == self.active.client_key),
        }
    }

    /// Somebody came or left: chooses again. `newcomer` is told at once if nothing changed.
    pub(crate) fn choose_active(
        &mut self,
        added: Option<ClientKey>,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        let chosen = self.candidate(view.topic);
        if chosen == self.active.client_key {
            if let Some(added) = added {
                self.send_active_state(added, ctx);
            }
            return;
        }
        let before = std::mem::replace(&mut self.active.client_key, chosen);
        self.rewind();
        let delay = view.settings.failover_delay;
        let waits =
            before.is_some() && chosen.is_some() && self.kind == Some(SubscriptionType::Failover);
        if waits && !delay.is_zero() {
            // However often that changes meanwhile, somebody begins then: nobody has been given anything since the first
            // change. So does Pulsar.
            let starts_at = ctx.now.instant.after(delay);
            self.active.starts_at.get_or_insert(starts_at);
        } else {
            self.active.starts_at = None;
            self.broadcast_active_state(ctx);
        }
    }

    /// The new active consumer has waited long enough. It begins after the mark, as since the change nothing was read
    /// for it; what was acknowledged meanwhile is skipped.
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

    /// It asks for messages: now it hears what is said to it.
    pub(crate) fn notify_on_first_flow(&mut self, client_key: ClientKey, ctx: &mut Context<'_>) {
        if self
            .consumer(client_key)
            .is_some_and(|consumer| !consumer.active_state_sent)
        {
            self.send_active_state(client_key, ctx);
        }
    }

    /// Some have not asked for messages for a while.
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

    /// Who is alone (Exclusive, readers) is told nothing: there is nobody to change with. Who was chosen hears of it when it
    /// may begin, as the one before does: two that believe to be the active one would both act on it.
    fn send_active_state(&mut self, client_key: ClientKey, ctx: &mut Context<'_>) {
        let is_active = Some(client_key) == self.active.client_key;
        let is_early = is_active && self.active.starts_at.is_some();
        if self.kind != Some(SubscriptionType::Failover) || is_early {
            return;
        }
        let Some(consumer) = self.consumer(client_key) else {
            return;
        };
        // As long as nothing was granted it is dry since it came.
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

    /// Who should be active. Consumers are sorted by priority level, then name; only the best level counts.
    fn candidate(&self, topic: &TopicName) -> Option<ClientKey> {
        let best = self.consumers.first()?.priority_level;
        let count = self
            .consumers
            .partition_point(|consumer| consumer.priority_level == best);
        let candidates = self.consumers.get(..count)?;
        let chosen = match topic.partition() {
            Some(partition) => candidates.get(partition as usize % count),
            // Where two points fall together the later candidate has it.
            None => {
                let reversed = candidates.iter().rev();
                reversed.min_by_key(|consumer| consumer.ring_distance)
            }
        };
        chosen.map(|consumer| consumer.client_key)
    }
}

/// As in Pulsar the consumer is active whose point on the hash ring is the first at or after the topic's: how far that is
/// for one of this name.
pub(crate) fn ring_distance(name: &str, topic: &TopicName) -> u32 {
    let target = murmur3_32(topic.as_str().as_bytes());
    let points = (0..RING_POINTS).map(|point| murmur3_32(format!("{name}{point}").as_bytes()));
    let distances = points.map(|point| point.wrapping_sub(target));
    distances.min().unwrap_or(u32::MAX)
}
