//! Admits new and queued requests once the log is open.

use super::LoadedTopic;
use crate::admission_queue::{
    AdmissionRequest, PendingAdmission, WaitsFor, enqueue_admission, reject_admissions,
};
use crate::context::{Caller, Context};
use crate::lifecycle::SHUTTING_DOWN_MESSAGE;
use hulse_events::{ErrorCode, SessionEvent};
use hulse_model::{RequestId, SessionId};

impl LoadedTopic {
    /// Runs a request, or queues it if the topic is being unloaded. `live_session` has just passed
    /// a liveness probe, so a conflict with it is final.
    pub(crate) fn admit(
        &mut self,
        pending: PendingAdmission,
        live_session: Option<SessionId>,
        ctx: &mut Context<'_>,
    ) {
        let session = pending.session;
        if !self.ensure_ready(ctx)
            || self.awaits_chunks(&pending.request, ctx)
            || self.awaits_transactions(&pending.request)
        {
            // The unload would silently drop a client admitted now.
            enqueue_admission(session, pending.request, WaitsFor::Log, ctx);
            if ctx.config.is_shutting_down {
                self.reject_pending_admissions(
                    ErrorCode::ServiceNotReady,
                    SHUTTING_DOWN_MESSAGE,
                    ctx,
                );
            }
            return;
        }
        match pending.request {
            AdmissionRequest::Producer(add) => self.admit_producer(session, add, live_session, ctx),
            AdmissionRequest::Consumer(add) => self.admit_consumer(session, add, live_session, ctx),
            AdmissionRequest::Open { request_id, .. } => {
                self.send_prepared(session, request_id, ctx)
            }
            AdmissionRequest::Admin { request_id, op, .. } => {
                self.run_admin_op(Caller::admin(session, request_id), *op, ctx)
            }
        }
    }

    fn send_prepared(&self, session: SessionId, request_id: RequestId, ctx: &mut Context<'_>) {
        let is_unused = Ok(self.publisher.producer_count() == 0
            && !self.subscriptions.constrains_schema()
            && self.ledgers.entry_ranges().is_empty());
        ctx.send_event(
            session,
            SessionEvent::Prepared {
                request_id,
                is_unused,
                schema_validation_enforced: ctx.config.settings.schema_validation_enforced,
                schema_updates_disabled: !ctx.config.settings.schema_updates_allowed,
                schema_strategy: Some(ctx.config.settings.schema_strategy),
                at: Some(ctx.now.instant),
            },
        );
    }

    /// Re-evaluates the matching requests.
    pub(super) fn retry_admissions(
        &mut self,
        matches: impl Fn(&PendingAdmission) -> bool,
        ctx: &mut Context<'_>,
    ) {
        for pending in ctx.admissions.take(matches) {
            self.admit(pending, None, ctx);
        }
    }

    /// Retries admissions that were waiting for a seek or deletion to finish.
    pub(super) fn retry_admissions_if_unfenced(&mut self, name: &str, ctx: &mut Context<'_>) {
        if self.subscriptions.accepts_consumers(name) {
            let waits = WaitsFor::Subscription(name.to_owned());
            self.retry_admissions(|pending| pending.waits_for == waits, ctx);
            self.retry_admissions(|pending| pending.conflicts_on_subscription(name), ctx);
        }
    }

    /// The probed session is alive, so requests that still conflict with it are rejected.
    pub(super) fn on_probe_reply(&mut self, session: SessionId, token: u64, ctx: &mut Context<'_>) {
        for pending in ctx.admissions.take_probed(session, token) {
            self.admit(pending, Some(session), ctx);
        }
    }

    /// Rejects the queued requests and the producer that is being granted exclusive access.
    pub(crate) fn reject_pending_admissions(
        &mut self,
        code: ErrorCode,
        message: &str,
        ctx: &mut Context<'_>,
    ) {
        reject_admissions(code, message, ctx);
        self.publisher.reject_candidate(code, message, ctx);
    }
}
