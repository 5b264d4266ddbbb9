//! Checks that with deduplication enabled, a resent message is stored only once, even after a
//! crash.

use super::{MessageLocation, MessageName};
use crate::violation::Violation;

/// The name of this check.
pub const CHECK: &str = "stored once";

/// Where each message was seen, by producer and number.
#[derive(Debug, Default)]
pub struct DeduplicationChecker {
    locations: Vec<Vec<Option<MessageLocation>>>,
}

impl DeduplicationChecker {
    /// Records a received message's location.
    ///
    /// # Errors
    /// The message was already received from a different location.
    pub fn on_receive(
        &mut self,
        message: MessageName,
        location: MessageLocation,
    ) -> Result<(), Violation> {
        let number = message.number as usize;
        if self.locations.len() <= message.producer {
            self.locations.resize(message.producer + 1, Vec::new());
        }
        let row = &mut self.locations[message.producer];
        if row.len() <= number {
            row.resize(number + 1, None);
        }
        let known = row[number].get_or_insert(location);
        if *known == location {
            return Ok(());
        }
        Err(Violation::new(
            CHECK,
            format!("{message} is stored at both {known} and {location}"),
        ))
    }
}
