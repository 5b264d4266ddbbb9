//! Stores a state as a snapshot and deltas in a reserved cursor. One record is written at a time,
//! and all changes made meanwhile share the next.

use crate::Host;
use bytes::{BufMut, Bytes, BytesMut};
use hulse_cursor::CursorError;
use hulse_cursor::codec::Reader;
use hulse_events::log::{CursorRecord, OpId};
use hulse_events::transactions::CURSOR_NAME;
use hulse_events::{BrokerError, ErrorCode, LogError, LogRequest, SavedCursor};
use hulse_model::Instant;
use std::time::Duration;

/// The first byte of a record. No subscription's cursor starts with it, so versions without
/// transactions refuse the topic.
const VERSION: u8 = 0x41;

const RETRY_AFTER: Duration = Duration::from_millis(500);

/// Paces the snapshots that go to the metadata store while no ledger can be written.
const NODE_BYTES_PER_MS: usize = 64;

/// Numbers the records since the topic was loaded, from 1.
pub(crate) type RecordNumber = u64;

#[derive(Debug, Default)]
pub(crate) struct Journal {
    is_created: bool,
    /// The stored state is unknown, so the next record replaces it.
    needs_reset: bool,
    wanted: RecordNumber,
    started: RecordNumber,
    stored: RecordNumber,
    in_flight: Option<OpId>,
    retry_at: Option<Instant>,
    snapshot_bytes: usize,
    deltas_bytes: usize,
}

impl Journal {
    /// Passes each record to `apply`. Also returns why the latest are lost, if they are.
    pub fn restore(
        saved: &SavedCursor,
        mut apply: impl FnMut(&mut Reader<'_>) -> Result<(), CursorError>,
    ) -> Result<(Journal, Option<String>), String> {
        let applied = std::iter::once(&saved.snapshot)
            .chain(&saved.deltas)
            .try_for_each(|record| {
                let mut reader = Reader::new(record);
                match reader.byte("version")? {
                    VERSION => apply(&mut reader).and_then(|()| reader.end()),
                    found => Err(CursorError::Version {
                        found,
                        known: VERSION,
                    }),
                }
            });
        if let Err(error @ CursorError::Version { .. }) = applied {
            return Err(format!("the state of its transactions: {error}"));
        }
        let lost = saved
            .lost
            .clone()
            .or(applied.err().map(|error| error.to_string()));
        let journal = Journal {
            is_created: true,
            needs_reset: lost.is_some(),
            wanted: lost.is_some().into(),
            snapshot_bytes: saved.snapshot.len(),
            deltas_bytes: saved.deltas.iter().map(|delta| delta.len()).sum(),
            ..Journal::default()
        };
        Ok((journal, lost))
    }

    /// The bytes of a record.
    pub fn record(encode: impl FnOnce(&mut BytesMut)) -> Bytes {
        let mut out = BytesMut::with_capacity(256);
        out.put_u8(VERSION);
        encode(&mut out);
        out.freeze()
    }

    /// Asks for a snapshot that replaces all records.
    pub fn reset(&mut self) {
        self.needs_reset = true;
        self.request();
    }

    pub fn is_created(&self) -> bool {
        self.is_created
    }

    pub fn is_writing(&self) -> bool {
        self.in_flight.is_some()
    }

    pub fn stored(&self) -> RecordNumber {
        self.stored
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.retry_at
    }

    /// Asks for a record with all changes so far. Once stored, it also proves that no other broker
    /// had taken over the topic.
    pub fn request(&mut self) -> RecordNumber {
        self.wanted = self.started + 1;
        self.wanted
    }

    /// Starts the next record if one is wanted. `encode` is told whether to write a snapshot.
    pub fn write(&mut self, host: &mut impl Host, encode: impl FnOnce(bool, &mut BytesMut)) {
        self.retry_at.take_if(|at| *at <= host.time().instant);
        if self.wanted <= self.started || self.is_writing() || self.retry_at.is_some() {
            return;
        }
        let is_snapshot = !self.is_created
            || self.needs_reset
            || self.deltas_bytes > self.snapshot_bytes.max(host.settings().deltas_bytes_min);
        let bytes = Journal::record(|out| encode(is_snapshot, out));
        match is_snapshot {
            true => (self.snapshot_bytes, self.deltas_bytes) = (bytes.len(), 0),
            false => self.deltas_bytes += bytes.len(),
        }
        let name = CURSOR_NAME.to_owned();
        if !self.is_created && self.needs_reset {
            // The failed creation may have left the cursor behind. Nothing relies on it yet.
            let name = name.clone();
            host.log(|op_id| LogRequest::DeleteCursor { op_id, name });
        }
        self.started += 1;
        self.in_flight = Some(host.log(|op_id| {
            let record = match (self.is_created, self.needs_reset, is_snapshot) {
                (false, ..) => {
                    return LogRequest::CreateCursor {
                        op_id,
                        name,
                        snapshot: bytes,
                    };
                }
                (_, true, _) => CursorRecord::Reset(bytes),
                (.., true) => CursorRecord::Snapshot(bytes),
                (.., false) => CursorRecord::Delta(bytes),
            };
            LogRequest::SaveCursor {
                op_id,
                name,
                record,
            }
        }));
    }

    /// Returns whether a record was stored, or the error for those who wait. A failed record is
    /// written again, so its changes still take effect.
    pub fn on_saved(
        &mut self,
        op_id: OpId,
        result: Result<(), LogError>,
        host: &mut impl Host,
    ) -> Result<bool, BrokerError> {
        if self.in_flight.take_if(|own| *own == op_id).is_none() {
            return Ok(false);
        }
        let has_failed_before = std::mem::replace(&mut self.needs_reset, result.is_err());
        let Err(error) = result else {
            (self.is_created, self.stored) = (true, self.started);
            return Ok(true);
        };
        self.request();
        if matches!(error, LogError::SnapshotNeeded(_)) {
            let pause = Duration::from_millis((self.snapshot_bytes / NODE_BYTES_PER_MS) as u64);
            self.retry_at = Some(host.time().instant.after(pause));
            return Ok(false);
        }
        self.retry_at = Some(host.time().instant.after(RETRY_AFTER));
        let text = format!("the state of transactions cannot be stored: {error}");
        if !has_failed_before {
            host.warn(format!("{text}; trying again"));
        }
        Err(BrokerError::new(ErrorCode::PersistenceError, text))
    }
}
