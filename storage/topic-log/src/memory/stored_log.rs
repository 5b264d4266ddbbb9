//! The durable state of an in-memory log.

use super::compaction::StoredCompaction;
use bytes::Bytes;
use hulse_events::log::{BucketId, CursorRecord, SavedBucket, SavedCursor};
use hulse_events::{LogError, StoredEntry};
use hulse_io::Rng;
use hulse_model::Position;
use std::collections::{BTreeMap, BTreeSet};

/// The state of one topic that survives a crash.
#[derive(Debug, Default)]
pub(super) struct StoredLog {
    pub(super) entries: BTreeMap<Position, Bytes>,
    pub(super) damaged: BTreeSet<Position>,
    pub(super) cursors: BTreeMap<String, SavedCursor>,
    pub(super) properties: BTreeMap<String, String>,
    pub(super) buckets: BTreeMap<BucketId, Vec<Bytes>>,
    pub(super) compaction: StoredCompaction,
    pub(super) terminated: Option<Position>,
    /// Cursors that lost a record.
    pub(super) needs_snapshot: BTreeSet<String>,
    /// The current ledger, if any.
    pub(super) ledger: Option<i64>,
    /// Entries after the last stored one that were reported as not stored. They may reappear after
    /// a crash.
    pub(super) unconfirmed: Vec<Bytes>,
}

impl StoredLog {
    pub(super) fn entry_ranges(&self) -> Vec<(i64, i64)> {
        let mut last: BTreeMap<i64, i64> = BTreeMap::new();
        for position in self.entries.keys() {
            last.insert(position.ledger, position.entry);
        }
        last.into_iter().collect()
    }

    pub(super) fn bytes(&self) -> Vec<(i64, u64)> {
        let mut bytes: BTreeMap<i64, u64> = BTreeMap::new();
        for (position, body) in &self.entries {
            *bytes.entry(position.ledger).or_default() += body.len() as u64;
        }
        bytes.into_iter().collect()
    }

    pub(super) fn store(&mut self, body: Bytes, last_ledger: &mut i64, roll: bool) -> Position {
        self.unconfirmed.clear();
        let after = self.entries.last_key_value().map(|(last, _)| last.after());
        let position = match (self.ledger, after) {
            (Some(ledger), Some(after)) if ledger == after.ledger && !roll => after,
            _ => {
                *last_ledger += 1;
                self.ledger = Some(*last_ledger);
                Position::new(*last_ledger, 0)
            }
        };
        self.entries.insert(position, body);
        position
    }

    pub(super) fn recover_unconfirmed(&mut self, last_ledger: &mut i64, rng: &mut dyn Rng) {
        let unconfirmed = std::mem::take(&mut self.unconfirmed);
        for body in unconfirmed {
            if rng.chance(500, 1000) {
                break;
            }
            self.store(body, last_ledger, false);
        }
    }

    pub(super) fn read(
        &self,
        from: Position,
        until: Position,
        entries_max: u32,
        bytes_max: usize,
    ) -> (Vec<StoredEntry>, Vec<Position>) {
        let (mut entries, mut damaged, mut bytes) = (Vec::new(), Vec::new(), 0);
        if from > until {
            return (entries, damaged);
        }
        for (position, body) in self.entries.range(from..=until) {
            if entries.len() + damaged.len() >= (entries_max as usize).max(1) {
                break;
            }
            if self.damaged.contains(position) {
                damaged.push(*position);
                continue;
            }
            bytes += body.len();
            if bytes > bytes_max && !entries.is_empty() {
                break;
            }
            entries.push(StoredEntry {
                position: *position,
                body: body.clone(),
            });
        }
        (entries, damaged)
    }

    pub(super) fn entry(&self, position: Position) -> Option<StoredEntry> {
        self.entries.get(&position).map(|body| StoredEntry {
            position,
            body: body.clone(),
        })
    }

    pub(super) fn buckets(&self) -> Vec<SavedBucket> {
        let saved = self.buckets.iter().filter_map(|(bucket, blocks)| {
            Some(SavedBucket {
                bucket: *bucket,
                blocks: u32::try_from(blocks.len()).ok()?,
                last: blocks.last()?.clone(),
            })
        });
        saved.collect()
    }

    pub(super) fn write_bucket(&mut self, blocks: Vec<Bytes>, last_ledger: &mut i64) -> BucketId {
        *last_ledger += 1;
        self.buckets.insert(*last_ledger, blocks);
        *last_ledger
    }

    pub(super) fn block(&self, bucket: BucketId, block: u32) -> Result<Bytes, LogError> {
        let blocks = self.buckets.get(&bucket);
        let blocks = blocks.or_else(|| self.compaction.blocks_of(bucket));
        let found = blocks.and_then(|blocks| blocks.get(block as usize));
        let missing = || LogError::Damaged(format!("bucket {bucket} has no block {block}"));
        found.cloned().ok_or_else(missing)
    }

    pub(super) fn create_cursor(&mut self, name: &str, snapshot: Bytes) -> Result<(), LogError> {
        if self.cursors.contains_key(name) {
            return Err(LogError::Io(format!("cursor {name} already exists")));
        }
        let cursor = SavedCursor {
            name: name.to_owned(),
            snapshot,
            deltas: Vec::new(),
            lost: None,
        };
        self.cursors.insert(name.to_owned(), cursor);
        Ok(())
    }

    pub(super) fn save(&mut self, name: &str, record: CursorRecord) -> Result<(), LogError> {
        let Some(cursor) = self.cursors.get_mut(name) else {
            return Err(LogError::Io(format!(
                "cursor {name} does not exist: create it first"
            )));
        };
        match record {
            CursorRecord::Snapshot(snapshot) | CursorRecord::Reset(snapshot) => {
                self.needs_snapshot.remove(name);
                cursor.snapshot = snapshot;
                cursor.deltas.clear();
            }
            CursorRecord::Delta(_) if self.needs_snapshot.contains(name) => {
                return Err(LogError::Io(
                    "an earlier cursor record was not stored: the next one must be a snapshot"
                        .to_owned(),
                ));
            }
            CursorRecord::Delta(delta) => cursor.deltas.push(delta),
        }
        Ok(())
    }

    /// Randomly stores or loses an unconfirmed record. After a loss, later deltas are lost too.
    pub(super) fn maybe_save(&mut self, name: String, record: CursorRecord, rng: &mut dyn Rng) {
        if self.needs_snapshot.contains(&name) && matches!(record, CursorRecord::Delta(_)) {
            return;
        }
        if rng.chance(500, 1000) {
            // There is no caller to report a failure to.
            let _ = self.save(&name, record);
        } else {
            self.needs_snapshot.insert(name);
        }
    }

    pub(super) fn trim(&mut self, up_to: Position) -> Option<Position> {
        let entry_ranges = self.entry_ranges();
        let stays = |(ledger, last): &(i64, i64)| {
            Position::new(*ledger, *last) > up_to || self.ledger == Some(*ledger)
        };
        let first_kept = entry_ranges
            .iter()
            .position(stays)
            .unwrap_or(entry_ranges.len());
        if first_kept == 0 {
            return None;
        }
        let first = match entry_ranges.get(first_kept) {
            Some((ledger, _)) => Position::new(*ledger, 0),
            None => Position::new(entry_ranges.last()?.0.saturating_add(1), 0),
        };
        self.entries = self.entries.split_off(&first);
        self.damaged = self.damaged.split_off(&first);
        Some(first)
    }
}
