//! The end of a topic's growth: nothing more is published. Its subscriptions go on; a consumer that has nothing left to
//! get is told so.

use crate::Topic;
use crate::newcomers::Wish;
use crate::subscription::{Subscription, View};
use crate::turn::{Asker, Turn, refusal};
use hulse_events::{LogError, LogRequest, Refusal, RefusalCode, SessionLetter, TaskResult};
use hulse_model::Position;

/// What Pulsar says, and clients show.
const TEXT: &str = "Topic was already terminated";

/// How far the end is.
#[derive(Debug, Default)]
pub(crate) struct Termination {
    /// Nobody publishes any more; after a failure that stays so until the log is closed.
    has_begun: bool,
    /// Who waits for it to be on disk.
    askers: Vec<Asker>,
    /// It is on disk: the last entry.
    pub last: Option<Position>,
}

impl Termination {
    /// As the log says it.
    pub fn found(last: Option<Position>) -> Termination {
        Termination {
            has_begun: last.is_some(),
            askers: Vec::new(),
            last,
        }
    }
}

impl Topic {
    /// Somebody wants it to end here.
    pub(crate) fn terminate(&mut self, asker: Asker, turn: &mut Turn<'_>) {
        if let Some(last) = self.termination.last {
            return asker.end_task(Ok(TaskResult::Position(last)), turn);
        }
        self.termination.has_begun = true;
        if self.termination.askers.is_empty() {
            turn.ask(LogRequest::Terminate);
        }
        self.termination.askers.push(asker);
    }

    /// The end is on disk, or not.
    pub(crate) fn terminated(&mut self, result: Result<Position, LogError>, turn: &mut Turn<'_>) {
        if let Ok(last) = result {
            self.termination.last = Some(last);
            let is_producer = |wish: &Wish| matches!(wish, Wish::Producer(_));
            for newcomer in self.newcomers.take(|newcomer| is_producer(&newcomer.wish)) {
                newcomer.refuse(RefusalCode::TopicTerminatedError, TEXT, turn);
            }
            self.refuse_candidate(RefusalCode::TopicTerminatedError, TEXT, turn);
            self.throw_out_producers(turn);
            self.settle_all(turn);
        }
        for asker in std::mem::take(&mut self.termination.askers) {
            let result = match &result {
                Ok(last) => Ok(TaskResult::Position(*last)),
                Err(error) => Err(refusal(RefusalCode::PersistenceError, error.to_string())),
            };
            asker.end_task(result, turn);
        }
    }

    /// The log is gone: who waits hears no more of it.
    pub(crate) fn forget_termination(&mut self, reason: &str, turn: &mut Turn<'_>) {
        for asker in std::mem::take(&mut self.termination).askers {
            asker.refuse(RefusalCode::ServiceNotReady, reason, turn);
        }
    }

    /// What a new producer is told.
    pub(crate) fn refuses_after_end(&self) -> Option<Refusal> {
        let has_begun = self.termination.has_begun;
        has_begun.then(|| refusal(RefusalCode::TopicTerminatedError, TEXT))
    }
}

impl Subscription {
    /// Whoever has asked for messages and can get none any more is told, once. One that goes back has something again.
    pub(crate) fn tell_end(&mut self, view: &View<'_>, turn: &mut Turn<'_>) {
        if !view.is_terminated || !self.is_ready() || self.is_halted() {
            return;
        }
        let is_done = self.cursor.backlog(view.extent) == 0;
        for consumer in self.consumers.iter_mut() {
            let is_told = is_done && !consumer.knows_end && consumer.totals.granted > 0;
            if is_told {
                let (session, consumer_id) = consumer.seat;
                turn.tell(session, SessionLetter::EndReached { consumer_id });
            }
            consumer.knows_end = is_done && (consumer.knows_end || is_told);
        }
    }
}
