//! Writes the records of a reserved cursor.

use crate::{Host, Policy};
use bytes::Bytes;
use hulse_events::log::{CursorRecord, OpId};
use hulse_events::{BrokerError, ErrorCode, LogError, LogRequest, SavedCursor};
use hulse_model::Instant;
use std::time::Duration;

/// Paces the snapshots that go to the metadata store in place of deltas, while no ledger can be written.
const NODE_BYTES_PER_MS: usize = 64;

/// Numbers the records since the topic was loaded, from 1.
pub type RecordNumber = u64;

/// Stores a state as snapshots, and optionally deltas. One record is written at a time, and all
/// changes made meanwhile share the next. The first record creates the cursor.
#[derive(Debug)]
pub struct Writer {
    policy: &'static Policy,
    is_created: bool,
    /// No load may fall back to a record before the next one.
    needs_reset: bool,
    /// A write has failed, and none has succeeded since.
    has_failed: bool,
    is_wanted: bool,
    started: RecordNumber,
    stored: RecordNumber,
    in_flight: Option<OpId>,
    retry_at: Option<Instant>,
    /// The size of the latest snapshot.
    snapshot_bytes: usize,
    /// The size of the deltas after that snapshot.
    deltas_bytes: usize,
}

impl Writer {
    /// A writer whose cursor does not exist yet.
    #[must_use]
    pub fn new(policy: &'static Policy) -> Writer {
        Writer {
            policy,
            is_created: false,
            needs_reset: false,
            has_failed: false,
            is_wanted: false,
            started: 0,
            stored: 0,
            in_flight: None,
            retry_at: None,
            snapshot_bytes: 0,
            deltas_bytes: 0,
        }
    }

    /// A writer that continues these records, or replaces them if some are lost.
    #[must_use]
    pub fn restored(policy: &'static Policy, saved: &SavedCursor) -> Writer {
        Writer {
            is_created: true,
            needs_reset: saved.lost.is_some(),
            is_wanted: saved.lost.is_some(),
            snapshot_bytes: saved.snapshot.len(),
            deltas_bytes: saved.deltas.iter().map(Bytes::len).sum(),
            ..Writer::new(policy)
        }
    }

