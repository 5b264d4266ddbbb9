//! Decides which messages a round keeps.
//!
//! Both passes number the new messages that have a key. A new message is kept if its number is the
//! one recorded for its key, and one from the previous compacted ledger if its key has no number.

use crate::block::Record;
use crate::entry::{Batch, Content, Entry, Message};
use crate::key_table::{KeyTable, Name};
use crate::settings::CompactionSettings;
use crate::tombstones::TombstoneRetention;
use hulse_events::compaction::LastCompacted;
use hulse_model::AckSet;

/// The cost of a message besides its size, in bytes that take as long.
const MESSAGE_WORK: usize = 128;

/// Leaves room for the messages of one more entry.
const NUMBER_MAX: u32 = u32::MAX / 2;

/// Recompression can enlarge a batch. A large one must still fit into the frames of bookies and
/// clients, whose limits have 10 KiB to spare.
const LARGE_ENTRY_BYTES: usize = 1024 * 1024;
const GROWTH_BYTES_MAX: usize = 4096;

#[derive(Debug)]
pub(crate) struct Selection {
    table: KeyTable,
    table_bytes_max: usize,
    retain_null_keys: bool,
    retention: TombstoneRetention,
    scanned: Pass,
    copied: Pass,
    /// An entry with unknown keys was kept. It may hold a value that a later tombstone deletes, so
    /// all consumers need that tombstone.
    has_opaque: bool,
    /// The number of messages that new consumers no longer receive.
    pub removed: u64,
    /// Those of them that had no key.
    pub keyless: u64,
    /// The number of entries that new consumers receive.
    pub entries: u64,
    /// The last message that they receive.
    pub last: Option<LastCompacted>,
    /// The last tombstone that is kept for other consumers.
    pub last_tombstone: Option<LastCompacted>,
    /// Grows with the time that the entries took.
    pub work: usize,
}

/// The new entries that a pass has seen.
#[derive(Debug, Default, PartialEq, Eq)]
struct Pass {
    entries: u64,
    /// The number of the last message.
    number: u32,
}

/// What becomes of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Decision {
    Keep,
    /// It is kept for consumers that may have an older value of its key.
    KeepTombstone,
    Remove,
}

impl Selection {
    pub(crate) fn new(
        settings: &CompactionSettings,
        retention: TombstoneRetention,
        seed: u64,
    ) -> Selection {
        Selection {
            table: KeyTable::new(seed),
            table_bytes_max: settings.memory_bytes / 4 * 3,
            retain_null_keys: settings.retain_null_keys,
            retention,
            scanned: Pass::default(),
            copied: Pass::default(),
            has_opaque: false,
            removed: 0,
            keyless: 0,
            entries: 0,
            last: None,
            last_tombstone: None,
            work: 0,
        }
    }

    /// Whether the first pass must end.
    pub(crate) fn is_full(&self) -> bool {
        self.table.bytes() >= self.table_bytes_max || self.scanned.number >= NUMBER_MAX
    }

    /// Whether both passes saw the same entries. Otherwise their numbers disagree.
    pub(crate) fn is_consistent(&self) -> bool {
        self.scanned == self.copied
    }

    /// The first pass over a new entry.
    pub(crate) fn scan(&mut self, body: &[u8]) {
        self.scanned.entries += 1;
        match self.read(body).content {
            Content::Single(message) => self.record(message.key, None),
            Content::Chunk { key, uuid, is_last } if is_last => self.record(key, Some(uuid)),
            Content::Batch(batch) => {
                for message in batch.messages().flatten() {
                    self.record(message.key, None);
                }
            }
            Content::Chunk { .. } | Content::Marker | Content::Opaque => {}
        }
    }

    fn record(&mut self, key: Option<&[u8]>, uuid: Option<&[u8]>) {
        self.scanned.number += u32::from(key.is_some());
        let id = uuid.map(|uuid| chunked_message_id(key, uuid));
        let names = [key.map(Name::Key), id.as_deref().map(Name::ChunkedMessage)];
        for name in names.into_iter().flatten() {
            self.table.insert(name, self.scanned.number);
        }
    }

