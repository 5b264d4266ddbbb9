//! What is too old to wait any longer: for the time that messages live, or for the backlog quota.
//!
//! Producers say when they published, and some of their clocks are wrong. One such entry must not take everybody's backlog
//! along: as in Pulsar each subscription is judged by what it has before it, and there the oldest comes first. What the
//! topic has stored since the time in question is not old, whatever it says. An entry that says a time to come is as old as its
//! ledger; where that is too coarse, those behind it tell.

use crate::Topic;
use crate::subscription::Subscription;
use crate::time_search::{Age, Step, TimeSearch, publish_time};
use crate::turn::{Quest, Turn};
use hulse_events::{LogError, LogRequest, StoredEntry};
use hulse_model::{Position, WallTime};
use std::collections::BTreeMap;
use std::ops::RangeBounds;
use std::sync::Arc;

/// Clocks of producers may be ahead by so much, and nobody minds.
const AHEAD_MS_MAX: u64 = 60_000;

/// Why entries are too old to wait any longer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TooOld {
    /// The backlog quota says so.
    ForQuota,
    /// They have lived as long as messages may.
    Expired,
}

/// A look for them under way.
#[derive(Debug)]
pub(crate) struct OldSearch {
    reason: TooOld,
    /// Those published before are.
    time_ms: u64,
    /// Entries from here on are not.
    until: Position,
    /// Behind these is still to be looked, one after the other: subscriptions with the same mark are judged together.
    marks: BTreeMap<Position, Vec<Arc<str>>>,
    /// Behind the first of them.
    search: Option<TimeSearch>,
}

impl Topic {
    /// Looks for entries that were published before a time, to take them as acknowledged.
    pub(crate) fn find_old(&mut self, time_ms: u64, reason: TooOld, turn: &mut Turn<'_>) {
        let until = self.old_until(time_ms);
        let mut marks: BTreeMap<Position, Vec<Arc<str>>> = BTreeMap::new();
        for found in self.movable().filter(|found| found.cursor.mark() < until) {
            let same = marks.entry(found.cursor.mark()).or_default();
            same.push(Arc::clone(&found.name));
        }
        if let Some(mark) = self.unclaimed_after().filter(|mark| *mark < until) {
            marks.entry(mark).or_default();
        }
        let search = OldSearch {
            reason,
            time_ms,
            until,
            marks,
            search: None,
        };
        self.go_on_finding_old(Box::new(search), turn);
    }

    /// The first entry that was stored too late to be older than this; the one after the last where that is not known.
    pub(crate) fn old_until(&self, time_ms: u64) -> Position {
        let newer = self.tally.stored_since(time_ms);
        newer.unwrap_or_else(|| self.extent.end().after())
    }

    /// Whether an entry is older than a time.
    pub(crate) fn age_of(&self, entry: &StoredEntry, time_ms: u64, now: WallTime) -> Age {
        let Some(published_ms) = publish_time(&entry.body) else {
            return Age::Younger;
        };
        match self.stored_if_ahead(entry.position, published_ms, now) {
            Some(stored_ms) if stored_ms < time_ms => Age::Older,
            Some(_) => Age::Unknown,
            None if published_ms < time_ms => Age::Older,
            None => Age::Younger,
        }
    }

    /// By when an entry was stored, milliseconds since 1970 (now, if nobody knows), if it says that it was published at a time that
    /// is still to come.
    pub(crate) fn stored_if_ahead(
        &self,
        position: Position,
        published_ms: u64,
        now: WallTime,
    ) -> Option<u64> {
        if published_ms <= now.0.saturating_add(AHEAD_MS_MAX) {
            return None;
        }
        let mut sealed = self.sealed.iter();
        let sealed = sealed.find(|(ledger, _)| *ledger == position.ledger);
        let stored = self.tally.stored_by(position);
        Some(stored.or(sealed.map(|(_, at)| *at)).unwrap_or(now.0))
    }

    fn go_on_finding_old(&mut self, mut old: Box<OldSearch>, turn: &mut Turn<'_>) {
        while let Some(first) = old.marks.first_entry() {
            let mark = *first.key();
            let begin = || TimeSearch::between(old.time_ms, mark, old.until);
            match old.search.get_or_insert_with(begin).step(&self.extent) {
                Step::Read(positions) => {
                    let ticket = turn.ticket();
                    turn.errands.quests.insert(ticket, Quest::Old(old));
                    return turn.ask(LogRequest::ReadAt { ticket, positions });
                }
                Step::Found(up_to) => {
                    let names = first.remove();
                    old.search = None;
                    if mark < up_to {
                        self.give_up_old((mark, names), up_to, old.reason, turn);
                    }
                }
            }
        }
    }

    /// Entries that the search asked for. One that fails is left for the next look.
    pub(crate) fn old_read(
        &mut self,
        mut old: Box<OldSearch>,
        result: Result<Vec<StoredEntry>, LogError>,
        turn: &mut Turn<'_>,
    ) {
        if let (Ok(entries), Some(search)) = (result, &mut old.search) {
            let (time_ms, now) = (old.time_ms, turn.now.wall);
            search.take(&entries, |entry| self.age_of(entry, time_ms, now));
            self.go_on_finding_old(old, turn);
        }
    }

    /// Everything up to an entry is too old, for these subscriptions, which had this mark when the search began. They may have
    /// come further since; one that went back will be judged anew.
    fn give_up_old(
        &mut self,
        (mark, mut names): (Position, Vec<Arc<str>>),
        up_to: Position,
        reason: TooOld,
        turn: &mut Turn<'_>,
    ) {
        names.sort_unstable();
        let mut behind = self.behind(mark..up_to);
        behind.retain(|name| names.binary_search(name).is_ok());
        match reason {
            TooOld::ForQuota => self.evict_old_to(behind, up_to, turn),
            TooOld::Expired => self.expire_to(behind, up_to, turn),
        }
    }

    /// Durable subscriptions whose marks can be moved now.
    fn movable(&self) -> impl Iterator<Item = &Subscription> {
        let all = self.subscriptions.values().map(|found| &**found);
        all.filter(|found| found.cursor.is_durable() && found.is_ready() && !found.is_halted())
    }

    /// Those with such marks.
    pub(crate) fn behind(&self, marks: impl RangeBounds<Position>) -> Vec<Arc<str>> {
        let behind = self.movable();
        let behind = behind.filter(|found| marks.contains(&found.cursor.mark()));
        behind.map(|found| found.name.clone()).collect()
    }
}