    pub(crate) fn policy(&self) -> &'static Policy {
        self.policy
    }

    /// Whether a load would find the cursor.
    #[must_use]
    pub fn is_created(&self) -> bool {
        self.is_created
    }

    /// Whether a record is in flight.
    #[must_use]
    pub fn is_writing(&self) -> bool {
        self.in_flight.is_some()
    }

    /// Whether a write has failed, and none has succeeded since.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        self.has_failed
    }

    /// The latest durable record.
    #[must_use]
    pub fn stored(&self) -> RecordNumber {
        self.stored
    }

    /// When a failed write is repeated.
    #[must_use]
    pub fn retry_at(&self) -> Option<Instant> {
        self.retry_at
    }

    pub(crate) fn retry_now(&mut self) {
        self.retry_at = None;
    }

    pub(crate) fn end_pacing(&mut self) {
        if !self.has_failed {
            self.retry_at = None;
        }
    }

    /// Asks for a record with all changes so far. Once stored, it also proves that no other broker
    /// had taken over the topic.
    pub fn request(&mut self) -> RecordNumber {
        self.is_wanted = true;
        self.started + 1
    }

    /// Asks for a snapshot that replaces all records, so that no load falls back to an earlier one.
    pub fn request_reset(&mut self) {
        self.needs_reset = true;
        self.request();
    }

    /// Starts a snapshot if a record is wanted and can be written. Returns whether it did.
    pub(crate) fn write_snapshot(
        &mut self,
        host: &mut impl Host,
        encode: impl FnOnce() -> Bytes,
    ) -> bool {
        if !self.can_start(host.time().instant) {
            return false;
        }
        // This owner writes no deltas, so a tool has added these.
        self.needs_reset |= self.deltas_bytes > 0;
        self.send_snapshot(encode(), host);
        true
    }

    /// Starts a record if one is wanted and can be written. Returns whether it did.
    ///
    /// `encode` is told whether to make a snapshot or a delta. A snapshot replaces the deltas once they
    /// exceed both `deltas_bytes_min` and the last snapshot.
    pub fn write_changes(
        &mut self,
        deltas_bytes_min: usize,
        host: &mut impl Host,
        encode: impl FnOnce(bool) -> Bytes,
    ) -> bool {
        if !self.can_start(host.time().instant) {
            return false;
        }
        let is_snapshot = !self.is_created
            || self.needs_reset
            || self.deltas_bytes > self.snapshot_bytes.max(deltas_bytes_min);
        let bytes = encode(is_snapshot);
        if is_snapshot {
            self.send_snapshot(bytes, host);
        } else {
            self.deltas_bytes += bytes.len();
            self.send_record(CursorRecord::Delta(bytes), host);
        }
        true
    }

    fn can_start(&self, now: Instant) -> bool {
        self.is_wanted && !self.is_writing() && self.retry_at.is_none_or(|at| at <= now)
    }

    fn send_snapshot(&mut self, snapshot: Bytes, host: &mut impl Host) {
        self.snapshot_bytes = snapshot.len();
        self.deltas_bytes = 0;
        if !self.is_created {
            self.create(snapshot, host);
        } else if self.needs_reset {
            self.send_record(CursorRecord::Reset(snapshot), host);
        } else {
            self.send_record(CursorRecord::Snapshot(snapshot), host);
        }
    }

    fn create(&mut self, snapshot: Bytes, host: &mut impl Host) {
        let name = self.policy.cursor.to_owned();
        if self.started > 0 {
            // The failed creation may have left the cursor behind. Nothing relies on it yet.
            let name = name.clone();
            host.log(|op_id| LogRequest::DeleteCursor { op_id, name });
        }
        self.on_sent(host.log(|op_id| LogRequest::CreateCursor {
            op_id,
            name,
            snapshot,
        }));
    }

    fn send_record(&mut self, record: CursorRecord, host: &mut impl Host) {
        let name = self.policy.cursor.to_owned();
        self.on_sent(host.log(|op_id| LogRequest::SaveCursor {
            op_id,
            name,
            record,
        }));
    }

    fn on_sent(&mut self, op_id: OpId) {
        self.in_flight = Some(op_id);
        self.started += 1;
        self.is_wanted = false;
        self.needs_reset = false;
        self.retry_at = None;
    }

    /// Handles the result of a write, and returns whether the record in flight is now stored.
    ///
    /// # Errors
    ///
    /// The write has failed. It is repeated, so its changes still take effect.
    pub fn on_saved(
        &mut self,
        op_id: OpId,
        result: Result<(), LogError>,
        host: &mut impl Host,
    ) -> Result<bool, BrokerError> {
        if self.in_flight != Some(op_id) {
            return Ok(false);
        }
        self.in_flight = None;
        let Err(error) = result else {
            self.is_created = true;
            self.has_failed = false;
            self.stored = self.started;
            return Ok(true);
        };
        self.request_reset();
        let now = host.time().instant;
        if matches!(error, LogError::SnapshotNeeded(_)) {
            // Owners ask for deltas far more often than the metadata store could take snapshots.
            let was_delta = self.deltas_bytes > 0;
            if was_delta {
                let pause_ms = (self.snapshot_bytes / NODE_BYTES_PER_MS) as u64;
                self.retry_at = Some(now.after(Duration::from_millis(pause_ms)));
            }
            return Ok(false);
        }
        self.retry_at = Some(now.after(self.policy.retry_after));
        let text = format!("{} cannot be stored: {error}", self.policy.subject);
        if !self.has_failed {
            host.warn(format!("{text}; trying again"));
        }
        self.has_failed = true;
        Err(BrokerError::new(ErrorCode::PersistenceError, text))
    }
}
