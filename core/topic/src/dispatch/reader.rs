//! Reads a subscription's entries from the log, with at most one read in flight and one batch
//! buffered.

use super::{Dispatcher, TopicView};
use crate::TopicSettings;
use crate::context::Context;
use hulse_collections::SmallQueue;
use hulse_events::{LogError, LogRequest, StoredEntry};
use hulse_model::{Instant, Position};
use std::collections::BTreeSet;
use std::time::Duration;

const RETRY_AFTER_MIN: Duration = Duration::from_millis(100);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(10);
/// Maximum number of damaged entries tracked, so that each is reported once.
const REPORTED_MAX: usize = 1000;

/// The read state of a subscription.
#[derive(Debug)]
pub(crate) struct Reader {
    /// Entries up to here were read since the last rewind. Each is delivered, acknowledged,
    /// buffered or awaiting replay.
    pub read_to: Position,
    /// Entries waiting for permits, in order. At most one read's worth.
    pub buffer: SmallQueue<StoredEntry>,
    pub in_flight: Option<PendingRead>,
    /// When to retry after a failed read.
    pub retry_at: Option<Instant>,
    /// The error of the last read, if it failed.
    pub error: Option<Box<LogError>>,
    failures: u32,
    reported: BTreeSet<Position>,
    /// Number of times that a damaged entry was encountered.
    pub damaged_seen: u64,
}

/// A read in flight.
#[derive(Debug)]
pub(crate) struct PendingRead {
    pub op_id: u64,
    pub read_type: ReadType,
    /// The result will be discarded. The next read waits for it, so that repeated rewinds cost one
    /// read.
    pub stale: bool,
}

#[derive(Debug)]
pub(crate) enum ReadType {
    /// New entries, up to `until`.
    New { until: Position },
    /// A block of the compacted ledger.
    Compacted,
    /// Entries to replay. `hashes` has the hash of each if they are waiting by key.
    Replay {
        positions: Vec<Position>,
        hashes: Vec<u16>,
    },
}

impl Reader {
    pub fn at(mark_delete: Position) -> Reader {
        Reader {
            read_to: mark_delete,
            buffer: SmallQueue::default(),
            in_flight: None,
            retry_at: None,
            error: None,
            failures: 0,
            reported: BTreeSet::new(),
            damaged_seen: 0,
        }
    }

    /// Starts again after this position.
    pub fn rewind(&mut self, mark_delete: Position) {
        self.read_to = mark_delete;
        self.buffer.clear();
        if let Some(read) = &mut self.in_flight {
            read.stale = true;
        }
    }

    /// Whether this entry was damaged when it was read.
    pub fn has_reported(&self, position: Position) -> bool {
        self.reported.contains(&position)
    }

    fn on_failure(&mut self, now: Instant) {
        let after = RETRY_AFTER_MIN
            .saturating_mul(1 << self.failures.min(10))
            .min(RETRY_AFTER_MAX);
        self.failures = self.failures.saturating_add(1);
        self.retry_at = Some(now.after(after));
    }
}

impl Dispatcher {
    /// Reads new entries, if there are any and no read is in flight.
    pub(crate) fn read_new(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>) {
        if self.reader.in_flight.is_some() || self.reader.retry_at.is_some() {
            return;
        }
        if self.read_compacted(view, ctx) {
            return;
        }
        let Some((from, until)) = self.next_to_read(view) else {
            return;
        };
        let (permits, credit) = self.capacity(view.settings);
        let entries_max = u32::try_from(permits)
            .unwrap_or(u32::MAX)
            .clamp(1, view.settings.read_entries_max.max(1));
        // At least one: the caller has checked that reading ahead is allowed.
        let ahead = u32::try_from(self.look_ahead_remaining(view.settings)).unwrap_or(u32::MAX);
        let entries_max = entries_max.min(ahead).max(1);
        let bytes_max = usize::try_from(credit)
            .unwrap_or(usize::MAX)
            .min(view.settings.read_bytes_max);
        let op_id = self.begin_read(ReadType::New { until }, ctx);
        ctx.send_log_request(LogRequest::Read {
            op_id,
            from,
            until,
            entries_max,
            bytes_max,
        });
    }

    /// The first unread, unacknowledged entry, and the last readable one.
    pub(crate) fn next_to_read(&self, view: &TopicView<'_>) -> Option<(Position, Position)> {
        let until = view.entry_ranges.last()?.min(view.max_read_position);
        let from = self
            .cursor
            .next_unacked(view.entry_ranges, self.reader.read_to)?;
        (from <= until).then_some((from, until))
    }

    /// Reads entries to replay, as many as consumers can receive now.
    pub(crate) fn read_replay(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>) {
        if self.reader.in_flight.is_some() || self.reader.retry_at.is_some() {
            return;
        }
        let (permits, credit) = self.capacity(view.settings);
        let entries_max = usize::try_from(permits)
            .unwrap_or(usize::MAX)
            .min(view.settings.read_entries_max as usize);
        let bytes_max = credit.min(view.settings.read_bytes_max as u64);
        let positions = self.replay.first(entries_max, bytes_max);
        self.read_positions(positions, Vec::new(), ctx);
    }

    /// Re-reads entries that were waiting by key. `chosen` must be sorted by position.
    pub(crate) fn read_waiting(&mut self, chosen: Vec<(Position, u16)>, ctx: &mut Context<'_>) {
        let (positions, hashes) = chosen.into_iter().unzip();
        self.read_positions(positions, hashes, ctx);
    }

