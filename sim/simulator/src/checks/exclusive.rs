//! Who has a topic for itself is alone, and knows by its epoch whether anybody else had it in between. What comes from one who
//! has it no more is not stored.

use super::active::Seat;
use crate::violation::Violation;
use hulse_events::{AccessMode, SessionLetter, ToSession, ToTopic, TopicLetter};
use std::collections::{BTreeMap, BTreeSet};

/// The name of this check.
pub const CHECK: &str = "exclusive access";

/// Who has the one topic that rivals fight for.
#[derive(Debug, Default)]
pub struct ExclusiveAccess {
    /// Who asks, and the epoch that it says it had.
    asking: BTreeMap<Seat, Option<u64>>,
    holder: Option<Seat>,
    /// Of the last holder, over all lives of the house.
    epoch: Option<u64>,
    /// What somebody published who was no holder, by sequence id.
    strays: BTreeSet<(Seat, u64)>,
}

impl ExclusiveAccess {
    /// Whoever was there is gone. The epoch is on disk.
    pub fn house_died(&mut self) {
        self.asking.clear();
        self.holder = None;
        self.strays.clear();
    }

    /// A letter goes in.
    pub fn letter_in(&mut self, letter: &ToTopic) {
        let session = letter.session;
        match &letter.letter {
            TopicLetter::AddProducer(add) if add.access_mode != AccessMode::Shared => {
                self.asking
                    .insert((session, add.producer_id), add.topic_epoch);
            }
            TopicLetter::Publish(publish) => {
                let seat = (session, publish.producer_id);
                if self.epoch.is_some() && self.holder != Some(seat) {
                    self.strays.insert((seat, publish.sequence_id));
                }
            }
            TopicLetter::SessionGone => {
                self.holder.take_if(|holder| holder.0 == session);
            }
            _ => {}
        }
    }

    /// A letter comes out.
    ///
    /// # Errors
    /// There are two, or the epoch does not tell them apart, or a former one has stored something.
    pub fn letter_out(&mut self, letter: &ToSession) -> Result<(), Violation> {
        let session = letter.session;
        match &letter.letter {
            SessionLetter::ProducerReady {
                producer_id,
                topic_epoch,
                ready: true,
                ..
            } => self.granted((session, *producer_id), *topic_epoch),
            SessionLetter::ProducerLeft { producer_id, .. }
            | SessionLetter::CloseProducer { producer_id }
            | SessionLetter::UnloadedProducer { producer_id } => {
                let seat = (session, *producer_id);
                self.holder.take_if(|holder| *holder == seat);
                Ok(())
            }
            SessionLetter::Stored {
                producer_id,
                sequence_id,
                position,
                ..
            } if self
                .strays
                .contains(&((session, *producer_id), *sequence_id)) =>
            {
                let text = format!("{position} comes from {session}, which had the topic no more");
                Err(Violation::new(CHECK, text))
            }
            _ => Ok(()),
        }
    }

    fn granted(&mut self, seat: Seat, epoch: Option<u64>) -> Result<(), Violation> {
        let Some(had) = self.asking.remove(&seat) else {
            return Ok(());
        };
        if let Some(holder) = self.holder {
            let text = format!("{seat:?} gets it while {holder:?} has it");
            return Err(Violation::new(CHECK, text));
        }
        // Who says the last epoch was the last holder itself.
        let is_later = epoch > self.epoch || (epoch == self.epoch && had == epoch);
        if !is_later || had.is_some_and(|had| Some(had) < self.epoch) {
            let last = self.epoch;
            let text = format!("{seat:?}, with epoch {had:?}, gets {epoch:?} after {last:?}");
            return Err(Violation::new(CHECK, text));
        }
        self.holder = Some(seat);
        self.epoch = epoch;
        Ok(())
    }
}
