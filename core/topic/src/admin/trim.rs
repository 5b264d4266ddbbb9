//! The admin operation that trims immediately. Topics also trim automatically.

use super::persistence_error;
use crate::Topic;
use crate::context::{Caller, Context, PendingOp};
use hulse_events::{AdminResult, LogError, LogRequest};
use hulse_model::Position;

impl Topic {
    /// Trims entries that no durable subscription needs. Retained dead letters are trimmed only
    /// with `ignore_retention`.
    pub(super) fn admin_trim(
        &mut self,
        caller: Caller,
        ignore_retention: bool,
        ctx: &mut Context<'_>,
    ) {
        let up_to = match self.dead_letters_retained_after() {
            Some(_) if ignore_retention => Position::LATEST,
            _ => self.trim_position(),
        };
        let op_id = ctx.next_op_id();
        ctx.shared
            .pending_ops
            .insert(op_id, PendingOp::Trim(caller));
        ctx.send_log_request(LogRequest::TrimNow {
            op_id,
            up_to,
            ignore_retention,
            include_open_ledger: false,
        });
    }

    pub(crate) fn on_trim_complete(
        &mut self,
        op_id: u64,
        result: Result<(), LogError>,
        ctx: &mut Context<'_>,
    ) {
        if let Some(PendingOp::Trim(caller)) = ctx.shared.pending_ops.remove(&op_id) {
            let result = result.map(|()| AdminResult::Done);
            caller.respond(result.map_err(|error| persistence_error(&error)), ctx);
        }
    }
}
