//! The backlog quota: how much the durable subscription that is furthest behind may have before it, and what happens
//! beyond that.
//!
//! Who wants to publish is held to the quota as it is at that moment. Producers that are there, and what waits to be
//! acknowledged, are looked at every `backlogQuotaCheckIntervalInSeconds`, and only while something could have changed:
//! a topic at rest is not woken.

use crate::Topic;
use crate::newcomers::WaitsFor;
use crate::old::TooOld;
use crate::stats::BacklogStats;
use crate::time_search::publish_time;
use crate::turn::{Quest, Turn};
use hulse_events::{
    BacklogQuota, BacklogQuotaPolicy, LogError, LogRequest, RefusalCode, StoredEntry,
};
use hulse_model::{Moment, Position, WallTime};
use std::sync::Arc;

/// What is known of the backlog, and when it is looked at.
#[derive(Debug, Default)]
pub(crate) struct BacklogCheck {
    /// When to look next.
    pub due: Option<Moment>,
    /// The first entry that somebody has not acknowledged, and when it was published, milliseconds since 1970.
    oldest: Option<(Position, u64)>,
    /// When the entry was published whose reading is being answered.
    just_read: Option<u64>,
    /// That entry is being read.
    is_reading: bool,
    /// Its age decides what happens to those who are here.
    is_checking: bool,
    /// Times that entries were taken as acknowledged: for too many bytes, for their age.
    pub evictions: (u64, u64),
}

impl BacklogCheck {
    /// Only what was counted remains.
    pub fn forget_log(&mut self) {
        *self = BacklogCheck {
            evictions: self.evictions,
            ..BacklogCheck::default()
        };
    }
}

/// Whether the backlog is within the quota.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Backlog {
    Within,
    Beyond(BacklogQuotaPolicy),
    /// An entry has to be read first.
    Unknown,
}

impl Topic {
    /// The durable subscription that is furthest behind, and its mark.
    pub(crate) fn slowest(&self) -> Option<(&Arc<str>, Position)> {
        self.subscriptions
            .values()
            .filter(|found| found.cursor.is_durable() && found.is_ready())
            .map(|found| (&found.name, found.cursor.mark()))
            .min_by_key(|(_, mark)| *mark)
    }

    /// Bytes that the durable subscription furthest behind has before it.
    pub(crate) fn backlog_bytes(&self) -> u64 {
        self.wanted_after()
            .map_or(0, |mark| self.volume.after(mark, &self.extent))
    }

    /// The first entry that some durable subscription has not acknowledged.
    fn oldest_unacked(&self) -> Option<Position> {
        let mark = self.wanted_after()?;
        self.extent.next_valid(mark)
    }

    /// When that entry was published, if it was looked at.
    pub(crate) fn oldest_published_ms(&self) -> Option<u64> {
        let (position, published_ms) = self.backlog.oldest?;
        (self.oldest_unacked() == Some(position)).then_some(published_ms)
    }

    pub(crate) fn backlog_stats(&self) -> BacklogStats {
        let slowest = self.slowest().map(|(name, _)| name.to_string());
        BacklogStats {
            bytes: match &self.kept {
                Some(kept) => kept.backlog_bytes(),
                None => self.backlog_bytes(),
            },
            bytes_limit: self.settings.backlog_bytes.limit,
            age_limit: self.settings.backlog_age.limit,
            oldest: slowest.zip(self.oldest_published_ms()),
            evictions_by_size: self.backlog.evictions.0,
            evictions_by_age: self.backlog.evictions.1,
        }
    }

    /// Whether somebody who comes to publish may.
    pub(crate) fn judge_backlog(&self, now: WallTime) -> Backlog {
        let beyond = |quota: &BacklogQuota| match quota.policy {
            BacklogQuotaPolicy::ConsumerBacklogEviction => Backlog::Within,
            policy => Backlog::Beyond(policy),
        };
        if self.bytes_refuse().is_some() {
            return beyond(&self.settings.backlog_bytes);
        }
        let age = &self.settings.backlog_age;
        if beyond(age) == Backlog::Within {
            return Backlog::Within;
        }
        match self.is_too_old(now) {
            Some(true) => beyond(age),
            Some(false) => Backlog::Within,
            None => Backlog::Unknown,
        }
    }

