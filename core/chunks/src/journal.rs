//! Writes the snapshots of the index, one at a time.

use crate::CURSOR_NAME;
use crate::index::Host;
use bytes::Bytes;
use hulse_events::log::{CursorRecord, OpId};
use hulse_events::{LogError, LogRequest};
use hulse_model::{Instant, Position};
use std::time::Duration;

/// A snapshot is written after this many bytes of entries, which bounds the replay.
const UNSAVED_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// What replaying an entry costs besides its size.
const ENTRY_OVERHEAD_BYTES: u64 = 256;

pub(crate) const RETRY_AFTER: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct Journal {
    is_created: bool,
    is_wanted: bool,
    /// No load may fall back to a snapshot before the next one.
    needs_reset: bool,
    has_failed: bool,
    unsaved_bytes: u64,
    /// The first chunk that no write has, and when to start one.
    unsaved: Option<(Position, Instant)>,
    /// The first chunk that only the write in flight or a failed one has.
    saving: Option<Position>,
    in_flight: Option<OpId>,
    retry_at: Option<Instant>,
}

impl Journal {
    pub fn restored(is_intact: bool) -> Journal {
        Journal {
            is_created: true,
            needs_reset: !is_intact,
            ..Journal::default()
        }
    }

    pub fn is_created(&self) -> bool {
        self.is_created
    }

    pub fn is_writing(&self) -> bool {
        self.in_flight.is_some()
    }

    pub fn has_failed(&self) -> bool {
        self.has_failed
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.retry_at
            .or(self.unsaved.filter(|_| !self.is_writing()).map(|it| it.1))
    }

    pub fn first_unsaved(&self) -> Option<Position> {
        self.saving.or(self.unsaved.map(|it| it.0))
    }

    pub fn count_chunk(&mut self, position: Position, save_at: Instant) {
        self.unsaved.get_or_insert((position, save_at));
    }

    /// Asks for a snapshot that replaces all earlier ones.
    pub fn request(&mut self) {
        (self.is_wanted, self.needs_reset) = (true, true);
    }

    /// Asks for a snapshot if a load would have to replay anything.
    pub fn flush(&mut self) {
        self.is_wanted |= self.unsaved_bytes > 0;
    }

    pub fn count_entry(&mut self, bytes: u64) {
        if self.is_created {
            self.unsaved_bytes += bytes + ENTRY_OVERHEAD_BYTES;
            self.is_wanted |= self.unsaved_bytes >= UNSAVED_BYTES_MAX;
        }
    }

    /// Starts the next write if one is due, and returns whether it did.
    pub fn write(&mut self, host: &mut impl Host, encode: impl FnOnce() -> Bytes) -> bool {
        self.retry_at.take_if(|at| *at <= host.time().instant);
        self.is_wanted |= self
            .unsaved
            .is_some_and(|(_, at)| at <= host.time().instant);
        if !self.is_wanted || self.is_writing() || self.retry_at.is_some() {
            return false;
        }
        (self.is_wanted, self.unsaved_bytes) = (false, 0);
        (self.saving, self.unsaved) = (self.first_unsaved(), None);
        let (name, snapshot) = (CURSOR_NAME.to_owned(), encode());
        if !self.is_created && self.has_failed {
            // The failed creation may have left the cursor behind.
            let name = name.clone();
            host.log(|op_id| LogRequest::DeleteCursor { op_id, name });
        }
        let is_reset = std::mem::take(&mut self.needs_reset);
        self.in_flight = Some(host.log(|op_id| match self.is_created {
            false => LogRequest::CreateCursor {
                op_id,
                name,
                snapshot,
            },
            true => {
                let record = if is_reset {
                    CursorRecord::Reset
                } else {
                    CursorRecord::Snapshot
                };
                let record = record(snapshot);
                LogRequest::SaveCursor {
                    op_id,
                    name,
                    record,
                }
            }
        }));
        true
    }

    /// Returns whether the write in flight has succeeded. A failed one is repeated.
    pub fn on_saved(
        &mut self,
        op_id: OpId,
        result: Result<(), LogError>,
        host: &mut impl Host,
    ) -> bool {
        if self.in_flight.take_if(|own| *own == op_id).is_none() {
            return false;
        }
        let Err(error) = result else {
            (self.is_created, self.has_failed, self.saving) = (true, false, None);
            return true;
        };
        self.request();
        if !matches!(error, LogError::SnapshotNeeded(_)) {
            self.retry_at = Some(host.time().instant.after(RETRY_AFTER));
            if !std::mem::replace(&mut self.has_failed, true) {
                host.warn(format!(
                    "the index of chunked messages cannot be stored: {error}; trying again"
                ));
            }
        }
        false
    }
}
