//! The subscription `__compaction`, and reads of the compacted ledger.

use super::Subscriptions;
use super::state::Subscription;
use crate::context::{ClientKey, Context};
use crate::dispatch::Cut;
use crate::ledgers::Ledgers;
use bytes::Bytes;
use hulse_cursor::Cursor;
use hulse_events::LogError;
use hulse_events::compaction::COMPACTION_SUBSCRIPTION;
use hulse_events::cursor_role::CursorRole;
use hulse_model::Position;

impl Subscriptions {
    pub(crate) fn compaction_subscription(&self) -> Option<&Subscription> {
        self.get(COMPACTION_SUBSCRIPTION)
    }

    /// Whether a connected consumer has asked for `readCompacted`.
    pub(super) fn reads_compacted(&self, client_key: ClientKey) -> bool {
        let consumer = self
            .subscription_of(client_key)
            .and_then(|found| found.dispatcher.consumer(client_key));
        consumer.is_some_and(|it| it.read_compacted)
    }

    /// Some subscription or reader may still need the tombstones after this position.
    pub(crate) fn tombstones_needed_after(&self, ledgers: &Ledgers) -> Option<Position> {
        let ranges = ledgers.entry_ranges();
        self.by_name
            .values()
            .filter(|subscription| subscription.role() == CursorRole::User)
            .map(|subscription| subscription.dispatcher.tombstones_needed_after(ranges))
            .min()
    }

    /// Moves `__compaction` to the horizon. Returns true if it had to be created.
    pub(crate) fn follow_horizon(&mut self, ledgers: &Ledgers, ctx: &mut Context<'_>) -> bool {
        let horizon = ledgers.horizon();
        let Some(found) = self.compaction_subscription() else {
            let cursor = Cursor::at(horizon.max(ledgers.entry_ranges().start()));
            return self.create_subscription_at(COMPACTION_SUBSCRIPTION, cursor, ctx);
        };
        if !found.is_halted()
            && let Some(Err(error)) =
                self.ack_up_to(ledgers, COMPACTION_SUBSCRIPTION, horizon, Cut::Leave, ctx)
        {
            ctx.report(format!("{}: compaction: {error}", ctx.config.name));
        }
        false
    }

    /// Whether a block was read from the compacted ledger, not from the delayed index.
    pub(crate) fn is_compacted_read(&self, op_id: u64, ctx: &Context<'_>) -> bool {
        let name = ctx.in_flight.reads.get(&op_id);
        let subscription = name.and_then(|name| self.by_name.get(name));
        subscription.is_some_and(|found| found.dispatcher.awaits_read(op_id))
    }

    /// Handles the block that a dispatcher has read.
    pub(crate) fn on_compacted_block(
        &mut self,
        ledgers: &Ledgers,
        op_id: u64,
        result: Result<Bytes, LogError>,
        ctx: &mut Context<'_>,
    ) {
        if let Some(name) = ctx.in_flight.reads.remove(&op_id) {
            self.with_subscription(ledgers, &name, ctx, |subscription, view, ctx| {
                (subscription.dispatcher).on_compacted_block(op_id, result, view, ctx)
            });
        }
    }
}
