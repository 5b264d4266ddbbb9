//! Admin operations that read single entries.

use super::Subscriptions;
use super::admission::is_reserved;
use super::state::Subscription;
use crate::admission_queue::{AdmissionRequest, WaitsFor, enqueue_admission};
use crate::context::{Caller, Context, PendingOp, broker_error, persistence_error};
use crate::dispatch::TopicView;
use crate::ledgers::Ledgers;
use hulse_cursor::Cursor;
use hulse_events::{
    AdminOp, AdminResult, EntrySelector, ErrorCode, LogError, LogRequest, StoredEntry,
};
use hulse_model::Position;

impl Subscriptions {
    pub(crate) fn admin_read_entry(
        &mut self,
        ledgers: &Ledgers,
        caller: Caller,
        selector: EntrySelector,
        ctx: &mut Context<'_>,
    ) {
        let count = ledgers
            .entry_ranges()
            .count(ledgers.entry_ranges().start(), ledgers.entry_ranges().end());
        let start = ledgers.entry_ranges().start();
        let position = match selector {
            EntrySelector::At(position) => {
                Some(position).filter(|at| ledgers.entry_ranges().contains(*at))
            }
            EntrySelector::FromFirst(n) => {
                let n = n.clamp(1, count.max(1));
                ledgers.entry_ranges().nth_after(start, n - 1)
            }
            EntrySelector::FromLast(n) => {
                let before = count.checked_sub(n.max(1));
                before.and_then(|before| ledgers.entry_ranges().nth_after(start, before))
            }
            EntrySelector::Unacked { subscription, n } => {
                let Some(found) = self.by_name.get(subscription.as_str()) else {
                    return self.create_subscription_and_peek(
                        ledgers,
                        caller,
                        subscription,
                        n,
                        ctx,
                    );
                };
                let view = self.view(ledgers, ctx.config);
                (n > 0)
                    .then(|| found.nth_unacked(Some(n), &view))
                    .flatten()
                    .filter(|_| found.cursor().backlog(ledgers.entry_ranges()) >= n)
            }
        };
        let Some(position) = position else {
            return caller.respond(Ok(AdminResult::Entry(None)), ctx);
        };
        let op_id = ctx.next_op_id();
        ctx.in_flight
            .pending_ops
            .insert(op_id, PendingOp::AdminRead(caller));
        let positions = vec![position];
        ctx.send_log_request(LogRequest::ReadAt { op_id, positions });
    }

    /// Expectation: peeking at a missing subscription creates it (Pulsar's
    /// `findOrCreateSubscription`).
    fn create_subscription_and_peek(
        &mut self,
        ledgers: &Ledgers,
        caller: Caller,
        subscription: String,
        n: u64,
        ctx: &mut Context<'_>,
    ) {
        let allowed = ctx.config.settings.auto_create_subscriptions && !is_reserved(&subscription);
        let cursor = Cursor::at(ledgers.entry_ranges().start());
        if !allowed || !self.create_subscription_at(&subscription, cursor, ctx) {
            let text = format!(
                "Subscription {subscription} not found for topic {}",
                ctx.config.name
            );
            return caller.respond(
                Err(broker_error(ErrorCode::SubscriptionNotFound, text)),
                ctx,
            );
        }
        let waits_for = WaitsFor::Subscription(subscription.clone());
        let op = Box::new(AdminOp::Read(EntrySelector::Unacked { subscription, n }));
        let request_id = caller.request_id;
        let request = AdmissionRequest::Admin {
            request_id,
            op,
            since: ctx.now.instant,
        };
        enqueue_admission(caller.client_key.0, request, waits_for, ctx);
    }

    /// Responds with the entry, or with `None` if it no longer exists.
    pub(crate) fn on_admin_entry_read(
        caller: Caller,
        result: Result<Vec<StoredEntry>, LogError>,
        damaged: &[Position],
        ctx: &mut Context<'_>,
    ) {
        let result = match (result, damaged) {
            (_, [at, ..]) => Err(persistence_error(&LogError::Damaged(format!(
                "entry {at} is damaged or missing"
            )))),
            (Ok(entries), _) => Ok(AdminResult::Entry(entries.into_iter().next())),
            (Err(error), _) => Err(persistence_error(&error)),
        };
        caller.respond(result, ctx);
    }
}

impl Subscription {
    /// The nth unacknowledged entry (from 1), or the last one if there are fewer. For `None`, the
    /// topic's last entry.
    pub(super) fn nth_unacked(&self, n: Option<u64>, view: &TopicView<'_>) -> Option<Position> {
        let Some(n) = n else {
            return view.entry_ranges.last();
        };
        let mut left = n;
        let mut last = None;
        for hole in self.dispatcher.cursor().holes(view.entry_ranges) {
            if left == 0 {
                break;
            }
            let size = (hole.last - hole.first).unsigned_abs() + 1;
            let taken = left.min(size);
            left -= taken;
            let offset = i64::try_from(taken - 1).unwrap_or(i64::MAX);
            let entry = hole.first.saturating_add(offset);
            last = Some(Position::new(hole.ledger, entry));
        }
        last
    }
}
