//! Checks that a terminated topic keeps its entries and accepts no more, and that consumers get the
//! end-of-topic notification only when their backlog is empty.

use super::active_consumer::ClientKey;
use crate::violation::Violation;
use hulse_events::{ErrorCode, SessionEvent, ToSession};
use hulse_model::Position;
use std::collections::{BTreeMap, BTreeSet};

/// The name of this check.
pub const CHECK: &str = "topic termination";

/// Terminated topics, kept across broker restarts.
#[derive(Debug, Default)]
pub struct Terminations {
    /// Topics whose termination was requested; without a response the outcome is unknown.
    requested: BTreeSet<usize>,
    /// The last position of each topic whose termination was confirmed.
    last_positions: BTreeMap<usize, Position>,
    /// The topic of each producer.
    producers: BTreeMap<ClientKey, usize>,
    notifications: u64,
}

impl Terminations {
    /// Removes all producers.
    pub fn on_broker_exit(&mut self) {
        self.producers.clear();
    }

    /// Records a producer's topic.
    pub fn on_add_producer(&mut self, client_key: ClientKey, topic: usize) {
        self.producers.insert(client_key, topic);
    }

    /// Records a termination request.
    pub fn requested(&mut self, topic: usize) {
        self.requested.insert(topic);
    }

    /// Records a confirmed termination. `stored` is the last entry with a receipt.
    ///
    /// # Errors
    /// `last` precedes `stored` or differs from an earlier termination.
    pub fn on_terminated(
        &mut self,
        topic: usize,
        last: Position,
        stored: Option<Position>,
    ) -> Result<(), Violation> {
        let before = *self.last_positions.entry(topic).or_insert(last);
        if before == last && stored.is_none_or(|stored| stored <= last) {
            return Ok(());
        }
        let text = format!(
            "topic {topic} was terminated at {last}; first terminated at {before}, last receipt {stored:?}"
        );
        Err(Violation::new(CHECK, text))
    }

    /// Checks an event from a topic.
    ///
    /// # Errors
    /// A terminated topic accepted an entry or producer, or a topic reported a termination that was
    /// never requested.
    pub fn on_event(&mut self, event: &ToSession) -> Result<(), Violation> {
        let session = event.session;
        let (producer_id, outcome) = match &event.event {
            SessionEvent::Stored {
                producer_id,
                position,
                ..
            } => (producer_id, ProducerOutcome::Stored(*position)),
            SessionEvent::ProducerReady { producer_id, .. } => {
                (producer_id, ProducerOutcome::Accepted)
            }
            SessionEvent::ProducerRejected {
                producer_id, error, ..
            } if error.code == ErrorCode::TopicTerminatedError => {
                (producer_id, ProducerOutcome::Rejected)
            }
            _ => return Ok(()),
        };
        let Some(topic) = self.producers.get(&(session, *producer_id)) else {
            return Ok(());
        };
        let last = self.last_positions.get(topic);
        let is_valid = match outcome {
            ProducerOutcome::Stored(position) => last.is_none_or(|last| position <= *last),
            ProducerOutcome::Accepted => last.is_none(),
            ProducerOutcome::Rejected => self.requested.contains(topic),
        };
        if is_valid {
            return Ok(());
        }
        let text = format!(
            "topic {topic}, terminated at {last:?}: {outcome:?} for producer {producer_id}"
        );
        Err(Violation::new(CHECK, text))
    }

    /// Checks an end-of-topic notification.
    ///
    /// # Errors
    /// The subscription still has a backlog, or the topic is not terminated.
    pub fn on_end_of_topic(&mut self, topic: usize, is_lagging: bool) -> Result<(), Violation> {
        self.notifications += 1;
        if self.requested.contains(&topic) && !is_lagging {
            return Ok(());
        }
        let text =
            format!("a consumer of topic {topic} was notified of the end of the topic too early");
        Err(Violation::new(CHECK, text))
    }

    /// Indexes of the terminated topics.
    pub fn terminated_topics(&self) -> impl Iterator<Item = usize> {
        self.last_positions.keys().copied()
    }

    /// Number of end-of-topic notifications.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.notifications
    }
}

/// A response to a producer.
#[derive(Clone, Copy, Debug)]
enum ProducerOutcome {
    Stored(Position),
    Accepted,
    Rejected,
}

#[cfg(test)]
mod tests;
