//! Entry filters: messages that a subscription does not want are acknowledged in its place, and cost nobody a permit.
//!
//! Up to three have a say, and a message has to please all of them: that of the topic (a policy or the broker's settings),
//! the subscription's own (kept among its properties), and what its consumers ask for as long as they are here. A message
//! that cannot be judged is delivered, and counted.

use super::Source;
use crate::Topic;
use crate::subscription::{Subscription, View};
use crate::turn::Turn;
use bytes::Bytes;
use hulse_cursor::Cursor;
use hulse_entry_filter::{Choice, Filter, PROPERTY, choose};
use hulse_events::{AddConsumer, StoredEntry};
use hulse_model::{AckSet, Moment, Position};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// Rejected entries that are remembered for those who ask why they did not come.
const REMEMBERED_MAX: usize = 1000;

/// Of larger batches it is not remembered which messages were rejected.
const REMEMBERED_BATCH_MAX: u64 = 4096;

/// After so much work at one moment a subscription lets others go first; a unit is about a nanosecond.
const WORK_AT_ONCE: usize = 1 << 18;

/// What a subscription filters by, and what came of it.
#[derive(Debug, Default)]
pub(crate) struct Filtering {
    /// Kept with the subscription.
    own: Option<Filter>,
    /// Of its consumers.
    pub of_consumers: Option<Filter>,
    /// The entry at hand was judged already, and waits for somebody to take it.
    judged: Option<Position>,
    /// The newest last.
    rejected: VecDeque<Rejected>,
    pub totals: FilterTotals,
    /// Work done at this moment.
    work: (Moment, usize),
    /// Others go first until then.
    pub rests_until: Option<Moment>,
}

/// Messages of an entry that were not wanted.
#[derive(Debug)]
struct Rejected {
    position: Position,
    /// What was to be delivered of it before that; `None`: all.
    before: Option<AckSet>,
    /// What was after it.
    left: AckSet,
}

/// Messages since the broker started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilterTotals {
    /// Those that were judged.
    pub judged: u64,
    /// Those that nobody wanted.
    pub rejected: u64,
    /// Those that could not be judged, and count as wanted.
    pub failed: u64,
}

/// What becomes of the entry at hand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sifted {
    /// Something of it is wanted.
    Wanted,
    /// Nothing is: it is acknowledged.
    Gone,
    /// It is looked at later.
    Later,
}

impl Subscription {
    /// Whether anybody filters.
    fn is_filtered(&self, view: &View<'_>) -> bool {
        let own = self.filtering.as_deref();
        let own = own.is_some_and(|own| own.own.is_some() || own.of_consumers.is_some());
        own || view.settings.entry_filter.is_some()
    }

    /// The property that holds the subscription's own filter may have changed. One that cannot be read, which somebody else
    /// wrote, lets everything through.
    pub(crate) fn read_filter(&mut self) -> Result<(), String> {
        let text = filter_text(&self.cursor);
        let known = self.filtering.as_ref().and_then(|found| found.own.as_ref());
        if text == known.map(Filter::text) {
            return Ok(());
        }
        let filter = text.map(Filter::parse).transpose();
        let (own, result) = match filter {
            Ok(own) => (own, Ok(())),
            Err(error) => (None, Err(error.to_string())),
        };
        let filtering = self.filtering.get_or_insert_default();
        filtering.own = own;
        filtering.judged = None;
        result
    }

    /// The first consumer after none says what all of them want.
    pub(crate) fn begin_filter(&mut self, filter: Option<Filter>) {
        if filter.is_some() || self.filtering.is_some() {
            let filtering = self.filtering.get_or_insert_default();
            filtering.of_consumers = filter;
            filtering.judged = None;
        }
    }

    /// Other settings hold: the entry at hand is judged by them.
    pub(crate) fn judge_again(&mut self) {
        if let Some(filtering) = &mut self.filtering {
            filtering.judged = None;
        }
    }

