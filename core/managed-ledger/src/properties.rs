//! Properties of the topic, kept in the node of its list.
//!
//! A property is written with the list: by compare-and-set, one write at a time. Those that come
//! while a write is under way go with the next one.

use crate::machine::{ManagedLedger, Phase};
use crate::turn::Effect;
use crate::{buckets, deleting, dropping};
use hulse_events::log::Ticket;
use hulse_events::{LogError, LogReply};
use hulse_model::Now;

/// The names that only the log itself writes: that it is being deleted, where its buckets are, what is to go. Others that begin
/// in the same way are the topic's.
pub(crate) fn is_own(key: &str) -> bool {
    [deleting::MARK, buckets::PROPERTY, dropping::PROPERTY].contains(&key)
}

/// Properties on their way to the node.
#[derive(Debug, Default)]
pub(crate) struct Properties {
    /// In the list, in no write yet.
    wanted: Vec<Ticket>,
    /// In the write under way.
    writing: Vec<Ticket>,
}

impl Properties {
    /// Something waits to be written.
    pub(crate) fn are_wanted(&self) -> bool {
        !self.wanted.is_empty()
    }

    /// The list is being written with all of them.
    pub(crate) fn write_begins(&mut self) {
        self.writing.append(&mut self.wanted);
    }
}

impl ManagedLedger {
    pub(crate) fn set_properties(
        &mut self,
        now: Now,
        ticket: Ticket,
        changes: Vec<(String, Option<String>)>,
        effects: &mut Vec<Effect>,
    ) {
        if !matches!(self.phase, Phase::Open) {
            let result = Err(LogError::Io(format!(
                "the log of {} is not open",
                self.topic
            )));
            return effects.push(Effect::Reply(LogReply::PropertiesSet { ticket, result }));
        }
        if let Some((key, _)) = changes.iter().find(|(key, _)| is_own(key)) {
            let result = Err(LogError::Io(format!("{key} is the log's own")));
            return effects.push(Effect::Reply(LogReply::PropertiesSet { ticket, result }));
        }
        let kept = &mut self.list.properties;
        for (key, value) in changes {
            let known = kept.iter().position(|(known, _)| *known == key);
            match (known, value) {
                (Some(at), None) => drop(kept.remove(at)),
                (Some(at), Some(value)) => {
                    if let Some((_, kept)) = kept.get_mut(at) {
                        *kept = value;
                    }
                }
                (None, None) => {}
                (None, Some(value)) => kept.push((key, value)),
            }
        }
        self.properties.wanted.push(ticket);
        self.advance(now, effects);
    }

    /// The list is stored with the properties it was written with.
    pub(crate) fn properties_written(&mut self, effects: &mut Vec<Effect>) {
        for ticket in self.properties.writing.drain(..) {
            effects.push(Effect::Reply(LogReply::PropertiesSet {
                ticket,
                result: Ok(()),
            }));
        }
    }

    /// Whether they will be stored is unknown: the list holds them, and is written again when storage recovers.
    pub(crate) fn fail_properties(&mut self, error: &LogError, effects: &mut Vec<Effect>) {
        let properties = &mut self.properties;
        if properties.are_wanted() {
            self.unlisted = true;
        }
        for ticket in properties
            .writing
            .drain(..)
            .chain(properties.wanted.drain(..))
        {
            let result = Err(error.clone());
            effects.push(Effect::Reply(LogReply::PropertiesSet { ticket, result }));
        }
    }
}
