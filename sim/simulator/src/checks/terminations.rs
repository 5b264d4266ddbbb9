//! A topic that is terminated keeps what it has and takes nothing more; a consumer is told of its end when nothing is left to get.

use super::active::Seat;
use crate::violation::Violation;
use hulse_events::{RefusalCode, SessionLetter, ToSession};
use hulse_model::Position;
use std::collections::{BTreeMap, BTreeSet};

/// The name of this check.
pub const CHECK: &str = "a terminated topic takes nothing more";

/// Topics that are at their end, over all lives of the house.
#[derive(Debug, Default)]
pub struct Terminations {
    /// Somebody has asked for it. Whoever was not answered cannot tell.
    asked: BTreeSet<usize>,
    /// It was said to be on disk: their last entries.
    lasts: BTreeMap<usize, Position>,
    /// Where each is.
    producers: BTreeMap<Seat, usize>,
    told: u64,
}

impl Terminations {
    /// The house has died.
    pub fn house_died(&mut self) {
        self.producers.clear();
    }

    /// A producer comes to a topic.
    pub fn produces(&mut self, seat: Seat, topic: usize) {
        self.producers.insert(seat, topic);
    }

    /// Somebody wants a topic to end here.
    pub fn asked(&mut self, topic: usize) {
        self.asked.insert(topic);
    }

    /// It is on disk. `stored`: the last entry with a receipt.
    ///
    /// # Errors
    /// The end is before that, or was elsewhere.
    pub fn ended(
        &mut self,
        topic: usize,
        last: Position,
        stored: Option<Position>,
    ) -> Result<(), Violation> {
        let before = *self.lasts.entry(topic).or_insert(last);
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
    pub fn letter_out(&mut self, letter: &ToSession) -> Result<(), Violation> {
        let session = letter.session;
        let (producer_id, what) = match &letter.letter {
            SessionLetter::Stored {
                producer_id,
                position,
                ..
            } => (producer_id, What::Stored(*position)),
            SessionLetter::ProducerReady { producer_id, .. } => (producer_id, What::LetIn),
            SessionLetter::ProducerRefused {
                producer_id,
                refusal,
                ..
            } if refusal.code == RefusalCode::TopicTerminatedError => {
                (producer_id, What::TurnedAway)
            }
            _ => return Ok(()),
        };
        let Some(topic) = self.producers.get(&(session, *producer_id)) else {
            return Ok(());
        };
        let last = self.lasts.get(topic);
        let is_right = match what {
            What::Stored(position) => last.is_none_or(|last| position <= *last),
            What::LetIn => last.is_none(),
            What::TurnedAway => self.asked.contains(topic),
        };
        if is_right {
            return Ok(());
        }
        let text = format!("topic {topic}, which ends at {last:?}: {what:?} {producer_id}");
        Err(Violation::new(CHECK, text))
    }

    /// A consumer is told that its subscription has all that there will ever be. `is_behind`: it has not.
    ///
    /// # Errors
    /// It has not, or more may come.
    pub fn told_end(&mut self, topic: usize, is_behind: bool) -> Result<(), Violation> {
        self.told += 1;
        if self.asked.contains(&topic) && !is_behind {
            return Ok(());
        }
        let text = format!("a consumer of topic {topic} hears of its end, and has more to get");
        Err(Violation::new(CHECK, text))
    }

    /// Topics that have an end.
    pub fn all(&self) -> impl Iterator<Item = usize> {
        self.lasts.keys().copied()
    }

    /// How often a consumer was told.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.told
    }
}

/// What a producer hears.
#[derive(Clone, Copy, Debug)]
enum What {
    Stored(Position),
    LetIn,
    TurnedAway,
}