    /// The limit in bytes, if it is what keeps producers out. Where entries are evicted for it, it never is.
    pub(crate) fn bytes_refuse(&self) -> Option<u64> {
        let quota = &self.settings.backlog_bytes;
        let limit = quota.limit?;
        let refuses = quota.policy != BacklogQuotaPolicy::ConsumerBacklogEviction;
        (refuses && self.backlog_bytes() >= limit).then_some(limit)
    }

    /// `None`: the oldest entry has to be read first.
    fn is_too_old(&self, now: WallTime) -> Option<bool> {
        let Some(limit) = self.settings.backlog_age.limit else {
            return Some(false);
        };
        if self.oldest_unacked().is_none() {
            return Some(false);
        }
        // Whoever waits for the age just read is judged by it, though the entry was acknowledged meanwhile: a busy consumer
        // would have him wait for ever.
        let published_ms = self.oldest_published_ms().or(self.backlog.just_read)?;
        let age_ms = now.0.saturating_sub(published_ms);
        Some(age_ms > limit.saturating_mul(1000))
    }

    /// Reads the entry whose age is asked for.
    pub(crate) fn read_oldest(&mut self, turn: &mut Turn<'_>) {
        let Some(position) = self.oldest_unacked().filter(|_| !self.backlog.is_reading) else {
            return;
        };
        self.backlog.is_reading = true;
        let ticket = turn.ticket();
        turn.errands.quests.insert(ticket, Quest::Oldest(position));
        let positions = vec![position];
        turn.ask(LogRequest::ReadAt { ticket, positions });
    }

    /// It was read. One that cannot be, or does not say when it was published, counts as published now.
    pub(crate) fn oldest_read(
        &mut self,
        position: Position,
        result: Result<Vec<StoredEntry>, LogError>,
        turn: &mut Turn<'_>,
    ) {
        let entries = result.unwrap_or_default();
        let time_ms = entries.first().and_then(|entry| publish_time(&entry.body));
        let published_ms = time_ms.unwrap_or(turn.now.wall.0);
        // The producer's clock may be ahead: then its message would be young for ever.
        let stored_ms = self.stored_if_ahead(position, published_ms, turn.now.wall);
        let published_ms = stored_ms.unwrap_or(published_ms);
        self.backlog.oldest = Some((position, published_ms));
        self.backlog.just_read = Some(published_ms);
        self.backlog.is_reading = false;
        if std::mem::take(&mut self.backlog.is_checking) {
            self.check_age(turn);
        }
        self.readmit(|newcomer| newcomer.waits_for == WaitsFor::Oldest, turn);
        self.backlog.just_read = None;
    }

    /// Something was stored, or the quota changed: the backlog is looked at in a while.
    pub(crate) fn note_backlog(&mut self, turn: &Turn<'_>) {
        let interval = self.settings.backlog_check_interval;
        let is_limited = self.settings.backlog_bytes.limit.is_some()
            || self.settings.backlog_age.limit.is_some();
        if is_limited && !interval.is_zero() && self.backlog.due.is_none() {
            self.backlog.due = Some(turn.now.moment.after(interval));
        }
    }

    pub(crate) fn check_backlog_when_due(&mut self, turn: &mut Turn<'_>) {
        if self.backlog.due.is_some_and(|at| at <= turn.now.moment) {
            self.check_backlog(turn);
        }
    }

    /// Looks at the backlog now.
    pub(crate) fn check_backlog(&mut self, turn: &mut Turn<'_>) {
        self.backlog.due = None;
        if !self.is_open() || self.only_passes() {
            return;
        }
        let quota = self.settings.backlog_bytes;
        let bytes = self.backlog_bytes();
        if let Some(limit) = quota.limit.filter(|limit| bytes >= *limit) {
            match quota.policy {
                BacklogQuotaPolicy::ConsumerBacklogEviction => self.evict_bytes(bytes, limit, turn),
                _ => self.send_producers_away(
                    &format!("{bytes} bytes wait to be acknowledged, the quota is {limit}"),
                    turn,
                ),
            }
        } else {
            self.check_age(turn);
        }
        if self
            .wanted_after()
            .is_some_and(|mark| mark < self.extent.end())
        {
            self.note_backlog(turn);
        }
    }