    fn read_positions(
        &mut self,
        positions: Vec<Position>,
        hashes: Vec<u16>,
        ctx: &mut Context<'_>,
    ) {
        let read_type = ReadType::Replay {
            positions: positions.clone(),
            hashes,
        };
        let op_id = self.begin_read(read_type, ctx);
        ctx.send_log_request(LogRequest::ReadAt { op_id, positions });
    }

    pub(super) fn begin_read(&mut self, read_type: ReadType, ctx: &mut Context<'_>) -> u64 {
        self.round_robin.begin_read(ctx.is_tailing);
        let op_id = ctx.next_op_id();
        ctx.in_flight.reads.insert(op_id, self.name.clone());
        self.reader.in_flight = Some(PendingRead {
            op_id,
            read_type,
            stale: false,
        });
        op_id
    }

    /// The permits and bytes that consumers can receive now. Stops summing once a full read is
    /// covered.
    fn capacity(&self, settings: &TopicSettings) -> (u64, u64) {
        let (permits_max, bytes_max) = (settings.read_entries_max, settings.read_bytes_max);
        let mut sum = (0u64, 0u64);
        for consumer in self
            .consumers
            .iter()
            .filter(|consumer| consumer.is_available())
        {
            sum.0 = sum.0.saturating_add(consumer.permits.max(0).unsigned_abs());
            sum.1 = sum.1.saturating_add(consumer.credit_bytes());
            if sum.0 >= u64::from(permits_max) && sum.1 >= bytes_max as u64 {
                break;
            }
        }
        sum
    }

    /// Handles the result of a read.
    pub fn on_read_complete(
        &mut self,
        op_id: u64,
        result: Result<Vec<StoredEntry>, LogError>,
        damaged: Vec<Position>,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        let Some(read) = self.reader.in_flight.take_if(|read| read.op_id == op_id) else {
            return;
        };
        // Entries that were stored during a tailing read find the same consumers waiting.
        ctx.is_tailing = self.round_robin.is_tailing();
        // A compaction has passed the read, and the log may have trimmed entries from it.
        let is_passed =
            matches!(read.read_type, ReadType::New { .. }) && self.is_before_horizon(view);
        if read.stale || is_passed {
            return;
        }
        match result {
            Ok(entries) => {
                self.reader.failures = 0;
                self.reader.error = None;
                self.reader.damaged_seen += damaged.len() as u64;
                self.track_read(&entries);
                self.buffer_entries(read.read_type, entries, &damaged);
                match view.settings.skip_unreadable_entries {
                    true => self.skip_damaged(damaged, view, ctx),
                    false => self.report_damaged(&damaged, view, ctx),
                }
            }
            Err(error) => {
                if self.reader.failures == 0 {
                    ctx.report(format!(
                        "{}: subscription '{}': read failed: {error}; trying again",
                        view.topic, self.name
                    ));
                }
                self.reader.on_failure(ctx.now.instant);
                self.reader.error = Some(Box::new(error));
            }
        }
    }

    fn buffer_entries(
        &mut self,
        read_type: ReadType,
        entries: Vec<StoredEntry>,
        damaged: &[Position],
    ) {
        match read_type {
            ReadType::Compacted => {}
            ReadType::New { until } => {
                let last = entries
                    .last()
                    .map(|entry| entry.position)
                    .max(damaged.iter().max().copied());
                let before = self.reader.read_to;
                self.reader.read_to = before.max(last.map_or(until, |last| last.min(until)));
                let wanted = entries
                    .into_iter()
                    .filter(|entry| entry.position > before && entry.position <= until);
                self.reader.buffer.extend(wanted);
            }
            ReadType::Replay { positions, hashes } => {
                // Missing entries are damaged or trimmed. They leave the replay queue but stay
                // unacknowledged.
                for position in &positions {
                    self.replay.remove_unread(*position);
                }
                if let Some(keys) = &mut self.key_shared {
                    for (position, hash) in positions.iter().zip(hashes) {
                        keys.remove_waiting(hash, *position, &self.consumers);
                    }
                }
                let wanted = entries
                    .into_iter()
                    .filter(|entry| positions.binary_search(&entry.position).is_ok());
                self.replay.buffer.extend(wanted);
            }
        }
    }

    /// Reports damaged entries. They stay unacknowledged and are skipped until a consumer
    /// subscribes again.
    fn report_damaged(
        &mut self,
        damaged: &[Position],
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        for position in damaged {
            if self.reader.reported.len() < REPORTED_MAX && self.reader.reported.insert(*position) {
                ctx.report(format!(
                    "{}: entry {position} is damaged and cannot be delivered to subscription \
                     '{}'; it stays unacknowledged and is tried again when a consumer subscribes. \
                     To skip such entries permanently, set autoSkipNonRecoverableData=true",
                    view.topic, self.name
                ));
            }
        }
    }

    /// `autoSkipNonRecoverableData`: acknowledges entries that storage reports as damaged or
    /// missing. Other read failures are retried.
    fn skip_damaged(
        &mut self,
        mut damaged: Vec<Position>,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        damaged.retain(|position| !self.cursor.is_acked(*position));
        damaged.sort_unstable();
        damaged.dedup();
        for run in damaged.chunk_by(|one, next| one.after() == *next) {
            for position in run {
                self.ack_by_broker(*position, view, ctx);
            }
            if let (Some(first), Some(last)) = (run.first(), run.last()) {
                ctx.report(format!(
                    "{}: entries {first} to {last} are damaged and lost to subscription '{}': \
                     the broker acknowledged them (autoSkipNonRecoverableData=true)",
                    view.topic, self.name
                ));
            }
        }
    }
}
