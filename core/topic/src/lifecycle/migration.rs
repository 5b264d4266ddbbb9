//! Topic migration to another cluster. Producers are redirected immediately, consumers once their
//! backlog is acknowledged. The topic's data is unchanged, so the migration can be reverted.

use crate::admission_queue::{AdmissionRequest, PendingAdmission};
use crate::context::Context;
use hulse_events::{ErrorCode, MigratedClient, SessionEvent};
use hulse_model::SessionId;

/// Sends the new cluster's address if the topic has migrated.
pub(crate) fn notify_migrated(session: SessionId, client: MigratedClient, ctx: &mut Context<'_>) {
    if let Some(to) = ctx.config.settings.migrated_to.clone() {
        ctx.send_event(session, SessionEvent::Migrated { client, to });
    }
}

/// `Expectation:` Pulsar leaves the request unanswered, and the Java and Go clients wait until
/// it times out. A retriable error makes them move immediately.
pub(crate) fn redirect(pending: PendingAdmission, ctx: &mut Context<'_>) {
    if let Some(request_id) = pending.request_id() {
        notify_migrated(pending.session, MigratedClient::Pending(request_id), ctx);
    }
    let text = format!("Topic {} was already migrated", ctx.config.name);
    pending.reject(ErrorCode::ServiceNotReady, &text, ctx);
}

/// Redirects pending clients of a topic that does not exist here. Admin operations fail with
/// "not found" instead.
pub(super) fn redirect_pending_admissions(ctx: &mut Context<'_>) {
    if ctx.config.settings.migrated_to.is_none() {
        return;
    }
    let is_client =
        |pending: &PendingAdmission| !matches!(pending.request, AdmissionRequest::Admin { .. });
    for pending in ctx.admissions.take(is_client) {
        redirect(pending, ctx);
    }
}

/// Redirects the producers that are waiting for admission, if the topic has migrated.
pub(crate) fn redirect_pending_producers(ctx: &mut Context<'_>) {
    if ctx.config.settings.migrated_to.is_some() {
        for pending in ctx.admissions.take(PendingAdmission::is_producer) {
            redirect(pending, ctx);
        }
    }
}
