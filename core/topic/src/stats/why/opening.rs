//! Explains why a topic is not open, so that `why` requests do not have to wait until it is.

use super::reason::HumanDuration;
use crate::admission_queue::AdmissionQueue;
use crate::context::Context;
use hulse_events::{AdminResult, BrokerError, ErrorCode, Explanation, SessionEvent};
use hulse_model::Instant;
use std::time::Duration;

/// How long to wait for the topic to open. It usually takes milliseconds and allows a fuller
/// explanation.
const OPEN_WAIT: Duration = Duration::from_secs(1);

/// The progress of opening the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Opening {
    pub since: Instant,
    /// The metadata lookup that precedes the open request is in flight.
    pub is_checking_existence: bool,
}

/// When the first queued `why` request must get a response.
pub(crate) fn explain_deadline(admissions: &AdmissionQueue) -> Option<Instant> {
    let callers = admissions
        .iter()
        .filter_map(|pending| pending.explain_request());
    callers.map(|(since, _)| since.after(OPEN_WAIT)).min()
}

/// Responds to `why` requests that have waited too long for the topic to open. `opening` is
/// `None` while the log is being closed.
pub(crate) fn explain_if_still_not_open(opening: Option<Opening>, ctx: &mut Context<'_>) {
    let now = ctx.now;
    if explain_deadline(ctx.admissions).is_none_or(|at| at > now.instant) {
        return;
    }
    let explanation = why_not_open(opening, ctx);
    let is_due = |since: Instant| since.after(OPEN_WAIT) <= now.instant;
    let callers = ctx.admissions.take(|pending| {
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

fn why_not_open(opening: Option<Opening>, ctx: &Context<'_>) -> Explanation {
    let now = ctx.now.instant;
    let Some(Opening {
        since,
        is_checking_existence,
    }) = opening
    else {
        let waits = match ctx.in_flight.dead_letter_deadline(now) {
            Some(_) => format!(
                "{} of its messages are in flight to a dead-letter topic",
                ctx.in_flight.dead_letters.len()
            ),
            None => "storage has not responded yet".to_owned(),
        };
        let text = format!("it is being closed and will then be reopened; {waits}");
        return topic_explanation("closing", text);
    };
    let elapsed = HumanDuration(now.since(since));
    let what = match is_checking_existence {
        true => "its namespace and its partitions",
        false => "its ledgers and cursors",
    };
    let text = format!(
        "it is being opened; storage has not responded for {elapsed} to the request for {what}"
    );
    topic_explanation("opening", text)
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
