//! Segment compaction: copies the live entries of mostly dead segments into a new segment, sorted
//! by ledger, and removes the old files.
//!
//! The bookie selects the segments ([`Bookie::start_compaction`]), any thread copies them
//! concurrently with appends ([`Compaction::run`]), and the bookie applies the result incrementally
//! ([`Bookie::apply_compaction`]). Until then, and after a crash at any point, the entries remain
//! readable from the old segments.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hulse_disk_log::{
    CompactionWriter, LogError, ReadError, Record, SealedSegment, Segment, footer,
};

use crate::bookie::Bookie;
use crate::index::{Cut, EntryRange, Run, without_holes};
use crate::node::LAC_RECORD;
use crate::read::LedgerIndex;
use crate::usage::Size;

/// Body bytes copied at a time.
const CHUNK_BYTES: usize = 1024 * 1024;

/// Compaction scheduling state.
#[derive(Debug, Default)]
pub(crate) struct CompactionState {
    /// A ledger was deleted or a segment sealed since the last check for compaction candidates.
    pub(crate) has_changed: bool,
    /// The last compaction failed, for example on a full disk. Compaction is expensive, so the
    /// retry waits for [`Bookie::retry_cleanup`].
    has_failed: bool,
    is_running: bool,
}

/// A compaction job that can run on any thread.
pub struct Compaction {
    sources: BTreeMap<u64, Arc<Segment>>,
    index: Arc<LedgerIndex>,
    writer: CompactionWriter,
    is_sparse: bool,
    /// The ledger and the value of the last explicit LAC that was copied.
    copied_lac: Option<(i64, i64)>,
    cut: Option<(i64, Cut)>,
}

/// The result of a compaction job.
pub struct CompactionResult {
    sources: BTreeSet<u64>,
    output: Option<Arc<Segment>>,
    /// Runs of the new segment that are not indexed yet, sorted by ledger.
    runs: std::iter::Peekable<std::vec::IntoIter<footer::Run>>,
    written: Size,
    /// The ledger in which the new segment became full.
    cut: Option<(i64, Cut)>,
    aborted: Option<AbortReason>,
}

/// Why a compaction produced no segment.
enum AbortReason {
    /// The progress callback cancelled it.
    Cancelled,
    /// Part of this segment is unreadable.
    Unreadable(u64, String),
    /// This segment could not be opened; its contents may be intact.
    OpenFailed(u64, String),
    /// This segment has an entry that is too large for the current segment size.
    TooLarge(u64),
    /// The new segment could not be written.
    WriteFailed(LogError),
}

impl AbortReason {
    fn from_read_error(segment: u64, fault: ReadError) -> AbortReason {
        match fault {
            ReadError::OpenFailed(text) => AbortReason::OpenFailed(segment, text),
            ReadError::Damaged(text) | ReadError::Io(text) => {
                AbortReason::Unreadable(segment, text)
            }
        }
    }
}

impl Bookie {
    /// Returns a compaction job if one is worthwhile. No other job starts until
    /// [`Bookie::apply_compaction`] completes.
    pub fn start_compaction(&mut self) -> Option<Compaction> {
        if self.compaction.is_running || !std::mem::take(&mut self.compaction.has_changed) {
            return None;
        }
        let sources = self
            .segments
            .compaction_candidates(self.log.segment_bytes());
        if sources.is_empty() {
            return None;
        }
        match self.log.compaction_writer() {
            Ok(writer) => {
                self.compaction.is_running = true;
                let index = Arc::clone(&self.index);
                Some(Compaction {
                    sources,
                    index,
                    writer,
                    is_sparse: self.is_sparse,
                    copied_lac: None,
                    cut: None,
                })
            }
            Err(error) => {
                self.compaction.has_failed = true;
                tracing::warn!(%error, "cannot start segment compaction; will retry later");
                None
            }
        }
    }

