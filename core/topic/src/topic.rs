//! The topic: what it is made of, and one turn of it. Who takes which input is in `inputs`.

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

/// What a topic is told.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum TopicInput {
    /// A session wrote.
    Command {
        /// Who.
        session: SessionId,
        /// What.
        command: TopicCommand,
    },
    /// Its log answered.
    Log(LogReply),
    /// The courier answered.
    DeadLetterResponse(DeadLetterResponse),
    /// A moment it asked for has come; being told at other times does no harm.
    Timeout,
}

/// What a topic says.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum TopicEffect {
    /// Write to a session.
    Event(ToSession),
    /// Ask the topic's log.
    Log(LogRequest),
    /// Give this to the courier.
    DeadLetterRequest(Box<DeadLetterRequest>),
    /// The courier shall carry back whatever of this topic it has not sent yet: the log is about to be closed.
    CancelDeadLetters,
    /// Nobody is connected, nothing is pending, the log is closed: the topic may be dropped from memory.
    Unloaded {
        /// Then it wants to be told [`Topic::open_for_maintenance`], if nobody wakes it before.
        due: Option<Instant>,
    },
    /// Tell the operator.
    Report {
        /// What happened, to what, and what follows.
        text: String,
    },
}

/// One topic: its producers, subscriptions and consumers, from the first letter until it sleeps.
#[derive(Debug)]
pub struct Topic {
    pub(crate) name: TopicName,
    pub(crate) settings: Arc<TopicSettings>,
    pub(crate) names: Arc<ProducerNameGenerator>,
    pub(crate) phase: Phase,
    pub(crate) shutting_down: bool,
    pub(crate) entry_ranges: EntryRanges,
    pub(crate) ledger_sizes: LedgerSizes,
    /// Which entries wait for which time, if any ever did.
    pub(crate) delayed_index: Option<Box<DelayedIndex>>,
    /// Where more of them may lie.
    pub(crate) unindexed: UnindexedLedgers,
    /// No subscription has asked for entries that are due later than this, milliseconds since 1970.
    pub(crate) polled_until: u64,
    /// Messages for a later time were not due when it was last told anything.
    pub(crate) delivery_cutoff: u64,
    pub(crate) message_counts: MessageCounts,
    pub(crate) backlog: BacklogCheck,
    pub(crate) expiry: ExpiryCheck,
    /// How often each consumer has subscribed of late.
    pub(crate) subscribe_limiter: SubscribeRateLimiter,
    /// No entry after this one is delivered: the end of time until transactions move it.
    pub(crate) max_read_position: Position,
    pub(crate) producers: Producers,
    pub(crate) deduplication: Deduplication,
    /// Boxed: a tree makes room for eleven at once, and most topics have few.
    pub(crate) subscriptions: SmallMap<Arc<str>, Box<Subscription>>,
    /// The subscription of each consumer.
    pub(crate) consumers: SmallMap<ClientKey, Arc<str>>,
    pub(crate) admission_queue: AdmissionQueue,
    pub(crate) lookups: BTreeMap<u64, PendingLookup>,
    /// A non-persistent topic that somebody has made by hand.
    pub(crate) is_explicitly_created: bool,
    /// The topic is being deleted.
    pub(crate) deletion: Option<TopicDeletion>,
    /// A non-persistent topic, or a partition, that opens asks what is around it, under this ticket.
    pub(crate) existence_check: Option<u64>,
    pub(crate) last_message_lookup: LastMessageLookup,
    pub(crate) termination: Termination,
    /// What people gave it, by name.
    pub(crate) properties: BTreeMap<String, String>,
    /// Who waits for the log to be closed.
    pub(crate) unloading: Vec<Caller>,
    pub(crate) shared: SharedState,
    /// What each subscription may hold while all consumers of the broker together hold too many.
    pub(crate) unacked_share: Option<u64>,
    /// Answers to these and older tickets are of a log that was lost.
    pub(crate) last_stale_op_id: u64,
    /// When each subscription wants to be woken.
    pub(crate) timers: Timers,
    pub(crate) idle_since: Option<Instant>,
    pub(crate) many_topics_loaded: bool,
    pub(crate) few_topics_loaded: bool,
    /// When each ledger was sealed that was there when the log was opened, milliseconds since 1970.
    pub(crate) sealed: Vec<(i64, u64)>,
    /// The last entry when the log was opened: what comes after it lies in a ledger that takes more.
    pub(crate) sealed_to: Option<Position>,
    /// Somebody wrote since it woke.
    pub(crate) has_client_activity: bool,
    /// When the log is to be looked after, unless it says another moment when it is closed.
    pub(crate) maintenance_due: Option<Instant>,
    pub(crate) next_deadline: Option<Instant>,
    /// Of a dead-letter topic without subscriptions: entries up to here are kept for nobody any more.
    pub(crate) dead_letters_released_to: Position,
    /// What the log was told that nobody needs.
    pub(crate) trimmed_to: (Position, bool),
    pub(crate) totals: TopicTotals,
    /// What is known of its subscriptions while its log is not open.
    pub(crate) unloaded_subscriptions: Option<Box<UnloadedSubscriptions>>,
    /// What its log held when it was last open.
    pub(crate) unloaded_bytes: u64,
}

