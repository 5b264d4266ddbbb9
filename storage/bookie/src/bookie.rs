//! The bookie's write path: appends, commits and ledger deletion.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use foldhash::fast::FixedState;
use hulse_disk_log::{
    CommitResult, DiskLog, LogError, LogKind, LogSettings, Record, RecoveredSegment, Recovery,
    SealedSegment, Segment, SparePool,
};
use hulse_io::Disk;
use hulse_ledger_store::LedgerError;

use crate::compaction::CompactionState;
use crate::index::{Ledger, Locations, Run};
use crate::read::{BookieReader, LedgerIndex, Unreadable};
use crate::usage::{Size, UsageTable};

/// Ledger entry storage on one disk. Has a single writer; any thread can read through a
/// [`BookieReader`].
pub struct Bookie {
    pub(crate) log: DiskLog,
    /// Entry ids may have gaps, be unordered and repeat.
    pub(crate) is_sparse: bool,
    pub(crate) index: Arc<LedgerIndex>,
    pub(crate) segments: UsageTable,
    pub(crate) compaction: CompactionState,
    queued: Vec<QueuedAppend>,
    /// The next expected entry id of each ledger with queued entries.
    next_entries: HashMap<i64, i64, FixedState>,
    recovery_report: RecoveryReport,
}

/// A summary of recovery, for logging and tests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// Number of segments that had to be scanned.
    pub scanned: u32,
    /// Number of regions where synced data was lost.
    pub damaged: u32,
    /// Number of segments with an invalid header.
    pub damaged_headers: u32,
    /// Whether an unconfirmed group was dropped.
    pub tail_truncated: bool,
    /// See [`Recovery::may_be_incomplete`].
    pub may_be_incomplete: bool,
}

/// The result of an append.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Appended {
    /// The ledger.
    pub ledger: i64,
    /// The entry.
    pub entry: i64,
    /// `Ok` means that the entry is durable.
    pub result: Result<(), LedgerError>,
}

struct QueuedAppend {
    ledger: i64,
    entry: i64,
    rejected: Option<LedgerError>,
}

impl Bookie {
    /// Opens the log in a directory and builds the index.
    ///
    /// # Errors
    /// See [`DiskLog::open`].
    pub fn open(disk: Arc<dyn Disk>, settings: LogSettings) -> Result<Bookie, LogError> {
        let is_sparse = settings.kind == LogKind::Bookie;
        let (log, recovery) = DiskLog::open(disk, settings)?;
        let mut bookie = Bookie {
            log,
            is_sparse,
            index: Arc::new(LedgerIndex::default()),
            segments: UsageTable::default(),
            compaction: CompactionState::default(),
            queued: Vec::new(),
            next_entries: HashMap::default(),
            recovery_report: RecoveryReport {
                scanned: recovery.scanned,
                damaged: recovery.damaged,
                damaged_headers: recovery.damaged_headers,
                tail_truncated: recovery.tail_truncated,
                may_be_incomplete: recovery.may_be_incomplete,
            },
        };
        bookie.build_index(recovery);
        Ok(bookie)
    }

    /// The summary of recovery at startup.
    pub fn recovery_report(&self) -> RecoveryReport {
        self.recovery_report
    }

    /// Queues an entry for the next [`Bookie::commit`], which also reports any rejection. `length`
    /// is the ledger's total body size including this entry. The caller must bound the queue.
    pub fn append(
        &mut self,
        ledger: i64,
        entry: i64,
        last_confirmed: i64,
        length: u64,
        body: Bytes,
    ) {
        let rejected = self
            .try_append(ledger, entry, last_confirmed, length, body)
            .err();
        self.queued.push(QueuedAppend {
            ledger,
            entry,
            rejected,
        });
    }

    /// The position of the last queued append with these ids.
    pub(crate) fn queued_position(&self, ledger: i64, entry: i64) -> Option<usize> {
        let is_same = |queued: &QueuedAppend| (queued.ledger, queued.entry) == (ledger, entry);
        self.queued.iter().rposition(is_same)
    }

    /// Writes and syncs all queued entries as a group commit. Returns one result per append, in
    /// order.
    pub fn commit(&mut self) -> Vec<Appended> {
        let done = self.log.commit();
        self.apply_commit(done)
    }

    /// See [`DiskLog::mark_synced`]. Does nothing while entries are queued.
    pub fn mark_synced(&mut self) {
        if self.queued.is_empty() {
            let done = self.log.mark_synced();
            self.apply_commit(done);
        }
    }

