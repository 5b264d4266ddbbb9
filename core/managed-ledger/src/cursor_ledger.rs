//! An open cursor ledger and its pending records.

use crate::context::{Caller, Context};
use crate::record::{self, Kind, State};
use crate::settings::Settings;
use bytes::Bytes;
use hulse_collections::SmallQueue;
use hulse_events::log::OpId;
use hulse_model::ledger::LedgerError;

/// One cursor ledger that this owner writes.
#[derive(Debug)]
pub(crate) struct CursorLedger {
    pub(crate) ledger: i64,
    next_entry: i64,
    confirmed: i64,
    bytes: u64,
    base: i64,
    /// The last entry id of each record in flight, and the operation to reply to.
    pending: SmallQueue<(i64, Option<OpId>)>,
    failed: bool,
    /// The records from the last snapshot on, if the ledger may be sealed for inactivity.
    state: Option<Box<State>>,
}

impl CursorLedger {
    pub(crate) fn new(ledger: i64) -> CursorLedger {
        CursorLedger {
            ledger,
            next_entry: 0,
            confirmed: -1,
            bytes: 0,
            base: 0,
            pending: SmallQueue::default(),
            failed: false,
            state: None,
        }
    }

    /// Appends a record.
    pub(crate) fn write(
        &mut self,
        ctx: &mut Context,
        caller: &Caller,
        settings: &Settings,
        kind: Kind,
        body: &Bytes,
        op_id: Option<OpId>,
    ) {
        if kind == Kind::Snapshot {
            self.base = self.next_entry;
            let is_small = body.len() <= settings.node_snapshot_bytes_max;
            self.state = (is_small && settings.inactive_timeout.is_some()).then(|| {
                let (snapshot, deltas) = (body.clone(), Vec::new());
                Box::new(State { snapshot, deltas })
            });
        } else if let Some(state) = &mut self.state {
            state.deltas.push(body.clone());
        }
        for entry in record::split(kind, self.base, body, settings.cursor_part_bytes_max) {
            self.bytes += entry.len() as u64;
            ctx.append(
                caller,
                self.ledger,
                self.next_entry,
                self.confirmed,
                self.bytes,
                entry,
            );
            self.next_entry += 1;
        }
        self.pending.push_back((self.next_entry - 1, op_id));
    }

    /// Handles an append reply. Returns the records that are now stored or, on the first failure,
    /// all pending records, which fail with it.
    pub(crate) fn handle_reply(
        &mut self,
        entry: i64,
        result: Result<(), LedgerError>,
    ) -> Result<Vec<OpId>, (Vec<OpId>, LedgerError)> {
        // Invariant: replies arrive only for entries that were appended.
        assert!(
            entry < self.next_entry,
            "reply for entry {entry} of ledger {}, which was never appended",
            self.ledger
        );
        match result {
            Ok(()) if !self.failed => {
                self.confirmed = entry;
                let mut stored = Vec::new();
                while let Some((last, op_id)) = self.pending.front().copied()
                    && last <= entry
                {
                    self.pending.pop_front();
                    stored.extend(op_id);
                }
                Ok(stored)
            }
            Ok(()) => Ok(Vec::new()),
            Err(error) => {
                self.failed = true;
                let failed = std::mem::take(&mut self.pending)
                    .into_iter()
                    .filter_map(|(_, op_id)| op_id)
                    .collect();
                Err((failed, error))
            }
        }
    }

    /// What a successor must start with, if that was kept.
    pub(crate) fn take_state(&mut self) -> Option<State> {
        self.state.take().map(|state| *state)
    }

    /// The operations of the records in flight.
    pub(crate) fn into_pending(self) -> impl Iterator<Item = OpId> {
        self.pending.into_iter().filter_map(|(_, op_id)| op_id)
    }

    /// Whether records are in flight.
    pub(crate) fn is_busy(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Whether an append failed; the ledger then accepts no more records.
    pub(crate) fn has_failed(&self) -> bool {
        self.failed
    }

    /// Whether the ledger should roll over at the next snapshot.
    pub(crate) fn is_full(&self, settings: &Settings) -> bool {
        self.next_entry >= settings.cursor_ledger_entries_max
            || self.bytes >= settings.cursor_ledger_bytes_max
    }

    /// The last confirmed entry and the bytes written, for sealing once nothing is pending.
    pub(crate) fn end(&self) -> (i64, u64) {
        (self.confirmed, self.bytes)
    }
}
