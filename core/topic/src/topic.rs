//! The topic's state and its entry points. `inputs` routes each input to its handler.

use crate::TopicSettings;
use crate::admission_queue::{AdmissionQueue, WaitsFor};
use crate::backlog_quota::BacklogCheck;
use crate::context::{Caller, ClientKey, Context, SharedState};
use crate::deduplication::Deduplication;
use crate::delayed_index::DelayedIndex;
use crate::delayed_index::unindexed::UnindexedLedgers;
use crate::deletion::TopicDeletion;
use crate::expiry::ExpiryCheck;
use crate::last_message_id::LastMessageLookup;
use crate::ledger_sizes::LedgerSizes;
use crate::lookup::PendingLookup;
use crate::message_counts::MessageCounts;
use crate::phase::Phase;
use crate::producers::Producers;
use crate::rate_limiter::RateLimiter;
use crate::settings::ProducerNameGenerator;
use crate::subscribe_limits::SubscribeRateLimiter;
use crate::subscription::{Subscription, TopicView};
use crate::termination::Termination;
use crate::timers::Timers;
use crate::unloaded_stats::UnloadedSubscriptions;
use hulse_collections::SmallMap;
use hulse_cursor::EntryRanges;
use hulse_events::{
    DeadLetterRequest, DeadLetterResponse, LogReply, LogRequest, ToSession, TopicCommand,
};
use hulse_model::{Domain, Instant, Now, Position, SessionId, TopicName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

/// An input to a topic.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum TopicInput {
    /// A command from a session.
    Command {
        /// The sending session.
        session: SessionId,
        /// The command.
        command: TopicCommand,
    },
    /// A reply from the topic log.
    Log(LogReply),
    /// A response from the dead-letter producer.
    DeadLetterResponse(DeadLetterResponse),
    /// The topic's deadline has passed. Spurious timeouts are harmless.
    Timeout,
}

/// An action that a topic requests.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum TopicEffect {
    /// Send an event to a session.
    Event(ToSession),
    /// Send a request to the topic log.
    Log(LogRequest),
    /// Send a request to the dead-letter producer.
    DeadLetterRequest(Box<DeadLetterRequest>),
    /// Cancel this topic's unsent dead letters, because the log is about to be closed.
    CancelDeadLetters,
    /// No client is connected, nothing is pending and the log is closed. The topic can be dropped
    /// from memory.
    Unloaded {
        /// When to call [`Topic::open_for_maintenance`], unless the topic is loaded earlier.
        due: Option<Instant>,
    },
    /// Log a message for the operator.
    Report {
        /// The message: event, subject and consequence.
        text: String,
    },
}