    fn apply_commit(&mut self, done: CommitResult) -> Vec<Appended> {
        self.next_entries.clear();
        let failure = done.failed.map(ledger_error);
        let mut located = done.located.into_iter();
        let mut ledgers = self.index.write();
        let reply = |queued: QueuedAppend| {
            let result = match (queued.rejected, located.as_slice().is_empty()) {
                (Some(rejected), _) => Err(rejected),
                (None, true) => Err(failure
                    .clone()
                    .unwrap_or_else(|| LedgerError::Io("the entry was not written".into()))),
                (None, false) => Ok(()),
            };
            if let Ok(()) = result
                && let Some((segment, location)) = located.next()
            {
                let ledger = ledgers.get_or_default(queued.ledger);
                let is_first = if self.is_sparse {
                    ledger.put(&segment, queued.entry, location);
                    // Its ledgers are counted when the segment is sealed or poisoned.
                    false
                } else {
                    ledger.append(&segment, queued.entry, location)
                };
                self.segments
                    .record_entry(&segment, location.bytes, is_first);
            }
            Appended {
                ledger: queued.ledger,
                entry: queued.entry,
                result,
            }
        };
        let replies = self.queued.drain(..).map(reply).collect();
        drop(ledgers);
        let has_sealed = !done.sealed.is_empty() || done.poisoned.is_some();
        if let Some(segment) = done.poisoned {
            let number = segment.number();
            if self.is_sparse {
                let ledgers = self.index.read();
                let sizes = ledgers.values().filter_map(|it| it.sizes().remove(&number));
                self.segments.set_live(number, sizes);
            }
            self.segments.mark_poisoned(segment);
            self.compaction.has_changed = true;
            self.remove_if_unused(number);
        }
        for sealed in done.sealed {
            self.on_segment_sealed(&sealed);
        }
        if has_sealed {
            self.process_removals();
        }
        replies
    }

    /// The last entry id and length of a ledger; see [`BookieReader::last_entry`].
    ///
    /// # Errors
    /// An I/O error occurred.
    pub fn last_entry(&self, ledger: i64) -> Result<(i64, u64), LedgerError> {
        self.reader().last_entry(ledger)
    }

    /// All ledgers that have entries here, sorted.
    pub fn ledgers(&self) -> Vec<i64> {
        let mut all: Vec<i64> = self
            .index
            .read()
            .iter()
            .map(|(ledger, _)| *ledger)
            .collect();
        all.sort_unstable();
        all
    }

    /// Deletes a ledger and recycles or removes segments that become unused. Not durable: all or
    /// part of the ledger may reappear after a restart, and garbage collection must delete it
    /// again.
    pub fn delete_ledger(&mut self, ledger: i64) {
        let Some(dropped) = self.index.write().remove(&ledger) else {
            return;
        };
        let numbers = self.segments.remove_ledger(&dropped);
        drop(dropped);
        numbers
            .into_iter()
            .for_each(|number| self.remove_if_unused(number));
        self.compaction.has_changed = true;
        self.process_removals();
    }

    /// Returns a reader for use on any thread.
    pub fn reader(&self) -> BookieReader {
        BookieReader::new(Arc::clone(&self.index))
    }

    /// Returns the pool of preallocated segment files, for the preallocation thread.
    pub fn spares(&self) -> SparePool {
        self.log.spares()
    }

    /// Removes unused segment files that readers no longer hold. Cheap; call periodically.
    pub fn process_removals(&mut self) {
        if let Err(error) = self.log.process_removals() {
            tracing::warn!(%error, "cannot reclaim the space of deleted ledgers; will retry later");
        }
    }

    /// Commits queued entries and seals the active segment, so that the next startup needs no scan.
    ///
    /// # Errors
    /// An I/O error occurred. Confirmed entries remain durable.
    pub fn close(&mut self) -> Result<Vec<Appended>, LogError> {
        let replies = self.commit();
        if let Some(sealed) = self.log.seal()? {
            self.on_segment_sealed(&sealed);
        }
        Ok(replies)
    }

    /// The error that permanently stopped appends, if any.
    pub fn poison_reason(&self) -> Option<&str> {
        self.log.poison_reason()
    }

    fn try_append(
        &mut self,
        ledger: i64,
        entry: i64,
        last_confirmed: i64,
        length: u64,
        body: Bytes,
    ) -> Result<(), LedgerError> {
        if !self.is_sparse {
            self.check_is_next(ledger, entry)?;
        }
        let record = Record {
            ledger,
            entry,
            last_confirmed,
            length,
            body,
        };
        self.log.append(record).map_err(|error| match error {
            LogError::TooLarge { .. } => LedgerError::NotAllowed(ledger, error.to_string()),
            _ => ledger_error(error),
        })?;
        if !self.is_sparse {
            self.next_entries.insert(ledger, entry + 1);
        }
        Ok(())
    }

