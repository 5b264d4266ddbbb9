//! Reads a subscription's entries from the log, with at most one read in flight and one read's worth
//! buffered. The buffers only save reading again: what they hold keeps its state in the table.

use crate::context::{ClientKey, Context};
use crate::stats::why::reason::Reason;
use hulse_collections::SmallQueue;
use hulse_events::{LogError, LogRequest, StoredEntry};
use hulse_model::{Backoff, Instant, Position};
use std::sync::Arc;

const BACKOFF: Backoff = Backoff::from_millis(100, 10_000);

/// The buffer that an entry comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    /// It was read for its row.
    Replayed,
    /// It was read in log order.
    New,
}

/// What a read is for.
#[derive(Debug)]
pub(super) enum ReadType {
    /// New entries, up to `until`.
    New { until: Position },
    /// A block of the compacted ledger.
    Compacted,
    /// These entries, which are sorted.
    Replay(Vec<Position>),
    /// The next chunks of this consumer's begun message.
    Chunks {
        consumer: ClientKey,
        positions: Vec<Position>,
    },
    /// A block of the compacted ledger that may have those.
    CompactedChunks { consumer: ClientKey },
}

/// A read whose result has not arrived.
#[derive(Debug)]
struct PendingRead {
    op_id: u64,
    /// `None` if a rewind has made its result stale.
    read_type: Option<ReadType>,
}

/// The read state of a subscription.
#[derive(Debug)]
pub(super) struct Reader {
    /// Entries up to here were read in log order since the last rewind.
    read_to: Position,
    new: SmallQueue<StoredEntry>,
    replayed: SmallQueue<StoredEntry>,
    /// The next read waits even for a stale one, so that repeated rewinds cost one read.
    in_flight: Option<PendingRead>,
    /// The last read was for consumers that were waiting for new entries.
    is_tailing: bool,
    /// When to retry after a failed read.
    retry_at: Option<Instant>,
    /// The error of the last read, if it failed.
    error: Option<Box<LogError>>,
    failures: u32,
}

impl Reader {
    pub fn at(read_to: Position) -> Reader {
        Reader {
            read_to,
            new: SmallQueue::default(),
            replayed: SmallQueue::default(),
            in_flight: None,
            is_tailing: false,
            retry_at: None,
            error: None,
            failures: 0,
        }
    }

    /// Starts again after this position.
    pub fn rewind(&mut self, read_to: Position) {
        self.read_to = read_to;
        self.new.clear();
        self.replayed.clear();
        if let Some(read) = &mut self.in_flight {
            read.read_type = None;
        }
    }

    pub fn read_to(&self) -> Position {
        self.read_to
    }

    /// Passes the entries up to `read_to`, of which only `entries` are wanted.
    pub fn advance(&mut self, read_to: Position, entries: impl IntoIterator<Item = StoredEntry>) {
        self.read_to = read_to;
        self.new.extend(entries);
    }

    /// Dispatch has dealt with the entries up to here.
    pub fn offered_to(&self) -> Position {
        self.new
            .front()
            .map_or(self.read_to, |first| first.position.before())
    }

    pub fn head(&self, source: Source) -> Option<&StoredEntry> {
        match source {
            Source::Replayed => self.replayed.front(),
            Source::New => self.new.front(),
        }
    }

    pub fn pop(&mut self, source: Source) -> Option<StoredEntry> {
        match source {
            Source::Replayed => self.replayed.pop_front(),
            Source::New => self.new.pop_front(),
        }
    }

    pub fn buffered(&self) -> usize {
        self.new.len() + self.replayed.len()
    }

    /// Whether a read may start.
    pub fn is_idle(&self) -> bool {
        self.in_flight.is_none() && self.retry_at.is_none()
    }

    pub fn is_reading(&self) -> bool {
        self.in_flight.is_some()
    }

    pub fn is_replaying(&self) -> bool {
        let read = self.in_flight.as_ref();
        read.is_some_and(|read| matches!(read.read_type, Some(ReadType::Replay(_))))
    }

    pub fn is_tailing(&self) -> bool {
        self.is_tailing
    }

    pub fn awaits(&self, op_id: u64) -> bool {
        self.in_flight
            .as_ref()
            .is_some_and(|read| read.op_id == op_id)
    }

    /// Starts a read for the subscription `name`.
    pub fn read(
        &mut self,
        read_type: ReadType,
        name: &Arc<str>,
        ctx: &mut Context<'_>,
        request: impl FnOnce(u64) -> LogRequest,
    ) {
        self.in_flight = Some(PendingRead {
            op_id: ctx.read_for(name, request),
            read_type: Some(read_type),
        });
        self.is_tailing = ctx.is_tailing;
    }

    /// Reads these entries, unless there are none or it cannot start.
    pub fn replay(&mut self, positions: Vec<Position>, name: &Arc<str>, ctx: &mut Context<'_>) {
        if self.is_idle() && !positions.is_empty() {
            let read_type = ReadType::Replay(positions.clone());
            self.read(read_type, name, ctx, |op_id| LogRequest::ReadAt {
                op_id,
                positions,
            });
        }
    }

    /// Ends a read. Returns what it was for, unless its result is stale.
    pub fn finish(&mut self, op_id: u64, ctx: &mut Context<'_>) -> Option<ReadType> {
        let read = self.in_flight.take_if(|read| read.op_id == op_id)?;
        // Entries that were stored during a tailing read find the same consumers waiting.
        ctx.is_tailing = self.is_tailing;
        read.read_type
    }

    /// Buffers the result of a read. Returns the entries of a replay that are damaged or trimmed.
    pub fn on_entries(
        &mut self,
        read_type: ReadType,
        entries: Vec<StoredEntry>,
        damaged: &[Position],
    ) -> Vec<Position> {
        self.failures = 0;
        self.error = None;
        match read_type {
            ReadType::Compacted | ReadType::Chunks { .. } | ReadType::CompactedChunks { .. } => {}
            ReadType::New { until } => {
                let last = entries
                    .last()
                    .map(|entry| entry.position)
                    .max(damaged.iter().max().copied());
                let before = self.read_to;
                let wanted = entries
                    .into_iter()
                    .filter(|entry| entry.position > before && entry.position <= until);
                self.advance(
                    before.max(last.map_or(until, |last| last.min(until))),
                    wanted,
                );
            }
            ReadType::Replay(mut positions) => {
                positions.retain(|position| {
                    entries
                        .binary_search_by_key(position, |entry| entry.position)
                        .is_err()
                });
                self.replayed.extend(entries);
                return positions;
            }
        }
        Vec::new()
    }

    /// Schedules a retry. Returns whether the previous read had succeeded.
    pub fn on_failure(&mut self, error: LogError, now: Instant) -> bool {
        self.retry_at = Some(now.after(BACKOFF.fail(&mut self.failures)));
        self.error.replace(Box::new(error)).is_none()
    }

    pub fn retry_at(&self) -> Option<Instant> {
        self.retry_at
    }

    pub fn handle_timeout(&mut self, now: Instant) {
        self.retry_at.take_if(|at| *at <= now);
    }

    /// The failure that reading has not got past.
    pub fn why_failed(&self, now: Instant) -> Option<Reason> {
        let at = self.retry_at.or(self.in_flight.as_ref().map(|_| now))?;
        Some(Reason::Unreadable {
            cause: self.error.as_ref()?.to_string(),
            left: at.since(now),
        })
    }
}