/// A topic with its producers, subscriptions and consumers, from its first command until it is
/// unloaded.
#[derive(Debug)]
pub struct Topic {
    pub(crate) name: TopicName,
    pub(crate) settings: Arc<TopicSettings>,
    pub(crate) names: Arc<ProducerNameGenerator>,
    pub(crate) phase: Phase,
    pub(crate) shutting_down: bool,
    pub(crate) entry_ranges: EntryRanges,
    pub(crate) ledger_sizes: LedgerSizes,
    /// Created with the first delayed entry.
    pub(crate) delayed_index: Option<Box<DelayedIndex>>,
    /// Ledgers that may contain delayed entries missing from the index.
    pub(crate) unindexed: UnindexedLedgers,
    /// No subscription has polled for entries due after this time (Unix milliseconds).
    pub(crate) polled_until: u64,
    /// As of the last input, messages with a later delivery time were not due.
    pub(crate) delivery_cutoff: u64,
    pub(crate) message_counts: MessageCounts,
    pub(crate) backlog: BacklogCheck,
    pub(crate) expiry: ExpiryCheck,
    pub(crate) subscribe_limiter: SubscribeRateLimiter,
    /// No later entry is delivered. Always `LATEST` until transactions are implemented.
    pub(crate) max_read_position: Position,
    pub(crate) producers: Producers,
    pub(crate) deduplication: Deduplication,
    /// Boxed because a `BTreeMap` node allocates space for eleven values, and most topics have few
    /// subscriptions.
    pub(crate) subscriptions: SmallMap<Arc<str>, Box<Subscription>>,
    /// The subscription of each consumer.
    pub(crate) consumers: SmallMap<ClientKey, Arc<str>>,
    pub(crate) admission_queue: AdmissionQueue,
    pub(crate) lookups: BTreeMap<u64, PendingLookup>,
    /// A non-persistent topic that was created through the admin API.
    pub(crate) is_explicitly_created: bool,
    /// The topic is being deleted.
    pub(crate) deletion: Option<TopicDeletion>,
    /// The operation id of the metadata lookup that precedes opening a partition or non-persistent
    /// topic.
    pub(crate) existence_check: Option<u64>,
    pub(crate) last_message_lookup: LastMessageLookup,
    pub(crate) termination: Termination,
    /// The topic properties, without the epoch.
    pub(crate) properties: BTreeMap<String, String>,
    /// Callers waiting for the log to close.
    pub(crate) unloading: Vec<Caller>,
    pub(crate) shared: SharedState,
    /// The unacked limit per subscription while the broker-wide limit is exceeded.
    pub(crate) unacked_share: Option<u64>,
    /// Replies up to this id belong to a log that was lost.
    pub(crate) last_stale_op_id: u64,
    pub(crate) timers: Timers,
    pub(crate) idle_since: Option<Instant>,
    pub(crate) many_topics_loaded: bool,
    pub(crate) few_topics_loaded: bool,
    /// The seal time (Unix milliseconds) of each ledger that existed when the log was opened.
    pub(crate) sealed: Vec<(i64, u64)>,
    /// The last entry when the log was opened. Later entries were written since loading.
    pub(crate) sealed_to: Option<Position>,
    /// False if the topic was loaded for maintenance and has received no command since.
    pub(crate) has_client_activity: bool,
    /// When the log next needs maintenance. Replaced when the log is closed.
    pub(crate) maintenance_due: Option<Instant>,
    pub(crate) next_deadline: Option<Instant>,
    /// On a dead-letter topic without subscriptions, entries up to here are no longer retained.
    pub(crate) dead_letters_released_to: Position,
    /// The last trim request sent to the log: the position, and whether there was no subscription.
    pub(crate) trimmed_to: (Position, bool),
    pub(crate) totals: TopicTotals,
    /// Subscription statistics while the log is not open.
    pub(crate) unloaded_subscriptions: Option<Box<UnloadedSubscriptions>>,
    /// The size of the log when it was last open.
    pub(crate) unloaded_bytes: u64,
}

/// Counters since broker start or topic creation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TopicTotals {
    pub messages_in: u64,
    pub entries_in: u64,
    pub bytes_in: u64,
    /// Delivered through subscriptions that no longer exist.
    pub messages_out_before: u64,
    pub bytes_out_before: u64,
    /// Dropped for lack of permits (non-persistent topics).
    pub messages_dropped: u64,
    pub publish_failures: u64,
    /// Publishes delayed by the rate limit.
    pub publishes_throttled: u64,
}

impl Topic {
    /// Creates an unloaded topic. Its log is opened on first use.
    #[must_use]
    pub fn new(
        name: TopicName,
        settings: Arc<TopicSettings>,
        names: Arc<ProducerNameGenerator>,
    ) -> Topic {
        let op_id_base = names.next_op_id_base();
        let settings = settings_for(&name, settings);
        let producers = Producers::new(settings.publish_rate);
        let shared = SharedState::new(op_id_base, RateLimiter::new(settings.dispatch_rate));
        Topic {
            name,
            settings,
            names,
            phase: Phase::Unloaded,
            shutting_down: false,
            entry_ranges: EntryRanges::default(),
            ledger_sizes: LedgerSizes::default(),
            delayed_index: None,
            unindexed: UnindexedLedgers::default(),
            polled_until: 0,
            delivery_cutoff: 0,
            message_counts: MessageCounts::default(),
            backlog: BacklogCheck::default(),
            expiry: ExpiryCheck::default(),
            subscribe_limiter: SubscribeRateLimiter::default(),
            max_read_position: Position::LATEST,
            producers,
            deduplication: Deduplication::default(),
            subscriptions: SmallMap::default(),
            consumers: SmallMap::default(),
            admission_queue: AdmissionQueue::default(),
            lookups: BTreeMap::new(),
            is_explicitly_created: false,
            deletion: None,
            existence_check: None,
            last_message_lookup: LastMessageLookup::default(),
            termination: Termination::default(),
            properties: BTreeMap::new(),
            unloading: Vec::new(),
            shared,
            unacked_share: None,
            last_stale_op_id: op_id_base,
            timers: Timers::default(),
            idle_since: None,
            many_topics_loaded: false,
            few_topics_loaded: true,
            sealed: Vec::new(),
            sealed_to: None,
            has_client_activity: true,
            maintenance_due: None,
            next_deadline: None,
            dead_letters_released_to: Position::EARLIEST,
            trimmed_to: (Position::EARLIEST, false),
            totals: TopicTotals::default(),
            unloaded_subscriptions: None,
            unloaded_bytes: 0,
        }
    }