    /// Judges the entry at the head of a queue. What is not wanted of a batch is acknowledged message by message, so that
    /// its price is made of the rest.
    pub(super) fn sift(&mut self, source: Source, view: &View<'_>, turn: &mut Turn<'_>) -> Sifted {
        if !self.is_filtered(view) {
            return Sifted::Wanted;
        }
        let queue = match source {
            Source::Replayed => &self.replay.held,
            Source::New => &self.reader.held,
        };
        let Some(entry) = queue.front().cloned() else {
            return Sifted::Wanted;
        };
        let filtering = self.filtering.get_or_insert_default();
        if filtering.judged == Some(entry.position) || self.cursor.is_acked(entry.position) {
            return Sifted::Wanted;
        }
        if filtering.has_to_rest(turn.now.moment) {
            return Sifted::Later;
        }
        filtering.judged = Some(entry.position);
        let left = self.cursor.remaining(entry.position).cloned();
        let choice = self.choice(&entry.body, left.as_ref(), view, turn);
        if let Some(after) = &choice.left {
            self.remember_rejected(entry.position, left, after);
        }
        self.reject(&entry, choice, view, turn)
    }

    fn choice(
        &mut self,
        entry: &Bytes,
        wanted: Option<&AckSet>,
        view: &View<'_>,
        turn: &Turn<'_>,
    ) -> Choice {
        let filtering = self.filtering.get_or_insert_default();
        let filters = [
            view.settings.entry_filter.as_ref(),
            filtering.own.as_ref(),
            filtering.of_consumers.as_ref(),
        ];
        let choice = choose(filters.into_iter().flatten(), entry, wanted);
        filtering.totals.judged += u64::from(choice.judged);
        filtering.totals.rejected += u64::from(choice.rejected);
        filtering.totals.failed += u64::from(choice.failed);
        let (at, before) = filtering.work;
        let before = if at == turn.now.moment { before } else { 0 };
        filtering.work = (turn.now.moment, before + choice.work);
        choice
    }

    fn reject(
        &mut self,
        entry: &StoredEntry,
        choice: Choice,
        view: &View<'_>,
        turn: &mut Turn<'_>,
    ) -> Sifted {
        let Some(left) = choice.left else {
            return Sifted::Wanted;
        };
        if view.settings.dispatch_rate_of_filtered {
            // If something of it is left, its bytes count when that is delivered.
            let bytes = if left.is_empty() { entry.body.len() } else { 0 };
            let (messages, bytes) = (u64::from(choice.rejected), bytes as u64);
            self.throttle.count(messages, bytes, turn.now.moment);
            turn.errands
                .dispatch
                .count(messages, bytes, turn.now.moment);
        }
        if left.is_empty() {
            self.ack_by_us(entry.position, view, turn);
            return Sifted::Gone;
        }
        let acked = self
            .cursor
            .ack(view.extent, entry.position, Some(&left), None);
        if let Err(error) = acked {
            // A batch larger than any ack set: it comes whole.
            turn.report(format!(
                "{}: subscription '{}': {error}",
                view.topic, self.name
            ));
        }
        Sifted::Wanted
    }

    /// For those who ask why it did not come.
    fn remember_rejected(&mut self, position: Position, before: Option<AckSet>, left: &AckSet) {
        let before_length = before.as_ref().map_or(0, AckSet::length);
        if before_length.max(left.length()) > REMEMBERED_BATCH_MAX {
            return;
        }
        let filtering = self.filtering.get_or_insert_default();
        if filtering.rejected.len() >= REMEMBERED_MAX {
            filtering.rejected.pop_front();
        }
        filtering.rejected.push_back(Rejected {
            position,
            before,
            left: left.clone(),
        });
    }

    /// What is wanted of an entry that is kept nowhere; `None`: nothing.
    pub(crate) fn sift_passing(
        &mut self,
        entry: &Bytes,
        view: &View<'_>,
        turn: &Turn<'_>,
    ) -> Option<Option<AckSet>> {
        if !self.is_filtered(view) {
            return Some(None);
        }
        let filtering = self.filtering.get_or_insert_default();
        if filtering.has_done_enough(turn.now.moment) {
            // It cannot wait, so it goes unjudged.
            filtering.totals.failed += 1;
            return Some(None);
        }
        let left = self.choice(entry, None, view, turn).left;
        left.as_ref()
            .is_none_or(|left| !left.is_empty())
            .then_some(left)
    }

