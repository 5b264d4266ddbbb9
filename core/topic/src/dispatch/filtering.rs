//! Entry filters: the broker acknowledges rejected messages itself, and they cost no permits.
//!
//! A message must pass up to three filters: the topic's (from a policy or broker settings), the
//! subscription's (stored in its properties) and that of the connected consumers. A message that
//! cannot be evaluated is delivered and counted.

pub(crate) mod selection;

use crate::TopicSettings;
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
pub(crate) const WORK_BUDGET: usize = 1 << 18;

/// The filters of a subscription and their results. Most have none.
#[derive(Debug, Default)]
pub(crate) struct Filters(Option<Box<Filtering>>);

#[derive(Debug, Default)]
struct Filtering {
    /// Stored in the subscription properties.
    subscription_filter: Option<Filter>,
    /// Shared by the connected consumers.
    consumer_filter: Option<Filter>,
    /// The head entry, if it has been evaluated and is waiting for a consumer.
    evaluated: Option<Position>,
    /// Oldest first.
    rejected: VecDeque<Rejected>,
    totals: FilterTotals,
    /// The work that was done at the instant `work_at`.
    work: usize,
    work_at: Instant,
    /// Filtering yields to other work until then.
    yield_until: Option<Instant>,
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

/// What filtering has done to an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Filtered {
    Unchanged,
    /// Some or all of its messages were rejected.
    Changed,
    /// The work budget is spent; evaluate later.
    Deferred,
}

impl Filters {
    /// Whether any filter applies.
    pub fn apply(&self, settings: &TopicSettings) -> bool {
        self.all(settings).next().is_some()
    }

    fn all<'a>(&'a self, settings: &'a TopicSettings) -> impl Iterator<Item = &'a Filter> + Clone {
        let own = self
            .0
            .iter()
            .flat_map(|own| own.subscription_filter.iter().chain(&own.consumer_filter));
        settings.entry_filter.iter().chain(own)
    }

    /// Reloads the filter from the subscription properties. An invalid filter, written by other
    /// software, accepts everything.
    pub fn load(&mut self, cursor: &Cursor) -> Result<(), String> {
        let text = filter_text(cursor);
        if text
            == self
                .0
                .as_ref()
                .and_then(|own| Some(own.subscription_filter.as_ref()?.text()))
        {
            return Ok(());
        }
        let own = self.0.get_or_insert_default();
        (own.subscription_filter, own.evaluated) = (None, None);
        own.subscription_filter = text
            .map(Filter::parse)
            .transpose()
            .map_err(|error| error.to_string())?;
        Ok(())
    }

    /// The first consumer sets the filter for all consumers.
    pub fn set_consumer_filter(&mut self, filter: Option<Filter>) {
        if filter.is_some() || self.0.is_some() {
            let own = self.0.get_or_insert_default();
            (own.consumer_filter, own.evaluated) = (filter, None);
        }
    }

    /// Has the next entry evaluated even if it was the last one.
    pub fn forget_result(&mut self) {
        self.0.iter_mut().for_each(|own| own.evaluated = None);
    }

    /// Evaluates the `wanted` messages of an entry. If some are rejected, returns the others and their
    /// own number.
    pub(super) fn evaluate(
        &mut self,
        entry: &StoredEntry,
        wanted: Option<AckSet>,
        settings: &TopicSettings,
        now: Instant,
    ) -> Result<(AckSet, u32), Filtered> {
        let own = self.0.get_or_insert_default();
        if own.evaluated == Some(entry.position) {
            return Err(Filtered::Unchanged);
        }
        if own.yield_until.is_some() || own.is_budget_spent(now) {
            own.yield_until.get_or_insert(now);
            return Err(Filtered::Deferred);
        }
        own.evaluated = Some(entry.position);
        let result = evaluate(self.all(settings), &entry.body, wanted.as_ref());
        let own = self.0.get_or_insert_default();
        own.count(&result, now);
        let remaining = result.remaining.ok_or(Filtered::Unchanged)?;
        if wanted
            .as_ref()
            .map_or(0, AckSet::length)
            .max(remaining.length())
            <= REJECTED_BATCH_SIZE_MAX
        {
            if own.rejected.len() >= REJECTED_HISTORY_MAX {
                own.rejected.pop_front();
            }
            own.rejected.push_back(Rejected {
                position: entry.position,
                before: wanted,
                remaining: remaining.clone(),
            });
        }
        Ok((remaining, result.rejected))
    }

