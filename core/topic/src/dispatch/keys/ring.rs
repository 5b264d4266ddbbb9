//! Consistent hashing, Pulsar's default: each consumer has points on a ring of slots, and all slots up to a point belong
//! to whose point it is. Who comes or goes moves only the slots before its own points.
//!
//! The points come from the consumers' names, so that consumers that come back are given the same keys.

use super::assignment::Span;
use crate::turn::Seat;
use hulse_model::hash::consistent_hash_slot;
use std::collections::BTreeSet;

const FIRST: i32 = 1;
const LAST: i32 = 65_535;

/// The points of all consumers.
#[derive(Debug)]
pub(crate) struct Ring {
    points_each: u32,
    members: Vec<Member>,
    /// Slot and member, in order. Of several at one slot, who came first has it.
    points: Vec<(u16, u64)>,
    next_number: u64,
}

#[derive(Debug)]
struct Member {
    /// Counts arrivals.
    number: u64,
    seat: Seat,
    name: String,
    /// The first number free among consumers of the same name: their points differ.
    namesake: u32,
}

impl Ring {
    pub fn new(points_each: u32) -> Ring {
        Ring {
            points_each: points_each.max(1),
            members: Vec::new(),
            points: Vec::new(),
            next_number: 0,
        }
    }

    pub fn add(&mut self, seat: Seat, name: &str) {
        let namesakes = self.members.iter().filter(|member| member.name == name);
        let taken: BTreeSet<u32> = namesakes.map(|member| member.namesake).collect();
        let is_next = |(free, taken): &(u32, &u32)| free == *taken;
        let namesake = (0..).zip(&taken).take_while(is_next).count() as u32;
        let number = self.next_number;
        self.next_number += 1;
        for point in 0..self.points_each {
            let slot = consistent_hash_slot(format!("{name}\0{namesake}\0{point}").as_bytes());
            // Slots stay below 2^16.
            self.points.push((slot as u16, number));
        }
        // Stable, since that takes little time where most of it is sorted.
        self.points.sort();
        self.members.push(Member {
            number,
            seat,
            name: name.to_owned(),
            namesake,
        });
    }

    pub fn remove(&mut self, seats: &BTreeSet<Seat>) {
        let is_gone = |member: &mut Member| seats.contains(&member.seat);
        let gone = self.members.extract_if(.., is_gone);
        let gone: BTreeSet<u64> = gone.map(|member| member.number).collect();
        self.points.retain(|(_, member)| !gone.contains(member));
    }

    /// Neighbours of one consumer are one span; what lies after the last point belongs to the first.
    pub fn spans(&self) -> Vec<Span> {
        let mut spans: Vec<Span> = Vec::new();
        let mut first = FIRST;
        for (slot, number) in &self.points {
            let last = i32::from(*slot);
            if last >= first {
                self.add_span(&mut spans, first, last, *number);
                first = last + 1;
            }
        }
        if let Some((_, number)) = self.points.first()
            && first <= LAST
        {
            self.add_span(&mut spans, first, LAST, *number);
        }
        spans
    }

    fn add_span(&self, spans: &mut Vec<Span>, first: i32, last: i32, number: u64) {
        let found = self
            .members
            .binary_search_by_key(&number, |member| member.number);
        let Some(member) = found.ok().and_then(|at| self.members.get(at)) else {
            return;
        };
        match spans.last_mut() {
            Some(before) if before.seat == member.seat => before.last = last,
            _ => spans.push(Span {
                first,
                last,
                seat: member.seat,
            }),
        }
    }
}

#[cfg(test)]
#[path = "ring_tests.rs"]
mod tests;
