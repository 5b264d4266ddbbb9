//! The topic's side of tiered storage. The log decides and does the work; the topic passes on
//! requests, keeps the statistics and stays loaded while the log is busy.

use crate::context::{Caller, Context, SharedState};
use hulse_events::offload::{OffloadEvent, OffloadStatus};
use hulse_events::{AdminResult, LogRequest};
use hulse_model::Position;

/// Starts offloading the ledgers before `before`, unless an earlier request is still running.
pub(crate) fn start(caller: Caller, before: Position, ctx: &mut Context<'_>) {
    let stats = ctx.shared.offload.get_or_insert_default();
    if stats.status == OffloadStatus::Running {
        return caller.respond(Ok(AdminResult::NotDone), ctx);
    }
    stats.status = OffloadStatus::Running;
    ctx.send_log_request(LogRequest::Offload { before });
    caller.respond(Ok(AdminResult::Done), ctx);
}

pub(crate) fn on_event(event: OffloadEvent, ctx: &mut Context<'_>) {
    let (topic, now) = (&ctx.config.name, ctx.now.wall);
    let stats = ctx.shared.offload.get_or_insert_default();
    match event {
        OffloadEvent::Changed { is_busy, bytes } => (stats.is_busy, stats.bytes) = (is_busy, bytes),
        OffloadEvent::Offloaded { ledger } => stats.last_success = Some((ledger, now)),
        OffloadEvent::UploadFailed { reason } => {
            stats.last_failure = Some(now);
            ctx.report(format!("{topic}: {reason}"));
        }
        OffloadEvent::Warning { text } => ctx.report(format!("{topic}: {text}")),
        OffloadEvent::Finished { result } => {
            stats.status = result.map_or_else(OffloadStatus::Error, OffloadStatus::Success);
        }
    }
}

pub(crate) fn is_busy(shared: &SharedState) -> bool {
    shared.offload.as_ref().is_some_and(|stats| stats.is_busy)
}
