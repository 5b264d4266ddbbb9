//! Limits on the backlog and on stored data: the backlog quota, the message TTL and trimming. The
//! retention policy for acknowledged entries is applied by the log.

pub(crate) mod age_search;
pub(crate) mod dead_letter_retention;
pub(crate) mod dead_letter_scan;
mod disk_space;
pub(crate) mod quota;
pub(crate) mod size_scan;
mod transactions;
pub(crate) mod trimming;
mod ttl;
mod unloaded;
pub(crate) mod waiting_dead_letters;

use crate::config::TopicConfig;
use crate::ledgers::Ledgers;
use crate::publish::Publisher;
use crate::subscription::Subscriptions;
use crate::subscription::state::Subscription;
use dead_letter_scan::DeadLetterScan;
use hulse_cursor::Cursor;
use hulse_events::dead_letter::is_dead_letter_or_retry_topic;
use hulse_model::{Instant, Position, TopicName};
use quota::BacklogCheck;
use std::sync::Arc;

/// The state of the backlog checks. [`BacklogView`] queries it and [`BacklogManager`] changes it.
#[derive(Debug)]
pub(crate) struct Backlog {
    quota: BacklogCheck,
    /// Where the latest scan for a size quota has ended.
    scanned: Option<Box<size_scan::Prefix>>,
    /// The next TTL check; `None` if nothing can expire.
    expiry_due: Option<Instant>,
    /// The topic has a dead-letter name, or the broker has sent dead letters to it.
    is_dead_letter_topic: bool,
    /// On a dead-letter topic without subscriptions, entries up to here are no longer retained.
    dead_letters_released_to: Position,
    /// Allocated on a dead-letter topic.
    dead_letter_scan: Option<Box<DeadLetterScan>>,
    /// The last trim request sent to the log: the position, and whether there was no subscription.
    trimmed_to: (Position, bool),
}

/// Answers questions about the backlog.
pub(crate) struct BacklogView<'a> {
    state: &'a Backlog,
    subscriptions: &'a Subscriptions,
    ledgers: &'a Ledgers,
    config: &'a TopicConfig,
}

/// Enforces the limits by advancing cursors and trimming the log.
pub(crate) struct BacklogManager<'a> {
    state: &'a mut Backlog,
    subscriptions: &'a mut Subscriptions,
    ledgers: &'a mut Ledgers,
    publisher: &'a Publisher,
    config: &'a TopicConfig,
}

impl Backlog {
    pub fn new(topic: &TopicName) -> Backlog {
        Backlog {
            quota: BacklogCheck::default(),
            scanned: None,
            expiry_due: None,
            is_dead_letter_topic: is_dead_letter_or_retry_topic(topic),
            dead_letters_released_to: Position::EARLIEST,
            dead_letter_scan: None,
            trimmed_to: (Position::EARLIEST, false),
        }
    }

    /// When the next quota check is due.
    pub fn quota_deadline(&self) -> Option<Instant> {
        self.quota.due
    }

    /// Whether the last trim request told the log that there is no subscription.
    pub fn is_trimmed_without_subscription(&self) -> bool {
        self.trimmed_to.1
    }

    /// When the next TTL check is due.
    pub fn expiry_deadline(&self) -> Option<Instant> {
        self.expiry_due
    }

    /// Whether the topic keeps an index of its dead letters. The messages of a retry topic look the same.
    pub fn indexes_dead_letters(&self, config: &TopicConfig) -> bool {
        self.dead_letter_scan.is_some()
            || self.is_dead_letter_topic
                && !config.is_non_persistent()
                && !config.name.base().ends_with("-RETRY")
    }

    /// When new entries are read into that index.
    pub fn dead_letter_scan_deadline(&self) -> Option<Instant> {
        self.dead_letter_scan.as_ref()?.due()
    }

    /// The last entry that has been read into it.
    pub fn dead_letters_indexed_to(&self) -> Position {
        let scan = self.dead_letter_scan.as_ref();
        scan.map_or(Position::EARLIEST, |scan| scan.indexed_to())
    }

