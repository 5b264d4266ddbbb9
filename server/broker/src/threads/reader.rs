//! A thread that reads old entries, and gives way to new ones.
//!
//! Whoever reads a backlog takes all that disk and processors give, and a small write then waits behind a megabyte, each time.
//! So a reader rests after a large read beside which a little was written. It never does where nobody writes, nor where it reads
//! little more than is written: a consumer that is behind has to catch up.

use super::desk_inbox::DeskInbox;
use super::queue::{Queue, Taken};
use hulse_bookie::{BookieReader, BookieReply, BookieRequest};
use hulse_shard::ShardInput;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// A smaller read is in nobody's way.
const LARGE_BYTES: u64 = 256 * 1024;

/// So many bytes are read without a rest for each that is written: as many subscriptions of every topic keep pace from the disk.
const READ_FOR_EACH_WRITTEN: u64 = 32;

/// Time for some small groups. A disk that takes much longer for a read loses little by it.
const REST_MAX: Duration = Duration::from_millis(2);

/// All rests between the reads that waited together: a redelivery may be the last of them.
const PATIENCE: Duration = Duration::from_millis(20);

/// What bursts of producers earn is kept up to so many bytes: a second of a quick disk.
const CREDIT_MAX: u64 = 1 << 30;

/// Where nothing was read for so long, nobody was behind, and nothing was earned.
const IDLE: Duration = Duration::from_secs(1);

/// A read, and the desk that wants it.
pub(super) type ReadWork = (BookieRequest, Arc<DeskInbox>);

/// Works until the queue is closed. `appended` counts the bytes that were handed to the journal.
pub(super) fn read(reader: &BookieReader, queue: &Queue<ReadWork>, appended: &AtomicU64) {
    let mut waiting = Vec::new();
    let mut rests = Rests::default();
    while queue.take(&mut waiting, None) == Taken::Open {
        rests.begin_round();
        for (request, desk) in waiting.drain(..) {
            let began = Instant::now();
            let answer = reader.answer(&request);
            let time = began..Instant::now();
            let bytes = answer.as_ref().map_or(0, BookieReply::entry_bytes);
            desk.reply_read(answer.map(ShardInput::Bookie), bytes);
            if let Some(rest) = rests.after(time, bytes as u64, appended.load(Ordering::Relaxed)) {
                std::thread::sleep(rest);
            }
        }
    }
}

/// Decides when a reader rests.
#[derive(Debug, Default)]
pub(super) struct Rests {
    /// When the last read ended, and how many bytes were appended by then.
    last: Option<(Instant, u64)>,
    /// Bytes that may still be read for what was written.
    credit: u64,
    /// In this round.
    rested: Duration,
}

impl Rests {
    /// The reads that follow have waited together.
    pub fn begin_round(&mut self) {
        self.rested = Duration::ZERO;
    }

    /// The rest after a read of so many bytes in this time; `appended` is the journal's count at its end.
    pub fn after(&mut self, time: Range<Instant>, read: u64, appended: u64) -> Option<Duration> {
        let last = self.last.replace((time.end, appended));
        let Some((_, before)) = last.filter(|(ended, _)| time.start < *ended + IDLE) else {
            self.credit = 0;
            return None;
        };
        let written = appended.wrapping_sub(before);
        let earned = written.saturating_mul(READ_FOR_EACH_WRITTEN);
        let credit = self.credit.saturating_add(earned).min(CREDIT_MAX);
        self.credit = credit.saturating_sub(read);
        let gives_way = written > 0 && read >= LARGE_BYTES && read > credit;
        let rest = ((time.end - time.start) * 2).min(REST_MAX);
        if !gives_way || self.rested + rest > PATIENCE {
            return None;
        }
        self.rested += rest;
        Some(rest)
    }
}
