//! How many messages lie where, and since when: entries are batches, and a backlog is told in messages.
//!
//! Entries are taken together as they were stored, second by second. What is known of them is exact where all have the same
//! number of messages, and for the newest of the others; of older ones the sum remains. Of what was stored before the topic was
//! loaded the sum of each ledger is known. Only where a dead process left a ledger open nothing is: there an entry counts as
//! many messages as others have on average, until somebody asks (`counting`).

mod refinement;

use hulse_model::Position;
use std::collections::VecDeque;

/// Entries that were stored within so long are taken together, milliseconds.
const SPAN_MS: u64 = 1000;

/// Spans that are kept; of more, older neighbours become one. As many take 48 KB.
const SPANS_MAX: usize = 512;

/// Entries whose own number of messages is remembered, where it is not that of their neighbours.
const BATCH_SIZES_MAX: usize = 1 << 16;

/// Spans from which the number of messages in other entries is guessed.
const SAMPLE_SPANS: usize = 16;

/// Those of one span, which are forgotten together.
const SPAN_BATCH_SIZES_MAX: usize = 1 << 12;

/// What is known of the entries of a topic. Nothing while nobody publishes.
#[derive(Debug, Default)]
pub(crate) struct MessageCounts {
    spans: VecDeque<Span>,
    /// Numbers that all spans together remember entry by entry.
    batch_sizes_len: usize,
    /// So many spans were left when neighbours were joined: those of different ledgers are none.
    len_after_merge: usize,
}

/// Entries that follow each other.
#[derive(Debug)]
struct Span {
    ledger: i64,
    first: i64,
    last: i64,
    /// When the first of them was stored, milliseconds since 1970, if somebody was there.
    since_ms: Option<u64>,
    /// When the last ones of them were, to a second.
    until_ms: Option<u64>,
    /// All of them were stored by then for certain, which the two above are not once a span was told apart; 0: not known.
    stored_by_ms: u64,
    messages: u64,
    batch_sizes: BatchSizes,
}

/// How many messages single ones have.
#[derive(Debug, PartialEq, Eq)]
enum BatchSizes {
    /// All the same.
    Uniform,
    PerEntry(Vec<u32>),
    /// Only the sum is known.
    SumOnly,
}

/// A number of messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Count {
    pub messages: u64,
    /// How many of them are guessed.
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

    /// Takes in the one that follows.
    fn merge(&mut self, next: &Span) {
        if !self.has_same_batch_size(next) {
            self.batch_sizes = BatchSizes::SumOnly;
        }
        self.last = next.last;
        self.until_ms = next.until_ms;
        self.stored_by_ms = next.stored_by_ms;
        self.messages += next.messages;
    }

    /// When one of its entries was stored, if they came evenly.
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

    /// The messages of each, none of which is forgotten.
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

    /// Messages of the entries from `first` to `last`, all of which are its own.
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
    /// An entry will be stored soon.
    pub fn prefetch(&self) {
        self.spans
            .back()
            .into_iter()
            .for_each(hulse_collections::prefetch);
    }

    /// Of ledgers that were filled before: the last entry of each, and the messages of all its entries where known.
    pub fn new(entry_ranges: &[(i64, i64)], messages: &[(i64, u64)]) -> MessageCounts {
        let known = entry_ranges.iter().filter_map(|(ledger, last)| {
            let at = messages.binary_search_by_key(ledger, |(of, _)| *of).ok()?;
            let (_, messages) = *messages.get(at)?;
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
            ..MessageCounts::default()
        }
    }

    /// An entry was stored. They come in order.
    pub fn on_stored(&mut self, position: Position, messages: u32, now_ms: u64) {
        let last = self.spans.back_mut();
        let last = last.filter(|last| {
            let since = last.since_ms;
            let is_fresh = since.is_some_and(|since| now_ms.saturating_sub(since) < SPAN_MS);
            last.is_followed_by(position)
                && is_fresh
                && last.batch_sizes_len() < SPAN_BATCH_SIZES_MAX
        });
        let Some(last) = last else {
            self.spans.push_back(Span {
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
        // Not at each entry, where there is little to join.
        if self.spans.len() > SPANS_MAX.max(self.len_after_merge + SPANS_MAX / 8) {
            self.merge_older_spans();
            self.len_after_merge = self.spans.len();
        }
    }

    /// Of all but the newest each two become one.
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
            self.spans.push_back(span);
        }
        self.spans.extend(newer);
    }

    /// Ledgers before this position's are gone.
    pub fn on_trimmed(&mut self, first: Position) {
        while let Some(span) = self.spans.pop_front_if(|span| span.ledger < first.ledger) {
            self.batch_sizes_len -= span.batch_sizes_len();
        }
    }

    /// Everybody has acknowledged everything up to here. Whoever goes back finds a guess, made of the newest.
    pub fn on_mark_delete(&mut self, mark_delete: Position) {
        while self.spans.len() > SAMPLE_SPANS
            && let Some(span) = self.spans.pop_front_if(|span| {
                (span.ledger, span.last) <= (mark_delete.ledger, mark_delete.entry)
            })
        {
            self.batch_sizes_len -= span.batch_sizes_len();
        }
        if self.spans.capacity() > 4 * self.spans.len() {
            self.spans.shrink_to(2 * self.spans.len());
        }
    }

    /// Messages of the entries of a ledger from `first` to `last`, which all exist.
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
        count
    }

    /// In order, those that any of the entries of a ledger from `first` to `last` belong to.
    fn overlapping_spans(&self, ledger: i64, first: i64, last: i64) -> impl Iterator<Item = &Span> {
        let from = self
            .spans
            .partition_point(|span| (span.ledger, span.last) < (ledger, first));
        let later = self.spans.range(from..);
        later.take_while(move |span| span.ledger == ledger && span.first <= last)
    }

    /// Entries of which nothing is known are like the others.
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

    /// The first of the newest entries that are all known to have been stored at or after a time.
    pub fn stored_since(&self, time_ms: u64) -> Option<Position> {
        let is_newer = |span: &&Span| span.since_ms.is_some_and(|since| since >= time_ms);
        let first = self.spans.iter().rev().take_while(is_newer).last()?;
        Some(Position::new(first.ledger, first.first))
    }

    /// By when an entry was stored, milliseconds since 1970, if that is known.
    pub fn stored_by(&self, position: Position) -> Option<u64> {
        Some(self.span_of(position)?.stored_by_ms).filter(|stored_by_ms| *stored_by_ms > 0)
    }

    /// When an entry was stored, milliseconds since 1970, if it is known; by less than a second too early.
    pub fn store_time_ms(&self, position: Position) -> Option<u64> {
        let span = self.span_of(position)?;
        span.since_ms.filter(|_| span.until_ms == span.since_ms)
    }

    /// The same of one that lies among others of other times: as if all of them had come evenly.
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
#[path = "message_counts_tests.rs"]
mod tests;