    fn check_is_next(&self, ledger: i64, entry: i64) -> Result<(), LedgerError> {
        let next = match self.next_entries.get(&ledger) {
            Some(next) => *next,
            None => self
                .index
                .read()
                .get(&ledger)
                .and_then(Ledger::last)
                .map_or(0, |last| last + 1),
        };
        if entry != next {
            let text = format!("got entry {entry}, expected entry {next}");
            return Err(LedgerError::NotAllowed(ledger, text));
        }
        Ok(())
    }

    fn on_segment_sealed(&mut self, sealed: &SealedSegment) {
        let number = sealed.segment.number();
        let mut ledgers = self.index.write();
        if self.is_sparse {
            let mut sizes = Vec::new();
            for runs in sealed.runs.chunk_by(|one, next| one.ledger == next.ledger) {
                if let Some(ledger) = ledgers.get_mut(&runs[0].ledger) {
                    ledger.use_footer_runs(&sealed.segment, runs);
                    sizes.push(Size::from_footer(runs));
                }
            }
            self.segments.set_live(number, sizes.into_iter());
        } else {
            for run in &sealed.runs {
                if let Some(ledger) = ledgers.get_mut(&run.ledger) {
                    ledger.use_footer_locations(number, run.first, run.count, run.locations_offset);
                }
            }
        }
        drop(ledgers);
        self.segments
            .mark_sealed(number, Size::from_footer(&sealed.runs));
        self.compaction.has_changed = true;
        self.remove_if_unused(number);
    }

    pub(crate) fn remove_if_unused(&mut self, number: u64) {
        if let Some(segment) = self.segments.take_unused(number) {
            self.log.remove(segment);
        }
    }

    fn build_index(&mut self, recovery: Recovery) {
        let mut ledgers = self.index.write();
        // Index compacted segments first, newest first, so that they take precedence over source
        // segments whose removal did not complete.
        let (mut compacted, others): (Vec<_>, Vec<_>) = recovery
            .segments
            .into_iter()
            .partition(|recovered| recovered.is_compacted);
        compacted.reverse();
        // A compacted segment's entries are older than its number suggests.
        let old = compacted.iter().map(|recovered| recovered.segment.number());
        let old: BTreeSet<u64> = old.collect();
        let mut unreadable = None;
        for recovered in compacted.into_iter().chain(others) {
            let segment = Arc::clone(&recovered.segment);
            let is_partly_unreadable = recovered.is_partly_unreadable;
            let mut written = Size::default();
            for (ledger, run) in runs(recovered) {
                written += Size::from_run(&run);
                match self.is_sparse {
                    true => ledgers.get_or_default(ledger).insert_overlapping(run),
                    false => ledgers.get_or_default(ledger).insert(run),
                }
            }
            let number = segment.number();
            if is_partly_unreadable {
                unreadable = unreadable.max(Some((number, segment.path().to_owned())));
            }
            self.segments.insert(segment, Some(written));
            if is_partly_unreadable {
                self.segments.mark_partly_unreadable(number);
            }
        }
        if let Some((number, path)) = unreadable {
            let is_later =
                |segment: &Segment| segment.number() > number && !old.contains(&segment.number());
            let known_ends = ledgers.iter();
            let known_ends =
                known_ends.filter(|(_, ledger)| ledger.last_segment().is_some_and(is_later));
            let known_ends = known_ends.map(|(ledger, _)| *ledger).collect();
            self.index.set_unreadable(Unreadable { path, known_ends });
        }
        ledgers
            .values()
            .for_each(|ledger| self.segments.add_ledger(ledger));
        drop(ledgers);
        for number in self.segments.numbers() {
            self.remove_if_unused(number);
        }
        self.compaction.has_changed = true;
        self.process_removals();
    }
}

fn runs(recovered: RecoveredSegment) -> Vec<(i64, Run)> {
    let segment = recovered.segment;
    let in_footer = recovered.runs.into_iter().map(|run| {
        (
            run.ledger,
            run.first,
            run.count,
            run.bytes,
            Locations::Footer(run.locations_offset),
        )
    });
    let listed = recovered
        .scanned_runs
        .into_iter()
        .map(|(ledger, first, locations)| {
            let bytes = locations.iter().map(|location| location.bytes).sum();
            let count = locations.len() as u32;
            (ledger, first, count, bytes, Locations::InMemory(locations))
        });
    in_footer
        .chain(listed)
        .map(|(ledger, first, count, bytes, locations)| {
            let run = Run {
                segment: Arc::clone(&segment),
                first,
                count,
                bytes,
                locations,
            };
            (ledger, run)
        })
        .collect()
}

fn ledger_error(error: LogError) -> LedgerError {
    match error {
        LogError::Full(text) => LedgerError::Full(text),
        other => LedgerError::Io(other.to_string()),
    }
}

#[cfg(test)]
mod tests;
