//! Message counts and store times by entry range. Entries are batches, but a backlog is reported in
//! messages.
//!
//! Entries are grouped into spans of one second. Counts are exact for spans with a uniform batch
//! size and for the newest other spans; older spans keep only their sum. For entries stored before
//! the topic was loaded, the sum per ledger is known, except for a ledger left open by a crash.
//! There the average batch size is assumed until a `recount`.
//!
//! Spans count every entry as at least one message, so that a marker does not end a uniform span.
//! The [`auxiliary`] entries are subtracted afterwards.

mod auxiliary;
mod refinement;

use auxiliary::AuxiliaryEntries;
use hulse_cursor::{PositionSet, Run};
use hulse_events::log::LedgerMessages;
use hulse_model::Position;
use std::collections::VecDeque;

/// Entries stored within this interval share a span.
const SPAN_MS: u64 = 1000;

/// Above this many spans (48 KB), older adjacent spans are merged.
const SPANS_MAX: usize = 512;

/// Maximum number of per-entry batch sizes kept across all spans.
const BATCH_SIZES_MAX: usize = 1 << 16;

/// Number of recent spans used to estimate unknown batch sizes.
const SAMPLE_SPANS: usize = 16;

/// Maximum number of per-entry batch sizes in one span. They are evicted together.
const SPAN_BATCH_SIZES_MAX: usize = 1 << 12;

/// The message counts of one topic.
#[derive(Debug, Default)]
pub(crate) struct MessageCounts {
    spans: VecDeque<Span>,
    /// Number of per-entry batch sizes across all spans.
    batch_sizes_len: usize,
    /// Number of spans after the last merge. Spans of different ledgers cannot be merged.
    len_after_merge: usize,
    /// Most topics have none.
    auxiliary: Option<Box<AuxiliaryEntries>>,
}

/// Consecutive entries of one ledger.
#[derive(Debug)]
struct Span {
    ledger: i64,
    first: i64,
    last: i64,
    /// When the first entry was stored (Unix milliseconds), if the topic has stayed loaded since.
    since_ms: Option<u64>,
    /// When the last entry was stored, to within a second.
    until_ms: Option<u64>,
    /// A guaranteed upper bound on the store times, whereas the two fields above become estimates
    /// after a split. 0 if unknown.
    stored_by_ms: u64,
    messages: u64,
    batch_sizes: BatchSizes,
}

/// The number of messages in each entry of a span.
#[derive(Debug, PartialEq, Eq)]
enum BatchSizes {
    Uniform,
    PerEntry(Vec<u32>),
    SumOnly,
}

/// A number of messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Count {
    pub messages: u64,
    /// How many of them are estimated.
    pub estimated: u64,
}

impl Count {
    pub fn add(&mut self, other: Count) {
        self.messages += other.messages;
        self.estimated += other.estimated;
    }

    fn exact(messages: u64) -> Count {
        let estimated = 0;
        Count {
            messages,
            estimated,
        }
    }

    pub fn estimated(messages: u64) -> Count {
        let estimated = messages;
        Count {
            messages,
            estimated,
        }
    }
}

impl Span {
    fn entries(&self) -> u64 {
        (self.last - self.first).unsigned_abs() + 1
    }

    fn batch_sizes_len(&self) -> usize {
        match &self.batch_sizes {
            BatchSizes::PerEntry(batch_sizes) => batch_sizes.len(),
            BatchSizes::Uniform | BatchSizes::SumOnly => 0,
        }
    }

    /// Absorbs the following span.
    fn merge(&mut self, next: &Span) {
        if !self.has_same_batch_size(next) {
            self.batch_sizes = BatchSizes::SumOnly;
        }
        self.last = next.last;
        self.until_ms = next.until_ms;
        self.stored_by_ms = next.stored_by_ms;
        self.messages += next.messages;
    }

    /// Interpolates the store time of an entry linearly.
    fn estimated_store_time_ms(&self, entry: i64) -> Option<u64> {
        let since = self.since_ms?;
        let duration = self.until_ms.unwrap_or(since).saturating_sub(since);
        let share = u128::from(duration) * u128::from((entry - self.first).unsigned_abs())
            / u128::from(self.entries().saturating_sub(1).max(1));
        Some(since + u64::try_from(share).unwrap_or(duration))
    }

