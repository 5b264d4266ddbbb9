//! Loads, drives and closes a topic's coordinator or its part in transactions.

mod clients;
mod outcomes;

use super::{LoadedTopic, Phase};
use crate::admission_queue::{AdmissionRequest, WaitsFor};
use crate::context::{Caller, Context, broker_error};
use crate::transactions::Participation;
use hulse_events::transactions::{
    Outcome, TxnReply, TxnRequest, TxnResult, TxnStatus, coordinator_of,
};
use hulse_events::{
    AdminOp, AdminResult, ErrorCode, LogError, SavedCursor, SessionEvent, StoredEntry,
};
use hulse_model::{Instant, Position, SessionId};
use hulse_transactions::{Buffer, Coordinator, is_outcome_entry};
use hulse_warnings::{Code, Warning};
use std::time::Duration;

/// How soon an unloaded coordinator with transactions is loaded again.
const RELOAD_DELAY: Duration = Duration::from_secs(1);

impl LoadedTopic {
    fn participation(&mut self) -> &mut Participation {
        self.participation.get_or_insert_default()
    }

    /// Must precede any delivery or trimming.
    pub(super) fn restore_transactions(
        &mut self,
        saved: &SavedCursor,
        ctx: &mut Context<'_>,
    ) -> Result<(), String> {
        let skip_lost = ctx.config.settings.skip_unreadable_entries;
        if let Some(id) = coordinator_of(&ctx.config.name) {
            self.coordinator = Some(Box::new(Coordinator::restore(id, saved, skip_lost, ctx)?));
        } else {
            let buffer = Buffer::restore(saved, self.ledgers.entry_ranges(), ctx)?;
            self.ledgers.set_buffer(buffer);
            self.participation();
        }
        Ok(())
    }

    /// Asks about the transactions in the stored state, once all of it is known.
    pub(super) fn recover_transactions(&mut self, ctx: &Context<'_>) {
        if self.is_replaying() {
            return;
        }
        let open = self
            .ledgers
            .buffer()
            .into_iter()
            .flat_map(Buffer::open)
            .map(|open| open.id);
        for id in Vec::from_iter(open.chain(self.subscriptions.transactions())) {
            self.participation().recover(id, ctx.now.instant);
        }
    }

    fn is_replaying(&self) -> bool {
        self.ledgers.buffer().is_some_and(Buffer::is_replaying)
    }

    /// Whether a request must wait for the recovery of transactions.
    pub(super) fn awaits_transactions(&self, request: &AdmissionRequest) -> bool {
        let Some(participation) = &self.participation else {
            return false;
        };
        let reads = match request {
            AdmissionRequest::Consumer(_) => true,
            AdmissionRequest::Admin { op, .. } => !matches!(**op, AdminOp::Transaction(_)),
            AdmissionRequest::Producer(_) | AdmissionRequest::Open { .. } => false,
        };
        self.is_replaying() || reads && participation.is_recovering()
    }

    pub(super) fn on_buffer_read(
        &mut self,
        result: Result<Vec<StoredEntry>, LogError>,
        damaged: &[Position],
        ctx: &mut Context<'_>,
    ) {
        if self.is_replaying() {
            self.on_replay_read(result, damaged, ctx);
        } else if self.is_open()
            && let Some((buffer, _)) = self.ledgers.buffer_mut()
            && buffer.on_sends_read(result, damaged, ctx)
        {
            self.release_all_waiting(ctx);
        }
    }

    fn release_all_waiting(&mut self, ctx: &mut Context<'_>) {
        for id in self.participation().awaited() {
            self.release_waiting(id, ctx);
        }
    }

