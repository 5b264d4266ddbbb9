//! The steps of compaction that involve subscriptions and trimming.
//!
//! The compacted ledger's horizon is stored with that ledger. The subscription `__compaction` only
//! follows it, and so keeps the later entries from being trimmed.

use super::LoadedTopic;
use crate::context::{Caller, Context};
use crate::subscription::Subscriptions;
use hulse_events::compaction::{COMPACTION_SUBSCRIPTION, CompactedLedger, CompactionRequest};
use hulse_events::{AdminResult, LogReply, LogRequest};

impl LoadedTopic {
    /// Starts a compaction on request. Its success says that the topic keeps its keys from now on.
    pub(super) fn admin_compact(&mut self, caller: Caller, ctx: &mut Context<'_>) {
        let was_running = self.compaction.is_running();
        self.retain_uncompacted(ctx);
        if !was_running {
            let needed_after = self.subscriptions.tombstones_needed_after(&self.ledgers);
            self.compaction.start(&self.ledgers, needed_after, ctx);
        }
        let subscription = self.subscriptions.compaction_subscription();
        if subscription.is_some_and(|found| !found.is_ready()) {
            Subscriptions::respond_when_stored(caller, COMPACTION_SUBSCRIPTION, ctx);
        } else if was_running {
            caller.respond(Ok(AdminResult::NotDone), ctx);
        } else {
            caller.respond(Ok(AdminResult::Done), ctx);
        }
    }

    /// Makes sure that uncompacted entries are retained, if they must be.
    pub(super) fn prepare_compaction(&mut self, ctx: &mut Context<'_>) {
        if self.is_open() && self.needs_compaction_subscription(ctx) {
            self.retain_uncompacted(ctx);
        }
    }

    pub(super) fn needs_compaction_subscription(&self, ctx: &Context<'_>) -> bool {
        ctx.config.has_compaction_threshold()
            || self.ledgers.compacted().is_some()
            || self.compaction.is_running()
    }

    /// Creates the subscription if it is missing, and moves it to the horizon.
    fn retain_uncompacted(&mut self, ctx: &mut Context<'_>) {
        if self.subscriptions.follow_horizon(&self.ledgers, ctx) {
            self.backlog_manager(ctx.config).update_trim_position(ctx);
        }
    }

    /// Handles a reply that the compaction awaits.
    pub(super) fn on_compaction_reply(&mut self, reply: LogReply, ctx: &mut Context<'_>) {
        if !self.is_open() {
            return;
        }
        if let Some(compacted) = self.compaction.handle_reply(reply, ctx) {
            self.set_compacted(Some(compacted), ctx);
            self.retain_uncompacted(ctx);
        }
    }

    /// Deletes the compacted ledger with its subscription, as Pulsar does.
    pub(super) fn on_subscription_deleted(&mut self, name: &str, ctx: &mut Context<'_>) {
        if name == COMPACTION_SUBSCRIPTION {
            self.compaction.stop("its subscription was deleted", ctx);
            ctx.send_log_request(LogRequest::Compaction(CompactionRequest::Delete));
            self.set_compacted(None, ctx);
            self.prepare_compaction(ctx);
        }
    }

    fn set_compacted(&mut self, compacted: Option<CompactedLedger>, ctx: &mut Context<'_>) {
        self.ledgers.set_compacted(compacted);
        self.publish_compacted(ctx);
        self.subscriptions.drive_subscriptions(&self.ledgers, ctx);
    }

    /// Copies the compacted ledger to the statistics.
    pub(super) fn publish_compacted(&self, ctx: &mut Context<'_>) {
        let compacted = self.ledgers.compacted().copied();
        if compacted.is_some() || ctx.shared.compaction.is_some() {
            ctx.shared.compaction.get_or_insert_default().ledger = compacted;
        }
    }
}
