//! Event counters, which show what a run exercised.

use std::collections::BTreeMap;
use std::fmt;

/// Counters by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    by_name: BTreeMap<String, u64>,
}

impl Counts {
    /// Increments a counter.
    pub fn add(&mut self, name: &str) {
        self.add_many(name, 1);
    }

    /// Adds `times` to a counter.
    pub fn add_many(&mut self, name: &str, times: u64) {
        if let Some(count) = self.by_name.get_mut(name) {
            *count += times;
        } else {
            self.by_name.insert(name.to_owned(), times);
        }
    }

    /// Increments the counter `name` prefixed with `group`.
    pub fn add_prefixed(&mut self, group: &str, name: &str) {
        self.add(&format!("{group}{name}"));
    }

    /// Returns a counter's value, or 0 if it is absent.
    #[must_use]
    pub fn get(&self, name: &str) -> u64 {
        self.by_name.get(name).copied().unwrap_or(0)
    }

    /// Adds all counters of `other`.
    pub fn merge(&mut self, other: &Counts) {
        for (name, count) in &other.by_name {
            self.add_many(name, *count);
        }
    }

    /// Iterates over the counters in name order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, u64)> {
        self.by_name
            .iter()
            .map(|(name, count)| (name.as_str(), *count))
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, (name, count)) in self.iter().enumerate() {
            let comma = if position == 0 { "" } else { ", " };
            write!(f, "{comma}{count} {name}")?;
        }
        Ok(())
    }
}
