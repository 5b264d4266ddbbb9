//! The selector for `subscriptionKeySharedUseConsistentHashing=false`: each new consumer gets the
//! lower half of the widest range.

use super::selector::HashRange;
use crate::ClientKey;
use std::collections::{BTreeMap, BTreeSet};

/// End of the last range: one past the highest hash, as in Pulsar.
const END: i32 = 65_536;

/// Contiguous ranges, keyed by their last hash.
#[derive(Debug, Default)]
pub(crate) struct AutoSplitSelector {
    ends: BTreeMap<i32, ClientKey>,
}

impl AutoSplitSelector {
    /// The end and width of the widest range. The first one wins a tie.
    fn widest(&self) -> (i32, i32) {
        let (mut widest, mut before) = ((END, 0), 0);
        for end in self.ends.keys() {
            if end - before > widest.1 {
                widest = (*end, end - before);
            }
            before = *end;
        }
        widest
    }

    pub fn capacity_error(&self) -> Option<String> {
        let is_full = !self.ends.is_empty() && self.widest().1 <= 1;
        is_full.then(|| {
            format!(
                "No more range can assigned to new consumer, assigned consumers {}",
                self.ends.len()
            )
        })
    }

    pub fn add(&mut self, client_key: ClientKey) {
        let end = match self.ends.is_empty() {
            true => END,
            false => {
                let (end, width) = self.widest();
                end - (width >> 1)
            }
        };
        self.ends.insert(end, client_key);
    }

    /// A removed range merges into the next one, or into the previous one if it was the last.
    pub fn remove(&mut self, client_keys: &BTreeSet<ClientKey>) {
        self.ends
            .retain(|_, client_key| !client_keys.contains(client_key));
        if !self.ends.contains_key(&END)
            && let Some((_, before)) = self.ends.pop_last()
        {
            self.ends.insert(END, before);
        }
    }

    pub fn ranges(&self) -> Vec<HashRange> {
        let mut first = 0;
        let to_range = |(last, client_key): (&i32, &ClientKey)| {
            let range = HashRange {
                first,
                last: *last,
                client_key: *client_key,
            };
            first = last + 1;
            range
        };
        self.ends.iter().map(to_range).collect()
    }
}
