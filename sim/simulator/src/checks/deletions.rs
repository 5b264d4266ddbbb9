//! A topic is deleted when nobody uses it, or when somebody insists. What is made under its name afterwards is another one: no
//! entry of the old one comes, and nothing is said of one that was to be stored there.

use super::active_consumer::ClientKey;
use super::unsubscribes::DeletionOutcome;
use crate::violation::Violation;
use hulse_events::{BrokerError, ErrorCode, SessionEvent, ToSession};
use hulse_model::{Position, RequestId, SessionId};
use std::collections::BTreeMap;

/// The name of this check.
pub const CHECK: &str = "a deleted topic is gone";

/// Topics that were deleted, and those that are to be.
#[derive(Debug, Default)]
pub struct Deletions {
    requested: BTreeMap<(SessionId, RequestId), PendingDeletion>,
    /// Where each producer is.
    producers: BTreeMap<ClientKey, usize>,
    /// The last entries of those that are gone.
    last_positions: BTreeMap<usize, Position>,
    /// Topics of which an answer came.
    resolved: Vec<usize>,
    deleted: u64,
    rejected: u64,
}

#[derive(Debug)]
struct PendingDeletion {
    topic: usize,
    /// Somebody uses it, and whoever asks does not insist.
    must_fail: bool,
}

impl Deletions {
    /// A producer comes to a topic.
    pub fn on_add_producer(&mut self, client_key: ClientKey, topic: usize) {
        self.producers.insert(client_key, topic);
    }

    /// Somebody wants a topic deleted.
    pub fn requested(
        &mut self,
        request: (SessionId, RequestId),
        topic: usize,
        is_used: bool,
        force: bool,
    ) {
        let must_fail = is_used && !force;
        self.requested
            .insert(request, PendingDeletion { topic, must_fail });
    }

    /// A letter comes out. Answers what it says of a topic that was to be deleted.
    ///
    /// # Errors
    /// It is deleted though somebody uses it, or a receipt comes for what is gone.
    pub fn on_event(
        &mut self,
        event: &ToSession,
    ) -> Result<Option<(usize, DeletionOutcome)>, Violation> {
        let (request_id, outcome) = match &event.event {
            SessionEvent::TopicDeleted { request_id } => (request_id, DeletionOutcome::Deleted),
            SessionEvent::TopicRejected { request_id, error } => {
                (request_id, outcome_from_error(error))
            }
            SessionEvent::Stored {
                producer_id,
                position,
                ..
            } => {
                let topic = self.producers.get(&(event.session, *producer_id));
                let last = topic.and_then(|topic| self.last_positions.get(topic));
                // What was there already has no place.
                let is_gone = |last: &&Position| position <= *last && position.ledger >= 0;
                return match last.filter(is_gone) {
                    None => Ok(None),
                    Some(last) => {
                        let text = format!("{position} has a receipt, and all went up to {last}");
                        Err(Violation::new(CHECK, text))
                    }
                };
            }
            _ => return Ok(None),
        };
        let Some(PendingDeletion { topic, must_fail }) =
            self.requested.remove(&(event.session, *request_id))
        else {
            return Ok(None);
        };
        if must_fail && outcome == DeletionOutcome::Deleted {
            let text = format!("topic {topic} is deleted, and somebody uses it");
            return Err(Violation::new(CHECK, text));
        }
        self.deleted += u64::from(outcome == DeletionOutcome::Deleted);
        self.rejected += u64::from(outcome == DeletionOutcome::Rejected);
        if outcome != DeletionOutcome::Unknown {
            self.resolved.push(topic);
        }
        Ok(Some((topic, outcome)))
    }

    /// It is gone, with all entries up to this one.
    pub fn on_deleted(&mut self, topic: usize, last: Position) {
        self.last_positions.insert(topic, last);
    }

    /// Somebody has looked what became of a deletion.
    pub fn on_opened(&mut self, topic: usize) {
        self.resolved.push(topic);
    }

    /// Topics of which it is known since the last call what became of them.
    pub fn take_resolved(&mut self) -> Vec<usize> {
        std::mem::take(&mut self.resolved)
    }

    /// The house has died. Answers which topics were about to go.
    pub fn on_broker_exit(&mut self) -> Vec<usize> {
        self.producers.clear();
        self.resolved.clear();
        let requested = std::mem::take(&mut self.requested).into_values();
        requested.map(|requested| requested.topic).collect()
    }

    /// How many are gone, and how often one stayed that was to go.
    #[must_use]
    pub fn counts(&self) -> (u64, u64) {
        (self.deleted, self.rejected)
    }
}

fn outcome_from_error(error: &BrokerError) -> DeletionOutcome {
    match error.code {
        ErrorCode::NotAllowedError | ErrorCode::TopicNotFound => DeletionOutcome::Rejected,
        _ => DeletionOutcome::Unknown,
    }
}
