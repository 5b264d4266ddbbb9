//! Why a topic is not open. Whoever asks about it, or about a subscription of it, does not have to wait until it is.

use super::reason::Span;
use crate::Topic;
use crate::phase::Phase;
use crate::turn::Turn;
use hulse_events::{Refusal, RefusalCode, SessionLetter, TaskResult, Why};
use hulse_model::Moment;
use std::time::Duration;

/// Mostly a topic opens within milliseconds, and then there is more to say. So long that is waited for.
const PATIENCE: Duration = Duration::from_secs(1);

impl Topic {
    /// When somebody is to be answered who asked why.
    pub(crate) fn why_due(&self) -> Option<Moment> {
        if self.phase == Phase::Ready {
            // Whoever waits now waits for something else, and there may be many.
            return None;
        }
        let askers = self.newcomers.iter().filter_map(|one| one.asks_why());
        askers.map(|(since, _)| since.after(PATIENCE)).min()
    }

    /// Answers those who have asked why and would wait too long for the topic to open.
    pub(crate) fn say_why_not_open(&mut self, turn: &mut Turn<'_>) {
        let now = turn.now;
        if self.why_due().is_none_or(|at| at > now.moment) {
            return;
        }
        let why = self.why_not_open(turn);
        let is_due = |since: Moment| since.after(PATIENCE) <= now.moment;
        let askers = self
            .newcomers
            .take(|one| one.asks_why().is_some_and(|(since, _)| is_due(since)));
        for asker in askers {
            if let Some((_, request_id)) = asker.asks_why() {
                let result = Ok(TaskResult::Why(vec![why.clone()]));
                turn.tell(
                    asker.session,
                    SessionLetter::TaskDone { request_id, result },
                );
            }
        }
    }

    fn why_not_open(&self, turn: &Turn<'_>) -> Why {
        let now = turn.now.moment;
        let Phase::Opening { since, .. } = self.phase else {
            let waits = match turn.errands.receipts_due(now) {
                Some(_) => format!(
                    "{} of its messages are on their way to a dead-letter topic",
                    turn.errands.forwards.len()
                ),
                None => "storage has not answered yet".to_owned(),
            };
            let text = format!("it is being closed, and opened again after that; {waits}");
            return of_topic("closing", text);
        };
        let span = Span(now.since(since));
        let what = match self.looking_around {
            Some(_) => "its namespace and its partitions",
            None => "its ledgers and cursors",
        };
        let text =
            format!("it is being opened; storage has not answered for {span}, asked for {what}");
        of_topic("opening", text)
    }
}

/// To somebody who asked why, when the topic did not open: that is the reason. Only of a topic that does not exist nothing
/// can be said.
pub(crate) fn answer_for(refusal: Refusal) -> Result<TaskResult, Refusal> {
    match refusal.code {
        RefusalCode::TopicNotFound => Err(refusal),
        _ => {
            let text = format!("it cannot be opened: {}", refusal.message);
            Ok(TaskResult::Why(vec![of_topic("cannot-open", text)]))
        }
    }
}

fn of_topic(reason: &str, text: String) -> Why {
    Why {
        about: "topic".to_owned(),
        position: None,
        reason: reason.to_owned(),
        text,
    }
}
