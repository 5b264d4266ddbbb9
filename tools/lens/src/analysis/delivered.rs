//! The entries that each subscription has received, as ranges. A client may acknowledge an entry
//! through another consumer than the one that received it, for example after a reconnection.

use super::finding::Findings;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum number of subscriptions.
const SUBSCRIPTIONS_MAX: usize = 20_000;

/// Maximum number of ranges of all subscriptions.
const RANGES_MAX: usize = 200_000;

/// A ledger id and an entry id. Signed, because entry -1 is before a ledger's first entry.
pub(super) type Position = (i64, i64);

/// A topic and a subscription.
pub(super) type Name = (Arc<str>, Arc<str>);

#[derive(Default)]
pub(super) struct Delivered {
    /// The last entry id of each range, by its first position. `None` past the limit.
    subscriptions: BTreeMap<Name, Option<BTreeMap<Position, i64>>>,
    ranges: usize,
}

impl Delivered {
    pub fn subscribe(&mut self, name: &Name, findings: &mut Findings) {
        if self.subscriptions.contains_key(name) {
            return;
        }
        if self.subscriptions.len() == SUBSCRIPTIONS_MAX {
            return findings.limit(SUBSCRIPTIONS_MAX, "subscriptions");
        }
        self.subscriptions
            .insert(name.clone(), Some(BTreeMap::new()));
    }

    pub fn insert(&mut self, name: &Name, (ledger, entry): Position, findings: &mut Findings) {
        let Some(slot) = self.subscriptions.get_mut(name) else {
            return;
        };
        let Some(ranges) = slot else {
            return;
        };
        let first = match ranges
            .range((ledger, i64::MIN)..=(ledger, entry))
            .next_back()
        {
            Some((_, last)) if *last >= entry => return,
            Some((first, last)) if last + 1 == entry => *first,
            _ => (ledger, entry),
        };
        self.ranges -= ranges.len();
        let next = entry
            .checked_add(1)
            .and_then(|next| ranges.remove(&(ledger, next)));
        ranges.insert(first, next.unwrap_or(entry));
        if self.ranges + ranges.len() > RANGES_MAX {
            *slot = None;
            return findings.limit(RANGES_MAX, "gaps between delivered entries");
        }
        self.ranges += ranges.len();
    }

    /// Whether the subscription is known not to have received the entry. A cumulative
    /// acknowledgement may name any position up to the last delivery: for part of a batch, clients
    /// name the position before it.
    pub fn excludes(&self, name: &Name, (ledger, entry): Position, is_cumulative: bool) -> bool {
        let Some(Some(ranges)) = self.subscriptions.get(name) else {
            return false;
        };
        let candidate = match is_cumulative {
            true => ranges.last_key_value(),
            false => ranges.range(..=(ledger, entry)).next_back(),
        };
        candidate.is_none_or(|(first, last)| (first.0, *last) < (ledger, entry))
    }
}
