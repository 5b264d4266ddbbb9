//! Explains why a topic is not open, so that `why` requests do not have to wait until it is.

use super::reason::HumanDuration;
use crate::Topic;
use crate::context::Context;
use crate::phase::Phase;
use hulse_events::{AdminResult, BrokerError, ErrorCode, Explanation, SessionEvent};
use hulse_model::Instant;
use std::time::Duration;

/// How long to wait for the topic to open. It usually takes milliseconds and allows a fuller
/// explanation.
const OPEN_WAIT: Duration = Duration::from_secs(1);

impl Topic {
    /// When the first queued `why` request must get a response.
    pub(crate) fn explain_deadline(&self) -> Option<Instant> {
        if self.phase == Phase::Ready {
            // Queued requests are now waiting for something else, and there may be many to scan.
            return None;
        }
        let callers = self
            .admission_queue
            .iter()
            .filter_map(|pending| pending.explain_request());
        callers.map(|(since, _)| since.after(OPEN_WAIT)).min()
    }

    /// Responds to `why` requests that have waited too long for the topic to open.
    pub(crate) fn explain_if_still_not_open(&mut self, ctx: &mut Context<'_>) {
        let now = ctx.now;
        if self.explain_deadline().is_none_or(|at| at > now.instant) {
            return;
        }
        let explanation = self.why_not_open(ctx);
        let is_due = |since: Instant| since.after(OPEN_WAIT) <= now.instant;
        let callers = self.admission_queue.take(|pending| {
            pending
                .explain_request()
                .is_some_and(|(since, _)| is_due(since))
        });
        for caller in callers {
            if let Some((_, request_id)) = caller.explain_request() {
                let result = Ok(AdminResult::Explanations(vec![explanation.clone()]));
                ctx.send_event(
                    caller.session,
                    SessionEvent::AdminDone { request_id, result },
                );
            }
        }
    }

    fn why_not_open(&self, ctx: &Context<'_>) -> Explanation {
        let now = ctx.now.instant;
        let Phase::Opening { since, .. } = self.phase else {
            let waits = match ctx.shared.dead_letter_deadline(now) {
                Some(_) => format!(
                    "{} of its messages are in flight to a dead-letter topic",
                    ctx.shared.dead_letters.len()
                ),
                None => "storage has not responded yet".to_owned(),
            };
            let text = format!("it is being closed and will then be reopened; {waits}");
            return topic_explanation("closing", text);
        };
        let elapsed = HumanDuration(now.since(since));
        let what = match self.existence_check {
            Some(_) => "its namespace and its partitions",
            None => "its ledgers and cursors",
        };
        let text = format!(
            "it is being opened; storage has not responded for {elapsed} to the request for {what}"
        );
        topic_explanation("opening", text)
    }
}

/// Turns a failure to open into the explanation. Only a missing topic remains an error.
pub(crate) fn explain_open_error(error: BrokerError) -> Result<AdminResult, BrokerError> {
    match error.code {
        ErrorCode::TopicNotFound => Err(error),
        _ => {
            let text = format!("it cannot be opened: {}", error.message);
            Ok(AdminResult::Explanations(vec![topic_explanation(
                "cannot-open",
                text,
            )]))
        }
    }
}

fn topic_explanation(reason: &str, text: String) -> Explanation {
    Explanation {
        about: "topic".to_owned(),
        position: None,
        reason: reason.to_owned(),
        text,
    }
}
