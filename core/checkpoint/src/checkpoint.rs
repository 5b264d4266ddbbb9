//! Tracks which entries a state and its records cover, decides when to write, and replays the rest.

use crate::{Host, OnDamage, Policy, RangeReader, RecordNumber, Writer};
use bytes::Bytes;
use hulse_cursor::EntryRanges;
use hulse_events::log::OpId;
use hulse_events::{BrokerError, LogError, SavedCursor, StoredEntry};
use hulse_model::{Instant, Position};

/// What replaying an entry costs besides its size.
const ENTRY_OVERHEAD_BYTES: u64 = 256;

/// The stored form of a state that is derived from the log.
///
/// The owner calls [`Self::read_next`] and one of the `write_` methods after each change, and at
/// [`Self::next_deadline`]. No record is written during a replay.
#[derive(Debug)]
pub struct Checkpoint {
    writer: Writer,
    replay: Option<RangeReader>,
    covered: Position,
    /// The last entry that the latest record covers, whether or not its write has succeeded.
    saving_to: Position,
    saved_to: Position,
    /// The first retained entry up to `saving_to`, until a write succeeds.
    retained_while_saving: Option<Position>,
    unsaved: Unsaved,
}

/// What has happened since the latest record was started.
#[derive(Debug, Default)]
struct Unsaved {
    entries: u64,
    bytes: u64,
    first_retained: Option<Position>,
    save_at: Option<Instant>,
}

/// The result of one read of a replay.
#[derive(Debug, Default)]
pub struct Replayed {
    /// The entries that the owner must now apply, in order.
    pub entries: Vec<StoredEntry>,
    /// The replay has ended early, under [`OnDamage::SkipRest`].
    pub is_rest_skipped: bool,
}

impl Checkpoint {
    /// For a state that starts after this entry. Nothing is stored before a record is requested.
    #[must_use]
    pub fn new(policy: &'static Policy, covered: Position) -> Checkpoint {
        Checkpoint {
            writer: Writer::new(policy),
            replay: None,
            covered,
            saving_to: covered,
            saved_to: covered,
            retained_while_saving: None,
            unsaved: Unsaved::default(),
        }
    }

    /// For a state that was decoded from `saved` and has the entries up to `covered`. Later entries
    /// are replayed.
    #[must_use]
    pub fn restored(
        policy: &'static Policy,
        saved: &SavedCursor,
        covered: Position,
        ranges: &EntryRanges,
    ) -> Checkpoint {
        let mut checkpoint = Checkpoint::new(policy, covered);
        checkpoint.writer = Writer::restored(policy, saved);
        checkpoint.replay_rest(ranges);
        checkpoint
    }

    /// The state of the writes.
    #[must_use]
    pub fn writer(&self) -> &Writer {
        &self.writer
    }

    /// The last entry that the state in memory has.
    #[must_use]
    pub fn covered(&self) -> Position {
        self.covered
    }

    /// The last entry that the stored state has. A load would replay the later ones.
    #[must_use]
    pub fn saved_to(&self) -> Position {
        self.saved_to
    }

    /// Whether the state in memory lacks some entries.
    #[must_use]
    pub fn is_replaying(&self) -> bool {
        self.replay.is_some()
    }

    /// Whether the state is complete, and a load would recover it.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.writer.is_created() && !self.is_replaying()
    }

    /// Whether the stored state lacks some entries.
    #[must_use]
    pub fn is_behind(&self) -> bool {
        self.is_replaying() || self.saved_to < self.covered
    }

    /// How many entries have been applied since the latest record was started.
    #[must_use]
    pub fn unsaved_entries(&self) -> u64 {
        self.unsaved.entries
    }

    /// When a failed read or write is repeated.
    #[must_use]
    pub fn retry_at(&self) -> Option<Instant> {
        match &self.replay {
            Some(reader) => reader.retry_at(),
            None => self.writer.retry_at(),
        }
    }

    /// Lets the snapshot that replaces a refused delta start at once. An unload waits only for a write in flight.
    pub fn end_pacing(&mut self) {
        self.writer.end_pacing();
    }

    /// Ends the pause after a failed read or write.
    pub fn retry_now(&mut self) {
        self.writer.retry_now();
        if let Some(RangeReader::RetryAt(_)) = self.replay {
            self.replay = Some(RangeReader::Ready);
        }
    }

    /// When the next read or write is due.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        if self.is_replaying() {
            return self.retry_at();
        }
        Instant::earliest(&[self.writer.retry_at(), self.unsaved.save_at])
    }

    /// Call for every appended entry. Returns whether the owner must apply it now; otherwise the
    /// replay will reach it.
    #[inline]
    #[must_use]
    pub fn on_stored(&mut self, position: Position, bytes: u64) -> bool {
        if self.is_replaying() {
            return false;
        }
        self.cover(position, bytes);
        true
    }

    #[inline]
    fn cover(&mut self, position: Position, bytes: u64) {
        self.covered = position;
        self.unsaved.entries += 1;
        self.unsaved.bytes += bytes + ENTRY_OVERHEAD_BYTES;
    }

    /// Notes that a load needs this entry until a record has it. This is for an owner that ignores
    /// most entries, and so need not keep all those after [`Self::saved_to`].
    pub fn retain_until_saved(&mut self, position: Position) {
        self.unsaved.first_retained.get_or_insert(position);
    }

    /// The first such entry that the stored state lacks.
    #[must_use]
    pub fn first_retained(&self) -> Option<Position> {
        self.retained_while_saving.or(self.unsaved.first_retained)
    }
}

