//! Joins the chunks that one consumer gets.

use hulse_pulsar_wire::proto::MessageMetadata;
use hulse_reference_model::{MessageId, Position};
use std::collections::BTreeMap;

/// An entry, or the chunks of a message so far.
#[derive(Clone, Default)]
pub struct Joined {
    pub positions: Vec<Position>,
    pub payload: Vec<u8>,
    /// Whether the library has found a wrong checksum in one of them.
    pub is_damaged: bool,
}

/// What a chunk does to its message.
pub enum Progress {
    Incomplete,
    Complete(Joined),
    /// It is a later entry with a chunk that the message has. `hulse-client` acknowledges and ignores it.
    Copy,
    /// A reader has got this entry before it reconnected, or has chosen a start after the first chunk.
    Passed,
    /// It does not follow these chunks.
    OutOfTurn(Vec<Position>),
}

#[derive(Clone)]
pub struct Joiner {
    /// Otherwise any other entry ends a message.
    allows_interleaving: bool,
    /// It has kept its messages over a reconnect.
    has_resumed: bool,
    /// Its reader has started at an id in a compacted view, where the broker sends the rest of a message.
    may_lack_starts: bool,
    /// By message and uuid.
    incomplete: BTreeMap<(MessageId, String), Joined>,
}

impl Joiner {
    pub fn new(allows_interleaving: bool) -> Joiner {
        Joiner {
            allows_interleaving,
            has_resumed: false,
            may_lack_starts: false,
            incomplete: BTreeMap::new(),
        }
    }

    /// The joiner for a reader's next connection.
    pub fn resumed(&self) -> Joiner {
        Joiner {
            has_resumed: true,
            ..self.clone()
        }
    }

    pub fn allow_missing_starts(&mut self) {
        self.may_lack_starts = true;
    }

    pub fn add(&mut self, id: MessageId, metadata: &MessageMetadata, chunk: Joined) -> Progress {
        let key = (id, metadata.uuid().to_owned());
        let mut message = self.incomplete.remove(&key).unwrap_or_default();
        self.on_other_entry();
        let index = metadata.chunk_id() as usize;
        if self.has_resumed && message.positions.get(index) == chunk.positions.last() {
            self.incomplete.insert(key, message);
            return Progress::Passed;
        } else if index == 0 {
            message = Joined::default();
        } else if self.may_lack_starts && message.positions.is_empty() {
            return Progress::Passed;
        } else if self.allows_interleaving
            && index < message.positions.len()
            && chunk.positions.last() > message.positions.last()
        {
            self.incomplete.insert(key, message);
            return Progress::Copy;
        } else if index != message.positions.len() {
            return Progress::OutOfTurn(message.positions);
        }
        message.positions.extend(chunk.positions);
        message.payload.extend(chunk.payload);
        message.is_damaged |= chunk.is_damaged;
        if metadata.chunk_id() + 1 == metadata.num_chunks_from_msg() {
            return Progress::Complete(message);
        }
        self.incomplete.insert(key, message);
        Progress::Incomplete
    }

    /// An entry arrives that belongs to none of the incomplete messages.
    pub fn on_other_entry(&mut self) {
        if !self.allows_interleaving {
            self.clear();
        }
    }

    pub fn clear(&mut self) {
        self.incomplete.clear();
    }

    /// The earliest chunk of all incomplete messages.
    pub fn first_chunk(&self) -> Option<Position> {
        let messages = self.incomplete.values();
        messages.map(|message| message.positions[0]).min()
    }
}
