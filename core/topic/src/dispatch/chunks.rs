//! Routes all chunks of a message to the same Shared consumer, so that it can reassemble them. The
//! same applies to Key_Shared with out-of-order delivery; otherwise key ordering already ensures
//! it.
//!
//! The consumer that receives the first chunk seen owns the message until the last chunk or until
//! it disconnects. A chunk that its owner cannot receive now is parked and replayed later.

pub(crate) mod messages;

use super::Dispatcher;
use super::permits::PermitCost;
use crate::context::ClientKey;
use hulse_model::Position;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of partly delivered messages tracked. Beyond it the oldest is evicted: its
/// remaining chunks may go to another consumer, and are redelivered if left unacknowledged.
const MESSAGES_MAX: usize = 1000;

/// The chunk metadata of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Chunk {
    /// Identifies the message. A hash of the uuid, whose length is unbounded.
    pub message: u64,
    pub is_first: bool,
    pub is_last: bool,
}

/// The owner of each chunked message, and the chunks waiting for their owner.
#[derive(Debug, Default)]
pub(crate) struct ChunkOwners {
    owners: BTreeMap<u64, (u64, ClientKey)>,
    seen: u64,
    parked: BTreeMap<Position, (ClientKey, u32)>,
    /// `parked` indexed by owner, to avoid scanning other consumers' chunks.
    by_owner: BTreeSet<(ClientKey, Position)>,
}

impl ChunkOwners {
    pub fn owner(&self, chunk: &Chunk) -> Option<ClientKey> {
        self.owners
            .get(&chunk.message)
            .map(|(_, client_key)| *client_key)
    }

    pub fn on_delivered(&mut self, chunk: Chunk, client_key: ClientKey) {
        if chunk.is_last {
            self.owners.remove(&chunk.message);
            return;
        }
        if !self.owners.contains_key(&chunk.message) && self.owners.len() >= MESSAGES_MAX {
            let oldest = self
                .owners
                .iter()
                .min_by_key(|(_, (seen, _))| *seen)
                .map(|(message, _)| *message);
            if let Some(message) = oldest {
                self.owners.remove(&message);
            }
        }
        self.seen += 1;
        self.owners.insert(chunk.message, (self.seen, client_key));
    }

    /// Parks a chunk that its owner cannot receive now.
    pub fn park(&mut self, position: Position, owner: ClientKey, bytes: u32) {
        self.unpark(position);
        self.parked.insert(position, (owner, bytes));
        self.by_owner.insert((owner, position));
    }

    /// Returns the chunk's size if it was parked.
    fn unpark(&mut self, position: Position) -> Option<u32> {
        let (owner, bytes) = self.parked.remove(&position)?;
        self.by_owner.remove(&(owner, position));
        Some(bytes)
    }

    pub fn on_acked(&mut self, position: Position) {
        self.unpark(position);
    }

    /// Removes parked chunks up to `mark_delete`.
    pub fn on_mark_delete(&mut self, mark_delete: Position) {
        self.parked.retain(|position, _| *position > mark_delete);
        self.by_owner
            .retain(|(_, position)| *position > mark_delete);
    }

    /// The consumer that a parked chunk is waiting for.
    pub fn parked_owner(&self, position: Position) -> Option<ClientKey> {
        self.parked.get(&position).map(|(owner, _)| *owner)
    }

    /// The first chunk parked for `owner`, if it is before `position`.
    pub fn first_before(&self, owner: ClientKey, position: Position) -> Option<Position> {
        let mut earlier = self
            .by_owner
            .range((owner, Position::EARLIEST)..(owner, position));
        earlier.next().map(|(_, first)| *first)
    }

    pub fn is_parked(&self, position: Position) -> bool {
        self.parked.contains_key(&position)
    }

    pub fn parked_count(&self) -> usize {
        self.parked.len()
    }

    pub fn clear(&mut self) {
        self.owners.clear();
        self.parked.clear();
        self.by_owner.clear();
    }

    fn parked_for(&self, client_key: ClientKey) -> impl Iterator<Item = (Position, u32)> + '_ {
        let own = (client_key, Position::EARLIEST)..=(client_key, Position::LATEST);
        let own = self.by_owner.range(own);
        own.filter_map(|(_, position)| Some((*position, self.parked.get(position)?.1)))
    }
}

impl Dispatcher {
    /// Replays the parked chunks that their owners can now receive, up to their permits.
    pub(crate) fn unpark_chunks(&mut self) {
        if self.chunks.parked.is_empty() {
            return;
        }
        for consumer in self
            .consumers
            .iter()
            .filter(|consumer| consumer.is_available())
        {
            let permits = usize::try_from(consumer.permits).unwrap_or(0);
            let has_capacity =
                |(_, bytes): &(Position, u32)| consumer.has_capacity_for(*bytes as usize);
            let due: Vec<(Position, u32)> = self
                .chunks
                .parked_for(consumer.client_key)
                .take(permits)
                .take_while(has_capacity)
                .collect();
            for (position, bytes) in due {
                self.chunks.unpark(position);
                self.replay.add(position, bytes);
            }
        }
    }

    /// Whether an earlier chunk of the same message was queued for replay after this one was
    /// re-read. A client cannot start in the middle of a message, so this chunk must be read again
    /// after the earlier one.
    pub(in crate::dispatch) fn overtakes_earlier_chunk(
        &self,
        position: Position,
        cost: &PermitCost,
    ) -> bool {
        let first = self.replay.first_unread();
        let (Some(first), Some(chunk)) = (first.filter(|at| *at < position), &cost.chunk) else {
            return false;
        };
        // The siblings of a chunk that was never delivered may be unknown. (With key ordering,
        // chunks have no owner.)
        if self.chunks.owner(chunk).is_some() && !self.chunked_messages.contains(position) {
            return true;
        }
        let chunks = self.chunked_messages.chunks_of(chunk, position);
        let mut before = chunks
            .into_iter()
            .flat_map(|all| all.range(first..position));
        before.any(|one| self.replay.is_unread(*one))
    }

    /// Releases the chunked messages of disconnected consumers, to be restarted on another
    /// consumer.
    pub(crate) fn release_chunks(&mut self, client_keys: &BTreeSet<ClientKey>) {
        let owners = &mut self.chunks.owners;
        owners.retain(|_, (_, owner)| !client_keys.contains(owner));
        for client_key in client_keys {
            let parked: Vec<(Position, u32)> = self.chunks.parked_for(*client_key).collect();
            for (position, bytes) in parked {
                self.chunks.unpark(position);
                self.replay.add(position, bytes);
            }
        }
    }

    /// Whether a parked chunk waits though its owner could take it.
    pub(crate) fn has_stalled_chunk(&self) -> bool {
        self.consumers.iter().any(|consumer| {
            let first = self.chunks.parked_for(consumer.client_key).next();
            first.is_some_and(|(_, bytes)| consumer.has_capacity_for(bytes as usize))
        })
    }
}
