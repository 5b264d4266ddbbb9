//! Entries that a broker acknowledges by itself: for a TTL, a quota or an operator's skip.
//!
//! No client sees that happen, so the broker's log says which entries went and when. The model does not
//! take the broker's word for the cause. A discard excuses only those of its messages that a policy in
//! force or a request under way allowed it to take at that time. It never excuses the message of an
//! open transaction, which a policy must abort instead. Clearing a backlog excuses no chunked message that
//! is confirmed at a later entry.

use crate::duty::Event;
use crate::{Effect, Log, MessageId, Model, Policy, Position, Scope};
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

/// More than the headers of any entry, or of a message in a batch, with a transaction's marker.
const OVERHEAD_BYTES: usize = 300;

/// A position that keeps a backlog in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cursor {
    /// That of the subscription with this number.
    Subscription(usize),
    /// That of the replicator, or the edge link, that sends to this site.
    Replicator(usize),
}

/// One move of a cursor.
#[derive(Clone, Debug)]
pub struct Discard {
    /// The cursor's log.
    pub log: Log,
    /// The cursor.
    pub cursor: Cursor,
    /// The entries that it has passed.
    pub entries: Range<Position>,
    /// When it moved.
    pub at: Duration,
}

/// What allows a discard.
struct Cause {
    name: &'static str,
    /// It takes only messages of at least this age.
    age: Duration,
    /// It takes a chunked message that its producer is still sending.
    takes_incomplete: bool,
}

/// A discard that may have taken a message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Excuse {
    event: Event,
    /// It holds only if the message ends before this entry, which its receipt may show much later.
    ends_before: Option<Position>,
}

impl Model {
    /// To be called before anything that happened after the discard is observed. Returns what has
    /// allowed it: `expiry`, `eviction` or `skip`.
    pub fn see_discard(&mut self, discard: Discard) -> Option<&'static str> {
        let causes = self.causes_of(&discard);
        let cause = causes.iter().min_by_key(|cause| cause.age)?;
        let is_by_policy = causes.iter().any(|cause| cause.name != "skip");
        let takes_incomplete = causes.iter().any(|cause| cause.takes_incomplete);
        // Brokers count whole milliseconds.
        let broker_time = discard.at + self.settings.clock_skew + Duration::from_millis(1);
        let event = Event {
            name: cause.name,
            at: discard.at,
        };
        for id in 0..self.messages.len() {
            let is_old = self.messages[id].sent_at + cause.age <= broker_time;
            if !is_old || !self.may_have_entry_in(id, discard.log, &discard.entries) {
                continue;
            }
            let message = &self.messages[id];
            let must_be_complete =
                !takes_incomplete && message.content.chunks > 1 && message.log == discard.log;
            if let Some(number) = message.content.transaction {
                if is_by_policy && message.log == discard.log {
                    self.ask_to_end(number, false);
                }
                if self.published_from(id) > discard.at {
                    continue;
                }
            }
            let key = (discard.log.site, discard.cursor);
            let ends_before = must_be_complete.then_some(discard.entries.end);
            let excuses = self.messages[id].discarded.entry(key).or_default();
            if excuses.iter().all(|earlier| earlier.ends_before.is_some()) {
                excuses.push(Excuse { event, ends_before });
            }
        }
        self.discards.push(discard);
        Some(cause.name)
    }

    /// The discard that may have kept a message from a subscription in `site`.
    pub(crate) fn discard_of(
        &self,
        subscription: usize,
        id: MessageId,
        site: usize,
    ) -> Option<Event> {
        let message = &self.messages[id];
        let route = self.rest_of_route(id, site);
        let replicators = route.clone().zip(route.skip(1).map(Cursor::Replicator));
        let cursors = replicators.chain([(site, Cursor::Subscription(subscription))]);
        let mut excuses = cursors
            .filter_map(|key| message.discarded.get(&key))
            .flatten();
        let may_end_before = |end| {
            let earliest = self.positions_of(id, message.log).min();
            earliest.is_none_or(|position| position < end)
        };
        let excuse = excuses.find(|excuse| excuse.ends_before.is_none_or(may_end_before))?;
        Some(excuse.event)
    }

    /// The policies and requests that allow this discard.
    fn causes_of(&self, discard: &Discard) -> Vec<Cause> {
        let scope = Scope::log(discard.log);
        let mut causes = Vec::new();
        let cause = |name, age| Cause {
            name,
            age,
            takes_incomplete: true,
        };
        for policy in self.policies_since(scope, discard.at) {
            match policy {
                Policy::Ttl(age) => causes.push(cause("expiry", age)),
                Policy::Eviction(limit) if self.may_need_eviction(discard, limit) => {
                    causes.push(cause("eviction", Duration::ZERO))
                }
                _ => {}
            }
        }
        if let Cursor::Subscription(subscription) = discard.cursor {
            for change in self.changes_of(scope.of(subscription)) {
                match change.effect {
                    _ if change.ended < discard.at => {}
                    Effect::Expire(age) => causes.push(cause("skip", age)),
                    Effect::ClearBacklog => causes.push(Cause {
                        takes_incomplete: false,
                        ..cause("skip", Duration::ZERO)
                    }),
                    Effect::Skip(count)
                        if self.untouched_entries(subscription, discard) <= count =>
                    {
                        causes.push(cause("skip", Duration::ZERO))
                    }
                    _ => {}
                }
            }
        }
        causes
    }

    /// Whether the backlog may have been too large with only the last of the discarded entries.
    fn may_need_eviction(&self, discard: &Discard, limit: usize) -> bool {
        let log = discard.log;
        // Nobody counts the markers, relayed repeats and returned dead letters of a log.
        if self.settings.topology.has_inflow(log.site, log.topic) || !self.redrives.is_empty() {
            return true;
        }
        let (ledger, entry) = discard.entries.end;
        let rest = (ledger, entry.saturating_sub(1))..(u64::MAX, 0);
        let mut bytes = 0;
        for (id, message) in self.messages.iter().enumerate() {
            if self.may_have_entry_in(id, log, &rest) {
                bytes += message.sends
                    * (message.content.bytes + message.content.chunks * OVERHEAD_BYTES);
            }
        }
        // Eviction aims at 90% of the limit.
        bytes > limit / 10 * 9
    }

    /// How many of the discarded entries were certainly in the backlog.
    fn untouched_entries(&self, subscription: usize, discard: &Discard) -> usize {
        let Some(state) = self.logs.get(&discard.log) else {
            return 0;
        };
        let copies = state
            .copies
            .range((discard.entries.start, 0)..(discard.entries.end, 0));
        let untouched = copies.filter(|(_, id)| self.is_in_backlog(subscription, **id));
        BTreeSet::from_iter(untouched.map(|((position, _), _)| position)).len()
    }

    /// Whether a copy of a message, or one of its chunks, may be among a log's `entries`.
    fn may_have_entry_in(&self, id: MessageId, log: Log, entries: &Range<Position>) -> bool {
        let message = &self.messages[id];
        if message.log.topic != log.topic || (message.log.site == log.site && message.log != log) {
            return false;
        }
        let Some(last) = self.positions_of(id, log).max() else {
            return true;
        };
        let first = if !self.is_stored_once(id, log) {
            None
        } else if message.content.chunks > 1 {
            self.logs[&log].chunks.get(&(id, 0)).copied()
        } else {
            Some(last)
        };
        last >= entries.start && first.is_none_or(|first| first < entries.end)
    }
}
