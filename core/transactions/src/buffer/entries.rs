//! The stored state of a buffer, and its changes since the last record.

use super::OpenTransaction;
use super::outcomes::{Outcomes, Summary};
use bytes::BytesMut;
use hulse_cursor::codec::{Reader, put_number, put_position, put_positions, put_txn_id};
use hulse_cursor::{CursorError, EntryRanges, PositionSet};
use hulse_events::transactions::{Outcome, TxnId, TxnInfo};
use hulse_model::Position;
use std::collections::BTreeMap;

/// No ledger has this entry. Among the aborted entries of a record, it says that the log has the outcomes,
/// and that the record may lack those up to its ledger. Older versions drop it.
const FORGOTTEN: i64 = u32::MAX as i64;

#[derive(Debug)]
pub(super) struct Entries {
    /// The last entry that was looked at.
    last: Position,
    open: BTreeMap<TxnId, Open>,
    by_first_entry: BTreeMap<Position, (TxnId, Option<TxnInfo>)>,
    aborted: PositionSet,
    /// Commits that the log lacks. They are stored as open, so a record knows no more than the log.
    unlogged: BTreeMap<TxnId, PositionSet>,
    /// The last trimmed ledger that may have had aborted entries.
    forgotten_to: i64,
    /// Whether the log has all commits. Older versions kept them only here.
    is_derived: bool,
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
            unlogged: BTreeMap::new(),
            forgotten_to: -1,
            is_derived: true,
            changes: Changes::default(),
        }
    }

    /// For records to be applied to.
    pub fn undecoded() -> Entries {
        Entries {
            is_derived: false,
            ..Entries::after(Position::EARLIEST)
        }
    }

    /// Of a log that lacks its commits.
    pub fn underived(last: Position, aborted: &PositionSet) -> Entries {
        Entries {
            last,
            aborted: aborted.clone(),
            ..Entries::undecoded()
        }
    }

    pub fn is_derived(&self) -> bool {
        self.is_derived
    }

    /// The entries up to here may be aborted although they are not known as such.
    pub fn forgotten_to(&self) -> Position {
        Position::new(self.forgotten_to, FORGOTTEN)
    }

    pub fn unlogged(&self) -> impl Iterator<Item = TxnId> {
        self.unlogged.keys().copied()
    }

    pub fn is_unlogged(&self, id: TxnId) -> bool {
        self.unlogged.contains_key(&id)
    }

    pub fn on_logged(&mut self, committed: impl IntoIterator<Item = TxnId>) {
        self.is_derived = true;
        for id in committed {
            if let Some(positions) = self.unlogged.remove(&id) {
                self.record_end(id, &positions);
            }
        }
    }

    /// What it knows of the entries after a position.
    pub fn summary(&self, after: Position) -> Summary {
        Summary {
            after,
            up_to: self.last,
            open: self.open.keys().copied().collect(),
            aborted: self.aborted.clone(),
        }
    }

    /// Applies what the log says.
    pub fn replay(&mut self, outcomes: Outcomes, ranges: &EntryRanges) {
        let mut ended = Vec::from_iter(
            outcomes
                .committed
                .into_iter()
                .map(|id| (id, Outcome::Committed)),
        );
        if let Some(summary) = outcomes.summary {
            let judged = self
                .open
                .iter()
                .filter_map(|(id, open)| Some((*id, summary.outcome(*id, &open.positions)?)));
            ended.extend(judged);
        }
        for (id, outcome) in ended {
            self.end(id, outcome, ranges);
            if let Some(positions) = self.unlogged.remove(&id) {
                self.record_end(id, &positions);
            }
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

    pub fn open_positions(&self) -> impl Iterator<Item = (TxnId, &PositionSet)> {
        self.open.iter().map(|(id, open)| (*id, &open.positions))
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
        if outcome == Outcome::Committed {
            self.unlogged.entry(id).or_default().merge(&positions);
            return Some(positions);
        }
        self.record_end(id, &positions);
        positions.retain_existing(|ledger| ranges.last_of(ledger));
        for run in positions.runs() {
            self.aborted.insert(run);
            self.changes.aborted.insert(run);
        }
        Some(positions)
    }

    fn record_end(&mut self, id: TxnId, positions: &PositionSet) {
        // A transaction that begins and commits between two records is in neither.
        let unsaved = self.changes.open.remove(&id);
        if unsaved.is_none_or(|unsaved| unsaved.count() < positions.count()) {
            self.changes.ended.push(id);
        }
    }

    /// After a restore of the metadata store, the log may lack entries for a while. They are then replayed.
    pub fn limit_to(&mut self, end: Position) {
        self.last = self.last.min(end);
    }

    pub fn retain_existing(&mut self, ranges: &EntryRanges) {
        let first = ranges.first().map_or(i64::MAX, |it| it.ledger);
        let trimmed = self.aborted.ledgers().range(..first).next_back();
        self.forgotten_to = self.forgotten_to.max(trimmed.map_or(-1, |it| *it.0));
        if !self.is_derived {
            self.forgotten_to = ranges
                .first()
                .map_or(ranges.end().ledger, |it| it.ledger - 1);
        }
        self.aborted
            .retain_existing(|ledger| ranges.last_of(ledger));
    }

    pub fn encode(&mut self, is_snapshot: bool, out: &mut BytesMut) {
        let changes = std::mem::take(&mut self.changes);
        let all = self.open.iter().map(|(id, open)| (id, &open.positions));
        let (ended, open, mut aborted) = match is_snapshot {
            true => (
                Vec::new(),
                Vec::from_iter(all.chain(&self.unlogged)),
                self.aborted.clone(),
            ),
            false => (
                changes.ended,
                Vec::from_iter(&changes.open),
                changes.aborted,
            ),
        };
        if self.is_derived {
            aborted.insert_one(self.forgotten_to());
        }
        put_position(out, self.last);
        put_number(out, ended.len() as u64);
        ended.into_iter().for_each(|id| put_txn_id(out, id));
        put_number(out, open.len() as u64);
        for (id, positions) in open {
            put_txn_id(out, *id);
            put_positions(out, positions);
        }
        put_positions(out, &aborted);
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
        let mut ledgers = changes.aborted.ledgers().keys().copied();
        let forgotten_to =
            ledgers.find(|ledger| changes.aborted.contains(Position::new(*ledger, FORGOTTEN)));
        (self.last, self.is_derived) = (last, forgotten_to.is_some());
        self.forgotten_to = self.forgotten_to.max(forgotten_to.unwrap_or(-1));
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
