//! The state machine of one round: creates a ledger, runs the two passes and commits it.
//!
//! Entries are processed only in [`Round::handle_timeout`], a bounded amount per call, so that the
//! shard serves other topics in between, even if all reads come from the cache.

use crate::block::BlockBuilder;
use crate::selection::Selection;
use crate::settings::CompactionSettings;
use crate::source::Source;
use crate::tombstones::TombstoneRetention;
use bytes::Bytes;
use hulse_events::compaction::{CompactedLedger, CompactedSummary, CompactionRequest};
use hulse_events::log::OpId;
use hulse_events::{LogReply, LogRequest};
use hulse_model::{Instant, Position};
use std::collections::VecDeque;
use std::time::Duration;

/// The work per timeout, in bytes of messages. It is exceeded by at most one entry.
const STEP_WORK: usize = 512 * 1024;

/// The second pass pauses while this much is not confirmed.
const PENDING_BYTES_MAX: usize = 2 * 1024 * 1024;

/// The topic's log, and the time.
pub trait Log {
    /// The current time.
    fn now(&self) -> Instant;

    /// Sends the request that `build` makes from a new id, and returns that id.
    fn send(&mut self, build: impl FnOnce(OpId) -> LogRequest) -> OpId;
}

/// How a round ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// This is now the compacted ledger. If the keys did not fit into memory, its horizon is before
    /// the requested position.
    Committed(CompactedLedger),
    /// The previous ledger stays. The caller must send `CompactionRequest::Abort`.
    Failed(String),
}

/// What a round has done since the last call of [`Round::take_stats`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoundStats {
    /// Messages that were not kept.
    pub removed: u64,
    /// Those of them that had no key.
    pub keyless: u64,
    /// Bytes read, by both passes.
    pub bytes_read: u64,
    /// Bytes written.
    pub bytes_written: u64,
    /// The time that each block took to be stored.
    pub write_latencies: Vec<Duration>,
}

/// One round of a compaction.
#[derive(Debug)]
pub struct Round {
    settings: CompactionSettings,
    retention: TombstoneRetention,
    previous: Option<CompactedLedger>,
    summary: CompactedSummary,
    phase: Phase,
    /// When a reply or an unfinished step left work to do.
    runnable_since: Option<Instant>,
    stats: RoundStats,
}

#[derive(Debug)]
enum Phase {
    /// Waiting for the log's turn, with nothing allocated.
    Creating(OpId),
    Running(Box<Passes>),
    Committing(OpId),
}

#[derive(Debug)]
struct Passes {
    is_copying: bool,
    source: Source,
    selection: Selection,
    block: BlockBuilder,
    /// The work that a new consumer's read takes to remove the tombstones from that block.
    tombstone_work: usize,
    /// The appends in flight, each with its size and start.
    appends: VecDeque<(OpId, usize, Instant)>,
    pending_bytes: usize,
}

impl Round {
    /// Starts compacting `previous` and the entries after it, up to `until`.
    pub fn start(
        previous: Option<CompactedLedger>,
        until: Position,
        settings: CompactionSettings,
        retention: TombstoneRetention,
        log: &mut impl Log,
    ) -> Round {
        let op_id = log.send(|op_id| LogRequest::Compaction(CompactionRequest::Create { op_id }));
        Round {
            settings,
            retention,
            previous,
            summary: CompactedSummary {
                horizon: until,
                blocks: 0,
                entries: 0,
                bytes: 0,
                last: None,
                last_tombstone: None,
            },
            phase: Phase::Creating(op_id),
            runnable_since: None,
            stats: RoundStats::default(),
        }
    }

    /// Whether the round can no longer be aborted.
    #[must_use]
    pub fn is_committing(&self) -> bool {
        matches!(self.phase, Phase::Committing(_))
    }

    /// Whether this is the reply to one of the round's requests.
    #[must_use]
    pub fn awaits(&self, reply: &LogReply) -> bool {
        match (&self.phase, reply) {
            (Phase::Creating(own) | Phase::Committing(own), LogReply::Compaction { op_id, .. }) => {
                own == op_id
            }
            (Phase::Running(passes), LogReply::Compaction { op_id, .. }) => {
                passes.appends.front().is_some_and(|(own, ..)| own == op_id)
            }
            (
                Phase::Running(passes),
                LogReply::Read { op_id, .. } | LogReply::BlockRead { op_id, .. },
            ) => (passes.source.pending_read()).is_some_and(|(own, _)| own == *op_id),
            _ => false,
        }
    }

