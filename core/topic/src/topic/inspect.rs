//! The read-only API of a topic: statistics, explanations and checks for tests and simulations.

use super::Topic;
use crate::TopicStats;
use crate::stats::Inspector;
use crate::stats::details::TopicDetails;
use crate::stats::leak_check::Leak;
use crate::stats::traffic::{Traffic, traffic};
use hulse_events::Explanation;
use hulse_model::{Now, Position};
use std::sync::Arc;

impl Topic {
    fn inspect<R>(&self, query: impl FnOnce(&Inspector<'_>) -> R) -> R {
        self.lifecycle.inspect(&self.config, query)
    }

    /// Returns the statistics as of `now`.
    #[must_use]
    pub fn stats_at(&self, now: Now) -> TopicStats {
        self.snapshot(Some(now))
    }

    /// Returns the statistics as of the last input. Messages that have become due since still count
    /// as delayed.
    #[must_use]
    pub fn stats(&self) -> TopicStats {
        self.snapshot(None)
    }

    fn snapshot(&self, now: Option<Now>) -> TopicStats {
        let retained = self.lifecycle.retained_stats();
        let (is_open, bytes) = (self.lifecycle.is_open(), self.lifecycle.bytes_stored());
        self.inspect(|topic| {
            topic.stats(
                &self.admissions,
                &self.shared,
                retained,
                is_open,
                bytes,
                now,
            )
        })
    }

    /// The message and byte totals of [`Topic::stats`].
    #[must_use]
    pub fn traffic(&self) -> Traffic {
        let loaded = self.lifecycle.loaded();
        let inspector = loaded.map(|loaded| loaded.inspector(&self.config));
        let retained = self.lifecycle.retained_stats();
        traffic(&self.shared.totals, retained, inspector.as_ref())
    }

    /// The numbers of producers and consumers, or `None` if the topic is not loaded.
    #[must_use]
    pub fn client_counts(&self) -> Option<(usize, usize)> {
        let loaded = self.lifecycle.loaded()?;
        let subscriptions = loaded.subscriptions().iter();
        let consumers = subscriptions.map(|one| one.dispatcher().consumers().len());
        Some((loaded.publisher().producer_count(), consumers.sum()))
    }

    /// Returns the current internal statistics.
    #[must_use]
    pub fn details(&self) -> TopicDetails {
        self.inspect(|topic| topic.details())
    }

    /// Whether this is a non-persistent topic that currently exists: it has producers or consumers,
    /// or was explicitly created and has not timed out.
    #[must_use]
    pub fn is_live_non_persistent(&self) -> bool {
        self.lifecycle.is_live_non_persistent(&self.config)
    }

    /// Number of delivered, unacknowledged messages (Shared and Key_Shared only).
    #[must_use]
    pub fn unacked(&self) -> u64 {
        let loaded = self.lifecycle.loaded();
        loaded.map_or(0, |loaded| loaded.subscriptions().unacked())
    }

    /// Explains why an entry is not being delivered to a subscription. The default is the first
    /// unacknowledged entry, which also holds back the mark-delete position. Returns `None` if the
    /// subscription does not exist.
    #[must_use]
    pub fn why(
        &self,
        subscription: &str,
        position: Option<Position>,
        now: Now,
    ) -> Option<Explanation> {
        self.inspect(|topic| topic.why(subscription, position, now))
    }

    /// Explains one message of a batch, by zero-based index. It may be acknowledged while others in
    /// its entry are not.
    #[must_use]
    pub fn why_batch_index(
        &self,
        subscription: &str,
        position: Position,
        index: u32,
        now: Now,
    ) -> Option<Explanation> {
        self.inspect(|topic| topic.why_batch_index(subscription, position, index, now))
    }

    /// If the first unacknowledged entry has an entry-specific reason, such as being delivered,
    /// explains the first entry that has not. Returns `None` if there is no such later entry.
    #[must_use]
    pub fn why_next_undelivered(&self, subscription: &str, now: Now) -> Option<Explanation> {
        self.inspect(|topic| topic.why_next_undelivered(subscription, now))
    }

    /// Finds an unacknowledged entry with no known reason. Must return `None` for a quiescent
    /// topic.
    #[must_use]
    pub fn find_unexplained(&self, now: Now) -> Option<(Arc<str>, Position)> {
        self.inspect(|topic| topic.find_unexplained(now))
    }

    /// Asserts all invariants that hold between inputs. The cost grows with the topic's state, so
    /// this is for tests and simulations; cheap invariants are always asserted inline.
    ///
    /// # Panics
    /// If an invariant is violated.
    pub fn check(&self) {
        self.inspect(|topic| topic.check(&self.admissions));
    }

    /// Returns leftover state. Must be `None` when nothing is in flight and everything is
    /// acknowledged.
    #[must_use]
    pub fn find_leak(&self) -> Option<Leak> {
        let lookups = self.lifecycle.lookup_count();
        self.inspect(|topic| topic.find_leak(&self.admissions, lookups, &self.in_flight))
    }
}
