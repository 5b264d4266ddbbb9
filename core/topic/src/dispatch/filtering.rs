//! Entry filters: messages that a subscription does not want are acknowledged in its place, and cost nobody a permit.
//!
//! Up to three have a say, and a message has to please all of them: that of the topic (a policy or the broker's settings),
//! the subscription's own (kept among its properties), and what its consumers ask for as long as they are here. A message
//! that cannot be judged is delivered, and counted.

use super::Source;
use crate::Topic;
use crate::context::Context;
use crate::subscription::{Subscription, TopicView};
use bytes::Bytes;
use hulse_cursor::Cursor;
use hulse_entry_filter::{Filter, FilterResult, PROPERTY, evaluate};
use hulse_events::{AddConsumer, StoredEntry};
use hulse_model::{AckSet, Instant, Position};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// Rejected entries that are remembered for those who ask why they did not come.
const REJECTED_HISTORY_MAX: usize = 1000;

/// Of larger batches it is not remembered which messages were rejected.
const REJECTED_BATCH_SIZE_MAX: u64 = 4096;

/// After so much work at one moment a subscription lets others go first; a unit is about a nanosecond.
const WORK_BUDGET: usize = 1 << 18;

/// What a subscription filters by, and what came of it.
#[derive(Debug, Default)]
pub(crate) struct Filtering {
    /// Kept with the subscription.
    subscription_filter: Option<Filter>,
    /// Of its consumers.
    pub consumer_filter: Option<Filter>,
    /// The entry at hand was judged already, and waits for somebody to take it.
    evaluated: Option<Position>,
    /// The newest last.
    rejected: VecDeque<Rejected>,
    pub totals: FilterTotals,
    /// Work done at this moment.
    work: (Instant, usize),
    /// Others go first until then.
    pub yield_until: Option<Instant>,
}

/// Messages of an entry that were not wanted.
#[derive(Debug)]
struct Rejected {
    position: Position,
    /// What was to be delivered of it before that; `None`: all.
    before: Option<AckSet>,
    /// What was after it.
    remaining: AckSet,
}

/// Messages since the broker started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilterTotals {
    /// Those that were judged.
    pub evaluated: u64,
    /// Those that nobody wanted.
    pub rejected: u64,
    /// Those that could not be judged, and count as wanted.
    pub failed: u64,
}

/// What becomes of the entry at hand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FilterOutcome {
    /// Something of it is wanted.
    Accepted,
    /// Nothing is: it is acknowledged.
    Rejected,
    /// It is looked at later.
    Deferred,
}

impl Subscription {
    /// Whether anybody filters.
    fn is_filtered(&self, view: &TopicView<'_>) -> bool {
        let own = self.filtering.as_deref();
        let own = own
            .is_some_and(|own| own.subscription_filter.is_some() || own.consumer_filter.is_some());
        own || view.settings.entry_filter.is_some()
    }

    /// The property that holds the subscription's own filter may have changed. One that cannot be read, which somebody else
    /// wrote, lets everything through.
    pub(crate) fn load_filter(&mut self) -> Result<(), String> {
        let text = filter_text(&self.cursor);
        let known = self
            .filtering
            .as_ref()
            .and_then(|found| found.subscription_filter.as_ref());
        if text == known.map(Filter::text) {
            return Ok(());
        }
        let filter = text.map(Filter::parse).transpose();
        let (own, result) = match filter {
            Ok(own) => (own, Ok(())),
            Err(error) => (None, Err(error.to_string())),
        };
        let filtering = self.filtering.get_or_insert_default();
        filtering.subscription_filter = own;
        filtering.evaluated = None;
        result
    }

    /// The first consumer after none says what all of them want.
    pub(crate) fn set_consumer_filter(&mut self, filter: Option<Filter>) {
        if filter.is_some() || self.filtering.is_some() {
            let filtering = self.filtering.get_or_insert_default();
            filtering.consumer_filter = filter;
            filtering.evaluated = None;
        }
    }

    /// Other settings hold: the entry at hand is judged by them.
    pub(crate) fn invalidate_filter_result(&mut self) {
        if let Some(filtering) = &mut self.filtering {
            filtering.evaluated = None;
        }
    }

