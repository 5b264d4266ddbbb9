//! The consumers of one subscription, in dispatch order.

use super::consumer::Consumer;
use crate::context::ClientKey;
use smallvec::SmallVec;
use std::collections::BTreeSet;
use std::ops::{Deref, DerefMut};

/// A slice of consumers with lookup by client key.
#[derive(Debug, Default)]
pub(crate) struct ConsumerList {
    consumers: Vec<Consumer>,
    /// The consumers' keys, in the same order. Every client command needs a lookup; the array is
    /// compact enough that scanning a thousand keys costs less than handling a message.
    client_keys: SmallVec<[ClientKey; 1]>,
}

impl ConsumerList {
    pub fn index_of(&self, client_key: ClientKey) -> Option<usize> {
        self.client_keys
            .iter()
            .position(|known| *known == client_key)
    }

    pub fn insert(&mut self, at: usize, consumer: Consumer) {
        if self.consumers.is_empty() {
            // Most subscriptions have one consumer, and `Vec` would allocate four.
            self.consumers.reserve_exact(1);
        }
        self.client_keys.insert(at, consumer.client_key);
        self.consumers.insert(at, consumer);
    }

    /// Removes and returns the consumers with these keys.
    pub fn extract(&mut self, client_keys: &BTreeSet<ClientKey>) -> Vec<Consumer> {
        let is_leaving = |consumer: &mut Consumer| client_keys.contains(&consumer.client_key);
        let removed: Vec<Consumer> = self.consumers.extract_if(.., is_leaving).collect();
        self.client_keys
            .retain(|client_key| !client_keys.contains(client_key));
        if self.consumers.is_empty() {
            // Release the memory: most topics are idle most of the time.
            *self = ConsumerList::default();
        }
        removed
    }
}

impl Deref for ConsumerList {
    type Target = [Consumer];

    fn deref(&self) -> &[Consumer] {
        &self.consumers
    }
}

impl DerefMut for ConsumerList {
    fn deref_mut(&mut self) -> &mut [Consumer] {
        &mut self.consumers
    }
}
