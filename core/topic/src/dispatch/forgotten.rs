//! The consumers whose cumulative acks are refused, because a limit has made the subscription forget which
//! messages those acks must leave: the [damaged](super::damaged) ones, or those that an [abort](super::rollbacks)
//! has returned.
//!
//! The refusal ends when the application closes the consumer, or when the messages in question are acknowledged
//! in another way. It outlasts a load as the cursor property `hulse.damaged.forgotten.CONSUMER.LEDGER.ENTRY`.

use super::consumer::Identity;
use hulse_cursor::Cursor;
use hulse_model::Position;
use std::collections::BTreeMap;

/// Beyond this many consumers, the one with the oldest messages is trusted again. So many can only be
/// the remains of an application that keeps crashing.
const CONSUMERS_MAX: usize = 1000;

const PREFIX: &str = "hulse.damaged.forgotten.";

#[derive(Debug)]
pub(super) struct ForgottenConsumers {
    /// For each such consumer, the last entry that its acks might have to leave.
    refused_to: BTreeMap<Identity, Position>,
    /// A consumer was added, and the operator has not been told yet.
    is_unreported: bool,
}

impl ForgottenConsumers {
    pub fn load(cursor: &Cursor) -> ForgottenConsumers {
        let keys = cursor.properties().keys();
        ForgottenConsumers {
            refused_to: keys.filter_map(|key| parse(key)).collect(),
            is_unreported: false,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.refused_to.is_empty()
    }

    pub fn contains(&self, consumer: Identity) -> bool {
        self.refused_to.contains_key(&consumer)
    }

    /// Refuses the consumer's cumulative acks until all entries up to `last` are acknowledged.
    pub fn add(&mut self, consumer: Identity, last: Position, cursor: &mut Cursor) {
        if self
            .refused_to
            .get(&consumer)
            .is_some_and(|known| *known >= last)
        {
            return;
        }
        self.is_unreported |= !self.contains(consumer);
        self.remove(consumer, cursor);
        if self.refused_to.len() >= CONSUMERS_MAX
            && let Some((&oldest, _)) = self.refused_to.iter().min_by_key(|(_, last)| **last)
        {
            self.remove(oldest, cursor);
        }
        self.refused_to.insert(consumer, last);
        cursor.set_property(&property(consumer, last), Some(1));
    }

    /// Whether a consumer was added since the last call.
    pub fn take_unreported(&mut self) -> bool {
        std::mem::take(&mut self.is_unreported)
    }

    pub fn remove(&mut self, consumer: Identity, cursor: &mut Cursor) {
        if let Some(last) = self.refused_to.remove(&consumer) {
            cursor.set_property(&property(consumer, last), None);
        }
    }

    pub fn on_acked_before(&mut self, first_unacked: Position, cursor: &mut Cursor) {
        for (consumer, last) in self
            .refused_to
            .extract_if(.., |_, last| *last < first_unacked)
        {
            cursor.set_property(&property(consumer, last), None);
        }
    }
}

fn property(Identity(consumer): Identity, Position { ledger, entry }: Position) -> String {
    format!("{PREFIX}{consumer}.{ledger}.{entry}")
}

fn parse(property: &str) -> Option<(Identity, Position)> {
    let mut numbers = property.strip_prefix(PREFIX)?.split('.');
    let mut next = || numbers.next()?.parse().ok();
    Some((Identity(next()?), Position::new(next()?, next()?)))
}

#[cfg(test)]
mod tests;
