//! The subscriptions of a topic: their creation and deletion, consumers, cursors and timers.

pub(crate) mod admin;
pub(crate) mod admission;
pub(crate) mod analysis;
mod compaction;
pub(crate) mod consumer_stats;
pub(crate) mod consumers;
mod creation;
pub(crate) mod cursor_persistence;
pub(crate) mod delayed_index;
mod expiry;
mod invariants;
pub(crate) mod last_message_id;
pub(crate) mod latest;
mod markers;
mod non_durable;
mod peek;
pub(crate) mod recount;
pub(crate) mod redrive;
pub(crate) mod replicators;
mod seek;
pub(crate) mod state;
pub(crate) mod subscribe_limits;
mod timers;
pub(crate) mod transactions;
pub(crate) mod unsubscribe;
mod warnings;

use crate::TopicSettings;
use crate::config::TopicConfig;
use crate::context::{ClientKey, Context};
use crate::dispatch::TopicView;
use crate::ledgers::Ledgers;
use crate::stats::unloaded::SubscriptionCounters;
use delayed_index::DelayedIndex;
use delayed_index::unindexed::UnindexedLedgers;
use hulse_collections::SmallMap;
use hulse_events::{DeadLetterResponse, ErrorCode, LogError, Publish, StoredEntry};
use hulse_model::{Instant, Position};
use state::Subscription;
use std::ops::Bound;
use std::sync::Arc;
use timers::Timers;

/// All subscriptions of a topic, and the delayed message index that they share.
#[derive(Debug, Default)]
pub(crate) struct Subscriptions {
    /// Boxed because a `BTreeMap` node allocates space for eleven values, and most topics have few
    /// subscriptions.
    by_name: SmallMap<Arc<str>, Box<Subscription>>,
    /// The subscription of each consumer.
    consumers: SmallMap<ClientKey, Arc<str>>,
    timers: Timers,
    /// Created with the first delayed entry.
    delayed_index: Option<Box<DelayedIndex>>,
    /// Ledgers that may contain delayed entries missing from the index.
    unindexed: UnindexedLedgers,
    /// No subscription has polled for entries due after this time (Unix milliseconds).
    polled_until: u64,
    /// As of the last input, messages with a later delivery time were not due.
    delivery_cutoff: u64,
    /// No more entries will be published.
    is_terminated: bool,
    /// What waits for consumers to get the rest of their chunked messages.
    interruptions: Option<Box<Interruptions>>,
}

/// What waits until consumers have the rest of their chunked messages.
#[derive(Debug, Default)]
pub(crate) struct Interruptions {
    /// The subscriptions with a seek.
    pub seeks: Vec<Arc<str>>,
    /// The event with which all consumers are to be closed.
    pub close_event: Option<consumers::CloseEvent>,
}

impl Subscriptions {
    pub(crate) fn get(&self, name: &str) -> Option<&Subscription> {
        self.by_name.get(name).map(Box::as_ref)
    }

    /// All subscriptions, sorted by name.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Subscription> {
        self.by_name.values().map(Box::as_ref)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    /// The subscription with the lowest name.
    pub(crate) fn first(&self) -> Option<(&str, &Subscription)> {
        let (name, subscription) = self.by_name.first_key_value()?;
        Some((name, subscription))
    }

    pub(crate) fn delayed_index(&self) -> Option<&DelayedIndex> {
        self.delayed_index.as_deref()
    }

    /// As of the last input, messages with a later delivery time were not due.
    pub(crate) fn delivery_cutoff(&self) -> u64 {
        self.delivery_cutoff
    }

    /// From now on, consumers are notified when they reach the end of the topic.
    pub(crate) fn set_terminated(&mut self) {
        self.is_terminated = true;
    }

    pub(crate) fn is_terminated(&self) -> bool {
        self.is_terminated
    }

