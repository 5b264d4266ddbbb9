//! What the topic knows about its stored entries without reading them.

pub(crate) mod message_counts;
mod sizes;
pub(crate) mod time_search;

use hulse_chunks::ChunkIndex;
use hulse_cursor::{Cursor, EntryRanges};
use hulse_events::StoredEntry;
use hulse_events::compaction::CompactedLedger;
use hulse_events::log::LedgerMessages;
use hulse_events::source_stamp::LogHistory;
use hulse_model::{Now, Position, WallTime};
use hulse_transactions::Buffer;
use message_counts::MessageCounts;
use sizes::LedgerSizes;
use time_search::{Age, publish_time};

/// How far a producer's clock may be ahead before it is distrusted.
const CLOCK_SKEW_MS_MAX: u64 = 60_000;

/// Limits the work of finding the first message of a backlog.
const AUXILIARY_SKIPPED_MAX: usize = 10_000;

/// The positions, sizes, message counts and store times of the entries in the log.
#[derive(Debug, Default)]
pub(crate) struct Ledgers {
    entry_ranges: EntryRanges,
    sizes: LedgerSizes,
    message_counts: MessageCounts,
    compacted: Option<Box<CompactedLedger>>,
    /// Set once a transaction has used the topic.
    buffer: Option<Box<Buffer>>,
    /// Set once a chunk has been published or read.
    chunks: Option<Box<ChunkIndex>>,
    /// Entries were deleted since the log was opened.
    has_trimmed: bool,
    opened: Box<Opened>,
}

/// What the log reported when it was opened.
#[derive(Debug, Default)]
struct Opened {
    /// The last entry. Later ones were written since loading.
    sealed_to: Option<Position>,
    /// The seal time (Unix milliseconds) of each ledger that existed when the log was opened.
    sealed: Vec<(i64, u64)>,
    history: LogHistory,
}

impl Ledgers {
    /// Takes the per-ledger values reported by the opened log.
    pub fn new(
        entry_ranges: Vec<(i64, i64)>,
        bytes: Vec<(i64, u64)>,
        messages: &[LedgerMessages],
        sealed: Vec<(i64, u64)>,
    ) -> Ledgers {
        let message_counts = MessageCounts::new(&entry_ranges, messages);
        let entry_ranges = EntryRanges::new(entry_ranges);
        let sealed_to = entry_ranges.last();
        Ledgers {
            entry_ranges,
            sizes: LedgerSizes::new(bytes),
            has_trimmed: false,
            compacted: None,
            buffer: None,
            chunks: None,
            message_counts,
            opened: Box::new(Opened {
                sealed_to,
                sealed,
                history: LogHistory::default(),
            }),
        }
    }

    pub fn entry_ranges(&self) -> &EntryRanges {
        &self.entry_ranges
    }

    pub fn history(&self) -> &LogHistory {
        &self.opened.history
    }

    pub fn set_history(&mut self, history: LogHistory) {
        self.opened.history = history;
    }

    pub fn sizes(&self) -> &LedgerSizes {
        &self.sizes
    }

    pub fn message_counts(&self) -> &MessageCounts {
        &self.message_counts
    }

    pub fn buffer(&self) -> Option<&Buffer> {
        self.buffer.as_deref()
    }

    pub fn buffer_mut(&mut self) -> Option<(&mut Buffer, &EntryRanges)> {
        Some((self.buffer.as_mut()?, &self.entry_ranges))
    }

    pub fn buffer_or_create(&mut self) -> &mut Buffer {
        self.buffer
            .get_or_insert_with(|| Box::new(Buffer::create(&self.entry_ranges)))
    }

    pub fn set_buffer(&mut self, buffer: Buffer) {
        self.buffer = Some(Box::new(buffer));
    }

    pub fn chunks(&self) -> Option<&ChunkIndex> {
        self.chunks.as_deref()
    }

    pub fn chunks_mut(&mut self) -> Option<(&mut ChunkIndex, &EntryRanges)> {
        Some((self.chunks.as_mut()?, &self.entry_ranges))
    }

    pub fn chunks_or_create(&mut self, now: Now) -> &mut ChunkIndex {
        // An older version may have stored chunks before this load.
        let since = self.opened.sealed_to.map_or(WallTime(0), |_| now.wall);
        self.chunks
            .get_or_insert_with(|| Box::new(ChunkIndex::new(self.entry_ranges.end(), since)))
    }

    pub fn set_chunks(&mut self, index: ChunkIndex) {
        for position in index.earlier_chunks() {
            self.message_counts.set_auxiliary(position);
        }
        self.chunks = Some(Box::new(index));
    }

    /// A cursor's first unacknowledged entry that is not known to be a marker or an earlier chunk.
    pub fn first_unacked_message(&self, cursor: &Cursor) -> Option<Position> {
        let mut position = cursor.mark_delete();
        for _ in 0..AUXILIARY_SKIPPED_MAX {
            position = cursor.next_unacked(&self.entry_ranges, position)?;
            // After a crash, only the index knows the latest chunks.
            let message = self.chunks().and_then(|index| index.message(position));
            let is_earlier_chunk = message.is_some_and(|message| position < message.end());
            if !is_earlier_chunk && !self.message_counts.is_auxiliary(position) {
                break;
            }
        }
        Some(position)
    }

    /// Takes a cursor that has just been placed back to the start of the messages that it cuts.
    pub fn leave_whole(&self, cursor: &mut Cursor) {
        self.chunks()
            .into_iter()
            .for_each(|index| index.leave_whole(cursor, &self.entry_ranges));
    }

