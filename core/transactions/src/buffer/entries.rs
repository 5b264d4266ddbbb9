//! The stored state of a buffer, and its changes since the last record.

use super::OpenTransaction;
use bytes::BytesMut;
use hulse_cursor::codec::{Reader, put_number, put_position, put_positions, put_txn_id};
use hulse_cursor::{CursorError, EntryRanges, PositionSet};
use hulse_events::transactions::{Outcome, TxnId, TxnInfo};
use hulse_model::Position;
use std::collections::BTreeMap;

#[derive(Debug)]
pub(super) struct Entries {
    /// The last entry that was looked at.
    last: Position,
    open: BTreeMap<TxnId, Open>,
    by_first_entry: BTreeMap<Position, (TxnId, Option<TxnInfo>)>,
    aborted: PositionSet,
    changes: Changes,
}

#[derive(Debug)]
struct Open {
    first: Position,
    positions: PositionSet,
}

#[derive(Debug, Default)]
struct Changes {
    ended: Vec<TxnId>,
    open: BTreeMap<TxnId, PositionSet>,
    aborted: PositionSet,
}

impl Entries {
    pub fn after(last: Position) -> Entries {
        Entries {
            last,
            open: BTreeMap::new(),
            by_first_entry: BTreeMap::new(),
            aborted: PositionSet::default(),
            changes: Changes::default(),
        }
    }

    pub fn last(&self) -> Position {
        self.last
    }

    pub fn aborted(&self) -> &PositionSet {
        &self.aborted
    }

    pub fn open(&self) -> impl ExactSizeIterator<Item = OpenTransaction<'_>> {
        self.by_first_entry
            .iter()
            .map(|(first, (id, info))| OpenTransaction {
                id: *id,
                first: *first,
                info: info.as_ref(),
            })
    }

    pub fn first_of(&self, id: TxnId) -> Option<Position> {
        Some(self.open.get(&id)?.first)
    }

    pub fn is_open(&self, position: Position) -> bool {
        self.open
            .values()
            .any(|open| open.positions.contains(position))
    }

    pub fn describe(&mut self, id: TxnId, info: &TxnInfo) {
        if let Some(open) = self.open.get(&id)
            && let Some((_, known @ None)) = self.by_first_entry.get_mut(&open.first)
        {
            *known = Some(info.clone());
        }
    }

    pub fn add(&mut self, position: Position, id: Option<TxnId>) {
        self.last = position;
        if let Some(id) = id {
            self.positions_of(id, position).insert_one(position);
            self.changes
                .open
                .entry(id)
                .or_default()
                .insert_one(position);
        }
    }

    /// Hides an entry whose transaction cannot be known.
    pub fn add_damaged(&mut self, position: Position) {
        self.last = self.last.max(position);
        self.aborted.insert_one(position);
        self.changes.aborted.insert_one(position);
    }

    fn positions_of(&mut self, id: TxnId, first: Position) -> &mut PositionSet {
        let open = self.open.entry(id).or_insert_with(|| {
            self.by_first_entry.insert(first, (id, None));
            Open {
                first,
                positions: PositionSet::default(),
            }
        });
        &mut open.positions
    }

    fn remove(&mut self, id: TxnId) -> Option<PositionSet> {
        let open = self.open.remove(&id)?;
        self.by_first_entry.remove(&open.first);
        Some(open.positions)
    }

    pub fn end(
        &mut self,
        id: TxnId,
        outcome: Outcome,
        ranges: &EntryRanges,
    ) -> Option<PositionSet> {
        let mut positions = self.remove(id)?;
        // A transaction that begins and commits between two records is in neither.
        let unsaved = self.changes.open.remove(&id);
        if unsaved.is_none_or(|unsaved| unsaved.count() < positions.count()) {
            self.changes.ended.push(id);
        }
        if outcome != Outcome::Committed {
            positions.retain_existing(|ledger| ranges.last_of(ledger));
            for run in positions.runs() {
                self.aborted.insert(run);
                self.changes.aborted.insert(run);
            }
        }
        Some(positions)
    }

    pub fn retain_existing(&mut self, ranges: &EntryRanges) {
        self.aborted
            .retain_existing(|ledger| ranges.last_of(ledger));
    }

    pub fn encode(&mut self, is_snapshot: bool, out: &mut BytesMut) {
        let changes = std::mem::take(&mut self.changes);
        let all = self.open.iter().map(|(id, open)| (id, &open.positions));
        let (ended, open, aborted) = match is_snapshot {
            true => (Vec::new(), Vec::from_iter(all), &self.aborted),
            false => (
                changes.ended,
                Vec::from_iter(&changes.open),
                &changes.aborted,
            ),
        };
        put_position(out, self.last);
        put_number(out, ended.len() as u64);
        ended.into_iter().for_each(|id| put_txn_id(out, id));
        put_number(out, open.len() as u64);
        for (id, positions) in open {
            put_txn_id(out, *id);
            put_positions(out, positions);
        }
        put_positions(out, aborted);
    }

    /// Applies a record, or nothing of it if it is corrupt.
    pub fn decode(&mut self, record: &mut Reader<'_>) -> Result<(), CursorError> {
        let (last, mut changes) = (record.position("last entry")?, Changes::default());
        for _ in 0..record.number("ended transactions")? {
            changes.ended.push(record.txn_id()?);
        }
        for _ in 0..record.number("open transactions")? {
            let id = record.txn_id()?;
            record.positions(changes.open.entry(id).or_default())?;
        }
        record.positions(&mut changes.aborted)?;
        self.last = last;
        for id in changes.ended {
            self.remove(id);
        }
        for (id, positions) in changes.open {
            for run in positions.runs() {
                self.positions_of(id, Position::new(run.ledger, run.first))
                    .insert(run);
            }
        }
        self.aborted.merge(&changes.aborted);
        Ok(())
    }
}