    pub(crate) fn view<'a>(
        &'a self,
        ledgers: &'a Ledgers,
        config: &'a TopicConfig,
    ) -> TopicView<'a> {
        view_of(
            ledgers,
            config,
            self.delayed_index.as_deref(),
            self.is_terminated,
        )
    }

    /// Runs `action` on a subscription, then drives it and updates its timer.
    fn with_subscription<R>(
        &mut self,
        ledgers: &Ledgers,
        name: &str,
        ctx: &mut Context<'_>,
        action: impl FnOnce(&mut Subscription, &TopicView<'_>, &mut Context<'_>) -> R,
    ) -> Option<R> {
        let subscription = self.by_name.get_mut(name)?;
        let view = view_of(
            ledgers,
            ctx.config,
            self.delayed_index.as_deref(),
            self.is_terminated,
        );
        let result = action(subscription, &view, ctx);
        subscription.drive(&view, ctx);
        self.timers.update(subscription);
        Some(result)
    }

    /// Drives all subscriptions after a change that may affect any of them.
    pub(crate) fn drive_subscriptions(&mut self, ledgers: &Ledgers, ctx: &mut Context<'_>) {
        // Rotate the order so that they share the topic's dispatch rate fairly.
        let last = ctx.shared.last_dispatched.clone();
        let view = view_of(
            ledgers,
            ctx.config,
            self.delayed_index.as_deref(),
            self.is_terminated,
        );
        let mut drive = |subscription: &mut Subscription| {
            subscription.drive(&view, ctx);
            self.timers.update(subscription);
        };
        let Some(last) = last else {
            self.by_name.values_mut().for_each(|one| drive(one));
            return;
        };
        let after = (Bound::Excluded(&*last), Bound::Unbounded);
        let others = (Bound::Unbounded, Bound::Included(&*last));
        for range in [after, others] {
            let some = self.by_name.range_mut::<str, _>(range);
            some.for_each(|(_, one)| drive(one));
        }
    }

    /// The earliest deadline of any subscription.
    pub(crate) fn first_deadline(&self) -> Option<Instant> {
        self.timers.first()
    }

    /// The subscriptions whose deadline has passed, in the order in which to serve them.
    pub(crate) fn due_subscriptions(&self, ctx: &Context<'_>) -> Vec<Arc<str>> {
        let mut due = self.timers.due(ctx.now.instant);
        if let Some(last) = &ctx.shared.last_dispatched {
            // Subscriptions throttled by the topic's rate are all due at once. The one served last
            // goes last.
            due.sort_unstable();
            let next = due.partition_point(|name| name <= last);
            due.rotate_left(next);
        }
        due
    }

    /// Handles the expired deadlines of one subscription.
    pub(crate) fn handle_timeout(&mut self, ledgers: &Ledgers, name: &str, ctx: &mut Context<'_>) {
        self.with_subscription(ledgers, name, ctx, |subscription, _, ctx| {
            subscription.dispatcher.handle_timeout(ctx)
        });
    }

    /// Applies changed dispatch rates, unacked limits, entry filters and the expiry time.
    pub(crate) fn apply_settings(&mut self, settings: &TopicSettings) {
        for subscription in self.by_name.values_mut() {
            subscription.dispatcher.apply_settings(settings);
            subscription.expiry.due = None;
        }
    }

    /// Applies a change of the broker-wide unacked limit.
    pub(crate) fn apply_unacked_share(&mut self, ledgers: &Ledgers, ctx: &mut Context<'_>) {
        for subscription in self.by_name.values_mut() {
            subscription
                .dispatcher
                .set_unacked_share(ctx.config.unacked_share, &ctx.config.settings);
        }
        self.drive_subscriptions(ledgers, ctx);
    }

    /// Handles the result of a read for dispatch. An unexpected reply belongs to a log that was
    /// lost.
    pub(crate) fn on_read_complete(
        &mut self,
        ledgers: &Ledgers,
        op_id: u64,
        result: Result<Vec<StoredEntry>, LogError>,
        damaged: Vec<Position>,
        ctx: &mut Context<'_>,
    ) {
        let Some(name) = ctx.in_flight.reads.remove(&op_id) else {
            return;
        };
        self.with_subscription(ledgers, &name, ctx, |subscription, view, ctx| {
            subscription
                .dispatcher
                .on_read_complete(op_id, result, damaged, view, ctx);
        });
    }

    /// Handles a response from the dead-letter producer.
    pub(crate) fn on_dead_letter_response(
        &mut self,
        ledgers: &Ledgers,
        response: DeadLetterResponse,
        ctx: &mut Context<'_>,
    ) {
        let Some(name) = ctx.in_flight.dead_letters.remove(&response.op_id) else {
            return;
        };
        self.with_subscription(ledgers, &name, ctx, |subscription, view, ctx| {
            subscription
                .dispatcher
                .on_dead_letter_response(response, view, ctx);
            // Until the ack is stored, a crash repeats the copy.
            subscription.save_now(ctx.now.instant);
        });
    }

    /// Dispatches a message of a non-persistent topic to each subscription.
    pub(crate) fn dispatch_non_persistent(&mut self, publish: &Publish, ctx: &mut Context<'_>) {
        let messages = u64::from(publish.messages);
        for subscription in self.by_name.values_mut() {
            if !subscription
                .dispatcher
                .dispatch_non_persistent(&publish.entry, messages, ctx)
            {
                ctx.shared.totals.messages_dropped += messages;
            }
        }
    }

    /// Moves the cursors past deleted ledgers.
    pub(crate) fn clamp_cursors(&mut self, ledgers: &Ledgers, ctx: &mut Context<'_>) {
        let view = view_of(
            ledgers,
            ctx.config,
            self.delayed_index.as_deref(),
            self.is_terminated,
        );
        for subscription in self.by_name.values_mut() {
            subscription.clamp(&view);
        }
        self.drive_subscriptions(ledgers, ctx);
    }

    /// While on, cursor changes are saved immediately.
    pub(crate) fn set_flushing(&mut self, on: bool) {
        for subscription in self.by_name.values_mut() {
            subscription.persistence.set_flushing(on);
        }
    }

    /// Fails the waiting ack receipts, seeks and deletions when the log is closed or lost.
    pub(crate) fn fail_requests(&mut self, reason: &str, ctx: &mut Context<'_>) {
        for subscription in self.by_name.values_mut() {
            subscription.persistence.fail_all(reason, ctx);
            subscription.dispatcher.cancel_copy(ctx);
            if let Some(seek) = subscription.seek.take() {
                seek.reject(reason, ctx);
            }
            if let Some(caller) = subscription.deletion.take().and_then(|found| found.caller) {
                caller.reject(ErrorCode::ServiceNotReady, reason, ctx);
            }
        }
    }

    /// Continues a subscription's counters after a reload. Returns false if it no longer exists.
    pub(crate) fn restore_counters(&mut self, name: &str, counters: &SubscriptionCounters) -> bool {
        let found = self.by_name.get_mut(name);
        found
            .map(|found| found.restore_counters(counters))
            .is_some()
    }

    /// Whether a reader disconnected by its own seek is expected to reconnect.
    pub(crate) fn waits_for_readers(&self) -> bool {
        let mut subscriptions = self.by_name.values();
        subscriptions.any(|subscription| subscription.reconnect_deadline.is_some())
    }

    /// Number of delivered, unacknowledged messages (Shared and Key_Shared only).
    pub(crate) fn unacked(&self) -> u64 {
        let all = self.by_name.values();
        all.map(|subscription| subscription.dispatcher.unacked())
            .sum()
    }
}

fn view_of<'a>(
    ledgers: &'a Ledgers,
    config: &'a TopicConfig,
    delayed_index: Option<&'a DelayedIndex>,
    is_terminated: bool,
) -> TopicView<'a> {
    TopicView {
        history: ledgers.history(),
        topic: &config.name,
        settings: &config.settings,
        entry_ranges: ledgers.entry_ranges(),
        compacted: ledgers.compacted(),
        delayed_index,
        chunks: ledgers.chunks(),
        max_read_position: ledgers.max_read_position(),
        buffer: ledgers.buffer(),
        is_terminated,
    }
}