/// Sums since the broker started, or the topic was made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TopicTotals {
    pub messages_in: u64,
    pub entries_in: u64,
    pub bytes_in: u64,
    /// Through subscriptions that are gone.
    pub messages_out_before: u64,
    pub bytes_out_before: u64,
    /// Nobody had permits for them (non-persistent topics).
    pub messages_dropped: u64,
    pub publish_failures: u64,
    /// Publishes that had to wait for the rate.
    pub publishes_throttled: u64,
}

impl Topic {
    /// A topic that sleeps: its log is opened when somebody comes.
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

    /// Its name.
    #[must_use]
    pub fn name(&self) -> &TopicName {
        &self.name
    }

    /// How many topics are awake, this one included. In a crowd it sleeps soon after its last visitor has left.
    pub fn set_loaded_topic_count(&mut self, loaded: usize) {
        self.many_topics_loaded = loaded > self.settings.loaded_topics_threshold;
        self.few_topics_loaded = loaded <= self.settings.loaded_topics_threshold / 10;
    }

    /// One input; what follows from it is pushed to `effects`, in order.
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

    /// When it next wants [`TopicInput::Timeout`]; may change with every input.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        self.next_deadline
    }

    /// The process ends: clients are told to go elsewhere, cursors saved, the log closed; then `Asleep`.
    pub fn begin_shutdown(&mut self, now: Now, effects: &mut Vec<TopicEffect>) {
        self.with_context(now, effects, |topic, ctx| topic.shut_down(ctx));
    }

    /// From now on other settings hold: those of its namespace were changed, or its own.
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

    /// Holds the topic to its backlog quota now, instead of when that is due.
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

    /// Lets something happen to a subscription, and everything that follows from it.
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

    /// What subscriptions may know of the topic.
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

    /// Something happened that may concern all subscriptions.
    pub(crate) fn drive_subscriptions(&mut self, ctx: &mut Context<'_>) {
        // Where they share a rate, each has its turn.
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
            // All that wait for the same rate are due at the same moment: whoever had it last comes last.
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
            // Invariant: nobody sits in a topic that is forgotten; he would never hear of it.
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
            // While the log is being closed nothing can expire; it would be woken for that without end.
            self.expiry.due.filter(|_| self.is_open()),
            self.bucket_retry_deadline(),
            self.publish_throttle_deadline(ctx.now.instant),
            self.explain_deadline(),
            ctx.shared.dead_letter_deadline(ctx.now.instant),
        ]);
    }
}

/// There are no acks under way on a non-persistent topic that a new active consumer could wait for.
fn settings_for(name: &TopicName, settings: Arc<TopicSettings>) -> Arc<TopicSettings> {
    match name.domain() {
        Domain::Persistent => settings,
        Domain::NonPersistent => Arc::new(TopicSettings {
            failover_delay: Duration::ZERO,
            ..TopicSettings::clone(&settings)
        }),
    }
}
