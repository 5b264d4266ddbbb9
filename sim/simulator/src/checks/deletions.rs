//! A topic is deleted when nobody uses it, or when somebody insists. What is made under its name afterwards is another one: no
//! entry of the old one comes, and nothing is said of one that was to be stored there.

use super::active::Seat;
use super::endings::Fate;
use crate::violation::Violation;
use hulse_events::{Refusal, RefusalCode, SessionLetter, ToSession};
use hulse_model::{Position, RequestId, SessionId};
use std::collections::BTreeMap;

/// The name of this check.
pub const CHECK: &str = "a deleted topic is gone";

/// Topics that were deleted, and those that are to be.
#[derive(Debug, Default)]
pub struct Deletions {
    asked: BTreeMap<(SessionId, RequestId), Asked>,
    /// Where each producer is.
    producers: BTreeMap<Seat, usize>,
    /// The last entries of those that are gone.
    lasts: BTreeMap<usize, Position>,
    /// Topics of which an answer came.
    answered: Vec<usize>,
    deleted: u64,
    refused: u64,
}

#[derive(Debug)]
struct Asked {
    topic: usize,
    /// Somebody uses it, and whoever asks does not insist.
    must_stay: bool,
}

impl Deletions {
    /// A producer comes to a topic.
    pub fn produces(&mut self, seat: Seat, topic: usize) {
        self.producers.insert(seat, topic);
    }

    /// Somebody wants a topic deleted.
    pub fn asked(
        &mut self,
        request: (SessionId, RequestId),
        topic: usize,
        is_used: bool,
        force: bool,
    ) {
        let must_stay = is_used && !force;
        self.asked.insert(request, Asked { topic, must_stay });
    }

    /// A letter comes out. Answers what it says of a topic that was to be deleted.
    ///
    /// # Errors
    /// It is deleted though somebody uses it, or a receipt comes for what is gone.
    pub fn letter_out(&mut self, letter: &ToSession) -> Result<Option<(usize, Fate)>, Violation> {
        let (request_id, fate) = match &letter.letter {
            SessionLetter::TopicDeleted { request_id } => (request_id, Fate::Ended),
            SessionLetter::TopicRefused {
                request_id,
                refusal,
            } => (request_id, fate_after(refusal)),
            SessionLetter::Stored {
                producer_id,
                position,
                ..
            } => {
                let topic = self.producers.get(&(letter.session, *producer_id));
                let last = topic.and_then(|topic| self.lasts.get(topic));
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
        let Some(Asked { topic, must_stay }) = self.asked.remove(&(letter.session, *request_id))
        else {
            return Ok(None);
        };
        if must_stay && fate == Fate::Ended {
            let text = format!("topic {topic} is deleted, and somebody uses it");
            return Err(Violation::new(CHECK, text));
        }
        self.deleted += u64::from(fate == Fate::Ended);
        self.refused += u64::from(fate == Fate::Stays);
        if fate != Fate::InDoubt {
            self.answered.push(topic);
        }
        Ok(Some((topic, fate)))
    }

    /// It is gone, with all entries up to this one.
    pub fn gone(&mut self, topic: usize, last: Position) {
        self.lasts.insert(topic, last);
    }

    /// Somebody has looked what became of a deletion.
    pub fn opened(&mut self, topic: usize) {
        self.answered.push(topic);
    }

    /// Topics of which it is known since the last call what became of them.
    pub fn take_answered(&mut self) -> Vec<usize> {
        std::mem::take(&mut self.answered)
    }

    /// The house has died. Answers which topics were about to go.
    pub fn house_died(&mut self) -> Vec<usize> {
        self.producers.clear();
        self.answered.clear();
        let asked = std::mem::take(&mut self.asked).into_values();
        asked.map(|asked| asked.topic).collect()
    }

    /// How many are gone, and how often one stayed that was to go.
    #[must_use]
    pub fn counts(&self) -> (u64, u64) {
        (self.deleted, self.refused)
    }
}

fn fate_after(refusal: &Refusal) -> Fate {
    match refusal.code {
        RefusalCode::NotAllowedError | RefusalCode::TopicNotFound => Fate::Stays,
        _ => Fate::InDoubt,
    }
}