    fn on_replay_read(
        &mut self,
        result: Result<Vec<StoredEntry>, LogError>,
        damaged: &[Position],
        ctx: &mut Context<'_>,
    ) {
        let (is_open, skip) = (self.is_open(), ctx.config.settings.skip_unreadable_entries);
        // The previous owner may have ended before its cursors skipped these.
        for entry in result.iter().flatten() {
            if is_open && is_outcome_entry(&entry.body) {
                self.subscriptions
                    .skip_marker(entry.position, &self.ledgers);
            }
        }
        let Some((buffer, ranges)) = self.ledgers.buffer_mut().filter(|_| is_open) else {
            return;
        };
        if let Err(text) = buffer.on_read(result, damaged, skip, ranges, ctx) {
            ctx.end_load(Some(text.clone()));
            let text = format!("{}: {text}", ctx.config.name);
            return self.reject_pending_admissions(ErrorCode::PersistenceError, &text, ctx);
        }
        if !self.is_replaying() {
            ctx.end_load(None);
            self.subscriptions.skip_aborted_again();
            self.recover_transactions(ctx);
            self.subscriptions.drive_subscriptions(&self.ledgers, ctx);
            self.retry_admissions(|pending| pending.waits_for == WaitsFor::Log, ctx);
        }
    }

    pub(super) fn handle_transaction_request(
        &mut self,
        caller: Caller,
        request: TxnRequest,
        ctx: &mut Context<'_>,
    ) {
        if let Some(id) = coordinator_of(&ctx.config.name) {
            let coordinator = self
                .coordinator
                .get_or_insert_with(|| Box::new(Coordinator::new(id)));
            if let TxnRequest::End {
                id,
                actor,
                commit: true,
            } = &request
                && coordinator.has_timed_out(*id, actor)
            {
                ctx.raise(Warning::new(Code::LateCommit).detail(format!("transaction {id}")));
            }
            return coordinator.handle((caller.client_key.0, caller.request_id), request, ctx);
        }
        match request {
            TxnRequest::Apply {
                id,
                outcome,
                subscriptions,
            } => {
                if outcome == Outcome::Aborted {
                    for name in &subscriptions {
                        self.subscriptions
                            .expect_acks_of_aborted(&self.ledgers, name, id, ctx);
                    }
                }
                self.on_status(id, TxnStatus::Ended(outcome), ctx);
                caller.respond(Ok(AdminResult::Transaction(TxnReply::Done)), ctx);
            }
            TxnRequest::StoreCommits { ids } => self.store_commits(caller, &ids, ctx),
            _ => {
                let text = format!("{} is not a transaction coordinator", ctx.config.name);
                caller.respond(Err(broker_error(ErrorCode::NotAllowedError, text)), ctx);
            }
        }
    }

    /// Handles the result of a request to another topic.
    pub(crate) fn handle_call_result(
        &mut self,
        op_id: u64,
        result: TxnResult,
        ctx: &mut Context<'_>,
    ) {
        let is_open = self.is_open();
        if let Some(coordinator) = &mut self.coordinator {
            coordinator.on_reply(op_id, &result, ctx);
        } else if is_open && let Some(participation) = &mut self.participation {
            for (id, status) in
                participation
                    .resolver_mut()
                    .on_answer(op_id, result, ctx.now.instant)
            {
                self.on_status(id, status, ctx);
            }
        }
    }

    pub(super) fn on_transactions_saved(
        &mut self,
        op_id: u64,
        result: Result<(), LogError>,
        ctx: &mut Context<'_>,
    ) {
        if let Some(coordinator) = &mut self.coordinator {
            return coordinator.on_saved(op_id, result, ctx);
        }
        let Some((buffer, _)) = self.ledgers.buffer_mut() else {
            return;
        };
        let was_ready = buffer.is_ready();
        if let Err(error) = buffer.on_saved(op_id, result, ctx) {
            return self.participation().fail_storing(&error, ctx);
        }
        self.backlog_manager(ctx.config).update_trim_position(ctx);
        if !was_ready {
            self.release_all_waiting(ctx);
        }
    }

