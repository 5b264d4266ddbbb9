//! Entry filters: the broker acknowledges rejected messages itself, and they cost no permits.
//!
//! A message must pass up to three filters: the topic's (from a policy or broker settings), the
//! subscription's (stored in its properties) and that of the connected consumers. A message that
//! cannot be evaluated is delivered and counted.

use super::{Dispatcher, Source, TopicView};
use crate::TopicSettings;
use crate::context::Context;
use bytes::Bytes;
use hulse_cursor::Cursor;
use hulse_entry_filter::{Filter, FilterResult, PROPERTY, evaluate};
use hulse_events::{AddConsumer, StoredEntry};
use hulse_model::{AckSet, Instant, Position};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// Number of rejected entries recorded for `why`.
const REJECTED_HISTORY_MAX: usize = 1000;

/// Rejections are not recorded for larger batches.
const REJECTED_BATCH_SIZE_MAX: u64 = 4096;

/// Work allowed at one instant before a subscription yields. A unit is about a nanosecond.
const WORK_BUDGET: usize = 1 << 18;

/// The filters of a subscription and their results.
#[derive(Debug, Default)]
pub(crate) struct Filtering {
    /// Stored in the subscription properties.
    subscription_filter: Option<Filter>,
    /// Shared by the connected consumers.
    pub consumer_filter: Option<Filter>,
    /// The head entry, if it has been evaluated and is waiting for a consumer.
    evaluated: Option<Position>,
    /// Oldest first.
    rejected: VecDeque<Rejected>,
    pub totals: FilterTotals,
    /// Work done at the given instant.
    work: (Instant, usize),
    /// Filtering yields to other work until then.
    pub yield_until: Option<Instant>,
}

/// The rejected messages of one entry.
#[derive(Debug)]
struct Rejected {
    position: Position,
    /// Deliverable messages before filtering; `None` means all.
    before: Option<AckSet>,
    /// Deliverable messages after filtering.
    remaining: AckSet,
}

/// Message counts since the broker started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilterTotals {
    /// Messages evaluated.
    pub evaluated: u64,
    /// Messages rejected.
    pub rejected: u64,
    /// Messages that could not be evaluated and were accepted.
    pub failed: u64,
}

/// The result of filtering the head entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FilterOutcome {
    /// At least one message passed.
    Accepted,
    /// No message passed, and the entry was acknowledged.
    Rejected,
    /// The work budget is spent; evaluate later.
    Deferred,
}

impl Dispatcher {
    /// Whether any filter applies.
    fn is_filtered(&self, view: &TopicView<'_>) -> bool {
        let own = self.filtering.as_deref();
        let own = own
            .is_some_and(|own| own.subscription_filter.is_some() || own.consumer_filter.is_some());
        own || view.settings.entry_filter.is_some()
    }

    /// Reloads the filter from the subscription properties. An invalid filter, written by other
    /// software, accepts everything.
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

    /// The first consumer sets the filter for all consumers.
    pub(crate) fn set_consumer_filter(&mut self, filter: Option<Filter>) {
        if filter.is_some() || self.filtering.is_some() {
            let filtering = self.filtering.get_or_insert_default();
            filtering.consumer_filter = filter;
            filtering.evaluated = None;
        }
    }

    /// Forces re-evaluation of the head entry after a settings change.
    pub(crate) fn invalidate_filter_result(&mut self) {
        if let Some(filtering) = &mut self.filtering {
            filtering.evaluated = None;
        }
    }