    fn check_age(&mut self, turn: &mut Turn<'_>) {
        let quota = self.settings.backlog_age;
        match (self.is_too_old(turn.now.wall), quota.limit) {
            (None, _) => {
                self.backlog.is_checking = true;
                self.read_oldest(turn);
            }
            (Some(true), Some(limit)) => match quota.policy {
                BacklogQuotaPolicy::ConsumerBacklogEviction => self.evict_old(limit, turn),
                _ => self.send_producers_away(
                    &format!("a message waits to be acknowledged for more than {limit} seconds"),
                    turn,
                ),
            },
            _ => {}
        }
    }

    /// Takes the oldest entries as acknowledged until nine tenths of the quota are left.
    fn evict_bytes(&mut self, bytes: u64, limit: u64, turn: &mut Turn<'_>) {
        let Some(mark) = self.wanted_after() else {
            return;
        };
        let surplus = bytes.saturating_sub(nine_tenths(limit));
        if let Some(up_to) = self.volume.reach(mark, surplus, &self.extent) {
            self.backlog.evictions.0 += 1;
            let why = format!("{bytes} bytes waited, the backlog quota is {limit}");
            self.evict(self.behind(..up_to), up_to, &why, turn);
        }
    }

    /// Looks for the entries that are older than nine tenths of the quota.
    fn evict_old(&mut self, limit: u64, turn: &mut Turn<'_>) {
        let age_ms = nine_tenths(limit.saturating_mul(1000));
        let time_ms = turn.now.wall.0.saturating_sub(age_ms);
        self.find_old(time_ms, TooOld::ForQuota, turn);
    }

    /// Entries are too old for the quota, for these subscriptions.
    pub(crate) fn evict_old_to(
        &mut self,
        behind: Vec<Arc<str>>,
        up_to: Position,
        turn: &mut Turn<'_>,
    ) {
        self.backlog.evictions.1 += 1;
        let why = "their age is beyond the backlog quota";
        self.evict(behind, up_to, why, turn);
    }

    fn evict(&mut self, behind: Vec<Arc<str>>, up_to: Position, why: &str, turn: &mut Turn<'_>) {
        self.give_up_unclaimed(up_to, turn);
        for name in behind {
            let moved = self.with(&name, turn, |found, view, _| found.ack_to(up_to, view));
            match moved {
                Some(Ok(())) => turn.report(format!(
                    "{}: subscription '{name}': entries up to {up_to} are taken as acknowledged: {why}",
                    self.name
                )),
                Some(Err(error)) => {
                    turn.report(format!("{}: subscription '{name}': {error}", self.name));
                }
                None => {}
            }
        }
    }

    /// Producers are told to go once what they have under way is answered; they are refused when they come back.
    fn send_producers_away(&mut self, why: &str, turn: &mut Turn<'_>) {
        if self.producers.is_empty() {
            return;
        }
        let count = self.producers.len();
        turn.report(format!(
            "{}: {why}: {count} producers are sent away",
            self.name
        ));
        // Or the first of those who wait for them to go would publish until the next look.
        self.readmit(|newcomer| newcomer.waits_for == WaitsFor::Exclusive, turn);
        self.dismiss_producers(turn);
    }
}

/// The error of a producer that may not publish now. Clients try again after the first, and tell their user of the second.
pub(crate) fn refusal_beyond(policy: BacklogQuotaPolicy) -> (RefusalCode, String) {
    let code = match policy {
        BacklogQuotaPolicy::ProducerException => RefusalCode::ProducerBlockedQuotaExceededException,
        _ => RefusalCode::ProducerBlockedQuotaExceededError,
    };
    let text = "Cannot create producer on topic with backlog quota exceeded";
    (code, text.to_owned())
}

/// Pulsar evicts down to this share of a quota, so that the next entry is not one too many again.
fn nine_tenths(limit: u64) -> u64 {
    limit / 10 * 9 + limit % 10 * 9 / 10
}