    /// Points the index at the new segment for up to `ledgers_max` ledgers. Returns true once all
    /// are done and the source segments are released.
    pub fn apply_compaction(&mut self, done: &mut CompactionResult, ledgers_max: usize) -> bool {
        if let Some(aborted) = done.aborted.take() {
            self.on_compaction_aborted(aborted);
        } else if let Some(output) = &done.output {
            // Treat the segment as unsealed until all ledgers are applied. Otherwise deleting the
            // ledgers applied so far would remove it, and the next step would add it again.
            self.segments.insert(Arc::clone(output), None);
            let mut ledgers = self.index.write();
            for _ in 0..ledgers_max {
                let Some((id, runs)) = next_ledger(&mut done.runs, output) else {
                    break;
                };
                // The ledger may have been deleted during compaction.
                if let Some(ledger) = ledgers.get_mut(&id) {
                    self.segments.remove_ledger(ledger);
                    let cut = done.cut.filter(|(ledger, _)| *ledger == id);
                    match self.is_sparse {
                        true => ledger.replace_runs(&done.sources, runs, cut.map(|(_, cut)| cut)),
                        false => ledger.relocate(&done.sources, runs),
                    }
                    self.segments.add_ledger(ledger);
                }
            }
            drop(ledgers);
            if done.runs.peek().is_some() {
                return false;
            }
            self.log.add_to_inventory(output.number());
            self.segments.mark_sealed(output.number(), done.written);
            self.remove_if_unused(output.number());
            // More segments may need compaction.
            self.compaction.has_changed = true;
        }
        self.compaction.is_running = false;
        let is_empty = done.output.is_some() && done.written.entries == 0;
        for number in std::mem::take(&mut done.sources) {
            self.remove_if_unused(number);
            if is_empty {
                // A source that is still in use holds entries that could not be found. Exclude it
                // to avoid compacting it forever.
                self.segments.mark_damaged(number);
            }
        }
        self.process_removals();
        true
    }

    /// Whether segment removals are pending or a failed compaction needs a retry.
    pub fn has_pending_cleanup(&self) -> bool {
        self.compaction.has_failed || self.log.has_removals()
    }

    /// Retries pending removals and re-enables compaction. Call about once a minute while cleanup
    /// is pending.
    pub fn retry_cleanup(&mut self) {
        self.segments.clear_open_failures();
        self.compaction.has_changed |= std::mem::take(&mut self.compaction.has_failed);
        self.process_removals();
    }

    /// Runs all worthwhile compactions on the calling thread.
    pub fn compact_now(&mut self) {
        while let Some(work) = self.start_compaction() {
            let mut done = work.run(&mut |_| true);
            while !self.apply_compaction(&mut done, usize::MAX) {}
        }
    }

    fn on_compaction_aborted(&mut self, aborted: AbortReason) {
        match aborted {
            AbortReason::Cancelled => {}
            AbortReason::Unreadable(segment, reason) => {
                self.segments.mark_damaged(segment);
                self.compaction.has_changed = true;
                tracing::warn!(
                    reason,
                    "skipping compaction of a segment with damaged entries; its space is not reclaimed"
                );
            }
            AbortReason::OpenFailed(segment, reason) => {
                // Continue with the other segments.
                let is_first = self.segments.mark_open_failed(segment);
                self.compaction.has_changed = true;
                self.compaction.has_failed = true;
                if is_first {
                    tracing::warn!(
                        reason,
                        "cannot open a segment for compaction; will retry later"
                    );
                }
            }
            AbortReason::TooLarge(segment) => {
                self.segments.mark_damaged(segment);
                self.compaction.has_changed = true;
                tracing::warn!(
                    segment,
                    "skipping compaction of a segment with an entry too large for the current \
                     segment size; it is kept until all its ledgers are deleted"
                );
            }
            AbortReason::WriteFailed(error) => {
                self.compaction.has_failed = true;
                tracing::warn!(%error, "segment compaction failed; will retry later");
            }
        }
    }
}

impl Compaction {
    /// Copies the live entries. `on_progress` receives the size of each written chunk; it may block
    /// to throttle, or return false to cancel.
    pub fn run(mut self, on_progress: &mut dyn FnMut(usize) -> bool) -> CompactionResult {
        let outcome = self.copy(on_progress);
        let sources = self.sources.into_keys().collect();
        let finished =
            outcome.and_then(|()| self.writer.finish().map_err(AbortReason::WriteFailed));
        let (output, runs, aborted) = match finished {
            Ok(SealedSegment { segment, runs }) => (Some(segment), runs, None),
            Err(aborted) => (None, Vec::new(), Some(aborted)),
        };
        CompactionResult {
            sources,
            output,
            written: Size::from_footer(&runs),
            runs: runs.into_iter().peekable(),
            cut: self.cut,
            aborted,
        }
    }

