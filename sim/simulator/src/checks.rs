//! Invariant checks, one per file.
//!
//! - As observed by clients: [`message_loss`], [`order`], [`ack_receipts`], [`deduplication`],
//!   [`expiry`], [`transactions`].
//! - At the shard, where the order is exact: [`shard_checker`], [`acks`], [`active_consumer`],
//!   [`key_shared`], [`dead_letters`], [`unsubscribes`], [`terminations`], [`deletions`].
//! - Against the reference [`model`]: [`permits`], [`stalls`], [`lag`].
//! - In a cluster: [`owners`].

pub mod deduplication;
pub mod expiry;
pub mod ledger_ids;
pub mod message_loss;
pub mod order;

pub mod ack_receipts;
pub mod acks;

pub mod active_consumer;
pub mod copies;
pub mod dead_letters;
pub mod deletions;
pub mod exclusive;
pub mod key_shared;
pub mod owners;
pub mod shard_checker;
pub mod table;
pub mod terminations;
pub mod transactions;
pub mod unsubscribes;

pub mod backlog;
pub mod entries;
pub mod lag;
pub mod model;
pub mod permits;
pub mod stalls;

use hulse_model::Position;
use std::fmt;
use std::sync::Arc;

/// The identity that a producer gives a message, encoded in its payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MessageName {
    /// Producer index, unique across clients.
    pub producer: usize,
    /// Counted from 0.
    pub number: u64,
}

/// A subscription by topic and name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SubscriptionName {
    /// The topic's index in the plan.
    pub topic: usize,
    /// Its name.
    pub name: Arc<str>,
}

/// Where the broker stored a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MessageLocation {
    /// The entry.
    pub position: Position,
    /// The batch index; 0 if unbatched.
    pub index: u32,
}

impl MessageName {
    /// Parses the name from a payload.
    #[must_use]
    pub fn from_payload(payload: &[u8]) -> Option<MessageName> {
        let (producer, payload) = number_before(payload, b'#')?;
        // The rest is padding.
        let (number, _) = number_before(payload, b' ')?;
        Some(MessageName {
            producer: usize::try_from(producer).ok()?,
            number,
        })
    }

    /// Encodes the name as a payload, padded to `bytes_min`.
    #[must_use]
    pub fn payload(&self, bytes_min: usize) -> Vec<u8> {
        let digits = |number: u64| number.checked_ilog10().unwrap_or(0) as usize + 1;
        let name = digits(self.producer as u64) + digits(self.number) + 2;
        let mut payload = Vec::with_capacity(name.max(bytes_min));
        put_number(self.producer as u64, &mut payload);
        payload.push(b'#');
        put_number(self.number, &mut payload);
        payload.push(b' ');
        payload.resize(name.max(bytes_min), b'.');
        payload
    }
}

/// Parses a number terminated by `end`, and returns it with the remaining bytes.
fn number_before(text: &[u8], end: u8) -> Option<(u64, &[u8])> {
    let length = text.iter().position(|byte| *byte == end)?;
    let digits = text.get(..length).filter(|digits| !digits.is_empty())?;
    let number = digits.iter().try_fold(0_u64, |number, byte| {
        let digit = byte.checked_sub(b'0').filter(|digit| *digit < 10)?;
        number.checked_mul(10)?.checked_add(u64::from(digit))
    });
    Some((number?, text.get(length + 1..)?))
}

fn put_number(number: u64, into: &mut Vec<u8>) {
    if number >= 10 {
        put_number(number / 10, into);
    }
    into.push(b'0' + (number % 10) as u8);
}

impl fmt::Display for MessageName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}", self.producer, self.number)
    }
}

impl fmt::Display for SubscriptionName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "topic {}/{}", self.topic, self.name)
    }
}

impl fmt::Display for MessageLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}[{}]", self.position, self.index)
    }
}

#[cfg(test)]
mod tests;
