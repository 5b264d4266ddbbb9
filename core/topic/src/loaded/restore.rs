//! Restores the components from the opened log.

use super::{LoadedTopic, Phase};
use crate::admission_queue::WaitsFor;
use crate::backlog::quota::next_quota_check;
use crate::context::Context;
use crate::ledgers::Ledgers;
use crate::lifecycle::termination::Termination;
use crate::properties::TopicProperties;
use crate::stats::unloaded::RetainedStats;
use hulse_events::log::SavedBucket;
use hulse_events::{CursorRole, ErrorCode, LogRequest, SavedCursor};
use hulse_model::Position;

/// What the log reports when it has opened. Empty for a non-persistent topic.
#[derive(Debug, Default)]
pub(crate) struct OpenedLog {
    pub ledgers: Ledgers,
    /// The ledgers that contain delayed messages, with their latest delivery time.
    pub delayed: Vec<(i64, u64)>,
    pub cursors: Vec<SavedCursor>,
    pub buckets: Vec<SavedBucket>,
    pub properties: Vec<(String, String)>,
    pub terminated: Option<Position>,
}

impl LoadedTopic {
    /// Fills an empty topic from the opened log and admits the queued requests.
    pub(crate) fn restore(
        &mut self,
        log: OpenedLog,
        retained: &mut RetainedStats,
        ctx: &mut Context<'_>,
    ) {
        ctx.end_load(None);
        self.ledgers = log.ledgers;
        self.subscriptions.update_delivery_cutoff(ctx);
        let log_end = self.ledgers.entry_ranges().end();
        self.subscriptions
            .restore_delayed_index(log.buckets, log.delayed, log_end, ctx);
        self.termination = Termination::restored(log.terminated);
        if log.terminated.is_some() {
            self.subscriptions.set_terminated();
        }
        if let Err(text) = self.publisher.restore_epoch(&log.properties) {
            return self.abort_open(&text, ctx);
        }
        self.properties = TopicProperties::restore(log.properties);
        self.backlog.restore_dead_letter_retention(&self.properties);
        let (mut sequences, mut transactions, mut chunks) = (None, None, None);
        let mut cursors = Vec::new();
        for saved in log.cursors {
            match CursorRole::of(&saved.name) {
                CursorRole::Deduplication => sequences = Some(saved),
                CursorRole::Transactions => transactions = Some(saved),
                CursorRole::Chunks => chunks = Some(saved),
                CursorRole::User
                | CursorRole::Replicator
                | CursorRole::Compaction
                | CursorRole::Redrive => cursors.push(saved),
            }
        }
        if let Some(Err(text)) = transactions.map(|saved| self.restore_transactions(&saved, ctx)) {
            return self.abort_open(&text, ctx);
        }
        if let Err(text) = self
            .subscriptions
            .restore_subscriptions(&self.ledgers, &cursors, ctx)
        {
            return self.abort_open(&text, ctx);
        }
        if let Some(saved) = chunks {
            let (ranges, horizon) = (self.ledgers.entry_ranges(), self.ledgers.horizon());
            let index = hulse_chunks::ChunkIndex::restore(&saved, ranges, horizon, ctx);
            self.ledgers.set_chunks(index);
        }
        retained.restore_subscription_stats(&mut self.subscriptions, &mut ctx.shared.totals);
        self.recover_transactions(ctx);
        self.restore_replicated_subscriptions(ctx);
        self.publish_compacted(ctx);
        if self.needs_compaction_subscription(ctx) {
            self.subscriptions.follow_horizon(&self.ledgers, ctx);
        }
        if ctx.config.is_shutting_down {
            self.phase = Phase::Draining;
        }
        let change = self.publisher.deduplication_mut().restore_deduplication(
            &self.ledgers,
            sequences.as_ref(),
            ctx,
        );
        if retained.inactivity().is_some() {
            // They would create the remote topics again.
            self.replicator_pause = super::replicators::Pause::Paused;
        }
        self.sync_replicators(ctx);
        self.on_deduplication_change(change, ctx);
        self.backlog_manager(ctx.config).expire_now(ctx);
        if next_quota_check(ctx).is_some() {
            self.check_backlog(ctx);
        }
        self.subscriptions.drive_subscriptions(&self.ledgers, ctx);
        self.retry_admissions(|pending| pending.waits_for == WaitsFor::Log, ctx);
        if !ctx.config.is_non_persistent() {
            self.backlog_manager(ctx.config).update_trim_position(ctx);
        }
    }

    /// Closes the log unmodified, because its data is invalid or was written by a newer version.
    fn abort_open(&mut self, problem: &str, ctx: &mut Context<'_>) {
        let text = format!("{}: {problem}", ctx.config.name);

        self.reject_pending_admissions(ErrorCode::PersistenceError, &text, ctx);
        ctx.report(text);
        ctx.end_load(Some(problem.to_owned()));
        self.phase = Phase::Closing;
        ctx.send_log_request(LogRequest::Close);
    }
}
