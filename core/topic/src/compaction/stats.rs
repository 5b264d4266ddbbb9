//! The statistics of a topic's compactions. They outlive an unload.

use crate::stats::storage::StorageStats;
use hulse_compaction::RoundStats;
use hulse_events::compaction::CompactedLedger;
use hulse_model::WallTime;
use serde::{Deserialize, Serialize};

/// The state of the latest compaction.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum CompactionStatus {
    /// None has run on this broker since it took over the topic.
    #[default]
    NotRun,
    /// It is running, or waiting for those of other topics.
    Running,
    /// It succeeded.
    Succeeded,
    /// It failed for this reason.
    Failed(String),
}

/// The compactions of a topic since the broker started. A time of 0 means never.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CompactionStats {
    /// The state of the latest one.
    pub status: CompactionStatus,
    /// The compacted ledger.
    pub ledger: Option<CompactedLedger>,
    /// How many succeeded.
    pub succeeded: u64,
    /// When the last one succeeded.
    pub succeeded_at: WallTime,
    /// How many failed.
    pub failed: u64,
    /// When the last one failed.
    pub failed_at: WallTime,
    /// The totals of all of them.
    pub total: CompactionWork,
    /// The totals of the last one that has ended.
    pub last: CompactionWork,
    /// Blocks written, by [`StorageStats::LATENCY_BOUNDS_MICROS`]; not cumulative.
    pub write_latencies: [u32; StorageStats::LATENCY_BOUNDS_MICROS.len() + 1],
    /// The sum of those latencies.
    pub write_micros: u64,
    /// The start of the running one, and `total` at that time.
    started: (WallTime, CompactionWork),
}

/// What one or several compactions did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompactionWork {
    /// Messages removed.
    pub removed: u64,
    /// Bytes read.
    pub bytes_read: u64,
    /// Bytes written.
    pub bytes_written: u64,
    /// The duration.
    pub millis: u64,
}

impl CompactionStats {
    pub(super) fn on_started(&mut self, now: WallTime) {
        self.status = CompactionStatus::Running;
        self.started = (now, self.total);
    }

    pub(super) fn add(&mut self, round: &RoundStats) {
        self.total.removed += round.removed;
        self.total.bytes_read += round.bytes_read;
        self.total.bytes_written += round.bytes_written;
        for latency in &round.write_latencies {
            let micros = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
            let bounds = &StorageStats::LATENCY_BOUNDS_MICROS;
            crate::stats::storage::count_in_bucket(&mut self.write_latencies, bounds, micros);
            self.write_micros = self.write_micros.saturating_add(micros);
        }
    }

    pub(super) fn on_succeeded(&mut self, now: WallTime) {
        self.succeeded += 1;
        self.succeeded_at = now;
        self.on_ended(CompactionStatus::Succeeded, now);
    }

    pub(super) fn on_failed(&mut self, reason: &str, now: WallTime) {
        self.failed += 1;
        self.failed_at = now;
        self.on_ended(CompactionStatus::Failed(reason.to_owned()), now);
    }

    fn on_ended(&mut self, status: CompactionStatus, now: WallTime) {
        let (started_at, before) = self.started;
        self.status = status;
        self.last = CompactionWork {
            removed: self.total.removed - before.removed,
            bytes_read: self.total.bytes_read - before.bytes_read,
            bytes_written: self.total.bytes_written - before.bytes_written,
            millis: now.0.saturating_sub(started_at.0),
        };
        self.total.millis += self.last.millis;
    }
}