    /// Whether all entries of both have the same number of messages.
    fn has_same_batch_size(&self, next: &Span) -> bool {
        let are_uniform =
            self.batch_sizes == BatchSizes::Uniform && next.batch_sizes == BatchSizes::Uniform;
        are_uniform && self.messages / self.entries() == next.messages / next.entries()
    }

    /// The batch size of each entry. The span must not be `SumOnly`.
    fn expand_batch_sizes(&self) -> Vec<u32> {
        match &self.batch_sizes {
            BatchSizes::PerEntry(batch_sizes) => batch_sizes.clone(),
            BatchSizes::Uniform | BatchSizes::SumOnly => {
                let batch_sizes = u32::try_from(self.messages / self.entries()).unwrap_or(u32::MAX);
                vec![batch_sizes; self.entries() as usize]
            }
        }
    }

    fn is_followed_by(&self, position: Position) -> bool {
        (self.ledger, self.last + 1) == (position.ledger, position.entry)
    }

    /// Counts the messages in `first..=last`, which must be within the span.
    fn count(&self, first: i64, last: i64) -> Count {
        let entries = (last - first).unsigned_abs() + 1;
        if entries == self.entries() {
            return Count::exact(self.messages);
        }
        match &self.batch_sizes {
            BatchSizes::Uniform => Count::exact(self.messages / self.entries() * entries),
            BatchSizes::PerEntry(batch_sizes) => {
                let before = (first - self.first).unsigned_abs() as usize;
                let some = batch_sizes.iter().skip(before).take(entries as usize);
                Count::exact(some.map(|messages| u64::from(*messages)).sum())
            }
            BatchSizes::SumOnly => {
                let share = u128::from(self.messages) * u128::from(entries);
                let share = share / u128::from(self.entries());
                Count::estimated(u64::try_from(share).unwrap_or(u64::MAX))
            }
        }
    }
}

impl MessageCounts {
    fn push(&mut self, span: Span) {
        // A topic with little traffic has one or two, and `VecDeque` would allocate for four.
        if self.spans.len() < 2 {
            self.spans.reserve_exact(1);
        }
        self.spans.push_back(span);
    }

    /// Prefetches the span that the next stored entry will update.
    pub fn prefetch(&self) {
        self.spans
            .back()
            .into_iter()
            .for_each(hulse_collections::prefetch);
    }

    /// Builds the counts for existing ledgers from their last entry ids and, where known, their
    /// message totals.
    pub fn new(entry_ranges: &[(i64, i64)], messages: &[LedgerMessages]) -> MessageCounts {
        let mut auxiliary: Option<Box<AuxiliaryEntries>> = None;
        let known = entry_ranges.iter().filter_map(|(ledger, last)| {
            let at = messages
                .binary_search_by_key(ledger, |counted| counted.ledger)
                .ok()?;
            let LedgerMessages {
                messages,
                auxiliary_entries,
                ..
            } = *messages.get(at)?;
            if auxiliary_entries > 0 {
                let whole = Run {
                    ledger: *ledger,
                    first: 0,
                    last: *last,
                };
                auxiliary
                    .get_or_insert_default()
                    .add_ledger(whole, auxiliary_entries);
            }
            let entries = u64::try_from(*last + 1)
                .ok()
                .filter(|entries| *entries > 0)?;
            Some(Span {
                ledger: *ledger,
                first: 0,
                last: *last,
                since_ms: None,
                until_ms: None,
                stored_by_ms: 0,
                messages,
                batch_sizes: match messages == entries {
                    true => BatchSizes::Uniform,
                    false => BatchSizes::SumOnly,
                },
            })
        });
        let mut spans: VecDeque<Span> = known.collect();
        spans.shrink_to_fit();
        MessageCounts {
            spans,
            auxiliary,
            ..MessageCounts::default()
        }
    }