    /// Filters the entry at the head of a queue. Rejected messages of a batch are acknowledged
    /// individually, so that only the rest cost permits.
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
        let is_acked = self.is_acked(entry.position, view) || self.is_held(entry.position);
        let filtering = self.filtering.get_or_insert_default();
        if filtering.evaluated == Some(entry.position) || is_acked {
            return FilterOutcome::Accepted;
        }
        if filtering.should_yield(ctx.now.instant) {
            return FilterOutcome::Deferred;
        }
        filtering.evaluated = Some(entry.position);
        let left = self.remaining(entry.position);
        let choice = self.evaluate_filters(&entry.body, left.as_ref(), view, ctx);
        if let Some(after) = &choice.remaining {
            self.record_rejected(entry.position, left, after);
        }
        self.reject(&entry, choice, view, ctx)
    }

    fn filters<'a>(
        &'a self,
        settings: &'a TopicSettings,
    ) -> impl Iterator<Item = &'a Filter> + Clone {
        let own = self.filtering.as_deref();
        let filters = [
            settings.entry_filter.as_ref(),
            own.and_then(|own| own.subscription_filter.as_ref()),
            own.and_then(|own| own.consumer_filter.as_ref()),
        ];
        filters.into_iter().flatten()
    }

    /// Evaluates the filters on all messages of an entry, without counting or acknowledging them.
    pub(crate) fn test_filters(&self, entry: &Bytes, settings: &TopicSettings) -> FilterResult {
        evaluate(self.filters(settings), entry, None)
    }

    fn evaluate_filters(
        &mut self,
        entry: &Bytes,
        wanted: Option<&AckSet>,
        view: &TopicView<'_>,
        ctx: &Context<'_>,
    ) -> FilterResult {
        let choice = evaluate(self.filters(view.settings), entry, wanted);
        let filtering = self.filtering.get_or_insert_default();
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
            // If any message remains, the bytes are counted on delivery.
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
        if let Some(reader) = &mut self.compacted {
            reader.ack(entry.position, Some(&left));
        }
        let acked = self
            .cursor
            .ack(view.entry_ranges, entry.position, Some(&left), None);
        if let Err(error) = acked {
            // The batch is too large for an ack set and is delivered whole.
            ctx.report(format!(
                "{}: subscription '{}': {error}",
                view.topic, self.name
            ));
        }
        FilterOutcome::Accepted
    }

    /// Records a rejection for `why`.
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

    /// Filters an entry of a non-persistent topic. Returns `None` if all messages are rejected.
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
            // The entry cannot be deferred, so it is delivered unfiltered.
            filtering.totals.failed += 1;
            return Some(None);
        }
        let left = self.evaluate_filters(entry, None, view, ctx).remaining;
        left.as_ref()
            .is_none_or(|left| !left.is_empty())
            .then_some(left)
    }

    /// Whether filtering has yielded to other work.
    pub(crate) fn is_filter_deferred(&self) -> bool {
        let filtering = self.filtering.as_ref();
        filtering.is_some_and(|filtering| filtering.yield_until.is_some())
    }

    /// Whether the history shows that all remaining messages of this entry were rejected.
    pub(crate) fn has_rejected(&self, position: Position) -> bool {
        self.rejected(position)
            .any(|record| record.remaining.is_empty())
    }

    /// Whether the history shows that this message of a batch was rejected.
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

    /// An existing subscription keeps its filter. A consumer that requests a different one gets an
    /// error rather than unexpected messages.
    pub(crate) fn subscription_filter_conflict(&self, add: &AddConsumer) -> Option<String> {
        let mut named = add.properties.iter();
        let (_, wanted) = named.find(|(name, text)| name == PROPERTY && !text.is_empty())?;
        let stored = filter_text(&self.cursor);
        (stored != Some(wanted)).then(|| {
            format!(
                "Subscription '{}' already exists and has {}; change its property {PROPERTY} \
                 through the REST API, or set the filter in the consumer properties",
                self.name,
                stored.map_or("no filter".to_owned(), |stored| format!(
                    "the filter {stored}"
                ))
            )
        })
    }

    /// All consumers of a subscription must use the same filter, or the result would depend on
    /// which one gets an entry.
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
                "Subscription '{}' has consumers with {}; this consumer has {}",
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

    /// Clears the history after a seek, which also restores rejected entries.
    pub(crate) fn clear_rejected(&mut self) {
        self.rejected.clear();
    }

    /// Entries will be read again and must be re-evaluated.
    pub(crate) fn rewind(&mut self) {
        self.evaluated = None;
    }

    /// Resumes after yielding.
    pub(crate) fn handle_timeout(&mut self) {
        self.yield_until = None;
        self.work.1 = 0;
    }
}

/// The filter expression stored in the subscription properties.
pub(crate) fn filter_text(cursor: &Cursor) -> Option<&str> {
    let text = cursor.string_properties().get(PROPERTY)?;
    Some(text.as_str()).filter(|text| !text.is_empty())
}
