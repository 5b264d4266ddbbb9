//! The state of a topic whose log is open. It is created when the log opens and dropped when the
//! log closes.
//!
//! The components hold the state and the rules. This folder orders the steps that involve several
//! of them, such as admitting a waiting producer once another one is removed.

mod admin;
mod admission;
mod backlog;
mod checkpoints;
mod chunks;
mod compaction;
mod consumers;
mod dead_letters;
mod producers;
mod replicated_subscriptions;
mod replicators;
pub(crate) mod restore;
mod routing;
mod transactions;
mod unloading;
mod warnings;

use crate::backlog::{Backlog, BacklogManager, BacklogView};
use crate::compaction::Compaction;
use crate::config::TopicConfig;
use crate::context::{Caller, ClientKey, Context};
use crate::ledgers::Ledgers;
use crate::lifecycle::termination::Termination;
use crate::properties::TopicProperties;
use crate::publish::Publisher;
use crate::stats::Inspector;
use crate::subscription::Subscriptions;
use crate::subscription::last_message_id::LastMessageLookup;
use hulse_events::InactiveTopicMode;
use hulse_model::{Domain, Instant, Position, TopicName};

/// The components of a loaded topic.
#[derive(Debug)]
pub(crate) struct LoadedTopic {
    phase: Phase,
    ledgers: Ledgers,
    publisher: Publisher,
    subscriptions: Subscriptions,
    backlog: Backlog,
    compaction: Compaction,
    participation: Option<Box<crate::transactions::Participation>>,
    /// Set in a partition of the coordinators' topic.
    coordinator: Option<Box<hulse_transactions::Coordinator>>,
    replicator_pause: replicators::Pause,
    properties: TopicProperties,
    termination: Termination,
    last_message_lookup: Option<Box<LastMessageLookup>>,
    /// Some producer's next publish is a chunk that must wait.
    has_held_chunks: bool,
    /// The broker may have the warning that nothing retains the messages, also from an earlier load.
    may_warn_of_retention: bool,
    /// The last entry when an application last gave up a subscription. It does not miss those up to here.
    unsubscribed_at: Position,
    /// Admin clients waiting for the log to close.
    unloading: Vec<Caller>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Clients are admitted.
    Ready,
    /// Cursors are being saved before the log is closed.
    Draining,
    /// The close request is in flight.
    Closing,
}

impl LoadedTopic {
    /// A topic without entries, subscriptions or clients.
    pub(crate) fn empty(topic: &TopicName) -> LoadedTopic {
        LoadedTopic {
            phase: Phase::Ready,
            ledgers: Ledgers::default(),
            publisher: Publisher::default(),
            subscriptions: Subscriptions::default(),
            backlog: Backlog::new(topic),
            compaction: Compaction::default(),
            participation: None,
            coordinator: None,
            replicator_pause: replicators::Pause::No,
            properties: TopicProperties::default(),
            termination: Termination::default(),
            last_message_lookup: None,
            has_held_chunks: false,
            may_warn_of_retention: topic.domain() == Domain::Persistent,
            unsubscribed_at: Position::EARLIEST,
            unloading: Vec::new(),
        }
    }

    /// Whether clients are admitted.
    pub(crate) fn is_ready(&self) -> bool {
        self.phase == Phase::Ready
    }

    /// Whether the log is open and no close request has been sent.
    pub(crate) fn is_open(&self) -> bool {
        self.phase != Phase::Closing
    }

    /// Whether the inactive topic policy applies. Retained dead letters and compacted messages
    /// count as a backlog.
    pub(crate) fn is_inactive(&self, config: &TopicConfig) -> bool {
        !self.has_clients() && self.is_locally_inactive(config)
    }

    /// Whether it would apply without the replicators of other clusters.
    fn is_locally_inactive(&self, config: &TopicConfig) -> bool {
        if self.subscriptions.has_consumers() || self.publisher.has_local_producer() {
            return false;
        }
        let matches_mode = match config.settings.inactive_topics.mode {
            InactiveTopicMode::NoSubscriptions => {
                let mut subscriptions = self.subscriptions.iter();
                !subscriptions.any(|subscription| subscription.role().keeps_topic_active())
            }
            InactiveTopicMode::SubscriptionsCaughtUp => {
                (self.subscriptions.compaction_subscription())
                    .is_none_or(|found| found.is_caught_up(self.ledgers.entry_ranges()))
            }
        };
        let compacted = self.ledgers.compacted();
        let mut redrives = self.subscriptions.unfinished_redrives(&self.ledgers);
        matches_mode
            && redrives.next().is_none()
            && !self.has_transactions()
            && hulse_events::transactions::coordinator_of(&config.name).is_none()
            && compacted.is_none_or(|compacted| compacted.summary.entries == 0)
            && !self.publisher.has_pending_appends()
            && !self.backlog(config).has_backlog()
    }

    /// Whether a producer or consumer is connected.
    pub(crate) fn has_clients(&self) -> bool {
        self.client_count() > 0
    }

