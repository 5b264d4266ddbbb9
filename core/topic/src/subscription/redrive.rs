//! Starts the return of this topic's dead letters to a subscription of another.

use super::Subscriptions;
use super::state::Subscription;
use crate::admission_queue::{AdmissionRequest, WaitsFor, enqueue_admission};
use crate::context::{Caller, Context};
use crate::dispatch::Cut;
use crate::dispatch::redrive::Redrive;
use crate::ledgers::Ledgers;
use hulse_cursor::Cursor;
use hulse_events::dead_letter::{RedriveRequest, redrive_cursor};
use hulse_events::{AdminOp, CursorRole};
use hulse_model::Position;

impl Subscriptions {
    /// Returns the entries after `start` that are stored now, are in some subscription's backlog, and have
    /// not been returned before.
    pub(crate) fn redrive(
        &mut self,
        ledgers: &Ledgers,
        caller: Caller,
        request: Box<RedriveRequest>,
        start: Position,
        ctx: &mut Context<'_>,
    ) {
        let name = redrive_cursor(&request.topic, &request.subscription);
        let until = ledgers.last_readable().unwrap_or(Position::EARLIEST);
        let redrive = Redrive {
            topic: request.topic.clone(),
            subscription: request.subscription.clone(),
            until,
        };
        if self.get(&name).is_none() {
            let mut cursor = Cursor::at(start);
            redrive.store(request.role.clone(), &mut cursor);
            self.create_subscription_at(&name, cursor, ctx);
        }
        if !self.accepts_consumers(&name) {
            let (request_id, op, since) = (
                caller.request_id,
                Box::new(AdminOp::Redrive(request)),
                ctx.now.instant,
            );
            enqueue_admission(
                caller.client_key.0,
                AdmissionRequest::Admin {
                    request_id,
                    op,
                    since,
                },
                WaitsFor::Subscription(name),
                ctx,
            );
            return;
        }
        let mut acked = self.acked_by_all();
        self.update_subscription(ledgers, caller, &name, ctx, |subscription, view| {
            let dispatcher = &mut subscription.dispatcher;
            dispatcher.redrive(redrive, request.role, view.settings);
            dispatcher
                .ack_to(start, Cut::Take, view)
                .map_err(|error| error.to_string())?;
            acked.try_for_each(|position| dispatcher.skip(position, None, view))
        });
    }

    /// The entries after the start of the backlog that are in no subscription's backlog.
    fn acked_by_all(&self) -> impl Iterator<Item = Position> + use<> {
        let durable = self.iter().filter(|it| it.has_durable_backlog());
        let cursors = Vec::from_iter(durable.map(|it| it.cursor().clone()));
        let slowest = cursors.iter().min_by_key(|it| it.mark_delete());
        let runs = Vec::from_iter(slowest.into_iter().flat_map(Cursor::acked_runs));
        let acked = runs.into_iter().flat_map(|run| {
            (run.first..=run.last).map(move |entry| Position::new(run.ledger, entry))
        });
        acked.filter(move |position| cursors.iter().all(|it| it.is_acked(*position)))
    }

    /// The redrives that still have dead letters to return.
    pub(crate) fn unfinished_redrives(
        &self,
        ledgers: &Ledgers,
    ) -> impl Iterator<Item = &Subscription> {
        self.iter().filter(|found| {
            found.role() == CursorRole::Redrive
                && found.dispatcher().backlog(ledgers.entry_ranges()) > 0
        })
    }

    /// Whether dead letters are being returned.
    pub(crate) fn is_redriving(&self, ledgers: &Ledgers) -> bool {
        self.unfinished_redrives(ledgers)
            .any(|redrive| !redrive.dispatcher().is_paused())
    }
}
