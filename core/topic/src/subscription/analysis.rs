//! Analyzes a subscription's backlog: reads its unacknowledged entries, counts their messages and
//! evaluates the entry filters on them.

use super::Subscriptions;
use super::recount::message_count;
use crate::context::{Caller, Context, PendingOp, persistence_error};
use crate::ledgers::Ledgers;
use hulse_events::{AdminResult, BacklogAnalysis, LogError, LogRequest, StoredEntry};
use hulse_model::{Instant, Position};
use std::time::Duration;

/// Less than the time for which the admin API waits for a topic.
const TIME_MAX: Duration = Duration::from_secs(20);

/// An analysis in progress.
#[derive(Debug)]
pub(crate) struct Analysis {
    pub caller: Caller,
    subscription: String,
    /// Entries up to here have been read or skipped.
    read_to: Position,
    /// The last entry when the analysis began.
    until: Position,
    deadline: Instant,
    result: BacklogAnalysis,
}

impl Subscriptions {
    /// Responds with the analysis of the backlog at or after `from`.
    pub(crate) fn start_analysis(
        &self,
        ledgers: &Ledgers,
        caller: Caller,
        subscription: String,
        from: Option<Position>,
        ctx: &mut Context<'_>,
    ) {
        let analysis = Analysis {
            caller,
            subscription,
            read_to: from.map_or(Position::EARLIEST, |from| {
                Position::new(from.ledger, from.entry.max(0) - 1)
            }),
            until: ledgers.entry_ranges().end(),
            deadline: ctx.now.instant.after(TIME_MAX),
            result: BacklogAnalysis::default(),
        };
        self.continue_analysis(ledgers, Box::new(analysis), ctx);
    }

    fn continue_analysis(
        &self,
        ledgers: &Ledgers,
        mut analysis: Box<Analysis>,
        ctx: &mut Context<'_>,
    ) {
        let Some(found) = self.get(&analysis.subscription) else {
            self.require_subscription(analysis.caller, &analysis.subscription, ctx);
            return;
        };
        let settings = &ctx.config.settings;
        let after = analysis.read_to.max(found.cursor().mark_delete());
        let next = found.cursor().next_unacked(ledgers.entry_ranges(), after);
        let next = next.filter(|next| *next <= analysis.until);
        let left = settings
            .backlog_scan_entries_max
            .saturating_sub(analysis.result.entries);
        let Some(from) = next.filter(|_| left > 0 && ctx.now.instant < analysis.deadline) else {
            analysis.result.is_aborted = next.is_some();
            let result = AdminResult::BacklogAnalysis(Box::new(analysis.result));
            return analysis.caller.respond(Ok(result), ctx);
        };
        let op_id = ctx.next_op_id();
        ctx.send_log_request(LogRequest::Read {
            op_id,
            from,
            until: analysis.until,
            entries_max: settings
                .read_entries_max
                .min(u32::try_from(left).unwrap_or(u32::MAX)),
            bytes_max: settings.read_bytes_max,
        });
        // Progress is made even if the entry is damaged or has been trimmed.
        analysis.read_to = from;
        ctx.in_flight
            .pending_ops
            .insert(op_id, PendingOp::Analysis(analysis));
    }

    /// Counts one batch of entries and continues.
    pub(crate) fn on_analysis_read(
        &self,
        ledgers: &Ledgers,
        mut analysis: Box<Analysis>,
        result: Result<Vec<StoredEntry>, LogError>,
        ctx: &mut Context<'_>,
    ) {
        let entries = match result {
            Ok(entries) => entries,
            Err(error) => return analysis.caller.respond(Err(persistence_error(&error)), ctx),
        };
        if let Some(found) = self.get(&analysis.subscription) {
            for StoredEntry { position, body } in entries {
                analysis.read_to = position;
                if found.cursor().is_acked(position) {
                    continue;
                }
                let filtered = found.dispatcher.filters().test(&body, &ctx.config.settings);
                let is_rejected = filtered.remaining.is_some_and(|left| left.is_empty());
                let result = &mut analysis.result;
                result.entries += 1;
                result.messages += u64::from(message_count(&body));
                result.rejected_entries += u64::from(is_rejected);
                result.rejected_messages += u64::from(filtered.rejected);
                result.range.get_or_insert((position, position)).1 = position;
            }
        }
        self.continue_analysis(ledgers, analysis, ctx);
    }
}
