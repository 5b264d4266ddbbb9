//! The pulled chunks that are acknowledged only together with the last chunk of their message.
//!
//! Apache Pulsar delivers and acknowledges each chunk by itself. If another link brings it the message,
//! the rest can be days away, and the local topic may abandon its part meanwhile. So the service must
//! keep those chunks, to deliver them again.

use hulse_model::Position;
use hulse_pulsar_wire::peek::MetadataPeek;
use std::collections::BTreeMap;

/// Beyond this many incomplete messages, one stays unacknowledged until the next subscription.
const MESSAGES_MAX: usize = 2_000;

#[derive(Default)]
pub(super) struct HeldChunks {
    /// By producer name and uuid.
    messages: BTreeMap<(String, String), Vec<Position>>,
}

impl HeldChunks {
    /// Adds a chunk, and returns the entries to acknowledge once it is stored.
    pub fn add(&mut self, position: Position, chunk: &MetadataPeek<'_>) -> Vec<Position> {
        let key = (
            chunk.producer_name.to_owned(),
            chunk.uuid.unwrap_or_default().to_owned(),
        );
        let mut held = self.messages.remove(&key).unwrap_or_default();
        held.push(position);
        if !chunk.is_non_final_chunk() {
            return held;
        }
        if self.messages.len() >= MESSAGES_MAX {
            self.messages.pop_first();
        }
        self.messages.insert(key, held);
        Vec::new()
    }
}
