//! Keeping the index: what comes into it, what becomes a bucket, and letting go of what nobody needs.

use super::bucket::Draft;
use super::early::Early;
use super::packing::Packer;
use super::{Delays, Fresh};
use crate::Topic;
use crate::subscription::Subscription;
use crate::turn::Turn;
use bytes::Bytes;
use hulse_cursor::Ahead;
use hulse_events::log::{BucketId, SavedBucket};
use hulse_events::{LogError, LogRequest};
use hulse_model::{Moment, Position};
use std::time::Duration;

/// A bucket that could not be written is tried again after so long.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// Fewer entries are not looked through for those that everybody has acknowledged.
const TIDY_AT_MIN: usize = if cfg!(test) { 5 } else { 1000 };

impl Topic {
    /// The log is open, and these are on disk.
    pub(crate) fn restore_delays(&mut self, saved: Vec<SavedBucket>, turn: &mut Turn<'_>) {
        self.delays = None;
        if saved.is_empty() {
            return;
        }
        let (delays, strange) = Delays::restore(saved);
        self.delays = Some(Box::new(delays));
        if !strange.is_empty() {
            turn.report(format!(
                "{}: {} buckets of delayed messages cannot be understood; the messages are read again",
                self.name,
                strange.len()
            ));
            turn.ask(LogRequest::ForgetBuckets { buckets: strange });
        }
    }

    /// Up to which time subscriptions may ask now, or were given what they asked for: the clock may have been ahead. Where
    /// nobody consumes, that counts no more: they begin anew.
    pub(crate) fn note_asking(&mut self, turn: &mut Turn<'_>) {
        if self.consumers.is_empty() {
            turn.errands.delivered_until = 0;
        }
        self.due_until = self.settings.due_until(turn.now.wall);
        self.asked_until = self.due_until.max(turn.errands.delivered_until);
    }

    /// An entry is stored that names a time. Where nobody would wait for it, nothing is noted.
    pub(crate) fn note_delay(&mut self, due_ms: u64, position: Position, bytes: u64) {
        let waits = |found: &Subscription| !found.is_single_active();
        if due_ms > self.asked_until
            && !self.has_many_in_memory()
            && self.subscriptions.values().any(|found| waits(found))
            && let Some(early) = Early::new(due_ms, position, bytes)
        {
            self.delays.get_or_insert_default().add(early);
        }
    }

    /// As long as no bucket can be written, the index takes no more than so many.
    pub(super) fn has_many_in_memory(&self) -> bool {
        let known = self.delays.as_ref();
        let in_memory = known.map_or(0, |delays| delays.fresh.entries.len());
        in_memory >= self.settings.delayed_max
    }

    /// Takes over what subscriptions have set aside, if that is much, and makes a bucket where there is enough for one.
    pub(crate) fn tend_delays(&mut self, turn: &mut Turn<'_>) {
        if !self.is_open() {
            return;
        }
        // Messages were given out before their time: delays were off, or the clock was ahead. The index takes none that are due
        // before those, and so somebody has set aside as many as it may.
        let was_ahead = self.asked_until > self.due_until;
        let is_full = |one: &Subscription| one.delayed.is_full(&self.settings);
        if was_ahead && self.subscriptions.values().any(|one| is_full(one)) {
            turn.report(format!(
                "{}: consumers are disconnected, so that messages for a later time can be set aside on disk again",
                self.name
            ));
            self.begin_anew(turn);
        }
        // Where there is no room, they stay where they are, and nobody reads on.
        if turn.errands.has_many_delays && !self.has_many_in_memory() {
            self.take_over_delays(turn);
            // Who had set aside as many as it may reads on.
            self.settle_all(turn);
        }
        let Some(delays) = &mut self.delays else {
            return;
        };
        if delays.fresh.entries.len() >= delays.fresh.tidy_at.max(TIDY_AT_MIN) {
            delays.tidy(|position| {
                let mut all = self.subscriptions.values();
                all.all(|found| found.cursor.is_acked(position))
            });
        }
        let is_due = |at: Moment| at <= turn.now.moment;
        match &delays.draft {
            Some(draft) if draft.retry_at.is_some_and(is_due) => self.write_draft(turn),
            None if delays.fresh.entries.len() >= self.settings.delayed_bucket_entries.max(1) => {
                delays.make_draft();
                self.write_draft(turn);
            }
            _ => {}
        }
    }

    /// What subscriptions have set aside comes into the index, where it is known once.
    pub(super) fn take_over_delays(&mut self, turn: &mut Turn<'_>) {
        turn.errands.has_many_delays = false;
        self.note_asking(turn);
        let delays = self.delays.get_or_insert_default();
        for subscription in self.subscriptions.values_mut() {
            for early in subscription.delayed.take_after(self.asked_until) {
                delays.add(early);
            }
        }
    }

    fn write_draft(&mut self, turn: &mut Turn<'_>) {
        let draft = self
            .delays
            .as_mut()
            .and_then(|delays| delays.draft.as_mut());
        let Some(draft) = draft else {
            return;
        };
        let ticket = turn.ticket();
        draft.ticket = Some(ticket);
        draft.retry_at = None;
        let blocks = draft.blocks.clone();
        turn.ask(LogRequest::WriteBucket { ticket, blocks });
    }

