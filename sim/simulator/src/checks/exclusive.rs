//! Checks that a topic has at most one exclusive producer, that the topic epoch reveals any change
//! of owner, and that a fenced producer's messages are not stored.

use super::active_consumer::ClientKey;
use crate::violation::Violation;
use hulse_events::{AccessMode, SessionEvent, ToSession, ToTopic, TopicCommand};
use std::collections::{BTreeMap, BTreeSet};

/// The name of this check.
pub const CHECK: &str = "exclusive access";

/// Tracks the owner of the topic that the exclusive producers compete for.
#[derive(Debug, Default)]
pub struct ExclusiveAccess {
    /// Pending producers and the topic epoch that each claims.
    pending: BTreeMap<ClientKey, Option<u64>>,
    owner: Option<ClientKey>,
    /// The last owner's epoch, kept across broker restarts.
    epoch: Option<u64>,
    /// Producer and sequence id of each publish that did not come from the owner.
    fenced_publishes: BTreeSet<(ClientKey, u64)>,
}

impl ExclusiveAccess {
    /// Removes all producers. The epoch is durable and is kept.
    pub fn on_broker_exit(&mut self) {
        self.pending.clear();
        self.owner = None;
        self.fenced_publishes.clear();
    }

    /// Records a command to the topic.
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

    /// Checks an event from the topic.
    ///
    /// # Errors
    /// There are two owners, the epoch does not distinguish them, or a fenced producer's message
    /// was stored.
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
                let text =
                    format!("{position} was stored for {session}, which had lost exclusive access");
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
            let text = format!("{client_key:?} was granted access while {owner:?} holds it");
            return Err(Violation::new(CHECK, text));
        }
        // A producer that claims the latest epoch was the last owner.
        let is_later = epoch > self.epoch || (epoch == self.epoch && claimed == epoch);
        if !is_later || claimed.is_some_and(|claimed| Some(claimed) < self.epoch) {
            let last = self.epoch;
            let text = format!(
                "{client_key:?} claimed epoch {claimed:?} and was granted {epoch:?} after {last:?}"
            );
            return Err(Violation::new(CHECK, text));
        }
        self.owner = Some(client_key);
        self.epoch = epoch;
        Ok(())
    }
}

#[cfg(test)]
mod tests;
