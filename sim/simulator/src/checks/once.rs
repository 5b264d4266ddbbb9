//! Where the broker deduplicates, what a client sends again after a crash is stored once: a message has one place.

use super::{MessageName, MessagePlace};
use crate::violation::Violation;

/// The name of this check.
pub const CHECK: &str = "stored once";

/// Where each message was seen, by producer and number.
#[derive(Debug, Default)]
pub struct Places {
    places: Vec<Vec<Option<MessagePlace>>>,
}

impl Places {
    /// A message came from there.
    ///
    /// # Errors
    /// It came from elsewhere before.
    pub fn seen(&mut self, message: MessageName, place: MessagePlace) -> Result<(), Violation> {
        let number = message.number as usize;
        if self.places.len() <= message.producer {
            self.places.resize(message.producer + 1, Vec::new());
        }
        let row = &mut self.places[message.producer];
        if row.len() <= number {
            row.resize(number + 1, None);
        }
        let known = row[number].get_or_insert(place);
        if *known == place {
            return Ok(());
        }
        Err(Violation::new(
            CHECK,
            format!("{message} lies at {known} and at {place}"),
        ))
    }
}