    pub fn view<'a>(
        &'a self,
        subscriptions: &'a Subscriptions,
        ledgers: &'a Ledgers,
        config: &'a TopicConfig,
    ) -> BacklogView<'a> {
        BacklogView {
            state: self,
            subscriptions,
            ledgers,
            config,
        }
    }

    pub fn manager<'a>(
        &'a mut self,
        subscriptions: &'a mut Subscriptions,
        ledgers: &'a mut Ledgers,
        publisher: &'a Publisher,
        config: &'a TopicConfig,
    ) -> BacklogManager<'a> {
        BacklogManager {
            state: self,
            subscriptions,
            ledgers,
            publisher,
            config,
        }
    }
}

impl BacklogView<'_> {
    /// The name and mark-delete position of the slowest durable subscription.
    pub(crate) fn slowest_subscription(&self) -> Option<(&Arc<str>, Position)> {
        self.subscriptions
            .iter()
            .filter(|subscription| subscription.has_durable_backlog() && subscription.is_ready())
            .map(|subscription| (subscription.name(), subscription.cursor().mark_delete()))
            .min_by_key(|(_, mark_delete)| *mark_delete)
    }

    /// The position after which the backlog starts, for the slowest durable subscription or for
    /// retained dead letters.
    pub(crate) fn backlog_start(&self) -> Option<Position> {
        let slowest = self
            .slowest_subscription()
            .map(|(_, mark_delete)| mark_delete);
        slowest
            .into_iter()
            .chain(self.dead_letters_retained_after())
            .min()
    }

    /// Like [`Self::backlog_start`], past the chunks of incomplete messages. No consumer can
    /// acknowledge those, so a quota that they fill would keep their producers from finishing.
    fn quota_start(&self) -> Option<Position> {
        self.quota_start_of(|_| true)
    }

    fn quota_start_of(&self, counts: impl Fn(&Subscription) -> bool) -> Option<Position> {
        self.quota_starts(counts).map(|(_, start)| start).min()
    }

    /// The start for each subscription that counts, and without a name for retained dead letters.
    fn quota_starts(
        &self,
        counts: impl Fn(&Subscription) -> bool,
    ) -> impl Iterator<Item = (Option<&str>, Position)> {
        let index = self.ledgers.chunks().filter(|index| index.has_incomplete());
        let ranges = self.ledgers.entry_ranges();
        let is_incomplete = move |position: &Position| {
            index
                .and_then(|index| index.message(*position))
                .is_some_and(|it| it.end() == Position::LATEST)
        };
        let start = move |cursor: &Cursor| {
            if index.is_none() {
                return cursor.mark_delete();
            }
            let mut unacked = std::iter::successors(Some(cursor.mark_delete()), |after| {
                cursor.next_unacked(ranges, *after)
            })
            .skip(1);
            unacked
                .find(|it| !is_incomplete(it))
                .map_or(ranges.end(), Position::before)
        };
        let durable = self
            .subscriptions
            .iter()
            .filter(move |it| it.has_durable_backlog() && it.is_ready() && counts(it));
        let dead_letters = self.dead_letters_retained_after();
        let settled_to = self.settled_dead_letters_end();
        durable
            .map(move |it| (Some(&**it.name()), start(it.cursor())))
            .chain(dead_letters.map(|after| (None, start(&Cursor::at(after)))))
            .map(move |(name, start)| (name, start.max(settled_to)))
    }

    /// An estimate, unless a scan has ended at `start`.
    fn bytes_after(&self, start: Position) -> u64 {
        if let Some(scanned) = &self.state.scanned
            && scanned.last() == start
        {
            return scanned.bytes_after(self.ledgers);
        }
        let ranges = self.ledgers.entry_ranges();
        self.ledgers.sizes().bytes_after(start, ranges)
    }

    /// The part of the backlog that counts towards the quota.
    fn quota_bytes(&self) -> u64 {
        self.quota_start().map_or(0, |it| self.bytes_after(it))
    }

    /// The backlog size of the slowest durable subscription.
    pub(crate) fn backlog_bytes(&self) -> u64 {
        self.backlog_start().map_or(0, |it| self.bytes_after(it))
    }

    /// Whether any entry is unacknowledged, or retained as a dead letter.
    pub(crate) fn has_backlog(&self) -> bool {
        self.backlog_start()
            .is_some_and(|mark_delete| mark_delete < self.ledgers.entry_ranges().end())
    }
}

impl BacklogManager<'_> {
    pub(crate) fn view(&self) -> BacklogView<'_> {
        self.state
            .view(self.subscriptions, self.ledgers, self.config)
    }
}