    /// No later entry may be delivered, because a transaction is open or the chunk index is being replayed.
    pub fn max_read_position(&self) -> Position {
        let indexed = self
            .chunks()
            .map_or(Position::LATEST, ChunkIndex::max_read_position);
        self.buffer()
            .map_or(Position::LATEST, Buffer::max_read_position)
            .min(indexed)
    }

    /// The last entry that no transaction holds back.
    pub fn last_readable(&self) -> Option<Position> {
        self.entry_ranges
            .at_or_before(self.entry_ranges.last()?.min(self.max_read_position()))
    }

    /// Transactions or the index of chunked messages need the entries after this one.
    pub fn trim_limit(&self) -> Position {
        let chunks = self
            .chunks()
            .map_or(Position::LATEST, ChunkIndex::trim_limit);
        self.buffer()
            .map_or(Position::LATEST, Buffer::trim_limit)
            .min(chunks)
    }

    pub fn compacted(&self) -> Option<&CompactedLedger> {
        self.compacted.as_deref()
    }

    /// The compacted ledger stands for the entries up to here.
    pub fn horizon(&self) -> Position {
        let compacted = self.compacted();
        compacted.map_or(Position::EARLIEST, |compacted| compacted.summary.horizon)
    }

    pub fn set_compacted(&mut self, compacted: Option<CompactedLedger>) {
        self.compacted = compacted.map(Box::new);
        let horizon = self.horizon();
        // If all entries were trimmed before the log was opened, only the horizon shows where it ends.
        if self.entry_ranges.is_empty() && self.entry_ranges.end() < horizon {
            self.entry_ranges.on_stored(horizon);
            self.entry_ranges.on_trimmed(Position::LATEST);
        }
    }

    /// Whether an entry was stored since the log was opened.
    pub fn has_written(&self) -> bool {
        self.entry_ranges.last() > self.opened.sealed_to
    }

    pub fn on_stored(&mut self, position: Position, messages: u32, bytes: u64, now: WallTime) {
        self.entry_ranges.on_stored(position);
        self.sizes.on_stored(position, bytes);
        self.message_counts.on_stored(position, messages, now.0);
    }

    pub fn has_trimmed(&self) -> bool {
        self.has_trimmed
    }

    /// Drops the ledgers before that of `first`.
    pub fn on_trimmed(&mut self, first: Position) {
        let oldest = self.entry_ranges.next_valid(Position::EARLIEST);
        self.entry_ranges.on_trimmed(first);
        self.has_trimmed |= oldest.is_some_and(|oldest| !self.entry_ranges.contains(oldest));
        self.sizes.on_trimmed(first);
        if let Some((buffer, ranges)) = self.buffer_mut() {
            buffer.on_trimmed(ranges);
        }
        // The compacted ledger may still have the messages.
        if let Some(index) = self.chunks.as_mut().filter(|_| self.compacted.is_none()) {
            index.on_trimmed(self.entry_ranges.start());
        }
        self.message_counts.on_trimmed(first);
        self.opened
            .sealed
            .retain(|(ledger, _)| *ledger >= first.ledger);
    }

    /// Drops the message counts that no subscription needs.
    pub fn on_mark_delete(&mut self, slowest: Position) {
        self.message_counts.on_mark_delete(slowest);
    }

    /// Replaces estimated message counts with the result of a recount.
    pub fn record_batch_sizes(&mut self, from: Position, batch_sizes: Vec<u32>) {
        self.message_counts.record_batch_sizes(from, batch_sizes);
    }

    /// The first entry known to have been stored at or after `time_ms`, or else the position after
    /// the last entry.
    pub(crate) fn age_search_bound(&self, time_ms: u64) -> Position {
        let newer = self.message_counts().stored_since(time_ms);
        newer.unwrap_or_else(|| self.entry_ranges().end().after())
    }

    /// All entries up to the result are known to have been stored before `time_ms`.
    pub(crate) fn stored_before(&self, time_ms: u64) -> Position {
        let sealed = self
            .opened
            .sealed
            .iter()
            .filter(|(_, at)| (1..time_ms).contains(at));
        let sealed = sealed
            .map(|(ledger, _)| Position::new(*ledger + 1, -1))
            .max();
        sealed
            .max(self.message_counts().stored_before(time_ms))
            .unwrap_or(Position::EARLIEST)
    }

    /// Whether an entry is older than a time.
    pub(crate) fn age_of(&self, entry: &StoredEntry, time_ms: u64, now: WallTime) -> Age {
        let Some(published_ms) = publish_time(&entry.body) else {
            return Age::Newer;
        };
        match self.store_time_if_skewed(entry.position, published_ms, now) {
            Some(stored_ms) if stored_ms < time_ms => Age::Older,
            Some(_) => Age::Unknown,
            None if published_ms < time_ms => Age::Older,
            None => Age::Newer,
        }
    }

    /// For an entry with a future publish time, an upper bound on when it was stored (Unix
    /// milliseconds; now if unknown).
    pub(crate) fn store_time_if_skewed(
        &self,
        position: Position,
        published_ms: u64,
        now: WallTime,
    ) -> Option<u64> {
        if published_ms <= now.0.saturating_add(CLOCK_SKEW_MS_MAX) {
            return None;
        }
        let sealed = self.sealed_at_ms(position.ledger);
        let stored = self.message_counts().stored_by(position);
        Some(stored.or(sealed).unwrap_or(now.0))
    }

    /// When a ledger from before the load was sealed, in Unix milliseconds.
    pub(crate) fn sealed_at_ms(&self, ledger: i64) -> Option<u64> {
        let found = self.opened.sealed.iter().find(|(id, _)| *id == ledger);
        found.map(|(_, at)| *at)
    }
}
