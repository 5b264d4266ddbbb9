//! A topic that is terminated keeps what it has and takes nothing more; a consumer is told of its end when nothing is left to get.

use super::active_consumer::ClientKey;
use crate::violation::Violation;
use hulse_events::{ErrorCode, SessionEvent, ToSession};
use hulse_model::Position;
use std::collections::{BTreeMap, BTreeSet};

/// The name of this check.
pub const CHECK: &str = "a terminated topic takes nothing more";

/// Topics that are at their end, over all lives of the house.
#[derive(Debug, Default)]
pub struct Terminations {
    /// Somebody has asked for it. Whoever was not answered cannot tell.
    requested: BTreeSet<usize>,
    /// It was said to be on disk: their last entries.
    last_positions: BTreeMap<usize, Position>,
    /// Where each is.
    producers: BTreeMap<ClientKey, usize>,
    notifications: u64,
}

impl Terminations {
    /// The house has died.
    pub fn on_broker_exit(&mut self) {
        self.producers.clear();
    }

    /// A producer comes to a topic.
    pub fn on_add_producer(&mut self, client_key: ClientKey, topic: usize) {
        self.producers.insert(client_key, topic);
    }

    /// Somebody wants a topic to end here.
    pub fn requested(&mut self, topic: usize) {
        self.requested.insert(topic);
    }

    /// It is on disk. `stored`: the last entry with a receipt.
    ///
    /// # Errors
    /// The end is before that, or was elsewhere.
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
        let text = format!("topic {topic} ends at {last}, not at {before}; stored is {stored:?}");
        Err(Violation::new(CHECK, text))
    }

    /// A letter comes out.
    ///
    /// # Errors
    /// The topic takes something, or turns producers away although nobody has ended it.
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
        let text = format!("topic {topic}, which ends at {last:?}: {outcome:?} {producer_id}");
        Err(Violation::new(CHECK, text))
    }

    /// A consumer is told that its subscription has all that there will ever be. `is_behind`: it has not.
    ///
    /// # Errors
    /// It has not, or more may come.
    pub fn on_end_of_topic(&mut self, topic: usize, is_lagging: bool) -> Result<(), Violation> {
        self.notifications += 1;
        if self.requested.contains(&topic) && !is_lagging {
            return Ok(());
        }
        let text = format!("a consumer of topic {topic} hears of its end, and has more to get");
        Err(Violation::new(CHECK, text))
    }

    /// Topics that have an end.
    pub fn terminated_topics(&self) -> impl Iterator<Item = usize> {
        self.last_positions.keys().copied()
    }

    /// How often a consumer was told.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.notifications
    }
}

/// What a producer hears.
#[derive(Clone, Copy, Debug)]
enum ProducerOutcome {
    Stored(Position),
    Accepted,
    Rejected,
}