    /// A bucket is on disk, or not.
    pub(crate) fn bucket_written(
        &mut self,
        ticket: u64,
        result: Result<BucketId, LogError>,
        turn: &mut Turn<'_>,
    ) {
        let is_open = self.is_open();
        let Some(delays) = &mut self.delays else {
            return;
        };
        let written = |draft: &mut Draft| draft.ticket == Some(ticket);
        let Some(mut draft) = delays.draft.take_if(written) else {
            return self.merged_bucket_written(ticket, result, turn);
        };
        match result {
            Ok(id) => {
                delays.buckets.insert(id, draft.bucket);
                delays.changed();
                self.merge_where_many(turn);
            }
            // It closes; what is not on disk is read again.
            Err(_) if !is_open => {}
            Err(error) => {
                turn.report(format!(
                    "{}: what is known of delayed messages cannot be written: {error}; trying again",
                    self.name
                ));
                draft.ticket = None;
                draft.retry_at = Some(turn.now.moment.after(RETRY_AFTER));
                delays.draft = Some(draft);
            }
        }
    }

    /// When a bucket is written that could not be written before.
    pub(crate) fn delays_due(&self) -> Option<Moment> {
        let delays = self.delays.as_ref().filter(|_| self.is_open())?;
        delays.draft.as_ref()?.retry_at
    }

    /// Lets go of buckets of which everybody has acknowledged everything.
    pub(crate) fn forget_delays(&mut self, turn: &mut Turn<'_>) {
        let Some(delays) = &mut self.delays else {
            return;
        };
        let mut gone: Vec<BucketId> = Vec::new();
        for (id, bucket) in &delays.buckets {
            // Mostly the last one to be due is the last one to be acknowledged, and nothing else has to be looked at.
            let last = bucket.blocks.last().map(|block| block.last.position());
            let mut all = self.subscriptions.values();
            let is_last_acked =
                last.is_none_or(|last| all.all(|found| found.cursor.is_acked(last)));
            let mut all = self.subscriptions.values();
            if is_last_acked && all.all(|found| found.has_acked(&bucket.positions)) {
                gone.push(*id);
            }
        }
        if !gone.is_empty() {
            delays.buckets.retain(|id, _| !gone.contains(id));
            delays.changed();
            turn.ask(LogRequest::ForgetBuckets { buckets: gone });
        }
    }

    /// A block of a bucket was read for a subscription, or not.
    pub(crate) fn block_read(
        &mut self,
        ticket: u64,
        result: Result<Bytes, LogError>,
        turn: &mut Turn<'_>,
    ) {
        let Some(name) = turn.errands.readers.remove(&ticket) else {
            return self.merged_block_read(ticket, result, turn);
        };
        let damaged = self.with(&name, turn, |subscription, _, turn| {
            subscription
                .delayed
                .block_read(ticket, result, turn.now.moment)
        });
        let has = |bucket: &BucketId| self.delays.as_ref().is_some_and(|found| found.has(*bucket));
        if let Some(bucket) = damaged.flatten().filter(has) {
            self.lose_bucket(bucket, turn);
        }
    }

    /// A block cannot be read. The bucket is given up, and everybody begins anew: its entries are read from the log.
    pub(super) fn lose_bucket(&mut self, bucket: BucketId, turn: &mut Turn<'_>) {
        turn.report(format!(
            "{}: a bucket of delayed messages is damaged or cannot be read; consumers are disconnected, and the messages are read again",
            self.name
        ));
        if let Some(delays) = &mut self.delays {
            delays.buckets.remove(&bucket);
            delays.changed();
        }
        turn.ask(LogRequest::ForgetBuckets {
            buckets: vec![bucket],
        });
        self.begin_anew(turn);
    }

    /// Consumers come back, and get what waits for its time from the index and the log as if it were the first time.
    fn begin_anew(&mut self, turn: &mut Turn<'_>) {
        self.throw_out_consumers(turn);
        let until = turn.now.moment.after(self.settings.idle_before_sleep);
        for subscription in self.subscriptions.values_mut() {
            subscription.wait_for_reader(until);
        }
        self.settle_all(turn);
    }
}

impl Delays {
    /// Forgets what everybody has acknowledged of what is in memory.
    fn tidy(&mut self, is_done: impl Fn(Position) -> bool) {
        let fresh = std::mem::take(&mut self.fresh);
        self.changed();
        for early in fresh.entries {
            if !is_done(early.position()) {
                self.add(early);
            }
        }
        self.fresh.tidy_at = 2 * self.fresh.entries.len();
    }

    fn make_draft(&mut self) {
        let Fresh {
            entries, positions, ..
        } = std::mem::take(&mut self.fresh);
        let mut packer = Packer::default();
        entries.iter().for_each(|early| packer.push(*early));
        let (blocks, bucket) = packer.finish(positions);
        self.draft = Some(Draft {
            entries: entries.into_iter().collect(),
            blocks,
            bucket,
            ticket: None,
            retry_at: None,
        });
        self.state += 1;
    }
}

impl Subscription {
    /// Whether all of these are acknowledged.
    pub(super) fn has_acked(&self, positions: &Ahead) -> bool {
        positions.count_without(self.cursor.mark(), self.cursor.acked_ahead()) == 0
    }
}