    /// The topic name.
    #[must_use]
    pub fn name(&self) -> &TopicName {
        &self.name
    }

    /// Sets the number of loaded topics, including this one. Above the threshold, idle topics
    /// unload sooner.
    pub fn set_loaded_topic_count(&mut self, loaded: usize) {
        self.many_topics_loaded = loaded > self.settings.loaded_topics_threshold;
        self.few_topics_loaded = loaded <= self.settings.loaded_topics_threshold / 10;
    }

    /// Handles one input and appends the resulting effects in order.
    pub fn handle(&mut self, now: Now, input: TopicInput, effects: &mut Vec<TopicEffect>) {
        self.with_context(now, effects, |topic, ctx| match input {
            TopicInput::Command { session, command } => {
                topic.has_client_activity = true;
                topic.handle_command(session, command, ctx);
            }
            TopicInput::Log(reply) => topic.handle_log_reply(reply, ctx),
            TopicInput::DeadLetterResponse(response) => {
                topic.on_dead_letter_response(response, ctx)
            }
            TopicInput::Timeout => topic.handle_timeout(ctx),
        });
    }

    /// When to deliver the next [`TopicInput::Timeout`]. May change with every input.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        self.next_deadline
    }

    /// Disconnects clients, saves cursors and closes the log, then emits `Unloaded`.
    pub fn begin_shutdown(&mut self, now: Now, effects: &mut Vec<TopicEffect>) {
        self.with_context(now, effects, |topic, ctx| topic.shut_down(ctx));
    }

    /// Applies new settings after a namespace or topic policy change.
    pub fn change_settings(
        &mut self,
        now: Now,
        settings: Arc<TopicSettings>,
        effects: &mut Vec<TopicEffect>,
    ) {
        self.settings = settings_for(&self.name, settings);
        self.producers.throttle.set_rate(self.settings.publish_rate);
        self.with_context(now, effects, |topic, ctx| {
            ctx.shared
                .dispatch_limiter
                .set_rate(topic.settings.dispatch_rate);
            for subscription in topic.subscriptions.values_mut() {
                let rate = topic.settings.dispatch_rate_of(&subscription.name);
                subscription.throttle.set_rate(rate);
                subscription.throttled_until = None;
                subscription.apply_unacked_limits(&topic.settings);
                subscription.invalidate_filter_result();
            }
            topic.backlog.due = None;
            topic.schedule_backlog_check(ctx);
            topic.release_throttled(ctx);
            topic.redirect_producers(ctx);
            topic.check_deduplication(ctx);
            topic.schedule_expiry_check(ctx);
            if topic.is_open() {
                topic.drive_subscriptions(ctx);
            }
        });
    }

    /// Enforces the backlog quota without waiting for the next periodic check.
    pub fn check_backlog_now(&mut self, now: Now, effects: &mut Vec<TopicEffect>) {
        self.with_context(now, effects, |topic, ctx| topic.check_backlog(ctx));
    }

    pub(crate) fn with_context(
        &mut self,
        now: Now,
        effects: &mut Vec<TopicEffect>,
        action: impl FnOnce(&mut Topic, &mut Context<'_>),
    ) {
        let mut ctx = Context {
            now,
            effects,
            shared: std::mem::take(&mut self.shared),
        };
        self.update_delivery_cutoff(&mut ctx);
        action(self, &mut ctx);
        self.maintain_delayed_index(&mut ctx);
        self.finish_input(&mut ctx);
        self.shared = ctx.shared;
    }

    pub(crate) fn on_session_closed(&mut self, session: SessionId, ctx: &mut Context<'_>) {
        self.drop_admissions_of(session);
        self.drop_candidate(|(of, _)| of == session, ctx);
        for client_key in self.producers.keys_of(session) {
            self.remove_producer(client_key, ctx);
        }
        let client_keys: Vec<ClientKey> = self
            .consumers
            .range((session, 0)..=(session, u64::MAX))
            .map(|(client_key, _)| *client_key)
            .collect();
        for client_key in &client_keys {
            let name = self.consumers.get(client_key);
            if let Some(subscription) = name.and_then(|name| self.subscriptions.get_mut(name)) {
                subscription.on_connection_lost(*client_key, &self.settings, ctx.now.instant);
            }
        }
        self.remove_consumers(&client_keys, ctx);
        self.retry_admissions(|pending| pending.waits_for == WaitsFor::Probe(session), ctx);
    }

    /// Runs `action` on a subscription, then drives it and updates its timer.
    pub(crate) fn with_subscription<R>(
        &mut self,
        name: &str,
        ctx: &mut Context<'_>,
        action: impl FnOnce(&mut Subscription, &TopicView<'_>, &mut Context<'_>) -> R,
    ) -> Option<R> {
        let subscription = self.subscriptions.get_mut(name)?;
        let view = TopicView {
            topic: &self.name,
            settings: &self.settings,
            entry_ranges: &self.entry_ranges,
            delayed_index: self.delayed_index.as_deref(),
            max_read_position: self.max_read_position,
            is_terminated: self.termination.last.is_some(),
        };
        let result = action(subscription, &view, ctx);
        subscription.drive(&view, ctx);
        self.timers.update(subscription);
        Some(result)
    }

    pub(crate) fn view(&self) -> TopicView<'_> {
        TopicView {
            topic: &self.name,
            settings: &self.settings,
            entry_ranges: &self.entry_ranges,
            delayed_index: self.delayed_index.as_deref(),
            max_read_position: self.max_read_position,
            is_terminated: self.termination.last.is_some(),
        }
    }

    /// Drives all subscriptions after a change that may affect any of them.
    pub(crate) fn drive_subscriptions(&mut self, ctx: &mut Context<'_>) {
        // Rotate the order so that they share the topic's dispatch rate fairly.
        let last = ctx.shared.last_dispatched.clone();
        let view = TopicView {
            topic: &self.name,
            settings: &self.settings,
            entry_ranges: &self.entry_ranges,
            delayed_index: self.delayed_index.as_deref(),
            max_read_position: self.max_read_position,
            is_terminated: self.termination.last.is_some(),
        };
        let mut drive = |subscription: &mut Subscription| {
            subscription.drive(&view, ctx);
            self.timers.update(subscription);
        };
        let Some(last) = last else {
            self.subscriptions.values_mut().for_each(|one| drive(one));
            return;
        };
        let after = (Bound::Excluded(&*last), Bound::Unbounded);
        let others = (Bound::Unbounded, Bound::Included(&*last));
        for range in [after, others] {
            let some = self.subscriptions.range_mut::<str, _>(range);
            some.for_each(|(_, one)| drive(one));
        }
    }

    fn handle_timeout(&mut self, ctx: &mut Context<'_>) {
        let now = ctx.now.instant;
        let mut due = self.timers.due(now);
        if let Some(last) = &ctx.shared.last_dispatched {
            // Subscriptions throttled by the topic's rate are all due at once. The one served last
            // goes last.
            due.sort_unstable();
            let next = due.partition_point(|name| name <= last);
            due.rotate_left(next);
        }
        for name in due {
            self.with_subscription(&name, ctx, |subscription, _, ctx| {
                subscription.handle_timeout(ctx)
            });
            self.remove_unused_non_durable(&name, ctx);
        }
        self.release_throttled(ctx);
        self.check_backlog_if_due(ctx);
        self.save_sequences_if_due(ctx);
        self.expire_if_due(ctx);
        self.explain_if_still_not_open(ctx);
        self.unload_if_idle(ctx);
    }

    fn finish_input(&mut self, ctx: &mut Context<'_>) {
        self.redirect_caught_up_consumers(ctx);
        self.update_idle_state(ctx);
        self.close_if_drained(ctx);
        if self.phase == Phase::Unloaded
            && self.admission_queue.is_empty()
            && self.lookups.is_empty()
        {
            // Invariant: an unloaded topic has no clients. They would never be notified.
            debug_assert!(self.producers.is_empty() && self.consumers.is_empty());
            let due = self.maintenance_due.take();
            ctx.effects.push(TopicEffect::Unloaded { due });
            self.next_deadline = None;
            return;
        }
        self.next_deadline = Instant::earliest(&[
            self.timers.first(),
            self.idle_deadline(),
            self.backlog.due,
            self.sequence_snapshot_deadline(),
            // Nothing can expire while the log is closing, so the timer would fire endlessly.
            self.expiry.due.filter(|_| self.is_open()),
            self.bucket_retry_deadline(),
            self.publish_throttle_deadline(ctx.now.instant),
            self.explain_deadline(),
            ctx.shared.dead_letter_deadline(ctx.now.instant),
        ]);
    }
}

/// A non-persistent topic has no acks to wait for, so it needs no failover delay.
fn settings_for(name: &TopicName, settings: Arc<TopicSettings>) -> Arc<TopicSettings> {
    match name.domain() {
        Domain::Persistent => settings,
        Domain::NonPersistent => Arc::new(TopicSettings {
            failover_delay: Duration::ZERO,
            ..TopicSettings::clone(&settings)
        }),
    }
}
