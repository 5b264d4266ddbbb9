//! The STICKY selector: each consumer declares its hash ranges. Messages with unassigned hashes
//! wait.

use super::selector::HashRange;
use crate::ClientKey;
use std::collections::BTreeSet;

/// The hash space cannot hold more disjoint ranges.
const RANGES_MAX: usize = 65_536;

/// The declared ranges, sorted.
#[derive(Debug, Default)]
pub(crate) struct StickySelector {
    ranges: Vec<HashRange>,
}

impl StickySelector {
    pub fn conflict(&self, ranges: &[(i32, i32)]) -> Option<ClientKey> {
        let overlapping = |(first, last): &(i32, i32)| {
            let at = self.ranges.partition_point(|range| range.last < *first);
            self.ranges.get(at).filter(|range| range.first <= *last)
        };
        ranges
            .iter()
            .find_map(overlapping)
            .map(|range| range.client_key)
    }

    pub fn add(&mut self, client_key: ClientKey, ranges: &[(i32, i32)]) {
        let to_range = |(first, last): &(i32, i32)| HashRange {
            first: *first,
            last: *last,
            client_key,
        };
        self.ranges.extend(ranges.iter().map(to_range));
        self.ranges.sort_unstable_by_key(|range| range.first);
    }

    pub fn remove(&mut self, client_keys: &BTreeSet<ClientKey>) {
        self.ranges
            .retain(|range| !client_keys.contains(&range.client_key));
    }

    pub fn ranges(&self) -> &[HashRange] {
        &self.ranges
    }
}

/// Validates one consumer's ranges in isolation, with Pulsar's error messages.
///
/// # Errors
///
/// With Pulsar's message.
pub fn validate_ranges(ranges: &[(i32, i32)]) -> Result<(), String> {
    if ranges.is_empty() {
        return Err("Ranges for KeyShared policy must not be empty.".to_owned());
    }
    if ranges.len() > RANGES_MAX {
        return Err(format!("More than {RANGES_MAX} ranges"));
    }
    let mut sorted = ranges.to_vec();
    sorted.sort_by_key(|(first, _)| *first);
    let mut sorted = sorted.into_iter().peekable();
    while let Some((first, last)) = sorted.next() {
        if first > last {
            return Err(format!(
                "Fixed hash range start > end for range: [{first},{last}]"
            ));
        }
        if let Some((next, end)) = sorted.peek()
            && *next.max(&first) <= last.min(*end)
        {
            return Err(format!(
                "Consumer's own ranges conflict: [{first},{last}] overlaps with [{next},{end}]"
            ));
        }
    }
    Ok(())
}
