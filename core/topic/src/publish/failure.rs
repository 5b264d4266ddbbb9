//! What follows a failed append. A producer that is closed learns no cause, so it is admitted again
//! only after the log has checked its stores, and is otherwise rejected with their error.

use super::Publisher;
use crate::admission_queue::WaitsFor;
use crate::context::{Caller, Context, PendingOp};
use crate::stats::why::producers::CodeAndText;
use crate::stats::why::reason::HumanDuration;
use hulse_events::{AdminResult, ErrorCode, Explanation, LogError, LogRequest};
use hulse_model::{Instant, Now};
use std::time::Duration;

/// How long `why` reports a failed append. A producer that keeps failing renews it.
const REPORTED_FOR: Duration = Duration::from_secs(10);

/// The last append, if it failed.
#[derive(Debug)]
pub(super) struct AppendFailure {
    error: LogError,
    at: Instant,
    /// No check has succeeded since.
    needs_check: bool,
}

/// Has the log check its stores, for an admin client or for the waiting producers.
pub(crate) fn check_writes(caller: Option<Caller>, ctx: &mut Context<'_>) {
    let op_id = ctx.next_op_id();
    let op = caller.map(|caller| (op_id, PendingOp::WriteCheck(caller)));
    ctx.in_flight.pending_ops.extend(op);
    ctx.send_log_request(LogRequest::CheckWrites { op_id });
}

impl Publisher {
    pub(super) fn record_failure(&mut self, error: &LogError, now: Instant) {
        self.failure = Some(Box::new(AppendFailure {
            error: error.clone(),
            at: now,
            needs_check: true,
        }));
    }

    /// Whether producers must wait for [`check_writes`].
    pub(super) fn needs_write_check(&self) -> bool {
        (self.failure.as_ref()).is_some_and(|failure| failure.needs_check)
    }

    /// Responds to the admin client, and rejects the waiting producers if the check failed.
    pub(crate) fn on_writes_checked(
        &mut self,
        op_id: u64,
        result: &Result<(), LogError>,
        ctx: &mut Context<'_>,
    ) {
        if let Some(PendingOp::WriteCheck(caller)) = ctx.in_flight.pending_ops.remove(&op_id) {
            let found = result.as_ref().err().map(|error| Explanation {
                about: "topic".to_owned(),
                position: None,
                reason: "no-new-ledger".to_owned(),
                text: format!(
                    "no ledger can be created, so publishing is blocked unless an open one still \
                     takes writes: {error}"
                ),
            });
            caller.respond(Ok(AdminResult::Explanations(Vec::from_iter(found))), ctx);
        }
        match (result, &mut self.failure) {
            (Ok(()), Some(failure)) => failure.needs_check = false,
            (Ok(()), None) => {}
            (Err(error), failure) => {
                if let Some(failure) = failure {
                    (failure.error, failure.at) = (error.clone(), ctx.now.instant);
                }
                let text = format!("publishing resumes when a ledger can be created: {error}");
                // As for a full disk, this is the error that all clients retry.
                let code = ErrorCode::ProducerBlockedQuotaExceededError;
                for pending in ctx
                    .admissions
                    .take(|it| it.waits_for == WaitsFor::WriteCheck)
                {
                    pending.reject(code, &text, ctx);
                }
            }
        }
    }

    /// A recent append has failed, and none has succeeded since.
    pub(crate) fn why_write_failed(&self, now: Now) -> Option<CodeAndText> {
        let AppendFailure { error, at, .. } = self.failure.as_deref()?;
        let age = now.instant.since(*at);
        (age < REPORTED_FOR).then(|| {
            let text = format!("the last write failed {} ago: {error}", HumanDuration(age));
            ("write-failed", text)
        })
    }
}