    /// The messages that pass of an entry that cannot wait; `None` means all.
    pub fn evaluate_at_once(
        &mut self,
        entry: &Bytes,
        settings: &TopicSettings,
        now: Instant,
    ) -> Option<AckSet> {
        if !self.apply(settings) {
            return None;
        }
        let own = self.0.get_or_insert_default();
        if own.is_budget_spent(now) {
            own.totals.failed += 1;
            return None;
        }
        let result = self.test(entry, settings);
        self.0.get_or_insert_default().count(&result, now);
        result.remaining
    }

    /// Evaluates all messages of an entry, without counting them.
    pub fn test(&self, entry: &Bytes, settings: &TopicSettings) -> FilterResult {
        evaluate(self.all(settings), entry, None)
    }

    /// Set while filtering has yielded to other work.
    pub fn resumes_at(&self) -> Option<Instant> {
        self.0.as_ref()?.yield_until
    }

    pub fn resume(&mut self) {
        if let Some(own) = &mut self.0 {
            own.yield_until = None;
            own.work = 0;
        }
    }

    pub fn totals(&self) -> FilterTotals {
        self.0
            .as_ref()
            .map_or_else(FilterTotals::default, |own| own.totals)
    }

    pub fn restore_totals(&mut self, totals: FilterTotals) {
        if totals != FilterTotals::default() {
            self.0.get_or_insert_default().totals = totals;
        }
    }

    /// Whether the history shows that this message of a batch was rejected, or else all that remained.
    pub fn has_rejected(&self, position: Position, index: Option<u32>) -> bool {
        let mut own = self
            .0
            .iter()
            .flat_map(|own| &own.rejected)
            .filter(|rejected| rejected.position == position);
        own.any(|rejected| match index {
            Some(index) => {
                rejected
                    .before
                    .as_ref()
                    .is_none_or(|before| before.contains(index))
                    && !rejected.remaining.contains(index)
            }
            None => rejected.remaining.is_empty(),
        })
    }

    /// Call after a seek, which also restores rejected entries.
    pub fn clear_history(&mut self) {
        self.0.iter_mut().for_each(|own| own.rejected.clear());
    }

    /// An existing subscription keeps its filter. A consumer that requests a different one gets an
    /// error rather than unexpected messages.
    pub fn subscription_conflict(cursor: &Cursor, add: &AddConsumer) -> Option<String> {
        let mut named = add.properties.iter();
        let (_, wanted) = named.find(|(name, text)| name == PROPERTY && !text.is_empty())?;
        let stored = filter_text(cursor);
        (stored != Some(wanted)).then(|| {
            format!(
                "Subscription '{}' already exists and has {}; change its property {PROPERTY} \
                 through the REST API, or set the filter in the consumer properties",
                add.subscription,
                stored.map_or("no filter".to_owned(), |stored| format!(
                    "the filter {stored}"
                ))
            )
        })
    }

    /// All consumers of a subscription must use the same filter, or the result would depend on
    /// which one gets an entry.
    pub fn consumer_conflict(&self, add: &AddConsumer) -> Option<String> {
        let filtering = self.0.as_ref();
        let existing = filtering.and_then(|filtering| filtering.consumer_filter.as_ref());
        (existing != add.filter.as_ref()).then(|| {
            let text = |filter: Option<&Filter>| {
                filter.map_or("no filter".to_owned(), |filter| {
                    format!("the filter {}", filter.text())
                })
            };
            format!(
                "Subscription '{}' has consumers with {}; this consumer has {}",
                add.subscription,
                text(existing),
                text(add.filter.as_ref())
            )
        })
    }
}

impl Filtering {
    fn is_budget_spent(&self, now: Instant) -> bool {
        self.work_at == now && self.work >= WORK_BUDGET
    }

    fn count(&mut self, result: &FilterResult, now: Instant) {
        self.totals.evaluated += u64::from(result.evaluated);
        self.totals.rejected += u64::from(result.rejected);
        self.totals.failed += u64::from(result.failed);
        if self.work_at != now {
            self.work_at = now;
            self.work = 0;
        }
        self.work += result.work;
    }
}

/// The filter expression stored in the subscription properties.
pub(crate) fn filter_text(cursor: &Cursor) -> Option<&str> {
    let text = cursor.string_properties().get(PROPERTY)?;
    Some(text.as_str()).filter(|text| !text.is_empty())
}
