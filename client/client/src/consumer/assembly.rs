//! The chunks of one message. They may arrive in any order, and more than once.

use super::budget::{Budget, Charge, Use};
use crate::{Error, ErrorKind, Result};
use bytes::Bytes;
use hulse_model::Position;
use hulse_pulsar_wire::proto::MessageMetadata;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The size of the largest message.
pub(super) const MESSAGE_BYTES_MAX: u64 = 256 * 1024 * 1024;

pub(super) struct Assembly {
    uuid: String,
    /// It tells apart the messages of a producer that starts its sequence ids again.
    publish_time: u64,
    count: i32,
    /// By index.
    positions: BTreeMap<i32, Position>,
    first: Position,
    /// The lowest among the chunks. Asking for an incomplete message raises only that of some.
    redelivery_count: u32,
    content: Content,
    /// By index.
    originals: BTreeMap<i32, Original>,
    originals_charge: Charge,
}

/// An entry as it has arrived. It is kept at a message's last attempt, in case that is unreadable.
pub(crate) struct Original {
    pub metadata: Arc<MessageMetadata>,
    pub payload: Bytes,
}

enum Content {
    Kept(Payload),
    Evicted,
    Unreadable(Error),
}

struct Payload {
    /// The chunks before index `next`.
    bytes: Vec<u8>,
    next: i32,
    later: BTreeMap<i32, Bytes>,
    /// For the chunks that have arrived, and for the rest of the declared size.
    held: Charge,
    reserved: Charge,
}

/// A message of which every chunk has arrived.
pub(super) struct Assembled {
    /// `None` if it was evicted.
    pub payload: Option<Result<Bytes>>,
    /// In the order of the chunks.
    pub positions: Vec<Position>,
    /// Those of all chunks, or none.
    pub originals: Vec<Original>,
    pub redelivery_count: u32,
}

/// The size that the chunks of a message declare.
pub(super) fn declared_size(metadata: &MessageMetadata) -> u64 {
    u64::try_from(metadata.total_chunk_msg_size()).map_or(0, |size| size.min(MESSAGE_BYTES_MAX))
}

impl Assembly {
    pub fn new(metadata: &MessageMetadata, budget: &Arc<Budget>) -> Assembly {
        Assembly {
            uuid: metadata.uuid().to_owned(),
            publish_time: metadata.publish_time(),
            count: metadata.num_chunks_from_msg(),
            positions: BTreeMap::new(),
            first: Position::LATEST,
            redelivery_count: u32::MAX,
            originals: BTreeMap::new(),
            originals_charge: budget.charge(Use::Unpacked, 0),
            content: Content::Kept(Payload {
                bytes: Vec::new(),
                next: 0,
                later: BTreeMap::new(),
                held: budget.charge(Use::Unpacked, 0),
                reserved: budget.charge(Use::Reserved, declared_size(metadata)),
            }),
        }
    }

    /// Whether a chunk is one of this message's.
    pub fn matches(&self, metadata: &MessageMetadata) -> bool {
        self.publish_time == metadata.publish_time() && self.is_alike(metadata)
    }

    /// Whether a chunk is the next one, from a producer that gives each its own publish time.
    pub fn is_continued_by(&self, metadata: &MessageMetadata) -> bool {
        let last = self.positions.last_key_value();
        last.is_some_and(|(index, _)| index + 1 == metadata.chunk_id()) && self.is_alike(metadata)
    }

    fn is_alike(&self, metadata: &MessageMetadata) -> bool {
        self.count == metadata.num_chunks_from_msg() && self.uuid == metadata.uuid()
    }

    /// Adds the chunk with an index below the count. If the producer has sent it twice, the result is
    /// the later entry, which is not needed.
    pub fn add(
        &mut self,
        (index, position): (i32, Position),
        redelivery_count: u32,
        chunk: Result<Bytes>,
    ) -> Option<Position> {
        self.first = self.first.min(position);
        if let Some(known) = self.positions.get_mut(&index) {
            let (earlier, later) = (position.min(*known), position.max(*known));
            *known = earlier;
            return (earlier != later).then_some(later);
        }
        self.positions.insert(index, position);
        self.redelivery_count = self.redelivery_count.min(redelivery_count);
        if let Content::Kept(payload) = &mut self.content
            && let Err(error) = chunk.and_then(|chunk| payload.add(index, chunk))
        {
            self.content = Content::Unreadable(error);
        }
        None
    }

    pub fn keep_original(&mut self, index: i32, original: Original) {
        let bytes = self.originals_charge.bytes() + original.payload.len() as u64;
        let is_wanted = !matches!(self.content, Content::Evicted) && bytes <= 2 * MESSAGE_BYTES_MAX;
        if is_wanted && !self.originals.contains_key(&index) {
            self.originals.insert(index, original);
            self.originals_charge.set(bytes);
        }
    }

    pub fn is_complete(&self) -> bool {
        self.positions.len() == self.count as usize
    }

    pub fn uuid(&self) -> &str {
        &self.uuid
    }

    pub fn publish_time(&self) -> u64 {
        self.publish_time
    }

    /// The position of its first entry.
    pub fn first(&self) -> Position {
        self.first
    }

    pub fn positions(&self) -> Vec<Position> {
        self.positions.values().copied().collect()
    }

    /// The memory that its payload holds and has reserved.
    pub fn bytes(&self) -> u64 {
        let payload = match &self.content {
            Content::Kept(payload) => payload.held.bytes() + payload.reserved.bytes(),
            Content::Evicted | Content::Unreadable(_) => 0,
        };
        payload + self.originals_charge.bytes()
    }

    /// Expects no further chunk.
    pub fn release_reservation(&mut self) {
        if let Content::Kept(payload) = &mut self.content {
            payload.reserved.set(0);
        }
    }

    pub fn has_first_chunk(&self) -> bool {
        self.positions.contains_key(&0)
    }

    /// Drops the payload, and keeps the positions.
    pub fn evict(&mut self) {
        self.content = Content::Evicted;
        self.originals.clear();
        self.originals_charge.set(0);
    }

    pub fn finish(mut self) -> Assembled {
        if self.originals.len() < self.positions.len() {
            self.originals.clear();
        }
        Assembled {
            positions: self.positions(),
            originals: self.originals.into_values().collect(),
            redelivery_count: self.redelivery_count,
            payload: match self.content {
                Content::Kept(payload) => Some(Ok(payload.bytes.into())),
                Content::Evicted => None,
                Content::Unreadable(error) => Some(Err(error)),
            },
        }
    }
}

impl Payload {
    fn add(&mut self, index: i32, chunk: Bytes) -> Result<()> {
        let size = self.held.bytes() + chunk.len() as u64;
        if size > MESSAGE_BYTES_MAX {
            let text = format!("the chunked message is larger than {MESSAGE_BYTES_MAX} bytes");
            return Err(Error::new(ErrorKind::MessageTooLarge, text));
        }
        self.held.set(size);
        (self.reserved).set(self.reserved.bytes().saturating_sub(chunk.len() as u64));
        self.later.insert(index, chunk);
        while let Some(chunk) = self.later.remove(&self.next) {
            if self.next == 0 {
                // The declared size may be wrong; the vector then grows as needed.
                let _ = self
                    .bytes
                    .try_reserve_exact((size + self.reserved.bytes()) as usize);
            }
            self.bytes.extend_from_slice(&chunk);
            self.next += 1;
        }
        Ok(())
    }
}
