//! The subscription `__compaction`, and reads of the compacted ledger.

use super::Subscriptions;
use super::state::Subscription;
use crate::context::{ClientKey, Context};
use crate::dispatch::Cut;
use crate::ledgers::Ledgers;
use bytes::Bytes;
use hulse_cursor::Cursor;
use hulse_events::compaction::COMPACTION_SUBSCRIPTION;
use hulse_events::cursor_role::CursorRole;
use hulse_events::{CursorProperty, LogError};
use hulse_model::Position;
use hulse_warnings::{Code, Warning};

const LEDGER_PROPERTY: &str = CursorProperty::CompactedLedger.key();

/// Takes a stored `__compaction` back if it has followed a newer compacted ledger than the topic has.
/// A restore of the metadata store can leave it so, and entries would be trimmed that the view lacks.
pub(super) fn rewind_to_horizon(cursor: &mut Cursor, ledgers: &Ledgers) {
    let followed = cursor.properties().get(LEDGER_PROPERTY).copied();
    if followed > compacted_ledger_id(ledgers) {
        *cursor = cursor_at_horizon(ledgers);
        cursor.save_failed();
    }
}

fn cursor_at_horizon(ledgers: &Ledgers) -> Cursor {
    let mut cursor = Cursor::at(ledgers.horizon().max(ledgers.entry_ranges().start()));
    cursor.set_property(LEDGER_PROPERTY, compacted_ledger_id(ledgers));
    cursor
}

fn compacted_ledger_id(ledgers: &Ledgers) -> Option<i64> {
    ledgers.compacted().map(|compacted| compacted.ledger)
}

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
        let Some(found) = self.compaction_subscription() else {
            if ledgers.has_trimmed() && ledgers.compacted().is_none() {
                ctx.raise(Warning::new(Code::LateCompaction));
            }
            let cursor = cursor_at_horizon(ledgers);
            return self.create_subscription_at(COMPACTION_SUBSCRIPTION, cursor, ctx);
        };
        if found.is_halted() {
            return false;
        }
        let name = COMPACTION_SUBSCRIPTION;
        let result = self.with_subscription(ledgers, name, ctx, |subscription, view, _| {
            let dispatcher = &mut subscription.dispatcher;
            dispatcher.set_cursor_property(LEDGER_PROPERTY, compacted_ledger_id(ledgers));
            dispatcher.ack_to(ledgers.horizon(), Cut::Leave, view)
        });
        if let Some(Err(error)) = result {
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