    /// Handles a reply that the round [awaits](Self::awaits).
    pub fn handle_reply(&mut self, reply: LogReply, log: &mut impl Log) -> Option<Outcome> {
        let now = log.now();
        match (&mut self.phase, reply) {
            (
                _,
                LogReply::Compaction {
                    result: Err(error), ..
                },
            ) => return Some(Outcome::Failed(error.to_string())),
            (
                Phase::Committing(_),
                LogReply::Compaction {
                    result: Ok(ledger), ..
                },
            ) => {
                let summary = self.summary;
                return Some(Outcome::Committed(CompactedLedger { ledger, summary }));
            }
            (Phase::Committing(_), _) => return None,
            (Phase::Creating(_), _) => {
                self.phase = Phase::Running(Box::new(Passes {
                    is_copying: false,
                    source: Source::new(None, horizon_of(self.previous), self.summary.horizon),
                    selection: Selection::new(&self.settings, self.retention, now.0),
                    block: BlockBuilder::new(self.settings.block_bytes),
                    tombstone_work: 0,
                    appends: VecDeque::new(),
                    pending_bytes: 0,
                }))
            }
            (Phase::Running(passes), LogReply::Compaction { .. }) => {
                let (_, bytes, since) = passes.appends.pop_front()?;
                passes.pending_bytes -= bytes;
                self.stats.bytes_written += bytes as u64;
                self.stats.write_latencies.push(now.since(since));
            }
            (Phase::Running(passes), reply) => match passes.source.on_read(reply) {
                Ok(bytes) => self.stats.bytes_read += bytes as u64,
                Err(reason) => return Some(Outcome::Failed(reason)),
            },
        }
        self.runnable_since.get_or_insert(now);
        None
    }

    /// When to call [`Self::handle_timeout`].
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        self.runnable_since.or(self.read_deadline())
    }

    fn read_deadline(&self) -> Option<Instant> {
        let Phase::Running(passes) = &self.phase else {
            return None;
        };
        let (_, since) = passes.source.pending_read()?;
        Some(since.after(self.settings.read_timeout))
    }

    /// Processes some entries. May be called at any time.
    pub fn handle_timeout(&mut self, log: &mut impl Log) -> Option<Outcome> {
        if self.read_deadline().is_some_and(|at| at <= log.now()) {
            let seconds = self.settings.read_timeout.as_secs();
            let reason = format!("a read took longer than {seconds} seconds");
            return Some(Outcome::Failed(reason));
        }
        self.runnable_since = None;
        let Phase::Running(passes) = &mut self.phase else {
            return None;
        };
        passes.selection.work = 0;
        match passes.is_copying {
            false => passes.scan(self.previous, &mut self.summary),
            true => passes.copy(horizon_of(self.previous), &mut self.summary, log),
        }
        self.stats.removed += std::mem::take(&mut passes.selection.removed);
        self.stats.keyless += std::mem::take(&mut passes.selection.keyless);
        passes.source.read_ahead(log);
        if passes.source.has_records() && passes.pending_bytes < PENDING_BYTES_MAX {
            self.runnable_since = Some(log.now());
        }
        if !passes.source.is_exhausted() {
            return None;
        }
        if !passes.selection.is_consistent() {
            let reason = "entries were deleted or became unreadable during the compaction";
            return Some(Outcome::Failed(reason.to_owned()));
        }
        if !passes.block.is_empty() || self.summary.blocks == 0 {
            let block = passes.block.finish();
            passes.append(block, &mut self.summary, log);
        }
        if passes.appends.is_empty() {
            self.summary.entries = passes.selection.entries;
            self.summary.last = passes.selection.last;
            self.summary.last_tombstone = passes.selection.last_tombstone;
            let summary = self.summary;
            let commit = |op_id| CompactionRequest::Commit { op_id, summary };
            self.phase = Phase::Committing(log.send(|op_id| LogRequest::Compaction(commit(op_id))));
        }
        None
    }

    /// Returns and resets the statistics.
    pub fn take_stats(&mut self) -> RoundStats {
        std::mem::take(&mut self.stats)
    }
}

impl Passes {
    /// A step of the first pass. Starts the second when it ends.
    fn scan(&mut self, previous: Option<CompactedLedger>, summary: &mut CompactedSummary) {
        let mut is_full = false;
        while !is_full
            && self.selection.work < STEP_WORK
            && let Some(record) = self.source.pop()
        {
            self.selection.scan(&record.body);
            is_full = self.selection.is_full();
            if is_full {
                summary.horizon = record.position;
            }
        }
        if is_full || self.source.is_exhausted() {
            self.is_copying = true;
            self.source = Source::new(previous, horizon_of(previous), summary.horizon);
        }
    }

    /// A step of the second pass. Entries after `new_after` were in the first.
    fn copy(&mut self, new_after: Position, summary: &mut CompactedSummary, log: &mut impl Log) {
        while self.selection.work < STEP_WORK
            && self.pending_bytes < PENDING_BYTES_MAX
            && let Some(record) = self.source.pop()
        {
            let work_before = self.selection.work;
            let Some(copy) = self.selection.copy(&record, record.position > new_after) else {
                continue;
            };
            if let Some(block) = self.block.push(&copy) {
                self.append(block, summary, log);
            }
            if copy.tombstones.is_some() {
                self.tombstone_work += self.selection.work - work_before;
            }
            // A block is read in one step, however well its batches are compressed.
            if self.tombstone_work >= STEP_WORK {
                let block = self.block.finish();
                self.append(block, summary, log);
            }
        }
    }

    fn append(&mut self, block: Bytes, summary: &mut CompactedSummary, log: &mut impl Log) {
        let bytes = block.len();
        self.tombstone_work = 0;
        summary.blocks += 1;
        summary.bytes += bytes as u64;
        self.pending_bytes += bytes;
        let append = |op_id| LogRequest::Compaction(CompactionRequest::Append { op_id, block });
        let op_id = log.send(append);
        self.appends.push_back((op_id, bytes, log.now()));
    }
}

fn horizon_of(compacted: Option<CompactedLedger>) -> Position {
    compacted.map_or(Position::EARLIEST, |compacted| compacted.summary.horizon)
}