    fn read<'a>(&mut self, body: &'a [u8]) -> Entry<'a> {
        let entry = Entry::read(body);
        self.work += match &entry.content {
            Content::Batch(batch) => {
                batch.bytes() + entry.batch_size.unwrap_or(1) as usize * MESSAGE_WORK
            }
            Content::Opaque => body.len().max(entry.stated_bytes) + MESSAGE_WORK,
            _ => body.len() + MESSAGE_WORK,
        };
        entry
    }

    /// The second pass: what remains of a record. `is_new`: the first pass has seen it.
    pub(crate) fn copy(&mut self, record: &Record, is_new: bool) -> Option<Record> {
        self.copied.entries += u64::from(is_new);
        let entry = self.read(&record.body);
        let last = LastCompacted {
            position: record.position,
            batch_index: entry.batch_size.map(|size| size - 1),
            publish_time_ms: entry.publish_time_ms,
        };
        let mut copy = match entry.content {
            Content::Marker => {
                self.removed += 1;
                None
            }
            Content::Opaque => {
                self.has_opaque = true;
                self.last = Some(last);
                Some(record.clone())
            }
            Content::Single(message) => self
                .keeps(message, last, record, is_new)
                .then(|| record.clone()),
            Content::Chunk { key, uuid, is_last } => {
                self.copied.number += u32::from(is_new && is_last && key.is_some());
                let copy = self.copy_chunk(record, key, uuid, is_last, is_new);
                let is_removed = is_last && copy.is_none();
                self.removed += u64::from(is_removed);
                self.keyless += u64::from(is_removed && key.is_none());
                if is_last && copy.is_some() {
                    self.last = Some(last);
                }
                copy
            }
            Content::Batch(batch) => self.copy_batch(record, &batch, last, is_new),
        }?;
        let is_in_record = |message: LastCompacted| message.position == record.position;
        let has_tombstone = self.last_tombstone.is_some_and(is_in_record);
        copy.tombstones = if has_tombstone {
            self.retention.next_state(record)
        } else {
            None
        };
        self.entries += u64::from(!has_tombstone || self.last.is_some_and(is_in_record));
        Some(copy)
    }

    /// Decides on the message with this `id`, and updates the totals.
    fn keeps(
        &mut self,
        message: Message<'_>,
        id: LastCompacted,
        record: &Record,
        is_new: bool,
    ) -> bool {
        self.copied.number += u32::from(is_new && message.key.is_some());
        let decision = self.decide(message, record, is_new);
        match decision {
            Decision::Keep => self.last = Some(id),
            Decision::KeepTombstone => self.last_tombstone = Some(id),
            Decision::Remove => {}
        }
        let was_counted = message.deletes_key() && record.tombstones.is_some();
        self.removed += u64::from(decision != Decision::Keep && !was_counted);
        self.keyless += u64::from(decision == Decision::Remove && message.key.is_none() && is_new);
        decision != Decision::Remove
    }

    fn decide(&self, message: Message<'_>, record: &Record, is_new: bool) -> Decision {
        let is_current = match message.key {
            Some(key) => self.table.get(Name::Key(key)) == is_new.then_some(self.copied.number),
            None => self.retain_null_keys,
        };
        if !is_current {
            Decision::Remove
        } else if !message.deletes_key() || self.has_opaque {
            Decision::Keep
        } else if self.retention.next_state(record).is_some() {
            Decision::KeepTombstone
        } else {
            Decision::Remove
        }
    }

    /// A message's chunks are kept or removed together, and it counts from its last chunk on. Until
    /// then they are kept, because the rest may follow the horizon.
    fn copy_chunk(
        &self,
        record: &Record,
        key: Option<&[u8]>,
        uuid: &[u8],
        is_last: bool,
        is_new: bool,
    ) -> Option<Record> {
        let id = chunked_message_id(key, uuid);
        let own = self.table.get(Name::ChunkedMessage(&id));
        // A last chunk before this one ended an earlier message with the same id.
        let own = own.filter(|own| is_last || key.is_none() || *own > self.copied.number);
        let is_incomplete = own.is_none() && (is_new || record.is_incomplete);
        let is_latest = |key| self.table.get(Name::Key(key)) == own;
        (is_incomplete || key.map_or(self.retain_null_keys, is_latest)).then(|| Record {
            is_incomplete,
            ..record.clone()
        })
    }

    /// `last` is the id of the batch's last message.
    fn copy_batch(
        &mut self,
        record: &Record,
        batch: &Batch<'_>,
        last: LastCompacted,
        is_new: bool,
    ) -> Option<Record> {
        let size = last.batch_index? + 1;
        let before = record.kept.clone().unwrap_or_else(|| AckSet::full(size));
        let mut kept = before.clone();
        for (index, message) in (0..).zip(batch.messages()) {
            let id = LastCompacted {
                batch_index: Some(index),
                ..last
            };
            let is_kept = before.contains(index)
                && message.is_some_and(|message| self.keeps(message, id, record, is_new));
            if !is_kept {
                kept.clear(index);
            }
        }
        if kept == before {
            return Some(record.clone());
        }
        record.reduced_to(kept, batch)
    }
}

impl Record {
    /// The record with only these messages of its batch, unless there are none.
    pub(crate) fn reduced_to(&self, kept: AckSet, batch: &Batch<'_>) -> Option<Record> {
        if kept.is_empty() {
            return None;
        }
        // If the original bytes stay, consumers skip the removed messages by the ack set alone.
        let bytes_max = self.body.len().max(LARGE_ENTRY_BYTES) + GROWTH_BYTES_MAX;
        let body = batch.rewrite(&kept).filter(|body| body.len() <= bytes_max);
        Some(Record {
            body: body.unwrap_or_else(|| self.body.clone()),
            kept: Some(kept),
            ..*self
        })
    }
}

/// Expectation: a chunk's uuid is the producer's name and the sequence id. Without deduplication, a
/// restarted producer uses the same uuids again, also for other keys.
fn chunked_message_id(key: Option<&[u8]>, uuid: &[u8]) -> Vec<u8> {
    let mut id = uuid.len().to_be_bytes().to_vec();
    id.extend_from_slice(uuid);
    id.push(u8::from(key.is_some()));
    id.extend_from_slice(key.unwrap_or_default());
    id
}