    /// Judges the entry at the head of a queue. What is not wanted of a batch is acknowledged message by message, so that
    /// its price is made of the rest.
    pub(super) fn filter_head(
        &mut self,
        source: Source,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) -> FilterOutcome {
        if !self.is_filtered(view) {
            return FilterOutcome::Accepted;
        }
        let queue = match source {
            Source::Replayed => &self.replay.buffer,
            Source::New => &self.reader.buffer,
        };
        let Some(entry) = queue.front().cloned() else {
            return FilterOutcome::Accepted;
        };
        let filtering = self.filtering.get_or_insert_default();
        if filtering.evaluated == Some(entry.position) || self.cursor.is_acked(entry.position) {
            return FilterOutcome::Accepted;
        }
        if filtering.should_yield(ctx.now.instant) {
            return FilterOutcome::Deferred;
        }
        filtering.evaluated = Some(entry.position);
        let left = self.cursor.remaining(entry.position).cloned();
        let choice = self.evaluate_filters(&entry.body, left.as_ref(), view, ctx);
        if let Some(after) = &choice.remaining {
            self.record_rejected(entry.position, left, after);
        }
        self.reject(&entry, choice, view, ctx)
    }

    fn evaluate_filters(
        &mut self,
        entry: &Bytes,
        wanted: Option<&AckSet>,
        view: &TopicView<'_>,
        ctx: &Context<'_>,
    ) -> FilterResult {
        let filtering = self.filtering.get_or_insert_default();
        let filters = [
            view.settings.entry_filter.as_ref(),
            filtering.subscription_filter.as_ref(),
            filtering.consumer_filter.as_ref(),
        ];
        let choice = evaluate(filters.into_iter().flatten(), entry, wanted);
        filtering.totals.evaluated += u64::from(choice.evaluated);
        filtering.totals.rejected += u64::from(choice.rejected);
        filtering.totals.failed += u64::from(choice.failed);
        let (at, before) = filtering.work;
        let before = if at == ctx.now.instant { before } else { 0 };
        filtering.work = (ctx.now.instant, before + choice.work);
        choice
    }

    fn reject(
        &mut self,
        entry: &StoredEntry,
        choice: FilterResult,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) -> FilterOutcome {
        let Some(left) = choice.remaining else {
            return FilterOutcome::Accepted;
        };
        if view.settings.throttle_filtered_entries {
            // If something of it is left, its bytes count when that is delivered.
            let bytes = if left.is_empty() { entry.body.len() } else { 0 };
            let (messages, bytes) = (u64::from(choice.rejected), bytes as u64);
            self.throttle.consume(messages, bytes, ctx.now.instant);
            ctx.shared
                .dispatch_limiter
                .consume(messages, bytes, ctx.now.instant);
        }
        if left.is_empty() {
            self.ack_by_broker(entry.position, view, ctx);
            return FilterOutcome::Rejected;
        }
        let acked = self
            .cursor
            .ack(view.entry_ranges, entry.position, Some(&left), None);
        if let Err(error) = acked {
            // A batch larger than any ack set: it comes whole.
            ctx.report(format!(
                "{}: subscription '{}': {error}",
                view.topic, self.name
            ));
        }
        FilterOutcome::Accepted
    }

    /// For those who ask why it did not come.
    fn record_rejected(&mut self, position: Position, before: Option<AckSet>, left: &AckSet) {
        let before_length = before.as_ref().map_or(0, AckSet::length);
        if before_length.max(left.length()) > REJECTED_BATCH_SIZE_MAX {
            return;
        }
        let filtering = self.filtering.get_or_insert_default();
        if filtering.rejected.len() >= REJECTED_HISTORY_MAX {
            filtering.rejected.pop_front();
        }
        filtering.rejected.push_back(Rejected {
            position,
            before,
            remaining: left.clone(),
        });
    }

    /// What is wanted of an entry that is kept nowhere; `None`: nothing.
    pub(crate) fn filter_non_persistent(
        &mut self,
        entry: &Bytes,
        view: &TopicView<'_>,
        ctx: &Context<'_>,
    ) -> Option<Option<AckSet>> {
        if !self.is_filtered(view) {
            return Some(None);
        }
        let filtering = self.filtering.get_or_insert_default();
        if filtering.is_budget_spent(ctx.now.instant) {
            // It cannot wait, so it goes unjudged.
            filtering.totals.failed += 1;
            return Some(None);
        }
        let left = self.evaluate_filters(entry, None, view, ctx).remaining;
        left.as_ref()
            .is_none_or(|left| !left.is_empty())
            .then_some(left)
    }

