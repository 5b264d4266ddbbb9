//! Records as plain entries, in which a batch itself flags its removed messages. Apache Pulsar's
//! compacted ledgers have that form.

use crate::block::Record;
use crate::entry::{Content, Entry};
use bytes::Bytes;
use hulse_events::compaction::LastCompacted;
use hulse_model::{AckSet, Position};

impl Record {
    /// The record of such an entry, and the last message that a consumer receives from it.
    #[must_use]
    pub fn from_entry(position: Position, body: Bytes) -> (Record, Option<LastCompacted>) {
        let entry = Entry::read(&body);
        let kept =
            unflagged(&entry).filter(|it| Some(it.count_within(u32::MAX)) != entry.batch_size);
        let length = kept
            .as_ref()
            .map(|it| it.length() as u32)
            .or(entry.batch_size);
        let has_message = !matches!(
            entry.content,
            Content::Marker | Content::Chunk { is_last: false, .. }
        );
        let last = (has_message && length != Some(0)).then(|| LastCompacted {
            position,
            batch_index: length.map(|it| it - 1),
            publish_time_ms: entry.publish_time_ms,
        });
        let kept = kept.filter(|it| !it.is_empty());
        (
            Record {
                position,
                body,
                kept,
                is_incomplete: false,
                tombstones: None,
            },
            last,
        )
    }

    /// The entry with its removed messages flagged. `None` if it cannot be compressed again.
    #[must_use]
    pub fn to_entry(&self) -> Option<Bytes> {
        let Some(kept) = &self.kept else {
            return Some(self.body.clone());
        };
        let entry = Entry::read(&self.body);
        match &entry.content {
            Content::Batch(batch) if unflagged(&entry).as_ref() != Some(kept) => {
                batch.rewrite(kept)
            }
            _ => Some(self.body.clone()),
        }
    }
}

fn unflagged(entry: &Entry<'_>) -> Option<AckSet> {
    let Content::Batch(batch) = &entry.content else {
        return None;
    };
    let mut set = AckSet::full(entry.batch_size?);
    (0..)
        .zip(batch.messages())
        .filter(|(_, it)| it.is_none())
        .for_each(|(index, _)| set.clear(index));
    Some(set)
}