    /// Records that an entry gives a consumer no message.
    pub fn set_auxiliary(&mut self, position: Position) {
        self.auxiliary.get_or_insert_default().insert(position);
    }

    /// Whether an entry is known to give a consumer no message.
    pub fn is_auxiliary(&self, position: Position) -> bool {
        self.auxiliary
            .as_ref()
            .is_some_and(|entries| entries.contains(position))
    }

    /// The entries of which that is known.
    pub fn auxiliary_positions(&self) -> Option<&PositionSet> {
        self.auxiliary.as_deref().map(AuxiliaryEntries::located)
    }

    /// Records a stored entry, with 0 messages if it is auxiliary. Entries must arrive in order.
    pub fn on_stored(&mut self, position: Position, messages: u32, now_ms: u64) {
        if messages == 0 {
            self.set_auxiliary(position);
        }
        let messages = messages.max(1);
        let last = self.spans.back_mut();
        let last = last.filter(|last| {
            let since = last.since_ms;
            let is_fresh = since.is_some_and(|since| now_ms.saturating_sub(since) < SPAN_MS);
            last.is_followed_by(position)
                && is_fresh
                && last.batch_sizes_len() < SPAN_BATCH_SIZES_MAX
        });
        let Some(last) = last else {
            self.push(Span {
                ledger: position.ledger,
                first: position.entry,
                last: position.entry,
                since_ms: Some(now_ms),
                until_ms: Some(now_ms),
                stored_by_ms: now_ms + SPAN_MS,
                messages: u64::from(messages),
                batch_sizes: BatchSizes::Uniform,
            });
            return self.enforce_limits();
        };
        let before = last.messages / last.entries();
        if last.batch_sizes == BatchSizes::Uniform && before != u64::from(messages) {
            last.batch_sizes = BatchSizes::PerEntry(last.expand_batch_sizes());
            self.batch_sizes_len += last.batch_sizes_len();
        }
        if let BatchSizes::PerEntry(batch_sizes) = &mut last.batch_sizes {
            batch_sizes.push(messages);
            self.batch_sizes_len += 1;
        }
        last.last = position.entry;
        last.messages += u64::from(messages);
        self.enforce_limits();
    }

    fn enforce_limits(&mut self) {
        while self.batch_sizes_len > BATCH_SIZES_MAX {
            let mut spans = self.spans.iter_mut();
            let Some(oldest) = spans.find(|span| span.batch_sizes_len() > 0) else {
                break;
            };
            self.batch_sizes_len -= oldest.batch_sizes_len();
            oldest.batch_sizes = BatchSizes::SumOnly;
        }
        // Avoid merging on every entry when few spans can be merged.
        if self.spans.len() > SPANS_MAX.max(self.len_after_merge + SPANS_MAX / 8) {
            self.merge_older_spans();
            self.len_after_merge = self.spans.len();
        }
    }

    /// Merges adjacent spans pairwise, except for the newest.
    fn merge_older_spans(&mut self) {
        let newer = self.spans.split_off(self.spans.len() - SPANS_MAX / 2);
        let mut older = std::mem::take(&mut self.spans).into_iter().peekable();
        while let Some(mut span) = older.next() {
            let next =
                older.next_if(|next| span.is_followed_by(Position::new(next.ledger, next.first)));
            if let Some(next) = next {
                self.batch_sizes_len -= span.batch_sizes_len() + next.batch_sizes_len();
                span.merge(&next);
            }
            self.push(span);
        }
        self.spans.extend(newer);
    }

    /// Drops the spans of ledgers before that of `first`.
    pub fn on_trimmed(&mut self, first: Position) {
        if let Some(auxiliary) = &mut self.auxiliary {
            auxiliary.remove_before(first.ledger);
        }
        while let Some(span) = self.spans.pop_front_if(|span| span.ledger < first.ledger) {
            self.batch_sizes_len -= span.batch_sizes_len();
        }
    }

