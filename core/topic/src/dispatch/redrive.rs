//! Returns dead letters to the subscription that they came from.
//!
//! The dead-letter topic has a cursor for each such subscription, which records what has been
//! returned. It is nobody's backlog, and keeps no entry from being deleted.

use hulse_cursor::Cursor;
use hulse_events::dead_letter::{
    DEAD_LETTER_ROLE, REDRIVE_PREFIX, REDRIVE_SUBSCRIPTION, REDRIVE_TOPIC,
};
use hulse_model::{Position, TopicName};

const LEDGER: &str = "hulse.redrive.ledger";
const ENTRY: &str = "hulse.redrive.entry";

/// Where the dead letters up to a position go.
#[derive(Clone, Debug)]
pub(crate) struct Redrive {
    pub topic: TopicName,
    pub subscription: String,
    /// Later ones wait for the next request. Otherwise a message that fails again would circle.
    pub until: Position,
}

impl Redrive {
    pub fn of(name: &str, cursor: &Cursor) -> Option<Redrive> {
        let (texts, numbers) = (cursor.string_properties(), cursor.properties());
        name.strip_prefix(REDRIVE_PREFIX)?;
        Some(Redrive {
            topic: TopicName::parse(texts.get(REDRIVE_TOPIC)?).ok()?,
            subscription: texts.get(REDRIVE_SUBSCRIPTION)?.clone(),
            until: Position::new(*numbers.get(LEDGER)?, *numbers.get(ENTRY)?),
        })
    }

    /// `role` is the one on whose behalf the messages are published.
    pub fn store(&self, role: Option<String>, cursor: &mut Cursor) {
        cursor.set_string_property(REDRIVE_TOPIC, Some(self.topic.to_string()));
        cursor.set_string_property(REDRIVE_SUBSCRIPTION, Some(self.subscription.clone()));
        cursor.set_string_property(DEAD_LETTER_ROLE, role);
        cursor.set_property(LEDGER, Some(self.until.ledger));
        cursor.set_property(ENTRY, Some(self.until.entry));
    }
}