    /// Whether others go first before it is seen what is wanted.
    pub(crate) fn is_filter_deferred(&self) -> bool {
        let filtering = self.filtering.as_ref();
        filtering.is_some_and(|filtering| filtering.yield_until.is_some())
    }

    /// Whether the last that was left of this entry was not wanted, as far as is remembered.
    pub(crate) fn has_rejected(&self, position: Position) -> bool {
        self.rejected(position)
            .any(|record| record.remaining.is_empty())
    }

    /// Whether this message of a batch was not wanted, as far as is remembered.
    pub(crate) fn has_rejected_batch_index(&self, position: Position, index: u32) -> bool {
        self.rejected(position).any(|record| {
            let before = record.before.as_ref();
            before.is_none_or(|before| before.contains(index)) && !record.remaining.contains(index)
        })
    }

    fn rejected(&self, position: Position) -> impl Iterator<Item = &Rejected> {
        let filtering = self.filtering.iter();
        let all = filtering.flat_map(|filtering| &filtering.rejected);
        all.filter(move |record| record.position == position)
    }
}

impl Topic {
    /// As [`Subscription::load_filter`]; says what is wrong to whoever runs the broker.
    pub(crate) fn load_subscription_filter(
        &self,
        subscription: &mut Subscription,
        ctx: &mut Context<'_>,
    ) {
        if let Err(error) = subscription.load_filter() {
            ctx.report(format!(
                "{}: subscription '{}' gets all messages: its property {PROPERTY} is no filter: {error}",
                self.name, subscription.name
            ));
        }
    }
}

impl Subscription {
    /// A subscription keeps its own filter. Whoever names another one is told so, rather than given something else.
    pub(crate) fn subscription_filter_conflict(&self, add: &AddConsumer) -> Option<String> {
        let mut named = add.properties.iter();
        let (_, wanted) = named.find(|(name, text)| name == PROPERTY && !text.is_empty())?;
        let stored = filter_text(&self.cursor);
        (stored != Some(wanted)).then(|| {
            format!(
                "Subscription '{}' is there and has {}; change its property {PROPERTY} over HTTP, or name the filter in \
                 the properties of the consumer",
                self.name,
                stored.map_or("no filter".to_owned(), |stored| format!("the filter {stored}"))
            )
        })
    }

    /// All consumers of a subscription want the same messages, or it would depend on chance who sees which.
    pub(crate) fn consumer_filter_conflict(&self, add: &AddConsumer) -> Option<String> {
        let filtering = self.filtering.as_ref();
        let existing = filtering.and_then(|filtering| filtering.consumer_filter.as_ref());
        (existing != add.filter.as_ref()).then(|| {
            let text = |filter: Option<&Filter>| {
                filter.map_or("no filter".to_owned(), |filter| {
                    format!("the filter {}", filter.text())
                })
            };
            format!(
                "Subscription '{}' has consumers with {}; this one comes with {}",
                self.name,
                text(existing),
                text(add.filter.as_ref())
            )
        })
    }
}

impl Filtering {
    fn should_yield(&mut self, now: Instant) -> bool {
        if self.yield_until.is_none() && self.is_budget_spent(now) {
            self.yield_until = Some(now);
        }
        self.yield_until.is_some()
    }

    fn is_budget_spent(&self, now: Instant) -> bool {
        self.work.0 == now && self.work.1 >= WORK_BUDGET
    }

    /// Everything comes again, also what nobody wanted.
    pub(crate) fn clear_rejected(&mut self) {
        self.rejected.clear();
    }

    /// Entries come again that were judged.
    pub(crate) fn rewind(&mut self) {
        self.evaluated = None;
    }

    /// The others had their turn.
    pub(crate) fn handle_timeout(&mut self) {
        self.yield_until = None;
        self.work.1 = 0;
    }
}

/// The subscription's own filter as it is kept.
pub(crate) fn filter_text(cursor: &Cursor) -> Option<&str> {
    let text = cursor.string_properties().get(PROPERTY)?;
    Some(text.as_str()).filter(|text| !text.is_empty())
}
