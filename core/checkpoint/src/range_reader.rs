//! Reads a range of the log, one request at a time.

use crate::Host;
use hulse_cursor::EntryRanges;
use hulse_events::LogRequest;
use hulse_events::log::OpId;
use hulse_model::{Instant, Position};

const ENTRIES_MAX: u32 = 1000;
const BYTES_MAX: usize = 5 * 1024 * 1024;

/// The state of the next read. Its owner replaces it when the reply arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RangeReader {
    /// The request can be sent.
    Ready,
    /// The last read has failed, and is not repeated before this time.
    RetryAt(Instant),
    /// The request has been sent.
    InFlight {
        /// The request's id.
        op_id: OpId,
        /// The last entry that it asks for.
        until: Position,
    },
}

impl RangeReader {
    /// Whether this is the read in flight.
    #[must_use]
    pub fn awaits(&self, reply: OpId) -> bool {
        matches!(self, RangeReader::InFlight { op_id, .. } if *op_id == reply)
    }

    /// When to call [`Self::read`] again.
    #[must_use]
    pub fn retry_at(&self) -> Option<Instant> {
        match self {
            RangeReader::RetryAt(at) => Some(*at),
            RangeReader::Ready | RangeReader::InFlight { .. } => None,
        }
    }

    /// Sends the request if it is due.
    pub fn read(
        &mut self,
        after: Position,
        until: Position,
        ranges: &EntryRanges,
        host: &mut impl Host,
    ) {
        let is_due = match self {
            RangeReader::Ready => true,
            RangeReader::RetryAt(at) => *at <= host.time().instant,
            RangeReader::InFlight { .. } => false,
        };
        if is_due {
            let op_id = host.log(|op_id| LogRequest::Read {
                op_id,
                from: ranges.next_valid(after).unwrap_or(ranges.end()),
                until,
                entries_max: ENTRIES_MAX,
                bytes_max: BYTES_MAX,
            });
            *self = RangeReader::InFlight { op_id, until };
        }
    }
}
