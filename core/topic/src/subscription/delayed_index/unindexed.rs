//! Delayed messages stored before the topic was loaded that are in no bucket. The log records which
//! ledgers contain any, and their latest delivery time. Consumers find them while reading; a lag
//! request scans for them.

use crate::context::Context;
use crate::ledgers::Ledgers;
use crate::subscription::Subscriptions;
use hulse_cursor::{EntryRanges, Run};
use hulse_events::StoredEntry;
use hulse_model::Position;
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;
use std::cmp::Ordering;
use std::ops::Range;

/// Ledgers that have not been fully scanned.
#[derive(Debug, Default)]
pub(crate) struct UnindexedLedgers {
    ledgers: Vec<Ledger>,
}

#[derive(Debug)]
struct Ledger {
    id: i64,
    /// The latest delivery time in the ledger, in Unix milliseconds.
    until_ms: u64,
    /// The most recently scanned contiguous range.
    scanned: Range<i64>,
}

impl UnindexedLedgers {
    pub fn new(delayed: Vec<(i64, u64)>) -> UnindexedLedgers {
        let ledgers = delayed.into_iter().map(|(id, until_ms)| Ledger {
            id,
            until_ms,
            scanned: 0..0,
        });
        UnindexedLedgers {
            ledgers: ledgers.collect(),
        }
    }

    /// Unscanned ranges after `after` that may contain entries due later than `due_until`.
    pub fn runs(&self, after: Position, entry_ranges: &EntryRanges, due_until: u64) -> Vec<Run> {
        let mut runs = Vec::new();
        for info in self.ledgers.iter().filter(|info| info.until_ms > due_until) {
            let (ledger, last) = (info.id, entry_ranges.last_of(info.id).unwrap_or(-1));
            let first = match ledger.cmp(&after.ledger) {
                Ordering::Less => continue,
                Ordering::Equal => after.entry + 1,
                Ordering::Greater => 0,
            };
            let pieces = [
                (first, last.min(info.scanned.start - 1)),
                (first.max(info.scanned.end), last),
            ];
            let pieces = pieces.into_iter().filter(|(first, last)| first <= last);
            runs.extend(pieces.map(|(first, last)| Run {
                ledger,
                first,
                last,
            }));
        }
        runs
    }

    fn mark_scanned(&mut self, run: Run, entry_ranges: &EntryRanges) {
        self.ledgers
            .retain(|info| entry_ranges.last_of(info.id).is_some());
        let Some(info) = self.ledgers.iter_mut().find(|info| info.id == run.ledger) else {
            return;
        };
        let (start, end) = (run.first, run.last + 1);
        let touches = start <= info.scanned.end && end >= info.scanned.start;
        info.scanned = match touches && !info.scanned.is_empty() {
            true => info.scanned.start.min(start)..info.scanned.end.max(end),
            false => start..end,
        };
    }
}

impl Subscriptions {
    /// Indexes the delayed entries found by a recount.
    pub(in crate::subscription) fn index_scanned_entries(
        &mut self,
        ledgers: &Ledgers,
        run: Run,
        entries: &[StoredEntry],
        ctx: &mut Context<'_>,
    ) {
        let all_single_active = self
            .by_name
            .values()
            .all(|subscription| subscription.dispatcher.is_single_active());
        // They are scanned again once the index has capacity, a subscription honors delays and
        // no transaction holds them back.
        if all_single_active
            || Position::new(run.ledger, run.last) > ledgers.max_read_position()
            || self.is_mutable_bucket_full(ctx.config)
        {
            return;
        }
        let later: Vec<(u64, &StoredEntry)> = entries
            .iter()
            .filter_map(|entry| Some((due_ms(&entry.body)?, entry)))
            .filter(|(due_ms, _)| *due_ms > self.polled_until)
            .collect();
        if !later.is_empty() {
            // No subscription may read between these two steps, or an entry would be both tracked
            // and indexed.
            self.index_tracked_entries(ctx);
            for (due_ms, entry) in later {
                let known = self
                    .delayed_index
                    .as_ref()
                    .map(|delayed_index| delayed_index.positions());
                if known.is_none_or(|known| !known.contains(entry.position)) {
                    self.index_delayed_entry(
                        ctx.config,
                        due_ms,
                        entry.position,
                        entry.body.len() as u64,
                    );
                }
            }
            // Subscriptions with consumers need timers for the new entries.
            self.drive_subscriptions(ledgers, ctx);
        }
        if !self.is_mutable_bucket_full(ctx.config) {
            self.unindexed.mark_scanned(run, ledgers.entry_ranges());
        }
    }
}

fn due_ms(entry: &[u8]) -> Option<u64> {
    let headers = EntryHeaders::parse(entry).ok()?;
    let metadata = peek(headers.metadata).ok()?;
    u64::try_from(metadata.deliver_at_time_ms?).ok()
}

#[cfg(test)]
mod tests;
