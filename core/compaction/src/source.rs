//! Reads the input of a pass: the blocks of a compacted ledger, then a range of the topic's log.

use crate::block::{Record, decode_block};
use crate::round::Log;
use hulse_events::compaction::CompactedLedger;
use hulse_events::log::OpId;
use hulse_events::{LogReply, LogRequest};
use hulse_model::{Instant, Position};
use std::collections::VecDeque;
use std::ops::Range;

/// The limits of one read. The next starts while less than that is queued.
const READ_BYTES: usize = 1024 * 1024;
const READ_ENTRIES: u32 = 4096;

#[derive(Debug)]
pub(crate) struct Source {
    ledger: i64,
    /// The blocks still to be read.
    blocks: Range<u32>,
    /// The entries still to be read are after the first position, up to the second.
    after: Position,
    until: Position,
    /// The read in flight, and when it was sent.
    read: Option<(OpId, Instant)>,
    queue: VecDeque<Record>,
    queued_bytes: usize,
}

impl Source {
    pub(crate) fn new(
        compacted: Option<CompactedLedger>,
        after: Position,
        until: Position,
    ) -> Self {
        Source {
            ledger: compacted.map_or(-1, |compacted| compacted.ledger),
            blocks: 0..compacted.map_or(0, |compacted| compacted.summary.blocks),
            after,
            until,
            read: None,
            queue: VecDeque::new(),
            queued_bytes: 0,
        }
    }

    pub(crate) fn pending_read(&self) -> Option<(OpId, Instant)> {
        self.read
    }

    pub(crate) fn has_records(&self) -> bool {
        !self.queue.is_empty()
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.queue.is_empty() && self.is_read()
    }

    fn is_read(&self) -> bool {
        self.blocks.is_empty() && self.after >= self.until
    }

    pub(crate) fn pop(&mut self) -> Option<Record> {
        let record = self.queue.pop_front()?;
        self.queued_bytes -= record.body.len();
        Some(record)
    }

    pub(crate) fn read_ahead(&mut self, log: &mut impl Log) {
        let is_full = self.queued_bytes >= READ_BYTES || self.queue.len() >= READ_ENTRIES as usize;
        if self.read.is_some() || self.is_read() || is_full {
            return;
        }
        let op_id = log.send(|op_id| match self.blocks.is_empty() {
            true => LogRequest::Read {
                op_id,
                from: self.after.after(),
                until: self.until,
                entries_max: READ_ENTRIES,
                bytes_max: READ_BYTES,
            },
            false => LogRequest::ReadBlock {
                op_id,
                bucket: self.ledger,
                block: self.blocks.start,
            },
        });
        self.read = Some((op_id, log.now()));
    }

    /// Queues the result of the pending read and returns its size.
    pub(crate) fn on_read(&mut self, reply: LogReply) -> Result<usize, String> {
        self.read = None;
        let records = match reply {
            LogReply::Read {
                result, damaged, ..
            } => {
                let entries = result.map_err(|error| error.to_string())?;
                let last = entries.last().map(|entry| entry.position);
                self.after = last.max(damaged.into_iter().max()).unwrap_or(self.until);
                let records = entries.into_iter().map(|entry| Record {
                    position: entry.position,
                    body: entry.body,
                    kept: None,
                    is_incomplete: false,
                    tombstones: None,
                });
                records.collect()
            }
            LogReply::BlockRead { result, .. } => {
                self.blocks.start += 1;
                let block = result.map_err(|error| error.to_string())?;
                decode_block(block).map_err(|error| error.to_string())?
            }
            _ => Vec::new(),
        };
        let bytes: usize = records.iter().map(|record| record.body.len()).sum();
        self.queued_bytes += bytes;
        self.queue.extend(records);
        Ok(bytes)
    }
}