    /// Drops spans that all subscriptions have acknowledged. After a backward seek, their counts
    /// are estimated from the newest spans.
    pub fn on_mark_delete(&mut self, mark_delete: Position) {
        while self.spans.len() > SAMPLE_SPANS
            && let Some(span) = self.spans.pop_front_if(|span| {
                (span.ledger, span.last) <= (mark_delete.ledger, mark_delete.entry)
            })
        {
            self.batch_sizes_len -= span.batch_sizes_len();
            if let Some(auxiliary) = &mut self.auxiliary {
                auxiliary.remove_before(span.ledger);
            }
        }
        if self.spans.capacity() > 4 * self.spans.len() {
            self.spans.shrink_to(2 * self.spans.len());
        }
    }

    /// Counts the messages in entries `first..=last` of a ledger, which must all exist.
    pub fn count(&self, ledger: i64, first: i64, last: i64) -> Count {
        let mut count = Count::default();
        let mut next = first;
        for span in self.overlapping_spans(ledger, first, last) {
            count.add(self.estimate(next, span.first - 1));
            next = next.max(span.first);
            count.add(span.count(next, last.min(span.last)));
            next = span.last + 1;
        }
        count.add(self.estimate(next, last));
        match &self.auxiliary {
            Some(auxiliary) => auxiliary.subtract_from(
                count,
                Run {
                    ledger,
                    first,
                    last,
                },
            ),
            None => count,
        }
    }

    /// The spans that overlap entries `first..=last` of a ledger, in order.
    fn overlapping_spans(&self, ledger: i64, first: i64, last: i64) -> impl Iterator<Item = &Span> {
        let from = self
            .spans
            .partition_point(|span| (span.ledger, span.last) < (ledger, first));
        let later = self.spans.range(from..);
        later.take_while(move |span| span.ledger == ledger && span.first <= last)
    }

    /// Estimates unknown entries from the recent average batch size.
    fn estimate(&self, first: i64, last: i64) -> Count {
        if last < first {
            return Count::default();
        }
        let entries = (last - first).unsigned_abs() + 1;
        let known = self.spans.iter().rev().take(SAMPLE_SPANS);
        let known = known.fold((0, 0), |(entries, messages), span| {
            (entries + span.entries(), messages + span.messages)
        });
        let messages =
            u128::from(entries) * u128::from(known.1.max(1)) / u128::from(known.0.max(1));
        Count::estimated(u64::try_from(messages).unwrap_or(u64::MAX).max(entries))
    }

    /// The start of the longest suffix known to have been stored at or after `time_ms`.
    pub fn stored_since(&self, time_ms: u64) -> Option<Position> {
        let is_newer = |span: &&Span| span.since_ms.is_some_and(|since| since >= time_ms);
        let first = self.spans.iter().rev().take_while(is_newer).last()?;
        Some(Position::new(first.ledger, first.first))
    }

    /// The last entry known to have been stored before `time_ms`.
    pub fn stored_before(&self, time_ms: u64) -> Option<Position> {
        let last = self
            .spans
            .iter()
            .rev()
            .find(|span| (1..time_ms).contains(&span.stored_by_ms))?;
        Some(Position::new(last.ledger, last.last))
    }

    /// An upper bound on an entry's store time (Unix milliseconds), if known.
    pub fn stored_by(&self, position: Position) -> Option<u64> {
        Some(self.span_of(position)?.stored_by_ms).filter(|stored_by_ms| *stored_by_ms > 0)
    }

    /// An entry's store time (Unix milliseconds), if known. May be up to a second early.
    pub fn store_time_ms(&self, position: Position) -> Option<u64> {
        let span = self.span_of(position)?;
        span.since_ms.filter(|_| span.until_ms == span.since_ms)
    }

    /// An entry's store time, interpolated within its span.
    pub fn estimated_store_time_ms(&self, position: Position) -> Option<u64> {
        self.span_of(position)?
            .estimated_store_time_ms(position.entry)
    }

    fn span_of(&self, position: Position) -> Option<&Span> {
        let at = (position.ledger, position.entry);
        let found = self
            .spans
            .partition_point(|span| (span.ledger, span.last) < at);
        let span = self.spans.get(found);
        span.filter(|span| (span.ledger, span.first) <= at)
    }
}

#[cfg(test)]
mod tests;
