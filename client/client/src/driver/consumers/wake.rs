//! Wakes a dispatcher of Apache Pulsar that rests with a backlog until the next FLOW.
//!
//! - When one Key_Shared consumer has no permits, the dispatcher looks ahead for the others. If it then
//!   reaches the end of the topic, it leaves the skipped entries, although permits may have arrived.
//! - After a failed read, any dispatcher waits for 15 to 60 s. With 5.0.1, reads fail now and then when
//!   entries come from the bookie again, as after shedding.
//!
//! A consumer that has run dry therefore grants a few more permits, one at a time and at doubling
//! intervals, because a busy broker reaches the end late.

use super::State;
use crate::SubscriptionType;
use hulse_model::{ConsumerId, Instant};
use hulse_pulsar_wire::proto::CommandConsumerStats;
use hulse_pulsar_wire::proto::base_command::Cmd;
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(150);

/// The permits that a partition grants while it stays dry, and has beyond its window at most.
const EXTRA_PERMITS: u32 = 8;

/// Only Key_Shared rests often. The others first ask for their backlog, from this dry check on.
const FIRST_BACKLOG_CHECK: u32 = 16;

#[derive(Default)]
pub(super) struct Wakes {
    /// The watched partitions, and at how many checks in a row each was dry.
    dry_checks: BTreeMap<ConsumerId, u32>,
    /// Their next checks, in order.
    checks: VecDeque<(Instant, ConsumerId)>,
}

impl Wakes {
    pub fn next_deadline(&self) -> Option<Instant> {
        self.checks.front().map(|(at, _)| *at)
    }
}

impl State {
    /// Notes that a partition has subscribed or received entries.
    pub(super) fn watch_for_stall(&mut self, id: ConsumerId) {
        let (slot, wakes) = (self.consumers.slots.get(&id), &mut self.consumers.wakes);
        let is_affected = slot
            .map(|it| &it.partition)
            .is_some_and(|it| it.is_persistent && !it.is_on_hulse.load(Relaxed));
        if is_affected && wakes.dry_checks.insert(id, 0).is_none() {
            wakes
                .checks
                .push_back((self.now.instant.after(INTERVAL), id));
        }
    }

    fn wake(&mut self, id: ConsumerId) {
        self.pool.with_consumer(self.now, id, |consumer, ctx, _| {
            consumer.grant_extra_permits(ctx, 1, EXTRA_PERMITS);
        });
    }

    fn wake_if_backlog(&mut self, id: ConsumerId) {
        let consumer_id = Some(id);
        let request = |request_id| {
            Cmd::ConsumerStats(CommandConsumerStats {
                consumer_id,
                request_id,
            })
        };
        self.call(consumer_id, request, move |state, response| {
            if let Ok(Cmd::ConsumerStatsResponse(stats)) = response
                && stats.msg_backlog() > stats.unacked_messages()
            {
                state.wake(id);
            }
        });
    }

    pub(super) fn wake_stalled(&mut self) {
        let now = self.now;
        while let Some((_, id)) =
            (self.consumers.wakes.checks).pop_front_if(|(at, _)| *at <= now.instant)
        {
            let before = self.consumers.wakes.dry_checks.remove(&id).unwrap_or(0);
            let Some(slot) = self.consumers.slots.get(&id) else {
                continue;
            };
            let is_dry = slot.partition.queued_bytes() == 0 && slot.window().0 > 0;
            let count = if is_dry { before + 1 } else { 0 };
            let is_key_shared =
                slot.partition.options.subscription_type == SubscriptionType::KeyShared;
            // The first check may come right after a FLOW.
            if is_key_shared && count > 1 && count.is_power_of_two() {
                self.wake(id);
            } else if count >= FIRST_BACKLOG_CHECK && count.is_power_of_two() {
                self.wake_if_backlog(id);
            }
            let wakes = &mut self.consumers.wakes;
            if count < 1 << EXTRA_PERMITS {
                wakes.dry_checks.insert(id, count);
                wakes.checks.push_back((now.instant.after(INTERVAL), id));
            }
        }
    }
}
