//! Decides what a cumulative ack, or any other move of the cursor, takes. Nothing here changes state:
//! [`AckPlan::for_processed`] and [`AckPlan::for_discard`] return a plan, which the cursor applies.
//!
//! ```text
//!            deliver              ack
//! unread ───────────▶ delivered ─────────────────────────▶ acknowledged
//!                      ▲     │ ack in a transaction             ▲
//!        deliver again │     ▼                        commit    │
//!                      │    held ───────────────────────────────┘
//!                      │     │ abort
//!                    given back
//! ```
//!
//! A plan takes a range of entries, except those that have a [`Reason`] to stay. For example, two
//! producers have interleaved the chunks of the messages A and B, and a transaction holds the message m:
//!
//! ```text
//! entry   0    1    2    3    4
//!         m    A0   B0   A1   B1
//! ```
//!
//! A cumulative ack of A names entry 3. Its plan has the range 0 to 3, and two exceptions: entry 0 is
//! [`Reason::Held`], and entry 2 is a [`Reason::CutMessage`]. So it takes exactly A. If the TTL discards
//! the same range, there is no exception, and entry 4 goes too, because half of B is of no use.
//!
//! Without m, that ack leaves nothing up to entry 3 but chunks of later messages: the cursor is *settled*
//! up to there. The next plan starts after entry 3, and takes entry 2 along with entry 4. So an ack costs
//! no more when thousands of earlier messages are incomplete.

use hulse_chunks::ChunkedMessage;
use hulse_cursor::pending_acks::{PendingAcks, union};
use hulse_model::{AckSet, Position};
use std::collections::BTreeMap;

/// The entry that an ack names.
#[derive(Clone, Copy, Debug)]
pub(super) struct AckTarget<'a> {
    pub position: Position,
    /// The messages of its batch that the ack leaves; `None` if it is for the whole entry.
    pub remaining: Option<&'a AckSet>,
    pub batch_size: Option<u32>,
}

impl<'a> AckTarget<'a> {
    /// Clients name a whole entry with an empty ack set, or with none.
    pub fn new(position: Position, remaining: Option<&'a AckSet>) -> AckTarget<'a> {
        AckTarget {
            position,
            remaining: remaining.filter(|set| !set.is_empty()),
            batch_size: None,
        }
    }

    pub fn whole(position: Position) -> AckTarget<'a> {
        AckTarget::new(position, None)
    }

    /// The last entry that a cumulative ack of this target covers completely.
    pub fn last_whole_entry(&self) -> Position {
        match self.remaining {
            Some(_) => self.position.before(),
            None => self.position,
        }
    }
}

/// Some or all messages of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Part {
    Whole,
    Messages(AckSet),
}

impl Part {
    fn add(&mut self, other: Part) {
        *self = match (&*self, other) {
            (Part::Messages(own), Part::Messages(other)) => Part::Messages(union(own, &other)),
            _ => Part::Whole,
        };
    }
}

/// Why messages within a plan's range stay unacknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    /// An open transaction has acknowledged them. They must return if it aborts.
    Held,
    /// The entry is a chunk of a message that ends after the range.
    CutMessage,
    /// An abort has given them back, and the application has not received them again.
    GivenBack,
    /// The commit of their transaction, or their last chunk, is still to come and must deliver them.
    Unpublished,
}

/// What stays of an entry within a plan's range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Exception {
    /// The first reason, if there are several.
    pub reason: Reason,
    pub stays: Part,
}

/// A chunked message that has chunks on both sides of a position.
#[derive(Clone, Copy, Debug)]
pub(super) struct CutMessage<'a> {
    pub chunks: &'a [Position],
    /// Its last chunk, or [`Position::LATEST`] while it is incomplete.
    pub end: Position,
}

impl<'a> From<&'a ChunkedMessage> for CutMessage<'a> {
    fn from(message: &'a ChunkedMessage) -> CutMessage<'a> {
        CutMessage {
            chunks: message.chunks(),
            end: message.end(),
        }
    }
}

/// Everything that can keep an ack from taking a message before its target.
#[derive(Debug, Default)]
pub(super) struct Obstacles<'a> {
    pub pending_acks: Option<&'a PendingAcks>,
    /// An earlier ack has left nothing up to here but chunks of later messages.
    pub settled_to: Option<Position>,
    /// The messages that are cut by the target, or by the start of the range.
    pub cut_messages: Vec<CutMessage<'a>>,
    pub given_back: Vec<(Position, Part)>,
}

/// The entries after `after` up to `target`, without the `exceptions`, and with the `other_chunks`.
#[derive(Debug)]
pub(super) struct AckPlan<'a> {
    /// The entries up to here are settled, or held by a transaction's cumulative ack. Usually it is
    /// [`Position::EARLIEST`].
    pub after: Position,
    pub target: AckTarget<'a>,
    pub exceptions: BTreeMap<Position, Exception>,
    /// The chunks outside the range whose messages it takes.
    pub other_chunks: Vec<Position>,
}

