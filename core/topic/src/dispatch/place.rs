//! How far a subscription has come in the index of delayed messages: in the order of their times, not of the log.

use crate::delays::early::Early;
use crate::delays::{Blocks, Delays, Due, Next, packing};
use bytes::Bytes;
use hulse_cursor::{Ahead, Cursor, Run};
use hulse_events::LogError;
use hulse_events::log::BucketId;
use hulse_model::{Moment, Position};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::time::Duration;

/// A block that could not be read is asked for again after so long.
const READ_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// After so many failures in a row its bucket is given up: what it holds is in the log too.
const READS_MAX: u32 = 10;

/// So many may be due before the reader of a Key_Shared subscription has come to them; then time waits for it.
const AHEAD_MAX: usize = 10_000;

/// The next entry of each bucket, the first one on top.
type Heads = BinaryHeap<Reverse<(Early, BucketId)>>;

/// The place of one subscription.
#[derive(Debug, Default)]
pub(crate) struct Place {
    /// Everything was taken up to and including this one.
    after: Option<Early>,
    taken: Ahead,
    /// The next entry of each bucket, as long as the index is in this state.
    heads: Option<(u64, Heads)>,
    /// Taken, with the size of each, and further on in the log than the reader of a Key_Shared subscription: what is
    /// before them may have the same key, and comes first.
    ahead: BTreeMap<Position, u32>,
    /// Blocks that are in use.
    blocks: Blocks,
    /// The one that is being read, and with which ticket.
    reading: Option<(u64, BucketId, u32)>,
    /// How often in a row that failed.
    failures: u32,
    /// No block is read before this moment: the last one could not be.
    pub retry_at: Option<Moment>,
}

impl Place {
    /// Entries that it has not come to, that are due later than this and are not acknowledged.
    pub fn count_after(&self, until_ms: u64, index: &Delays, cursor: &Cursor) -> u64 {
        let (mark, acked) = (cursor.mark(), cursor.acked_ahead());
        let all = index.positions().count_without(mark, acked);
        let left = all.saturating_sub(self.taken.count_without(mark, acked));
        let until = Early::last_of(until_ms);
        // Who asks for what is due has come to all of it. Where nobody does, it is counted, which may not be exact.
        if !self.may_be_followed_before(until, index) {
            return left;
        }
        let after = self.after.map_or(until, |after| after.max(until));
        left.min(index.count_after(after, cursor, &self.blocks))
    }

    /// Whether an entry may come after it and not after this one.
    fn may_be_followed_before(&self, until: Early, index: &Delays) -> bool {
        let of_buckets =
            index.buckets().any(
                |bucket| match index.next_of(bucket, self.after, &self.blocks) {
                    Next::Entry(next) => next <= until,
                    Next::Block(..) => true,
                    Next::Nothing => false,
                },
            );
        let fresh = index.next_fresh(self.after);
        of_buckets || fresh.is_some_and(|next| next <= until)
    }

    /// Whether anything comes after it.
    pub fn is_followed(&self, index: &Delays) -> bool {
        index.last() > self.after
    }

    /// When an entry is due that it has not come to.
    pub fn due(&self, position: Position, index: &Delays) -> Option<Due> {
        let waits = index.positions().contains(position) && !self.taken.contains(position);
        waits.then(|| index.due(position, self.after, &self.blocks))?
    }

    /// Memory that its blocks take.
    pub fn bytes(&self) -> usize {
        let blocks = self.blocks.values().map(|(_, entries)| entries.capacity());
        blocks.sum::<usize>() * size_of::<Early>()
    }

    /// Whether a block is on its way.
    pub fn is_reading(&self) -> bool {
        self.reading.is_some() || self.retry_at.is_some()
    }

    /// The next entry, or the block that has to be read to know it.
    pub fn next(&mut self, index: &Delays) -> Next {
        if self
            .heads
            .as_ref()
            .is_none_or(|(of, _)| *of != index.state())
        {
            self.blocks.retain(|bucket, _| index.has(*bucket));
            let mut heads = BinaryHeap::new();
            for bucket in index.buckets() {
                match index.next_of(bucket, self.after, &self.blocks) {
                    Next::Nothing => {}
                    Next::Entry(early) => heads.push(Reverse((early, bucket))),
                    unread => return unread,
                }
            }
            self.heads = Some((index.state(), heads));
        }
        let heads = self.heads.as_ref();
        let head = heads.and_then(|(_, heads)| heads.peek().map(|Reverse((early, _))| *early));
        let fresh = index.next_fresh(self.after);
        let first = head.into_iter().chain(fresh).min();
        first.map_or(Next::Nothing, Next::Entry)
    }

    /// Nobody asks for what is before the mark: a place that is kept for months must not remember all of it.
    pub fn acked_to(&mut self, mark: Position) {
        self.taken.remove_to(mark);
    }

    /// Entries that it remembers to have taken.
    pub fn taken_count(&self) -> u64 {
        self.taken.count()
    }

    /// The next entry is taken.
    pub fn take(&mut self, next: Early, index: &Delays) {
        self.after = Some(next);
        let Position { ledger, entry } = next.position();
        self.taken.insert(Run {
            ledger,
            first: entry,
            last: entry,
        });
        let Some((_, heads)) = &mut self.heads else {
            return;
        };
        // Two buckets may hold the same entry, when it was not clear whether the first one had been written.
        while let Some(Reverse((early, bucket))) = heads.peek().copied()
            && early <= next
        {
            heads.pop();
            match index.next_of(bucket, self.after, &self.blocks) {
                Next::Nothing => drop(self.blocks.remove(&bucket)),
                Next::Entry(early) => heads.push(Reverse((early, bucket))),
                Next::Block(..) => {
                    self.heads = None;
                    return;
                }
            }
        }
    }

    /// The entry just taken is not to overtake what the reader has not come to. False: too many wait for it.
    pub fn may_wait_for_reader(&self) -> bool {
        self.ahead.len() < AHEAD_MAX
    }

    /// It waits until the reader has come to it.
    pub fn wait_for_reader(&mut self, early: Early) {
        self.ahead.insert(early.position(), early.bytes);
    }

    /// Whether any does.
    pub fn is_ahead(&self) -> bool {
        !self.ahead.is_empty()
    }

    /// The next one that waited for the reader to come this far.
    pub fn passed_by_reader(&mut self, read_to: Position) -> Option<(Position, u32)> {
        let first = self.ahead.first_entry()?;
        (*first.key() <= read_to).then(|| first.remove_entry())
    }

    /// A block is asked for.
    pub fn read_begins(&mut self, ticket: u64, bucket: BucketId, block: u32) {
        self.reading = Some((ticket, bucket, block));
    }

    /// It was read, or not. Answers the bucket if it cannot be read: it is damaged, or the disk has failed too often.
    pub fn block_read(
        &mut self,
        ticket: u64,
        result: Result<Bytes, LogError>,
        now: Moment,
    ) -> Option<BucketId> {
        let (_, bucket, block) = self.reading.take_if(|(asked, ..)| *asked == ticket)?;
        match result.map(packing::unpack) {
            Ok(Some(entries)) => {
                self.blocks.insert(bucket, (block, entries));
                self.failures = 0;
                None
            }
            Ok(None) | Err(LogError::Damaged(_)) => Some(bucket),
            Err(_) if self.failures + 1 >= READS_MAX => Some(bucket),
            Err(_) => {
                self.failures += 1;
                self.retry_at = Some(now.after(READ_AGAIN_AFTER));
                None
            }
        }
    }
}
