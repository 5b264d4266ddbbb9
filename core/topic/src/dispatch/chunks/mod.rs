//! All chunks of one message go to one Shared consumer, or no client could put the message together. Key_Shared ones that
//! need no order get theirs the same way; where keys are kept in order, that is enough.
//!
//! Who got the first chunk seen is its owner until the last chunk, or until it leaves. A chunk whose owner cannot
//! take it now is parked; it is replayed when the owner can.

pub(crate) mod messages;

use super::permits::PermitCost;
use crate::context::ClientKey;
use crate::subscription::Subscription;
use hulse_model::Position;
use std::collections::{BTreeMap, BTreeSet};

/// Messages in the middle of their chunks that are remembered; beyond, the one seen first is forgotten: its
/// remaining chunks may go elsewhere, and come again when they are not acknowledged.
const MESSAGES_MAX: usize = 1000;

/// What an entry says of its place in a chunked message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Chunk {
    /// Same for all chunks of a message: a hash of their uuid, which may be as long as its client likes.
    pub message: u64,
    pub is_first: bool,
    /// Whether it is the last one.
    pub is_last: bool,
}

/// Who owns which chunked message, and what waits for its owner.
#[derive(Debug, Default)]
pub(crate) struct ChunkOwners {
    owners: BTreeMap<u64, (u64, ClientKey)>,
    seen: u64,
    parked: BTreeMap<Position, (ClientKey, u32)>,
    /// The same by owner, so that nobody looks at what waits for others.
    by_owner: BTreeSet<(ClientKey, Position)>,
}

impl ChunkOwners {
    pub fn owner(&self, chunk: &Chunk) -> Option<ClientKey> {
        self.owners
            .get(&chunk.message)
            .map(|(_, client_key)| *client_key)
    }

    /// A chunk was delivered.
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

    /// A chunk's owner cannot take it now.
    pub fn park(&mut self, position: Position, owner: ClientKey, bytes: u32) {
        self.unpark(position);
        self.parked.insert(position, (owner, bytes));
        self.by_owner.insert((owner, position));
    }

    /// It is parked no longer. Answers its size, if it was.
    fn unpark(&mut self, position: Position) -> Option<u32> {
        let (owner, bytes) = self.parked.remove(&position)?;
        self.by_owner.remove(&(owner, position));
        Some(bytes)
    }

    /// It was acknowledged.
    pub fn on_acked(&mut self, position: Position) {
        self.unpark(position);
    }

    /// Everything up to here was acknowledged.
    pub fn on_mark_delete(&mut self, mark_delete: Position) {
        self.parked.retain(|position, _| *position > mark_delete);
        self.by_owner
            .retain(|(_, position)| *position > mark_delete);
    }

    /// Who has the other chunks of a parked one.
    pub fn parked_owner(&self, position: Position) -> Option<ClientKey> {
        self.parked.get(&position).map(|(owner, _)| *owner)
    }

    /// The first chunk that is parked for this consumer, if it comes before this one.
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

impl Subscription {
    /// Parked chunks whose owner can take them now are replayed, as many as it has permits for.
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

    /// Whether an earlier chunk of the same message was given back, or was parked and can be taken now, after this one was
    /// read again. Nobody can begin in the middle of a message, so this one is read once more, behind the other.
    pub(in crate::dispatch) fn overtakes_earlier_chunk(
        &self,
        position: Position,
        cost: &PermitCost,
    ) -> bool {
        let first = self.replay.first_unread();
        let (Some(first), Some(chunk)) = (first.filter(|at| *at < position), &cost.chunk) else {
            return false;
        };
        // Of one that nobody was sent yet the others may not be known either. (Where keys are kept in order, nobody owns chunks.)
        if self.chunks.owner(chunk).is_some() && !self.chunked_messages.contains(position) {
            return true;
        }
        let chunks = self.chunked_messages.chunks_of(chunk, position);
        let mut before = chunks
            .into_iter()
            .flat_map(|all| all.range(first..position));
        before.any(|one| self.replay.is_unread(*one))
    }

    /// The owners are gone: their chunked messages begin anew with somebody else.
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
