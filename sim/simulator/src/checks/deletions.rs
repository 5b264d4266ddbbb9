//! Checks that a topic is deleted only when unused or by force, and that a topic recreated under
//! the same name yields no entries or receipts of the old one.

use super::active_consumer::ClientKey;
use super::unsubscribes::DeletionOutcome;
use crate::violation::Violation;
use hulse_events::{BrokerError, ErrorCode, SessionEvent, ToSession};
use hulse_model::{Position, RequestId, SessionId};
use std::collections::BTreeMap;

/// The name of this check.
pub const CHECK: &str = "topic deletion";

/// Pending and completed topic deletions.
#[derive(Debug, Default)]
pub struct Deletions {
    requested: BTreeMap<(SessionId, RequestId), PendingDeletion>,
    /// The topic of each producer.
    producers: BTreeMap<ClientKey, usize>,
    /// The last position of each deleted topic.
    last_positions: BTreeMap<usize, Position>,
    /// Topics whose deletion outcome is known.
    resolved: Vec<usize>,
    deleted: u64,
    rejected: u64,
}

#[derive(Debug)]
struct PendingDeletion {
    topic: usize,
    /// The topic is in use and the deletion is not forced.
    must_fail: bool,
}

impl Deletions {
    /// Records a producer's topic.
    pub fn on_add_producer(&mut self, client_key: ClientKey, topic: usize) {
        self.producers.insert(client_key, topic);
    }

    /// Records a deletion request.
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

    /// Checks an event and returns the outcome if it completes a deletion.
    ///
    /// # Errors
    /// A topic in use was deleted without force, or a receipt refers to a deleted entry.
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
                // A deduplicated publish has no position.
                let is_gone = |last: &&Position| position <= *last && position.ledger >= 0;
                return match last.filter(is_gone) {
                    None => Ok(None),
                    Some(last) => {
                        let text = format!(
                            "receipt for {position}, but entries up to {last} were deleted"
                        );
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
            let text = format!("topic {topic} was deleted while in use");
            return Err(Violation::new(CHECK, text));
        }
        self.deleted += u64::from(outcome == DeletionOutcome::Deleted);
        self.rejected += u64::from(outcome == DeletionOutcome::Rejected);
        if outcome != DeletionOutcome::Unknown {
            self.resolved.push(topic);
        }
        Ok(Some((topic, outcome)))
    }

    /// Records the deletion of a topic with entries up to `last`.
    pub fn on_deleted(&mut self, topic: usize, last: Position) {
        self.last_positions.insert(topic, last);
    }

    /// Records that opening the topic resolved an interrupted deletion.
    pub fn on_opened(&mut self, topic: usize) {
        self.resolved.push(topic);
    }

    /// Returns the topics whose deletion outcome became known since the last call.
    pub fn take_resolved(&mut self) -> Vec<usize> {
        std::mem::take(&mut self.resolved)
    }

    /// Clears pending state and returns the topics whose deletion was in progress.
    pub fn on_broker_exit(&mut self) -> Vec<usize> {
        self.producers.clear();
        self.resolved.clear();
        let requested = std::mem::take(&mut self.requested).into_values();
        requested.map(|requested| requested.topic).collect()
    }

    /// Numbers of completed and rejected deletions.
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

#[cfg(test)]
mod tests;
