//! Checks that a reader of a compacted topic ends up with the latest value of every key.

use crate::violation::Violation;
use hulse_model::Position;
use std::collections::BTreeMap;

/// A key and its value; `None` deletes the key. No value is used twice.
pub type Update = (String, Option<u64>);

/// What a writer knows about its keys.
#[derive(Debug, Default)]
pub struct TableChecker {
    keys: BTreeMap<String, KeyState>,
}

#[derive(Debug, Default)]
struct KeyState {
    confirmed: Option<(Position, u64)>,
    /// Sent after the confirmed update, and possibly stored.
    unconfirmed: Vec<Option<u64>>,
}

/// What is known about the compactions around a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compacted {
    /// Everything was compacted before the read.
    Fully,
    /// No compaction ran during the read.
    Partly,
    /// A compaction may have removed a tombstone after the reader saw the key's value.
    Concurrently,
}

impl TableChecker {
    /// Records the updates of an entry before it is published.
    pub fn on_sent(&mut self, updates: &[Update]) {
        for (key, value) in updates {
            let state = self.keys.entry(key.clone()).or_default();
            state.unconfirmed.push(*value);
        }
    }

    /// Records the receipt of an entry.
    pub fn on_stored(&mut self, position: Position, updates: &[Update]) {
        for (key, value) in updates {
            let state = self.keys.entry(key.clone()).or_default();
            state.confirmed = value.map(|value| (position, value));
            state.unconfirmed.clear();
        }
    }

    /// Checks the messages of a read from the start of the topic to its end.
    ///
    /// # Errors
    /// A value is lost, outdated, under another id or not compacted.
    pub fn check(&self, read: &[(Position, Update)], how: Compacted) -> Result<(), Violation> {
        let violation = |text| Err(Violation::new("wrong compacted view", text));
        if !read.is_sorted_by_key(|(position, _)| *position) {
            return violation(format!("out of order: {read:?}"));
        }
        let mut table = BTreeMap::new();
        for (position, (key, value)) in read {
            let earlier = table.insert(key, value.map(|value| (*position, value)));
            if how == Compacted::Fully && (earlier.is_some() || value.is_none()) {
                return violation(format!("{key} is not compacted in {read:?}"));
            }
        }
        for (key, state) in &self.keys {
            let found = table.get(key).copied().flatten();
            let may_be_deleted = state.confirmed.is_none() || state.unconfirmed.contains(&None);
            let is_right = found == state.confirmed
                || state.unconfirmed.contains(&found.map(|(_, value)| value))
                || (how == Compacted::Concurrently && may_be_deleted);
            if !is_right {
                return violation(format!("{key} is {found:?}, expected {state:?}"));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
