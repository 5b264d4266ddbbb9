//! An open cursor ledger: which records wait for it, in order, and whether it is still good.

use crate::context::{Caller, Context};
use crate::record::{self, Kind};
use crate::settings::Settings;
use crate::storage::StorageError;
use bytes::Bytes;
use hulse_collections::SmallQueue;
use hulse_events::log::OpId;

/// One cursor ledger that this owner writes.
#[derive(Debug)]
pub(crate) struct CursorLedger {
    pub(crate) ledger: i64,
    next_entry: i64,
    confirmed: i64,
    bytes: u64,
    base: i64,
    /// Last entry of each record under way, and whom to tell.
    pending: SmallQueue<(i64, Option<OpId>)>,
    failed: bool,
}

impl CursorLedger {
    /// A new, empty one.
    pub(crate) fn new(ledger: i64) -> CursorLedger {
        CursorLedger {
            ledger,
            next_entry: 0,
            confirmed: -1,
            bytes: 0,
            base: 0,
            pending: SmallQueue::default(),
            failed: false,
        }
    }

    /// Writes a record after those before it.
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

    /// An entry was answered. Beside success: the records that are now stored. On the first failure:
    /// all that wait, which fail with it.
    pub(crate) fn handle_reply(
        &mut self,
        entry: i64,
        result: Result<(), StorageError>,
    ) -> Result<Vec<OpId>, (Vec<OpId>, StorageError)> {
        // Invariant: answers come for entries that were appended.
        assert!(
            entry < self.next_entry,
            "an answer for entry {entry} of ledger {}, which has fewer",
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

    /// Whom to tell of the records under way.
    pub(crate) fn into_pending(self) -> impl Iterator<Item = OpId> {
        self.pending.into_iter().filter_map(|(_, op_id)| op_id)
    }

    /// Records are under way.
    pub(crate) fn is_busy(&self) -> bool {
        !self.pending.is_empty()
    }

    /// It takes no more records: one failed.
    pub(crate) fn has_failed(&self) -> bool {
        self.failed
    }

    /// Large enough to be left behind at the next snapshot.
    pub(crate) fn is_full(&self, settings: &Settings) -> bool {
        self.next_entry >= settings.cursor_ledger_entries_max
            || self.bytes >= settings.cursor_ledger_bytes_max
    }

    /// Its last confirmed entry and the bytes written: what it is sealed with when nothing waits.
    pub(crate) fn end(&self) -> (i64, u64) {
        (self.confirmed, self.bytes)
    }
}
