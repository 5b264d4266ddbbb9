//! A thread that reads old entries, and gives way to new ones.
//!
//! Whoever reads a backlog takes all that disk and processors give, and a small write then waits behind a megabyte, each time.
//! So a reader rests after a large read beside which a little was written. It never does where nobody writes, nor where it reads
//! little more than is written: a consumer that is behind has to catch up.

use super::queue::{Queue, QueueStatus};
use super::shard_inbox::ShardInbox;
use hulse_bookie::{BookieReader, BookieReply, BookieRequest};
use hulse_shard::ShardInput;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// A smaller read is in nobody's way.
const LARGE_BYTES: u64 = 256 * 1024;

/// So many bytes are read without a rest for each that is written: as many subscriptions of every topic keep pace from the disk.
const READ_TO_WRITE_RATIO: u64 = 32;

/// Time for some small groups. A disk that takes much longer for a read loses little by it.
const PAUSE_MAX: Duration = Duration::from_millis(2);

/// All rests between the reads that waited together: a redelivery may be the last of them.
const BATCH_PAUSE_MAX: Duration = Duration::from_millis(20);

/// What bursts of producers earn is kept up to so many bytes: a second of a quick disk.
const CREDIT_MAX: u64 = 1 << 30;

/// Where nothing was read for so long, nobody was behind, and nothing was earned.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// A read, and the desk that wants it.
pub(super) type ReadWork = (BookieRequest, Arc<ShardInbox>);

/// Works until the queue is closed. `appended` counts the bytes that were handed to the journal.
pub(super) fn read(reader: &BookieReader, queue: &Queue<ReadWork>, appended: &AtomicU64) {
    let mut waiting = Vec::new();
    let mut throttle = ReadThrottle::default();
    while queue.take(&mut waiting, None) == QueueStatus::Open {
        throttle.begin_batch();
        for (request, inbox) in waiting.drain(..) {
            let started = Instant::now();
            let reply = reader.answer(&request);
            let time = started..Instant::now();
            let bytes = reply.as_ref().map_or(0, BookieReply::entry_bytes);
            inbox.push_read(reply.map(ShardInput::Bookie), bytes);
            if let Some(pause) =
                throttle.pause_after(time, bytes as u64, appended.load(Ordering::Relaxed))
            {
                std::thread::sleep(pause);
            }
        }
    }
}

/// Decides when a reader rests.
#[derive(Debug, Default)]
pub(super) struct ReadThrottle {
    /// When the last read ended, and how many bytes were appended by then.
    last: Option<(Instant, u64)>,
    /// Bytes that may still be read for what was written.
    credit: u64,
    /// In this round.
    paused: Duration,
}

impl ReadThrottle {
    /// The reads that follow have waited together.
    pub fn begin_batch(&mut self) {
        self.paused = Duration::ZERO;
    }

    /// The rest after a read of so many bytes in this time; `appended` is the journal's count at its end.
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