    /// The connected producers and consumers, including a producer that is being granted access.
    pub(crate) fn client_count(&self) -> usize {
        self.publisher.user_count() + self.subscriptions.consumer_count()
    }

    /// Whether this producer is being granted exclusive access.
    pub(crate) fn is_granting_to(&self, client_key: ClientKey) -> bool {
        self.publisher.is_candidate(client_key)
    }

    pub(crate) fn ledgers(&self) -> &Ledgers {
        &self.ledgers
    }

    pub(crate) fn publisher(&self) -> &Publisher {
        &self.publisher
    }

    pub(crate) fn subscriptions(&self) -> &Subscriptions {
        &self.subscriptions
    }

    pub(crate) fn inspector<'a>(&'a self, config: &'a TopicConfig) -> Inspector<'a> {
        Inspector::new(
            config,
            &self.ledgers,
            &self.publisher,
            &self.subscriptions,
            self.backlog(config),
            self.coordinator.as_deref(),
        )
    }

    pub(crate) fn backlog<'a>(&'a self, config: &'a TopicConfig) -> BacklogView<'a> {
        self.backlog
            .view(&self.subscriptions, &self.ledgers, config)
    }

    fn backlog_manager<'a>(&'a mut self, config: &'a TopicConfig) -> BacklogManager<'a> {
        self.backlog.manager(
            &mut self.subscriptions,
            &mut self.ledgers,
            &self.publisher,
            config,
        )
    }

    /// Call before each input.
    pub(crate) fn begin_input(&mut self, ctx: &mut Context<'_>) {
        self.subscriptions.update_delivery_cutoff(ctx);
    }

    /// Call after each input.
    pub(crate) fn finish_input(&mut self, ctx: &mut Context<'_>) {
        while self.is_open() {
            self.drive_transactions(ctx);
            self.subscriptions
                .maintain_delayed_index(&self.ledgers, ctx);
            self.compaction.check_threshold(&self.ledgers, ctx);
            self.pause_replicators_if_inactive(ctx);
            self.continue_interruptions(ctx);
            // Dispatch goes on after such a chunk, and may leave work for the steps above.
            let has_unknown_chunk = ctx.shared.unknown_chunk.is_some();
            self.drive_chunks(ctx);
            if !has_unknown_chunk {
                break;
            }
        }
        self.write_subscription_updates(ctx);
        self.index_dead_letters(ctx);
        self.redirect_caught_up_consumers(ctx);
        self.finish_warnings(ctx);
    }

    /// The earliest deadline of any component.
    pub(crate) fn next_deadline(&self, ctx: &Context<'_>) -> Option<Instant> {
        let now = ctx.now.instant;
        let scan_deadline = if self.is_ready() {
            self.backlog.dead_letter_scan_deadline()
        } else {
            None
        };
        Instant::earliest(&[
            self.subscriptions.first_deadline(),
            self.backlog.quota_deadline(),
            scan_deadline,
            self.open_log_deadline(),
            self.publisher.publish_throttle_deadline(ctx.shared, now),
            ctx.in_flight.dead_letter_deadline(now),
            (ctx.shared.snapshots.as_ref()).and_then(|controller| controller.next_deadline()),
        ])
    }

    /// Nothing can expire or be written while the log is closing, so these timers would fire endlessly.
    fn open_log_deadline(&self) -> Option<Instant> {
        if !self.is_open() {
            return None;
        }
        Instant::earliest(&[
            self.publisher.deduplication().next_deadline(),
            self.backlog.expiry_deadline(),
            self.replicator_pause.deadline(),
            self.compaction.next_deadline(),
            self.ledgers
                .chunks()
                .and_then(|index| index.next_deadline()),
            self.transactions_deadline(),
            self.subscriptions.bucket_retry_deadline(),
        ])
    }

    /// Applies changed settings.
    pub(crate) fn apply_settings(&mut self, ctx: &mut Context<'_>) {
        self.subscriptions.apply_settings(&ctx.config.settings);
        self.sync_replicators(ctx);
        self.prepare_compaction(ctx);
        self.backlog_manager(ctx.config).restart_backlog_check(ctx);
        self.release_throttled(ctx);
        if self.subscriptions.has_consumers() {
            Self::want_snapshot(ctx);
        }
        self.redirect_producers(ctx);
        self.disconnect_unencrypted_producers(ctx);
        self.check_deduplication(ctx);
        if self.is_open() {
            self.backlog_manager(ctx.config).expire_now(ctx);
            self.backlog_manager(ctx.config).trim_if_disk_full(ctx);
            self.subscriptions.drive_subscriptions(&self.ledgers, ctx);
        }
    }

    /// Applies a change of the broker-wide unacked limit.
    pub(crate) fn apply_unacked_share(&mut self, ctx: &mut Context<'_>) {
        self.subscriptions.apply_unacked_share(&self.ledgers, ctx);
    }
}
