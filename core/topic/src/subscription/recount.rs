//! Re-reads entries on request to replace lag estimates with exact message counts. The same reads
//! discover delayed messages.
//!
//! Only entries that affect lag and have no per-entry count are read: mostly the tail of a ledger
//! left open by a crash, and partly acknowledged ledgers. They are read in batches, interleaved
//! with other work.

use super::Subscriptions;
use crate::config::TopicConfig;
use crate::context::{Caller, Context, PendingOp};
use crate::ledgers::Ledgers;
use hulse_cursor::Run;
use hulse_events::{AdminResult, LogError, LogRequest, StoredEntry};
use hulse_model::{Instant, Position, WallTime};
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;
use std::collections::VecDeque;
use std::time::Duration;

const READ_ENTRIES_MAX: u32 = 1000;
const READ_BYTES_MAX: usize = 5 * 1024 * 1024;

/// Limits how long the caller waits. Counts read so far are kept for the next request.
const TIME_MAX: Duration = Duration::from_secs(5);

/// A recount in progress.
#[derive(Debug)]
pub(crate) struct Recount {
    /// Concurrent requests share one recount.
    pub callers: Vec<Caller>,
    deadline: Instant,
    /// Ranges still to be read. The first is being read.
    runs: VecDeque<Run>,
}

impl Subscriptions {
    /// Reads the entries with estimated counts, then responds to the caller.
    pub(crate) fn start_recount(
        &mut self,
        ledgers: &Ledgers,
        caller: Caller,
        ctx: &mut Context<'_>,
    ) {
        let mut pending_ops = ctx.in_flight.pending_ops.values_mut();
        let in_flight = pending_ops.find_map(|op| match op {
            PendingOp::Recount(recount) => Some(recount),
            _ => None,
        });
        if let Some(recount) = in_flight {
            return recount.callers.push(caller);
        }
        let recount = Recount {
            callers: vec![caller],
            deadline: ctx.now.instant.after(TIME_MAX),
            runs: self.runs_to_count(ledgers, ctx.config, ctx.now.wall),
        };
        Self::continue_recount(Box::new(recount), ctx);
    }

    fn continue_recount(recount: Box<Recount>, ctx: &mut Context<'_>) {
        let next = recount.runs.front();
        let Some(run) = next.filter(|_| ctx.now.instant < recount.deadline) else {
            for caller in recount.callers {
                caller.respond(Ok(AdminResult::Done), ctx);
            }
            return;
        };
        let op_id = ctx.next_op_id();
        ctx.send_log_request(LogRequest::Read {
            op_id,
            from: Position::new(run.ledger, run.first),
            until: Position::new(run.ledger, run.last),
            entries_max: READ_ENTRIES_MAX,
            bytes_max: READ_BYTES_MAX,
        });
        ctx.in_flight
            .pending_ops
            .insert(op_id, PendingOp::Recount(recount));
    }

    /// Handles one batch of entries. An unreadable entry counts as one message, as it does when
    /// skipped.
    pub(crate) fn on_recount_read(
        &mut self,
        ledgers: &mut Ledgers,
        mut recount: Box<Recount>,
        result: Result<Vec<StoredEntry>, LogError>,
        damaged: &[Position],
        is_open: bool,
        ctx: &mut Context<'_>,
    ) {
        let entries = result.unwrap_or_default();
        let mut read = None;
        let found = entries.iter().map(|entry| entry.position);
        let last = found.chain(damaged.iter().copied()).max();
        if let Some(run) = recount.runs.pop_front()
            // Otherwise the ledger has been trimmed or the read failed.
            && let Some(last) = last.filter(|last| last.ledger == run.ledger && last.entry >= run.first)
        {
            let mut batch_sizes = vec![1; (last.entry - run.first) as usize + 1];
            for entry in &entries {
                let at = usize::try_from(entry.position.entry - run.first);
                if let Some(size) = at.ok().and_then(|at| batch_sizes.get_mut(at)) {
                    *size = whole_messages(&entry.body);
                }
            }
            ledgers.record_batch_sizes(Position::new(run.ledger, run.first), batch_sizes);
            read = Some(Run {
                last: last.entry,
                ..run
            });
            if last.entry < run.last {
                let first = last.entry + 1;
                recount.runs.push_front(Run { first, ..run });
            }
        }
        if let Some(read) = read.filter(|_| is_open) {
            self.index_scanned_entries(ledgers, read, &entries, ctx);
        }
        Self::continue_recount(recount, ctx);
    }

    /// Ranges with estimated counts, and ranges that may contain unindexed delayed messages.
    fn runs_to_count(
        &self,
        ledgers: &Ledgers,
        config: &TopicConfig,
        now: WallTime,
    ) -> VecDeque<Run> {
        let mut runs = self.estimated_runs(ledgers);
        let all = self.by_name.values();
        let waiting = all.filter(|subscription| !subscription.dispatcher.is_single_active());
        let Some(mark_delete) = waiting
            .map(|subscription| subscription.cursor().mark_delete())
            .min()
        else {
            return runs;
        };
        let due_until = config.settings.delivery_cutoff(now);
        let mut later = self
            .unindexed
            .runs(mark_delete, ledgers.entry_ranges(), due_until);
        let is_within = |run: &Run, all: &Run| {
            run.ledger == all.ledger && run.first >= all.first && run.last <= all.last
        };
        runs.retain(|run| !later.iter().any(|all| is_within(run, all)));
        later.retain(|run| !runs.iter().any(|all| is_within(run, all)));
        runs.extend(later);
        runs
    }

    /// Ranges that are estimated in any subscription's lag. Nearby ranges are merged to save reads
    /// and spans.
    pub(crate) fn estimated_runs(&self, ledgers: &Ledgers) -> VecDeque<Run> {
        let all = self.by_name.values();
        let mut found: Vec<Run> = all
            .flat_map(|subscription| {
                subscription
                    .dispatcher
                    .estimated_runs(ledgers.entry_ranges(), ledgers.message_counts())
            })
            .collect();
        found.sort_unstable();
        found.dedup();
        let mut runs: VecDeque<Run> = VecDeque::new();
        for run in found {
            match runs.back_mut() {
                Some(before) if self.should_merge_runs(ledgers, *before, run) => {
                    before.last = before.last.max(run.last);
                }
                _ => runs.push_back(run),
            }
        }
        runs
    }

    fn should_merge_runs(&self, ledgers: &Ledgers, before: Run, next: Run) -> bool {
        let both = Run {
            last: before.last.max(next.last),
            ..before
        };
        before.ledger == next.ledger
            && next.first - before.last <= i64::from(READ_ENTRIES_MAX)
            && ledgers.message_counts().first_estimated_run(both) == Some(both)
    }
}

/// The messages that an entry adds to a lag.
fn whole_messages(entry: &[u8]) -> u32 {
    let headers = EntryHeaders::parse(entry).ok();
    match headers.and_then(|headers| peek(headers.metadata).ok()) {
        Some(metadata) if metadata.marker_type.is_some() => 0,
        Some(metadata) if metadata.is_chunk() && metadata.is_non_final_chunk() => 0,
        Some(metadata) => metadata.message_count(),
        None => 1,
    }
}

/// The messages of an entry as Pulsar counts them.
pub(super) fn message_count(entry: &[u8]) -> u32 {
    let headers = EntryHeaders::parse(entry).ok();
    let metadata = headers.and_then(|headers| peek(headers.metadata).ok());
    metadata.map_or(1, |metadata| metadata.message_count())
}