/// Writing.
impl Checkpoint {
    /// Schedules a record for this time, unless one is scheduled.
    #[inline]
    pub fn schedule(&mut self, at: Instant) {
        self.unsaved.save_at.get_or_insert(at);
    }

    /// Whether a record is scheduled.
    #[must_use]
    pub fn is_scheduled(&self) -> bool {
        self.unsaved.save_at.is_some()
    }

    /// Whether the schedule or the size of the unsaved entries calls for a record.
    #[must_use]
    pub fn is_due(&self, now: Instant) -> bool {
        let is_large = self.unsaved.bytes >= self.writer.policy().unsaved_bytes_max;
        (is_large && self.writer.is_created()) || self.unsaved.save_at.is_some_and(|at| at <= now)
    }

    /// See [`Writer::request`].
    pub fn request(&mut self) -> RecordNumber {
        self.unsaved.save_at = None;
        self.writer.request()
    }

    /// See [`Writer::request_reset`].
    pub fn request_reset(&mut self) {
        self.writer.request_reset();
    }

    /// Asks for a record if a load would have to replay anything.
    pub fn flush(&mut self) {
        if self.writer.is_created() && self.unsaved.entries > 0 {
            self.request();
        }
    }

    /// Starts a snapshot if one is due, and returns whether it did. `encode` gets [`Self::covered`].
    pub fn write_snapshot(
        &mut self,
        host: &mut impl Host,
        encode: impl FnOnce(Position) -> Bytes,
    ) -> bool {
        let covered = self.covered;
        self.write(host.time().instant, |writer| {
            writer.write_snapshot(host, || encode(covered))
        })
    }

    /// Starts a snapshot or a delta if a record is due. See [`Writer::write_changes`].
    pub fn write_changes(
        &mut self,
        deltas_bytes_min: usize,
        host: &mut impl Host,
        encode: impl FnOnce(bool) -> Bytes,
    ) -> bool {
        self.write(host.time().instant, |writer| {
            writer.write_changes(deltas_bytes_min, host, encode)
        })
    }

    fn write(&mut self, now: Instant, start: impl FnOnce(&mut Writer) -> bool) -> bool {
        if self.is_replaying() {
            return false;
        }
        if self.is_due(now) {
            self.request();
        }
        let has_started = start(&mut self.writer);
        if has_started {
            self.saving_to = self.covered;
            self.retained_while_saving = self.first_retained();
            self.unsaved = Unsaved::default();
        }
        has_started
    }

    /// Handles the result of a write, and returns whether the record in flight is now stored.
    ///
    /// # Errors
    ///
    /// The write has failed, and will be repeated.
    pub fn on_saved(
        &mut self,
        op_id: OpId,
        result: Result<(), LogError>,
        host: &mut impl Host,
    ) -> Result<bool, BrokerError> {
        let is_stored = self.writer.on_saved(op_id, result, host)?;
        if is_stored {
            self.saved_to = self.saving_to;
            self.retained_while_saving = None;
        }
        Ok(is_stored)
    }
}

/// Replaying.
impl Checkpoint {
    /// Starts the replay's next read if it is due.
    pub fn read_next(&mut self, ranges: &EntryRanges, host: &mut impl Host) {
        if let Some(reader) = &mut self.replay {
            reader.read(self.covered, ranges.end(), ranges, host);
        }
    }

    /// Whether this is the replay's read.
    #[must_use]
    pub fn awaits_read(&self, op_id: OpId) -> bool {
        self.replay.is_some_and(|reader| reader.awaits(op_id))
    }

    /// Handles the result of that read. `damaged` are the entries that the log has skipped.
    ///
    /// # Errors
    ///
    /// The read has failed, and will be repeated.
    pub fn on_read(
        &mut self,
        result: Result<Vec<StoredEntry>, LogError>,
        damaged: &[Position],
        ranges: &EntryRanges,
        host: &impl Host,
    ) -> Result<Replayed, LogError> {
        let mut replayed = Replayed::default();
        let Some(RangeReader::InFlight { until, .. }) = self.replay else {
            return Ok(replayed);
        };
        let read_to = match result {
            // No entry is left to replay, for example because they have been trimmed meanwhile.
            _ if ranges.next_valid(self.covered).is_none() => until,
            Ok(entries) => {
                replayed.entries = entries;
                let positions = replayed.entries.iter().map(|entry| entry.position);
                positions
                    .chain(damaged.iter().copied())
                    .max()
                    .unwrap_or(until)
            }
            Err(LogError::Damaged(_)) if self.writer.policy().on_damage == OnDamage::SkipRest => {
                replayed.is_rest_skipped = true;
                ranges.end()
            }
            Err(error) => {
                self.read_again_later(host);
                return Err(error);
            }
        };
        replayed
            .entries
            .retain(|entry| entry.position > self.covered);
        for entry in &replayed.entries {
            self.cover(entry.position, entry.body.len() as u64);
        }
        if read_to > self.covered {
            self.cover(read_to, 0);
        }
        self.replay_rest(ranges);
        Ok(replayed)
    }

    /// Continues the replay after a pause, even if it has reached the end of the log. This is also
    /// for an owner that cannot accept the replay's result yet.
    pub fn read_again_later(&mut self, host: &impl Host) {
        let at = host.time().instant.after(self.writer.policy().retry_after);
        self.replay = Some(RangeReader::RetryAt(at));
    }

    fn replay_rest(&mut self, ranges: &EntryRanges) {
        let has_more = ranges.next_valid(self.covered).is_some();
        self.replay = has_more.then_some(RangeReader::Ready);
    }
}