    /// Handles the result of appending a marker, if that records outcomes.
    pub(super) fn on_outcomes_appended(
        &mut self,
        marker: &[u8],
        position: Option<Position>,
        ctx: &mut Context<'_>,
    ) {
        if let Some((buffer, _)) = self
            .ledgers
            .buffer_mut()
            .filter(|_| is_outcome_entry(marker))
        {
            buffer.on_logged(position.is_some(), ctx);
            position
                .into_iter()
                .for_each(|it| self.subscriptions.skip_marker(it, &self.ledgers));
        }
    }

    /// Call after each input while the log is open.
    pub(super) fn drive_transactions(&mut self, ctx: &mut Context<'_>) {
        if let Some(coordinator) = &mut self.coordinator {
            coordinator.drive(ctx);
        }
        let Some(participation) = &mut self.participation else {
            return;
        };
        participation.resolver_mut().drive(ctx);
        for (id, outcome) in participation.take_deferred() {
            self.apply_outcome(id, outcome, ctx);
        }
        if self.participation().finish_recovery(ctx.now.instant) {
            self.retry_admissions(|pending| pending.waits_for == WaitsFor::Log, ctx);
        }
        if let (Some((buffer, ranges)), Some(participation)) =
            (self.ledgers.buffer_mut(), &mut self.participation)
        {
            if self.phase == Phase::Draining {
                buffer.flush();
            }
            buffer.drive(ranges, ctx);
            while let Some(entry) = buffer.next_outcome_entry(ranges, ctx) {
                let is_blocked = self.publisher.is_fenced() || ctx.config.disk_is_full;
                match (self.subscriptions.is_terminated(), is_blocked) {
                    (false, false) => self.publisher.append_marker(entry, ctx),
                    // A terminated log takes no entry, so only the records have its last commits.
                    (is_terminated, _) => buffer.on_logged(is_terminated, ctx),
                }
            }
            participation.reply_if_stored(
                |record, cursors| buffer.has_saved(record) && self.subscriptions.has_saved(cursors),
                ctx,
            );
        }
    }

    pub(super) fn transactions_deadline(&self) -> Option<Instant> {
        if let Some(coordinator) = &self.coordinator {
            return coordinator.next_deadline();
        }
        Instant::earliest(&[
            self.participation.as_ref()?.next_deadline(),
            self.ledgers.buffer().and_then(Buffer::next_deadline),
        ])
    }

    /// Whether the topic must not be deleted as inactive.
    pub(super) fn has_transactions(&self) -> bool {
        self.is_replaying()
            || self
                .participation
                .as_ref()
                .is_some_and(|it| it.resolver().count() > 0)
    }

    /// Whether the topic must not be unloaded as idle.
    pub(super) fn is_busy_with_transactions(&self) -> bool {
        self.coordinator.is_some()
            || self.is_replaying()
            || self
                .participation
                .as_ref()
                .is_some_and(|it| it.is_storing() || it.is_recovering())
    }

    pub(super) fn is_saving_transactions(&self) -> bool {
        self.coordinator
            .as_deref()
            .is_some_and(Coordinator::is_writing)
            || self.ledgers.buffer().is_some_and(Buffer::is_writing)
    }

    /// When to load the topic again so that its coordinator goes on.
    pub(crate) fn coordinator_due(&self, ctx: &Context<'_>) -> Option<Instant> {
        self.coordinator
            .as_ref()?
            .has_transactions()
            .then(|| ctx.now.instant.after(RELOAD_DELAY))
    }

    pub(super) fn forget_transactions_of(&mut self, session: SessionId) {
        if let Some(coordinator) = &mut self.coordinator {
            coordinator.on_session_closed(session);
        }
        if let Some(participation) = &mut self.participation {
            participation.on_session_closed(session);
        }
    }

    pub(super) fn close_transactions(&mut self, reason: &str, ctx: &mut Context<'_>) {
        let error = || broker_error(ErrorCode::ServiceNotReady, reason);
        if let Some(participation) = self.participation.take() {
            participation.close(&error(), ctx);
        }
        if let Some(coordinator) = self.coordinator.take() {
            for session in coordinator.close(&error(), ctx) {
                ctx.send_event(session, SessionEvent::CoordinatorClosed);
            }
        }
    }
}
