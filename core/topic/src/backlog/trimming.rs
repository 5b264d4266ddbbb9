//! Tells the log which entries are no longer needed, and handles the admin trim. The log then
//! applies the retention policy to them.

use super::{BacklogManager, BacklogView};
use crate::context::{Caller, Context, PendingOp, persistence_error};
use crate::publish::Publisher;
use crate::subscription::state::Subscription;
use hulse_events::{AdminResult, LogError, LogRequest};
use hulse_model::Position;

impl BacklogView<'_> {
    /// The lowest persisted mark-delete position of the durable subscriptions. Without any,
    /// everything can be trimmed, as in Pulsar; otherwise a topic with only producers would fill
    /// the disk. Dead letters retained for a first subscription and entries needed by deduplication or transactions
    /// are excluded.
    pub(super) fn trim_position(&self, publisher: &Publisher) -> Position {
        let slowest = self
            .persisted_mark_deletes()
            .chain(self.dead_letters_retained_after())
            .min();
        let snapshot = publisher
            .deduplication()
            .sequence_snapshot_position()
            .unwrap_or(Position::LATEST);
        let slowest = slowest.unwrap_or(Position::LATEST);
        slowest
            .min(snapshot)
            .min(self.ledgers.trim_limit())
            .min(self.compacted_to())
    }

    /// Later entries are still needed by compaction.
    fn compacted_to(&self) -> Position {
        let subscription = self.subscriptions.compaction_subscription();
        match subscription {
            Some(found) => found.persisted_mark_delete(),
            // The subscription could not be created.
            None if self.ledgers.compacted().is_some()
                || self.config.has_compaction_threshold() =>
            {
                self.ledgers.horizon()
            }
            None => Position::LATEST,
        }
    }

    pub(super) fn has_durable_subscription(&self) -> bool {
        self.subscriptions
            .iter()
            .any(Subscription::has_durable_backlog)
    }

    /// The stored positions of the subscriptions that retain entries.
    fn persisted_mark_deletes(&self) -> impl Iterator<Item = Position> {
        self.subscriptions
            .iter()
            .filter(|found| found.cursor().is_durable() && found.role().retains_entries())
            .map(Subscription::persisted_mark_delete)
    }

    /// Whether unloading would seal a partly filled ledger that must then be retained.
    pub(crate) fn would_retain_partial_ledger(&self, publisher: &Publisher) -> bool {
        let last = self.ledgers.entry_ranges().last();
        let is_needed = || self.trim_position(publisher) < last.unwrap_or(Position::EARLIEST);
        let has_written = self.ledgers.has_written();
        has_written
            && (self.config.settings.has_retention
                || !self.has_durable_subscription()
                || is_needed())
    }
}

impl BacklogManager<'_> {
    /// Sends the trim position to the log if it has changed. A backward seek or a new subscription
    /// at Earliest moves it back, which protects the entries that still exist.
    pub(crate) fn update_trim_position(&mut self, ctx: &mut Context<'_>) {
        self.subscriptions.delete_acked_buckets(ctx);
        let up_to = self.view().trim_position(self.publisher);
        let no_subscription = self.view().persisted_mark_deletes().next().is_none()
            && self.view().dead_letters_retained_after().is_none();
        if (up_to, no_subscription) != self.state.trimmed_to {
            let positions = self
                .subscriptions
                .iter()
                .map(|subscription| subscription.cursor().mark_delete());
            if let Some(slowest) = positions.min() {
                self.ledgers.on_mark_delete(slowest);
            }
            self.state.trimmed_to = (up_to, no_subscription);
            ctx.send_log_request(LogRequest::Trim {
                up_to,
                no_subscription,
            });
            self.trim_if_disk_full(ctx);
        }
    }

    /// Trims entries that no durable subscription needs. Retained dead letters are trimmed only
    /// with `ignore_retention`.
    pub(crate) fn admin_trim(
        &mut self,
        caller: Caller,
        ignore_retention: bool,
        ctx: &mut Context<'_>,
    ) {
        let mut up_to = match self.view().dead_letters_retained_after() {
            Some(_) if ignore_retention => (self.view().persisted_mark_deletes())
                .fold(self.view().compacted_to(), Position::min)
                .min(self.ledgers.trim_limit()),
            _ => self.view().trim_position(self.publisher),
        };
        // A message that is confirmed after a truncation must be whole.
        if let Some(index) = self.ledgers.chunks()
            && let Some(first) = index.chunks_in_progress().min()
        {
            up_to = up_to.min(first.before());
        }
        let op_id = ctx.next_op_id();
        ctx.in_flight
            .pending_ops
            .insert(op_id, PendingOp::Trim(caller));
        ctx.send_log_request(LogRequest::TrimNow {
            op_id,
            up_to,
            ignore_retention,
            include_open_ledger: false,
        });
    }
}

pub(crate) fn on_trim_complete(op_id: u64, result: Result<(), LogError>, ctx: &mut Context<'_>) {
    if let Some(PendingOp::Trim(caller)) = ctx.in_flight.pending_ops.remove(&op_id) {
        let result = result.map(|()| AdminResult::Done);
        caller.respond(result.map_err(|error| persistence_error(&error)), ctx);
    }
}