    fn copy(&mut self, on_progress: &mut dyn FnMut(usize) -> bool) -> Result<(), AbortReason> {
        let mut ledgers = BTreeSet::new();
        for (number, segment) in &self.sources {
            if segment.is_poisoned() {
                // A poisoned segment has no footer, so check every ledger.
                ledgers.extend(self.index.read().iter().map(|(ledger, _)| *ledger));
                continue;
            }
            let runs = segment.runs();
            let runs = runs.map_err(|fault| AbortReason::from_read_error(*number, fault))?;
            ledgers.extend(runs.into_iter().map(|run| run.ledger));
        }
        for ledger in ledgers {
            let live = self
                .index
                .read()
                .get(&ledger)
                .map(|ledger| ledger.runs_in(&self.sources));
            for (runs, (first, range)) in live.unwrap_or_default().into_iter().enumerate() {
                if let Some(next) = self.copy_range(ledger, first, range, on_progress)? {
                    // The output is full. A later compaction handles the rest.
                    self.cut = Some((ledger, Cut { runs, next }));
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Returns the first entry that did not fit, if there is one.
    fn copy_range(
        &mut self,
        ledger: i64,
        first: i64,
        range: EntryRange,
        on_progress: &mut dyn FnMut(usize) -> bool,
    ) -> Result<Option<i64>, AbortReason> {
        let number = range.segment.number();
        let unreadable = |fault| AbortReason::from_read_error(number, fault);
        let (segment, locations) = range.locations().map_err(unreadable)?;
        let (ids, locations) = without_holes(first, locations);
        // A sparse ledger keeps no reference to a skipped entry, and would then deny having it.
        let may_skip = segment.is_poisoned() && !self.is_sparse;
        let mut next = 0;
        while next < locations.len() {
            let (found, fault) = segment.read_listed(
                ledger,
                &|at| ids[next + at],
                &locations[next..],
                CHUNK_BYTES,
            );
            let skipped = match fault {
                None => 0,
                // A failed write may have corrupted the preceding entry. Skip it so that the others
                // can still be moved.
                Some(ReadError::Damaged(_) | ReadError::Io(_)) if may_skip => 1,
                Some(fault) => return Err(unreadable(fault)),
            };
            let record = |stored: hulse_disk_log::StoredEntry| Record {
                ledger,
                entry: stored.entry,
                last_confirmed: stored.last_confirmed,
                length: stored.length,
                body: stored.body,
            };
            let mut records: Vec<Record> = found.into_iter().map(record).collect();
            let fitting = self.writer.fit_count(&records);
            let is_full = fitting < records.len();
            records.truncate(fitting);
            if is_full && records.is_empty() && self.writer.is_empty() {
                return Err(AbortReason::TooLarge(number));
            }
            next += records.len() + skipped;
            records.retain(|record| !self.is_superseded(record));
            self.writer
                .write(&records)
                .map_err(AbortReason::WriteFailed)?;
            let bytes = records.iter().map(|record| record.body.len()).sum();
            if !on_progress(bytes) {
                return Err(AbortReason::Cancelled);
            }
            if is_full {
                return Ok(ids.get(next).copied());
            }
        }
        Ok(None)
    }

    /// The new segment lists the last copy of a record, which must be the highest explicit LAC.
    fn is_superseded(&mut self, record: &Record) -> bool {
        if record.entry != LAC_RECORD {
            return false;
        }
        // Ledgers are copied in ascending order.
        let lac = Some((record.ledger, record.last_confirmed));
        let is_superseded = lac <= self.copied_lac;
        self.copied_lac = self.copied_lac.max(lac);
        is_superseded
    }
}

/// The runs of the next ledger.
fn next_ledger(
    runs: &mut std::iter::Peekable<std::vec::IntoIter<footer::Run>>,
    segment: &Arc<Segment>,
) -> Option<(i64, Vec<Run>)> {
    let ledger = runs.peek()?.ledger;
    let mut own = Vec::new();
    while let Some(run) = runs.next_if(|run| run.ledger == ledger) {
        own.push(Run::in_footer(segment, &run));
    }
    Some((ledger, own))
}
