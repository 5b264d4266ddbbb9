//! Replaces estimated message counts with the results of a recount.

use super::{BATCH_SIZES_MAX, BatchSizes, MessageCounts, SPAN_BATCH_SIZES_MAX, SPANS_MAX, Span};
use hulse_cursor::Run;
use hulse_model::Position;

/// From this many spans on, recount results that need a new span are dropped to leave capacity for
/// new entries.
const RECOUNTED_SPANS_MAX: usize = SPANS_MAX / 4;

impl MessageCounts {
    /// All estimated ranges in `run`. See [`MessageCounts::first_estimated_run`].
    pub fn estimated_runs(&self, run: Run) -> impl Iterator<Item = Run> + '_ {
        let mut first = run.first;
        let batches = std::iter::from_fn(move || {
            let found = self.first_estimated_run(Run { first, ..run })?;
            first = found.last + 1;
            Some(found)
        });
        let auxiliary = self.auxiliary.as_ref();
        batches.chain(auxiliary.and_then(|entries| entries.to_recount(run)))
    }

    /// The first estimated range in `run`. A partly covered `SumOnly` span is returned whole, or
    /// skipped if there is no capacity for its batch sizes.
    pub fn first_estimated_run(&self, run: Run) -> Option<Run> {
        let Run { ledger, last, .. } = run;
        let mut first = run.first;
        for span in self.overlapping_spans(ledger, first, last) {
            if first < span.first {
                let last = span.first - 1;
                return Some(Run { first, last, ..run });
            }
            let is_part = first > span.first || last < span.last;
            let has_capacity =
                self.batch_sizes_len as u64 + span.entries() <= BATCH_SIZES_MAX as u64;
            if span.batch_sizes == BatchSizes::SumOnly && is_part && has_capacity {
                let (first, last) = (span.first, span.last);
                return Some(Run { first, last, ..run });
            }
            first = span.last + 1;
        }
        (first <= last).then_some(Run { first, ..run })
    }

    /// Records the batch sizes of entries starting at `from`, a prefix of a range from
    /// [`MessageCounts::first_estimated_run`]. Counts that became exact meanwhile are kept.
    /// An auxiliary entry has the size 0.
    pub fn record_batch_sizes(&mut self, from: Position, mut batch_sizes: Vec<u32>) {
        for (entry, size) in (from.entry..).zip(&mut batch_sizes) {
            if *size == 0 {
                self.set_auxiliary(Position::new(from.ledger, entry));
                *size = 1;
            }
        }
        let Some(mut recounted) = Span::from_batch_sizes(from, batch_sizes) else {
            return;
        };
        if let Some(auxiliary) = &mut self.auxiliary {
            let Span {
                ledger,
                first,
                last,
                ..
            } = recounted;
            auxiliary.on_recounted(Run {
                ledger,
                first,
                last,
            });
        }
        let at = self
            .spans
            .partition_point(|span| (span.ledger, span.last) < (from.ledger, from.entry));
        let mut is_split = false;
        if let Some(span) = self.spans.get_mut(at)
            && (span.ledger, span.first) <= (recounted.ledger, recounted.last)
        {
            is_split = true;
            let is_prefix = span.first == recounted.first && span.last >= recounted.last;
            if span.batch_sizes != BatchSizes::SumOnly || !is_prefix {
                return;
            }
            recounted.since_ms = span.since_ms;
            recounted.stored_by_ms = span.stored_by_ms;
            recounted.until_ms = span.estimated_store_time_ms(recounted.last);
            match span.last == recounted.last {
                true => drop(self.spans.remove(at)),
                false => span.remove_prefix(&recounted),
            }
        }
        let has_capacity = is_split || self.spans.len() < RECOUNTED_SPANS_MAX;
        let before = at.checked_sub(1).and_then(|at| self.spans.get_mut(at));
        match before.filter(|before| before.can_append(&recounted)) {
            Some(before) => {
                self.batch_sizes_len -= before.batch_sizes_len();
                before.append(&recounted);
                self.batch_sizes_len += before.batch_sizes_len();
            }
            None if !has_capacity => {}
            None => {
                self.batch_sizes_len += recounted.batch_sizes_len();
                self.spans.insert(at, recounted);
            }
        }
        self.enforce_limits();
    }
}

impl Span {
    fn from_batch_sizes(first: Position, batch_sizes: Vec<u32>) -> Option<Span> {
        let more = i64::try_from(batch_sizes.len()).ok()?.checked_sub(1)?;
        let one = *batch_sizes.first()?;
        Some(Span {
            ledger: first.ledger,
            first: first.entry,
            last: first.entry + more,
            since_ms: None,
            until_ms: None,
            stored_by_ms: 0,
            messages: batch_sizes
                .iter()
                .map(|messages| u64::from(*messages))
                .sum(),
            batch_sizes: match batch_sizes.iter().all(|messages| *messages == one) {
                true => BatchSizes::Uniform,
                false => BatchSizes::PerEntry(batch_sizes),
            },
        })
    }

    /// Removes the leading entries, which now form the span `first`.
    fn remove_prefix(&mut self, first: &Span) {
        self.since_ms = self.estimated_store_time_ms(first.last + 1);
        self.first = first.last + 1;
        self.messages = self.messages.saturating_sub(first.messages);
        if self.messages <= self.entries() {
            self.messages = self.entries();
            self.batch_sizes = BatchSizes::Uniform;
        }
    }

    /// Whether `next` can be appended without losing information.
    fn can_append(&self, next: &Span) -> bool {
        let is_next = self.is_followed_by(Position::new(next.ledger, next.first));
        let is_known = self.batch_sizes != BatchSizes::SumOnly;
        let entries = self.entries() + next.entries();
        let has_capacity = self.has_same_batch_size(next) || entries <= SPAN_BATCH_SIZES_MAX as u64;
        is_next
            && is_known
            && has_capacity
            && self.since_ms == next.since_ms
            && self.until_ms == next.until_ms
    }

    fn append(&mut self, next: &Span) {
        if !self.has_same_batch_size(next) {
            let both = [self.expand_batch_sizes(), next.expand_batch_sizes()];
            self.batch_sizes = BatchSizes::PerEntry(both.concat());
        }
        self.last = next.last;
        self.stored_by_ms = next.stored_by_ms;
        self.messages += next.messages;
    }
}
