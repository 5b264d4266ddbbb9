//! Reads a range of the log, one request at a time.

use crate::index::Host;
use hulse_cursor::EntryRanges;
use hulse_events::LogRequest;
use hulse_events::log::OpId;
use hulse_model::{Instant, Position};

/// The next request. Its reply ends it.
#[derive(Debug, Default)]
pub(crate) struct Reading {
    in_flight: Option<OpId>,
    retry_at: Option<Instant>,
}

impl Reading {
    /// One that is not sent before this time.
    pub fn after(retry_at: Instant) -> Reading {
        Reading {
            in_flight: None,
            retry_at: Some(retry_at),
        }
    }

    pub fn awaits(&self, op_id: OpId) -> bool {
        self.in_flight == Some(op_id)
    }

    pub fn retry_at(&self) -> Option<Instant> {
        self.retry_at
    }

    /// Sends the request if it is due.
    pub fn read(
        &mut self,
        after: Position,
        until: Position,
        ranges: &EntryRanges,
        host: &mut impl Host,
    ) {
        self.retry_at.take_if(|at| *at <= host.time().instant);
        if self.in_flight.is_none() && self.retry_at.is_none() {
            self.in_flight = Some(host.log(|op_id| LogRequest::Read {
                op_id,
                from: ranges.next_valid(after).unwrap_or(ranges.end()),
                until,
                entries_max: 1000,
                bytes_max: 5 * 1024 * 1024,
            }));
        }
    }
}
