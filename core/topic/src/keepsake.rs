//! What is kept of a topic while it sleeps: its sums, which go on when it wakes, and how far its durable subscriptions are
//! behind. Whoever watches the broker must not believe that a backlog is gone because nobody comes for it.

use crate::dispatch::filtering::FilterTotals;
use crate::phase::Phase;
use crate::stats::{BacklogStats, SubscriptionStats, TopicStats};
use crate::subscription::{Subscription, SubscriptionTotals};
use crate::topic::TopicTotals;
use crate::{Lag, Topic, TopicSettings};
use hulse_model::Position;
use serde::{Deserialize, Serialize};

/// A topic that sleeps, in numbers. Most of them are small or 0: written with postcard it takes some fifty bytes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Keepsake {
    totals: TopicTotals,
    evictions: (u64, u64),
    bytes_stored: u64,
    kept: Option<Box<Kept>>,
}

/// What the durable subscriptions of a topic were like when its log was last open.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Kept {
    backlog_bytes: u64,
    subscriptions: Vec<KeptSubscription>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct KeptSubscription {
    name: String,
    figures: KeptFigures,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
struct KeptFigures {
    backlog_entries: u64,
    lag: Lag,
    totals: SubscriptionTotals,
    filtered: FilterTotals,
    damaged_entries_met: u64,
    cursor_saves: u64,
    cursor_save_failures: u64,
}

impl Topic {
    /// To be asked when it falls asleep. `None`: there is nothing to say of it, or it is non-persistent and ends here.
    pub fn keepsake(&mut self) -> Option<Keepsake> {
        let keepsake = Keepsake {
            totals: self.totals,
            evictions: self.backlog.evictions,
            bytes_stored: self.bytes_kept,
            kept: self.kept.take(),
        };
        let says_something = keepsake.totals != TopicTotals::default()
            || keepsake.evictions != (0, 0)
            || keepsake.bytes_stored > 0
            || keepsake.kept.as_ref().is_some_and(|kept| {
                let mut all = kept.subscriptions.iter();
                all.any(|one| one.figures != KeptFigures::default())
            });
        (says_something && !self.only_passes()).then_some(keepsake)
    }

    /// It wakes, and this was kept of it.
    pub fn remember(&mut self, keepsake: Keepsake) {
        self.totals = keepsake.totals;
        self.backlog.evictions = keepsake.evictions;
        self.bytes_kept = keepsake.bytes_stored;
        self.kept = keepsake.kept;
    }

    /// Of the log, or of what it was when it was last open.
    pub(crate) fn bytes_stored(&self) -> u64 {
        match self.phase {
            Phase::Asleep | Phase::Opening { .. } => self.bytes_kept,
            Phase::Ready | Phase::Draining | Phase::Closing => self.volume.bytes(),
        }
    }

    /// The log is about to be forgotten. Where it never was open, what is known from before remains.
    pub(crate) fn keep_figures(&mut self) {
        self.bytes_kept = self.bytes_stored();
        if self.subscriptions.is_empty() {
            return;
        }
        let mut kept = Kept {
            backlog_bytes: self.backlog_bytes(),
            subscriptions: Vec::new(),
        };
        for found in self.subscriptions.values() {
            if !self.only_passes() && found.cursor.is_durable() && found.is_ready() {
                kept.subscriptions.push(self.kept_of(found));
            } else {
                self.totals.messages_out_before += found.totals.messages_out;
                self.totals.bytes_out_before += found.totals.bytes_out;
            }
        }
        self.kept = (!kept.subscriptions.is_empty()).then(|| Box::new(kept));
    }

    fn kept_of(&self, found: &Subscription) -> KeptSubscription {
        let filtering = found.filtering.as_ref();
        KeptSubscription {
            name: found.name.to_string(),
            figures: KeptFigures {
                backlog_entries: found.cursor.backlog(&self.extent),
                lag: self.lag(found, self.due_until),
                totals: found.totals,
                filtered: filtering.map_or_else(FilterTotals::default, |found| found.totals),
                damaged_entries_met: found.reader.damaged_met,
                cursor_saves: found.saving.saved,
                cursor_save_failures: found.saving.failed,
            },
        }
    }

    /// The log is open: its subscriptions go on counting where they were.
    pub(crate) fn give_figures_back(&mut self) {
        let kept = self.kept.take().unwrap_or_default();
        for KeptSubscription { name, figures } in kept.subscriptions {
            let Some(found) = self.subscriptions.get_mut(name.as_str()) else {
                self.totals.messages_out_before += figures.totals.messages_out;
                self.totals.bytes_out_before += figures.totals.bytes_out;
                continue;
            };
            found.totals = figures.totals;
            found.reader.damaged_met += figures.damaged_entries_met;
            found.saving.saved += figures.cursor_saves;
            found.saving.failed += figures.cursor_save_failures;
            if figures.filtered != FilterTotals::default() {
                found.filtering.get_or_insert_default().totals = figures.filtered;
            }
        }
    }

    /// The topic is deleted: one of the same name begins at 0.
    pub(crate) fn forget_figures(&mut self) {
        self.totals = TopicTotals::default();
        self.backlog.evictions = (0, 0);
        self.bytes_kept = 0;
        self.kept = None;
    }
}

impl Keepsake {
    /// The topic as it was when it fell asleep, held to the quota of today.
    #[must_use]
    pub fn stats(&self, settings: &TopicSettings) -> TopicStats {
        let subscriptions = self.kept.as_ref().map(|kept| kept.stats());
        let subscriptions = subscriptions.unwrap_or_default();
        let totals = &self.totals;
        let messages_out = subscriptions.iter().map(|one| one.messages_out);
        let bytes_out = subscriptions.iter().map(|one| one.bytes_out);
        TopicStats {
            messages_in: totals.messages_in,
            entries_in: totals.entries_in,
            bytes_in: totals.bytes_in,
            messages_out: totals.messages_out_before + messages_out.sum::<u64>(),
            bytes_out: totals.bytes_out_before + bytes_out.sum::<u64>(),
            publish_failures: totals.publish_failures,
            publishes_held_back: totals.publishes_held_back,
            bytes_stored: self.bytes_stored,
            backlog: BacklogStats {
                bytes: self.kept.as_ref().map_or(0, |kept| kept.backlog_bytes),
                bytes_limit: settings.backlog_bytes.limit,
                age_limit: settings.backlog_age.limit,
                oldest: None,
                evictions_by_size: self.evictions.0,
                evictions_by_age: self.evictions.1,
            },
            subscriptions,
            ..TopicStats::default()
        }
    }
}

impl Kept {
    pub fn backlog_bytes(&self) -> u64 {
        self.backlog_bytes
    }

    pub fn stats(&self) -> Vec<SubscriptionStats> {
        self.subscriptions.iter().map(stats_of).collect()
    }
}

/// Nobody is connected, so whatever is about consumers is 0.
fn stats_of(kept: &KeptSubscription) -> SubscriptionStats {
    let figures = &kept.figures;
    SubscriptionStats {
        name: kept.name.clone(),
        is_durable: true,
        kind: None,
        mark: Position::EARLIEST,
        durable_mark: Position::EARLIEST,
        backlog_entries: figures.backlog_entries,
        lag: figures.lag,
        acked_ahead_entries: 0,
        unacked_messages: 0,
        blocked_on_unacked: false,
        replay_entries: 0,
        retried_entries: 0,
        dead_letters: 0,
        delayed_entries: figures.lag.delayed,
        delayed_index_bytes: 0,
        messages_out: figures.totals.messages_out,
        bytes_out: figures.totals.bytes_out,
        granted_at: figures.totals.granted_at,
        marked_at: figures.totals.marked_at,
        messages_dropped: figures.totals.messages_dropped,
        expired: (figures.totals.expired, figures.totals.expired_at),
        acks_ignored: figures.totals.acks_ignored,
        acked_by_broker: figures.totals.acked_by_us,
        filtered: figures.filtered,
        damaged_entries_met: figures.damaged_entries_met,
        cursor_saves: figures.cursor_saves,
        cursor_save_failures: figures.cursor_save_failures,
        active: None,
        keys: None,
        consumers: Vec::new(),
    }
}
