//! A thread that reads old entries, and gives way to new ones.
//!
//! Whoever reads a backlog takes all that disk and processors give, and a small write then waits behind a megabyte, each time.
//! So a reader rests after a large read beside which a little was written. It never does where nobody writes, nor where it reads
//! little more than is written: a consumer that is behind has to catch up.

use super::desk_inbox::DeskInbox;
use super::queue::{Queue, Taken};
use bookie::{BookieReader, BookieReply, BookieRequest};
use shard::ShardInput;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// A smaller read is in nobody's way.
const LARGE_BYTES: u64 = 256 * 1024;

/// So many bytes are read without a rest for each that is written: as many subscriptions of every topic keep pace from the disk.
const READ_FOR_EACH_WRITTEN: u64 = 32;

/// Time for some small groups. A disk that takes much longer for a read loses little by it.
const REST_MAX: Duration = Duration::from_millis(2);

/// A read, and the desk that wants it.
pub(super) type ReadWork = (BookieRequest, Arc<DeskInbox>);

/// Works until the queue is closed. `appended` counts the bytes that were handed to the journal.
pub(super) fn read(reader: &BookieReader, queue: &Queue<ReadWork>, appended: &AtomicU64) {
    let mut waiting = Vec::new();
    let mut seen = 0;
    while queue.take(&mut waiting, None) == Taken::Open {
        for (request, desk) in waiting.drain(..) {
            let began = Instant::now();
            let answer = reader.answer(&request);
            let took = began.elapsed();
            let bytes = answer.as_ref().map_or(0, BookieReply::entry_bytes);
            desk.reply_read(answer.map(ShardInput::Bookie), bytes);
            let before = std::mem::replace(&mut seen, appended.load(Ordering::Relaxed));
            if let Some(rest) = rest_after(took, bytes as u64, seen.wrapping_sub(before)) {
                std::thread::sleep(rest);
            }
        }
    }
}

/// The rest after a read of so many bytes, with so many written since the read before.
pub(super) fn rest_after(took: Duration, read: u64, written: u64) -> Option<Duration> {
    let gives_way = read >= LARGE_BYTES && (1..read / READ_FOR_EACH_WRITTEN).contains(&written);
    gives_way.then(|| (took * 2).min(REST_MAX))
}