    /// Whether others go first before it is seen what is wanted.
    pub(crate) fn sifts_later(&self) -> bool {
        let filtering = self.filtering.as_ref();
        filtering.is_some_and(|filtering| filtering.rests_until.is_some())
    }

    /// Whether the last that was left of this entry was not wanted, as far as is remembered.
    pub(crate) fn has_rejected(&self, position: Position) -> bool {
        self.rejected(position).any(|one| one.left.is_empty())
    }

    /// Whether this message of a batch was not wanted, as far as is remembered.
    pub(crate) fn has_rejected_one(&self, position: Position, index: u32) -> bool {
        self.rejected(position).any(|one| {
            let before = one.before.as_ref();
            before.is_none_or(|before| before.contains(index)) && !one.left.contains(index)
        })
    }

    fn rejected(&self, position: Position) -> impl Iterator<Item = &Rejected> {
        let filtering = self.filtering.iter();
        let all = filtering.flat_map(|filtering| &filtering.rejected);
        all.filter(move |one| one.position == position)
    }
}

impl Topic {
    /// As [`Subscription::read_filter`]; says what is wrong to whoever runs the broker.
    pub(crate) fn read_filter_of(&self, subscription: &mut Subscription, turn: &mut Turn<'_>) {
        if let Err(error) = subscription.read_filter() {
            turn.report(format!(
                "{}: subscription '{}' gets all messages: its property {PROPERTY} is no filter: {error}",
                self.name, subscription.name
            ));
        }
    }
}

impl Subscription {
    /// A subscription keeps its own filter. Whoever names another one is told so, rather than given something else.
    pub(crate) fn refuses_filter(&self, add: &AddConsumer) -> Option<String> {
        let mut named = add.properties.iter();
        let (_, wanted) = named.find(|(name, text)| name == PROPERTY && !text.is_empty())?;
        let kept = filter_text(&self.cursor);
        (kept != Some(wanted)).then(|| {
            format!(
                "Subscription '{}' is there and has {}; change its property {PROPERTY} over HTTP, or name the filter in \
                 the properties of the consumer",
                self.name,
                kept.map_or("no filter".to_owned(), |kept| format!("the filter {kept}"))
            )
        })
    }

    /// All consumers of a subscription want the same messages, or it would depend on chance who sees which.
    pub(crate) fn refuses_other_filter(&self, add: &AddConsumer) -> Option<String> {
        let filtering = self.filtering.as_ref();
        let theirs = filtering.and_then(|filtering| filtering.of_consumers.as_ref());
        (theirs != add.filter.as_ref()).then(|| {
            let text = |filter: Option<&Filter>| {
                filter.map_or("no filter".to_owned(), |filter| {
                    format!("the filter {}", filter.text())
                })
            };
            format!(
                "Subscription '{}' has consumers with {}; this one comes with {}",
                self.name,
                text(theirs),
                text(add.filter.as_ref())
            )
        })
    }
}

impl Filtering {
    fn has_to_rest(&mut self, now: Moment) -> bool {
        if self.rests_until.is_none() && self.has_done_enough(now) {
            self.rests_until = Some(now);
        }
        self.rests_until.is_some()
    }

    fn has_done_enough(&self, now: Moment) -> bool {
        self.work.0 == now && self.work.1 >= WORK_AT_ONCE
    }

    /// Everything comes again, also what nobody wanted.
    pub(crate) fn forget_rejected(&mut self) {
        self.rejected.clear();
    }

    /// Entries come again that were judged.
    pub(crate) fn rewind(&mut self) {
        self.judged = None;
    }

    /// The others had their turn.
    pub(crate) fn time_came(&mut self) {
        self.rests_until = None;
        self.work.1 = 0;
    }
}

/// The subscription's own filter as it is kept.
pub(crate) fn filter_text(cursor: &Cursor) -> Option<&str> {
    let text = cursor.string_properties().get(PROPERTY)?;
    Some(text.as_str()).filter(|text| !text.is_empty())
}
