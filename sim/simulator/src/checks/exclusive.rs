//! Who has a topic for itself is alone, and knows by its epoch whether anybody else had it in between. What comes from one who
//! has it no more is not stored.

use super::active_consumer::ClientKey;
use crate::violation::Violation;
use hulse_events::{AccessMode, SessionEvent, ToSession, ToTopic, TopicCommand};
use std::collections::{BTreeMap, BTreeSet};

/// The name of this check.
pub const CHECK: &str = "exclusive access";

/// Who has the one topic that rivals fight for.
#[derive(Debug, Default)]
pub struct ExclusiveAccess {
    /// Who asks, and the epoch that it says it had.
    pending: BTreeMap<ClientKey, Option<u64>>,
    owner: Option<ClientKey>,
    /// Of the last holder, over all lives of the house.
    epoch: Option<u64>,
    /// What somebody published who was no holder, by sequence id.
    fenced_publishes: BTreeSet<(ClientKey, u64)>,
}

impl ExclusiveAccess {
    /// Whoever was there is gone. The epoch is on disk.
    pub fn on_broker_exit(&mut self) {
        self.pending.clear();
        self.owner = None;
        self.fenced_publishes.clear();
    }

    /// A letter goes in.
    pub fn on_command(&mut self, command: &ToTopic) {
        let session = command.session;
        match &command.command {
            TopicCommand::AddProducer(add) if add.access_mode != AccessMode::Shared => {
                self.pending
                    .insert((session, add.producer_id), add.topic_epoch);
            }
            TopicCommand::Publish(publish) => {
                let client_key = (session, publish.producer_id);
                if self.epoch.is_some() && self.owner != Some(client_key) {
                    self.fenced_publishes
                        .insert((client_key, publish.sequence_id));
                }
            }
            TopicCommand::SessionClosed => {
                self.owner.take_if(|owner| owner.0 == session);
            }
            _ => {}
        }
    }

    /// A letter comes out.
    ///
    /// # Errors
    /// There are two, or the epoch does not tell them apart, or a former one has stored something.
    pub fn on_event(&mut self, event: &ToSession) -> Result<(), Violation> {
        let session = event.session;
        match &event.event {
            SessionEvent::ProducerReady {
                producer_id,
                topic_epoch,
                ready: true,
                ..
            } => self.on_granted((session, *producer_id), *topic_epoch),
            SessionEvent::ProducerClosed { producer_id, .. }
            | SessionEvent::CloseProducer { producer_id }
            | SessionEvent::UnloadedProducer { producer_id } => {
                let client_key = (session, *producer_id);
                self.owner.take_if(|owner| *owner == client_key);
                Ok(())
            }
            SessionEvent::Stored {
                producer_id,
                sequence_id,
                position,
                ..
            } if self
                .fenced_publishes
                .contains(&((session, *producer_id), *sequence_id)) =>
            {
                let text = format!("{position} comes from {session}, which had the topic no more");
                Err(Violation::new(CHECK, text))
            }
            _ => Ok(()),
        }
    }

    fn on_granted(&mut self, client_key: ClientKey, epoch: Option<u64>) -> Result<(), Violation> {
        let Some(claimed) = self.pending.remove(&client_key) else {
            return Ok(());
        };
        if let Some(owner) = self.owner {
            let text = format!("{client_key:?} gets it while {owner:?} has it");
            return Err(Violation::new(CHECK, text));
        }
        // Who says the last epoch was the last holder itself.
        let is_later = epoch > self.epoch || (epoch == self.epoch && claimed == epoch);
        if !is_later || claimed.is_some_and(|claimed| Some(claimed) < self.epoch) {
            let last = self.epoch;
            let text =
                format!("{client_key:?}, with epoch {claimed:?}, gets {epoch:?} after {last:?}");
            return Err(Violation::new(CHECK, text));
        }
        self.owner = Some(client_key);
        self.epoch = epoch;
        Ok(())
    }
}
