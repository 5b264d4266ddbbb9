//! The consistent hashing selector, Pulsar's default. Each consumer has points on a hash ring and
//! owns the hashes leading up to them. Adding or removing a consumer moves only those hashes.
//!
//! Points are derived from consumer names, so a reconnecting consumer gets the same keys.

use super::selector::HashRange;
use crate::ClientKey;
use hulse_model::hash::consistent_sticky_key_hash;
use std::collections::BTreeSet;

const HASH_MIN: i32 = 1;
const HASH_MAX: i32 = 65_535;

/// The points of all consumers.
#[derive(Debug)]
pub(crate) struct ConsistentHashSelector {
    points_per_consumer: u32,
    members: Vec<Member>,
    /// (hash, member id), sorted. The earliest member wins a collision.
    points: Vec<(u16, u64)>,
    next_id: u64,
}

#[derive(Debug)]
struct Member {
    /// Increases in join order.
    id: u64,
    client_key: ClientKey,
    name: String,
    /// The lowest index unused among consumers with the same name. Gives them distinct points.
    name_index: u32,
}

impl ConsistentHashSelector {
    pub fn new(points_per_consumer: u32) -> ConsistentHashSelector {
        ConsistentHashSelector {
            points_per_consumer: points_per_consumer.max(1),
            members: Vec::new(),
            points: Vec::new(),
            next_id: 0,
        }
    }

    pub fn add(&mut self, client_key: ClientKey, name: &str) {
        let same_name = self.members.iter().filter(|member| member.name == name);
        let taken: BTreeSet<u32> = same_name.map(|member| member.name_index).collect();
        let is_next = |(free, taken): &(u32, &u32)| free == *taken;
        let name_index = (0..).zip(&taken).take_while(is_next).count() as u32;
        let id = self.next_id;
        self.next_id += 1;
        for point in 0..self.points_per_consumer {
            let hash =
                consistent_sticky_key_hash(format!("{name}\0{name_index}\0{point}").as_bytes());
            // Hashes are below 2^16.
            self.points.push((hash as u16, id));
        }
        // The stable sort is fast on mostly sorted input.
        self.points.sort();
        self.members.push(Member {
            id,
            client_key,
            name: name.to_owned(),
            name_index,
        });
    }

    pub fn remove(&mut self, client_keys: &BTreeSet<ClientKey>) {
        let is_removed = |member: &mut Member| client_keys.contains(&member.client_key);
        let removed = self.members.extract_if(.., is_removed);
        let removed: BTreeSet<u64> = removed.map(|member| member.id).collect();
        self.points.retain(|(_, member)| !removed.contains(member));
    }

    /// Adjacent ranges of one consumer are merged. Hashes after the last point wrap around to the
    /// first.
    pub fn ranges(&self) -> Vec<HashRange> {
        let mut ranges: Vec<HashRange> = Vec::new();
        let mut first = HASH_MIN;
        for (hash, id) in &self.points {
            let last = i32::from(*hash);
            if last >= first {
                self.add_range(&mut ranges, first, last, *id);
                first = last + 1;
            }
        }
        if let Some((_, id)) = self.points.first()
            && first <= HASH_MAX
        {
            self.add_range(&mut ranges, first, HASH_MAX, *id);
        }
        ranges
    }

    fn add_range(&self, ranges: &mut Vec<HashRange>, first: i32, last: i32, id: u64) {
        let found = self.members.binary_search_by_key(&id, |member| member.id);
        let Some(member) = found.ok().and_then(|at| self.members.get(at)) else {
            return;
        };
        match ranges.last_mut() {
            Some(before) if before.client_key == member.client_key => before.last = last,
            _ => ranges.push(HashRange {
                first,
                last,
                client_key: member.client_key,
            }),
        }
    }
}

#[cfg(test)]
mod tests;
