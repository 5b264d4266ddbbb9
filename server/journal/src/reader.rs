//! A backlog reader thread that yields to writes.
//!
//! Backlog reads saturate the disk and CPU, making each small write wait for a megabyte of reads.
//! The reader therefore pauses after a large read that coincided with light writing. It does not
//! pause if nothing is written, or if it reads little more than is written, because lagging
//! consumers must be able to catch up.

use super::journal::Caller;
use super::queue::{Queue, QueueStatus};
use super::store::Store;
use hulse_ledger_store::Wakeup;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Smaller reads never cause a pause.
const LARGE_BYTES: u64 = 256 * 1024;

/// Bytes that may be read without pausing per byte written. This many subscriptions per topic can
/// keep up from disk.
const READ_TO_WRITE_RATIO: u64 = 32;

/// Long enough for a few small group commits, and negligible on a disk with much slower reads.
const PAUSE_MAX: Duration = Duration::from_millis(2);

/// Limit on total pauses per batch of reads, since the last read may be a redelivery.
const BATCH_PAUSE_MAX: Duration = Duration::from_millis(20);

/// Cap on the credit from write bursts: about one second of a fast disk.
const CREDIT_MAX: u64 = 1 << 30;

/// Credit resets after this long without reads, since no consumer was lagging.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// A read request and its caller.
pub(super) type ReadWork<S> = (<S as Store>::Request, Arc<dyn Caller<<S as Store>::Reply>>);

/// Serves reads until the queue is closed. `appended` counts the bytes submitted to the journal.
pub(super) fn read<S: Store>(
    mut reader: S::Reader,
    queue: &Queue<ReadWork<S>>,
    appended: &AtomicU64,
) {
    let mut waiting = Vec::new();
    let mut throttle = ReadThrottle::default();
    while queue.take(&mut waiting, None) == QueueStatus::Open {
        throttle.begin_batch();
        for (request, caller) in waiting.drain(..) {
            let started = Instant::now();
            let (reply, bytes) = S::read(&mut reader, request);
            let time = started..Instant::now();
            caller.wait_for_read_capacity();
            caller.complete(reply.into_iter().collect(), Wakeup::Signal);
            if let Some(pause) =
                throttle.pause_after(time, bytes as u64, appended.load(Ordering::Relaxed))
            {
                std::thread::sleep(pause);
            }
        }
    }
}

/// Decides when a reader pauses.
#[derive(Debug, Default)]
pub(super) struct ReadThrottle {
    /// When the last read ended, and how many bytes were appended by then.
    last: Option<(Instant, u64)>,
    /// Bytes that may still be read without pausing.
    credit: u64,
    /// Total pause in the current batch.
    paused: Duration,
}

impl ReadThrottle {
    /// Starts a batch of reads that were queued together.
    pub fn begin_batch(&mut self) {
        self.paused = Duration::ZERO;
    }

    /// The pause after reading `read` bytes during `time`. `appended` is the journal's byte count
    /// at the end of the read.
    pub fn pause_after(
        &mut self,
        time: Range<Instant>,
        read: u64,
        appended: u64,
    ) -> Option<Duration> {
        let last = self.last.replace((time.end, appended));
        let Some((_, before)) = last.filter(|(ended, _)| time.start < *ended + IDLE_TIMEOUT) else {
            self.credit = 0;
            return None;
        };
        let written = appended.wrapping_sub(before);
        let earned = written.saturating_mul(READ_TO_WRITE_RATIO);
        let credit = self.credit.saturating_add(earned).min(CREDIT_MAX);
        self.credit = credit.saturating_sub(read);
        let should_yield = written > 0 && read >= LARGE_BYTES && read > credit;
        let pause = ((time.end - time.start) * 2).min(PAUSE_MAX);
        if !should_yield || self.paused + pause > BATCH_PAUSE_MAX {
            return None;
        }
        self.paused += pause;
        Some(pause)
    }
}

#[cfg(test)]
mod tests;
