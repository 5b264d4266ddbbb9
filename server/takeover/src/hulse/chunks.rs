//! Rebuilds the index of chunked messages, which Pulsar does not have. Without it, a broker would store
//! the chunks again that a producer resends after the takeover.

use crate::context::Pass;
use crate::log::Log;
use anyhow::Result;
use bytes::Bytes;
use hulse_chunks::{Chunk, InheritedChunks};
use hulse_model::{Position, WallTime};

/// The end of a log, up to whichever limit comes first.
struct Tail {
    entries: i64,
    bytes: i64,
    /// Whether it reaches into the object store, which is read in large blocks.
    has_offloaded: bool,
}

/// A topic gets an index if it has a chunk in here.
const PROBED: Tail = Tail {
    entries: 100,
    bytes: 4 << 20,
    has_offloaded: false,
};

/// The index has the messages in here.
const INDEXED: Tail = Tail {
    entries: 1000,
    bytes: 256 << 20,
    has_offloaded: true,
};

impl Tail {
    /// The position before it, or [`Position::EARLIEST`] if it is the whole log. Sizes are averages.
    fn start(mut self, log: &Log) -> Position {
        for listed in log.list.ledgers.iter().rev().filter(|it| it.entries > 0) {
            let size = (listed.size / listed.entries).max(1);
            let count = match listed.is_local() || self.has_offloaded {
                true => self.entries.min((self.bytes + size - 1) / size),
                false => 0,
            };
            if count < listed.entries {
                return Position::new(listed.ledger, listed.last_entry() - count);
            }
            self.entries -= listed.entries;
            self.bytes = (self.bytes - listed.size).max(0);
        }
        Position::EARLIEST
    }
}

/// The stored index, if the log ends with chunks.
pub(super) async fn index(pass: &Pass<'_>, log: &Log) -> Result<Option<Bytes>> {
    if !pass.is_converting() {
        return Ok(None);
    }
    let mut has_chunks = false;
    log.scan(pass, PROBED.start(log), Position::LATEST, async |entry| {
        has_chunks |= Chunk::of(&entry.body).is_some();
        Ok(())
    })
    .await?;
    if !has_chunks {
        return Ok(None);
    }
    let _permit = pass.bulk_reads.acquire().await?;
    let (start, mut chunks) = (INDEXED.start(log), InheritedChunks::default());
    log.scan(pass, start, Position::LATEST, async |entry| {
        if let Some(chunk) = Chunk::of(&entry.body) {
            chunks.add(entry.position, &chunk);
        }
        Ok(())
    })
    .await?;
    let since = match start {
        Position::EARLIEST => WallTime(0),
        _ => pass.now,
    };
    let is_passed = |position| log.cursors.values().any(|it| it.is_acked(position));
    Ok(Some(chunks.into_record(
        log.ranges().end(),
        since,
        is_passed,
    )))
}
