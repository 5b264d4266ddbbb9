//! Applies what coordinators say to the buffer and the subscriptions.

use crate::context::{Caller, Context, broker_error};
use crate::loaded::LoadedTopic;
use hulse_events::ErrorCode;
use hulse_events::transactions::{Outcome, TxnId, TxnStatus};

impl LoadedTopic {
    pub(super) fn on_status(&mut self, id: TxnId, status: TxnStatus, ctx: &mut Context<'_>) {
        let Some(participation) = &mut self.participation else {
            return;
        };
        if !participation
            .resolver_mut()
            .set_status(id, status.clone(), ctx.now.instant)
        {
            return;
        }
        self.release_waiting(id, ctx);
        match (status, self.ledgers.buffer_mut()) {
            (TxnStatus::Open(info), Some((buffer, _))) => buffer.describe(id, &info),
            (TxnStatus::Open(_), None) => {}
            (TxnStatus::Ended(outcome), _) => self.apply_outcome(id, outcome, ctx),
            (TxnStatus::Unknown | TxnStatus::NotRegistered, buffer) => {
                if let Some(open) =
                    buffer.and_then(|(buffer, _)| buffer.open().find(|open| open.id == id))
                {
                    ctx.report(format!("{}: the coordinator has no record of transaction {id}, so its entries from {} on count as aborted", ctx.config.name, open.first));
                }
                self.apply_outcome(id, Outcome::Aborted, ctx);
            }
        }
    }

    pub(super) fn apply_outcome(&mut self, id: TxnId, outcome: Outcome, ctx: &mut Context<'_>) {
        if self.participation().resolver().is_appending(id)
            || self.subscriptions.is_resetting_with(id)
            || self.outcome_awaits_chunks(id, ctx)
        {
            return self.participation().defer(id, outcome);
        }
        self.participation().resolver_mut().forget(id);
        let entries = self
            .ledgers
            .buffer_mut()
            .and_then(|(buffer, ranges)| buffer.end(id, outcome, ranges, ctx));
        let commit = outcome == Outcome::Committed;
        let aborted = entries.filter(|_| !commit);
        self.subscriptions
            .end_transaction(&self.ledgers, id, commit, aborted.as_ref(), ctx);
    }

    /// Always writes a record. A broker that has lost the topic without knowing it would otherwise
    /// confirm commits whose entries only the new owner has.
    pub(super) fn store_commits(&mut self, caller: Caller, ids: &[TxnId], ctx: &mut Context<'_>) {
        for id in ids {
            self.on_status(*id, TxnStatus::Ended(Outcome::Committed), ctx);
        }
        let refused = if ids.iter().any(|id| self.participation().is_deferred(*id)) {
            Some(caller)
        } else {
            let (record, cursors) = (
                self.ledgers.buffer_or_create().save(),
                self.subscriptions.cursor_barrier(),
            );
            let coordinator = ids.first().map_or(0, |id| id.coordinator);
            self.participation()
                .reply_when_stored(coordinator, caller, record, cursors)
        };
        if let Some(caller) = refused {
            caller.respond(
                Err(broker_error(
                    ErrorCode::TooManyRequests,
                    "The commits are not stored yet",
                )),
                ctx,
            );
        }
    }
}