impl<'a> AckPlan<'a> {
    fn up_to(target: AckTarget<'a>) -> AckPlan<'a> {
        AckPlan {
            after: Position::EARLIEST,
            target,
            exceptions: BTreeMap::new(),
            other_chunks: Vec::new(),
        }
    }

    /// The plan of a policy or an operator that removes every published message with an entry up to `up_to`.
    pub fn for_discard(
        up_to: Position,
        cut_messages: &[CutMessage<'_>],
        unpublished: impl IntoIterator<Item = Position>,
    ) -> AckPlan<'a> {
        let mut plan = AckPlan::up_to(AckTarget::whole(up_to));
        for position in unpublished {
            plan.keep(position, Part::Whole, Reason::Unpublished);
        }
        for message in cut_messages {
            if message
                .chunks
                .iter()
                .any(|chunk| plan.exceptions.contains_key(chunk))
            {
                continue;
            }
            let later = message.chunks.iter().filter(|chunk| **chunk > up_to);
            plan.other_chunks.extend(later);
        }
        plan
    }

    /// The plan of an ack that says that the application has processed everything up to `target`.
    pub fn for_processed(target: AckTarget<'a>, obstacles: Obstacles<'_>) -> AckPlan<'a> {
        let mut plan = AckPlan::up_to(target);
        plan.after = obstacles.settled_to.unwrap_or(Position::EARLIEST);
        if let Some(pending) = obstacles.pending_acks {
            if let Some((_, held_to)) = pending.cumulative() {
                // The transaction may hold only the first messages of its last batch.
                plan.after = held_to.before();
                plan.keep(held_to, held_part(pending, held_to), Reason::Held);
            }
            for position in pending.held_up_to(target.position) {
                plan.keep(position, held_part(pending, position), Reason::Held);
            }
        }
        for (position, part) in obstacles.given_back {
            plan.keep(position, part, Reason::GivenBack);
        }
        // All chunks of a message share the fate of its last one.
        for message in obstacles.cut_messages {
            let is_taken = plan.takes_whole(message.end);
            for &chunk in message.chunks {
                if !is_taken {
                    plan.keep(chunk, Part::Whole, Reason::CutMessage);
                } else if chunk <= plan.after {
                    plan.other_chunks.push(chunk);
                }
            }
        }
        plan
    }

    fn is_in_range(&self, position: Position) -> bool {
        self.after < position && position <= self.target.position
    }

    fn keep(&mut self, position: Position, stays: Part, reason: Reason) {
        if !self.is_in_range(position) {
            return;
        }
        match self.exceptions.get_mut(&position) {
            Some(exception) => exception.stays.add(stays),
            None => {
                _ = self
                    .exceptions
                    .insert(position, Exception { reason, stays })
            }
        }
    }

    /// Whether the plan takes everything up to its target, as most do.
    pub fn is_contiguous(&self) -> bool {
        self.after == Position::EARLIEST && self.exceptions.is_empty()
    }

    /// Whether nothing of the range stays but chunks of later messages.
    pub fn leaves_only_cut_messages(&self) -> bool {
        let mut exceptions = self.exceptions.values();
        exceptions.all(|exception| exception.reason == Reason::CutMessage)
    }

    /// Whether the range has this entry, and nothing of it stays.
    pub fn takes_whole(&self, position: Position) -> bool {
        self.after < position
            && position <= self.target.last_whole_entry()
            && !self.exceptions.contains_key(&position)
    }

    /// The batches of which the plan takes a part, each with the messages that stay.
    pub fn partial_batches(&self) -> BTreeMap<Position, AckSet> {
        let mut batches = BTreeMap::new();
        for (position, exception) in &self.exceptions {
            if let Part::Messages(stays) = &exception.stays {
                batches.insert(*position, stays.clone());
            }
        }
        let last = self.target.position;
        if let Some(later) = self.target.remaining {
            if let Some(stays) = batches.get_mut(&last) {
                *stays = union(stays, later);
            } else if self.is_in_range(last) && !self.exceptions.contains_key(&last) {
                batches.insert(last, later.clone());
            }
        }
        batches
    }
}

/// What the transactions hold of an entry that one of their acks names.
fn held_part(pending: &PendingAcks, position: Position) -> Part {
    let free = pending.available(position, None);
    match pending.held_messages(position) {
        Some(held) if free.is_some_and(|free| !free.is_empty()) => Part::Messages(held),
        _ => Part::Whole,
    }
}

#[cfg(test)]
mod tests;
