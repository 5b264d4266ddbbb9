//! Gives space back: what is left of segments that are mostly dead is written again, sorted by ledger, and their files go.
//!
//! The bookie chooses ([`Bookie::rewriting`]), any thread does the work ([`Rewriting::run`]) while the bookie goes on, and
//! the bookie takes over what came of it ([`Bookie::take_over`]) in small steps. Until then, and after a crash at any point,
//! the entries are read from where they were.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hulse_disk_log::{LogError, ReadFault, Record, Sealed, Segment, Survivors, footer};

use crate::bookie::Bookie;
use crate::index::{Places, Run, Stretch};
use crate::read::Shelf;
use crate::usage::Size;

/// So many bytes of bodies are read and written at once.
const PIECE_BYTES: usize = 1024 * 1024;

/// What the bookie knows about its own tidiness.
#[derive(Debug, Default)]
pub(crate) struct Space {
    /// Something died or was closed since it was last looked whether a rewriting is worth it.
    pub(crate) has_changed: bool,
    /// There was no room for survivors. It is tried again when [`Bookie::finish`] says so: it reads and writes a lot.
    has_failed: bool,
    is_rewriting: bool,
}

/// Work for any thread.
pub struct Rewriting {
    old: BTreeMap<u64, Arc<Segment>>,
    shelf: Arc<Shelf>,
    survivors: Survivors,
}

/// What came of it.
pub struct Rewritten {
    old: BTreeSet<u64>,
    made: Option<Arc<Segment>>,
    /// Runs of the new segment that the index does not know yet, sorted by ledger.
    runs: std::iter::Peekable<std::vec::IntoIter<footer::Run>>,
    written: Size,
    stopped: Option<Stopped>,
}

/// Why nothing came of it.
enum Stopped {
    /// Whoever runs it wanted it to end.
    Asked,
    /// Something in this segment cannot be read.
    Unreadable(u64, String),
    /// This segment could not be opened; what is in it may be all right.
    Unopened(u64, String),
    /// Something in this segment is larger than segments take now.
    TooLarge(u64),
    /// The new segment could not be written.
    Unwritten(LogError),
}

impl Stopped {
    fn reading(segment: u64, fault: ReadFault) -> Stopped {
        match fault {
            ReadFault::Unopened(text) => Stopped::Unopened(segment, text),
            ReadFault::Damaged(text) | ReadFault::Io(text) => Stopped::Unreadable(segment, text),
        }
    }
}

impl Bookie {
    /// Segments to write again, if that is worth it now. One at a time: until [`Bookie::take_over`] is done there is no other.
    pub fn rewriting(&mut self) -> Option<Rewriting> {
        if self.space.is_rewriting || !std::mem::take(&mut self.space.has_changed) {
            return None;
        }
        let old = self.segments.worth_rewriting(self.log.segment_bytes());
        if old.is_empty() {
            return None;
        }
        match self.log.survivors() {
            Ok(survivors) => {
                self.space.is_rewriting = true;
                let shelf = Arc::clone(&self.shelf);
                Some(Rewriting {
                    old,
                    shelf,
                    survivors,
                })
            }
            Err(error) => {
                self.space.has_failed = true;
                tracing::warn!(%error, "space of dead entries is not given back now; it is tried again later");
                None
            }
        }
    }

    /// Reads up to so many ledgers from their new places from now on; says whether all are. Then the old segments go.
    pub fn take_over(&mut self, done: &mut Rewritten, ledgers_max: usize) -> bool {
        if let Some(stopped) = done.stopped.take() {
            self.stopped(stopped);
        } else if let Some(made) = &done.made {
            // Until all are there it counts as being written: else it would go when those that are there are forgotten, and
            // come back with the next step.
            self.segments.insert(Arc::clone(made), None);
            let mut ledgers = self.shelf.write();
            for _ in 0..ledgers_max {
                let Some((ledger, runs)) = next_ledger(&mut done.runs, made) else {
                    break;
                };
                // It may have been forgotten meanwhile.
                if let Some(ledger) = ledgers.get_mut(&ledger) {
                    self.segments.release(ledger);
                    ledger.moved(&done.old, runs);
                    self.segments.claim(ledger);
                }
            }
            drop(ledgers);
            if done.runs.peek().is_some() {
                return false;
            }
            self.segments.sealed(made.number(), done.written);
            self.remove_if_unused(made.number());
            // There may be more to do.
            self.space.has_changed = true;
        }
        self.space.is_rewriting = false;
        let is_empty = done.made.is_some() && done.written.entries == 0;
        for number in std::mem::take(&mut done.old) {
            self.remove_if_unused(number);
            if is_empty {
                // One that is still there is needed for something that was not found in it: to look again and again would
                // never end.
                self.segments.damaged(number);
            }
        }
        self.tidy();
        true
    }

    /// Something could not be done: files that were in use, or that the disk did not remove, or survivors without room.
    pub fn has_unfinished(&self) -> bool {
        self.space.has_failed || self.log.has_removals()
    }

    /// Tries that again. Worth a call each minute while there is any.
    pub fn finish(&mut self) {
        self.segments.may_open_again();
        self.space.has_changed |= std::mem::take(&mut self.space.has_failed);
        self.tidy();
    }

    /// Does now whatever is worth it; for those who have one thread for everything.
    pub fn rewrite_now(&mut self) {
        while let Some(work) = self.rewriting() {
            let mut done = work.run(&mut |_| true);
            while !self.take_over(&mut done, usize::MAX) {}
        }
    }

    fn stopped(&mut self, stopped: Stopped) {
        match stopped {
            Stopped::Asked => {}
            Stopped::Unreadable(segment, reason) => {
                self.segments.damaged(segment);
                self.space.has_changed = true;
                tracing::warn!(
                    reason,
                    "a segment with damaged entries is left as it is; its space stays taken"
                );
            }
            Stopped::Unopened(segment, reason) => {
                // Others go on without it.
                let is_first = self.segments.unopened(segment);
                self.space.has_changed = true;
                self.space.has_failed = true;
                if is_first {
                    tracing::warn!(
                        reason,
                        "the space of this segment's dead entries is not given back now; it is tried again later"
                    );
                }
            }
            Stopped::TooLarge(segment) => {
                self.segments.damaged(segment);
                self.space.has_changed = true;
                tracing::warn!(
                    segment,
                    "a segment holds an entry that is too large for segments of the size set now; it stays as it is, until \
                     everything in it is gone"
                );
            }
            Stopped::Unwritten(error) => {
                self.space.has_failed = true;
                tracing::warn!(%error, "space of dead entries is not given back now; it is tried again later");
            }
        }
    }
}

impl Rewriting {
    /// Reads and writes. `go_on` is told of each piece's bytes when it is written: it may wait, and it may say that this is
    /// to end.
    pub fn run(mut self, go_on: &mut dyn FnMut(usize) -> bool) -> Rewritten {
        let outcome = self.copy(go_on);
        let old = self.old.into_keys().collect();
        let finished = outcome.and_then(|()| self.survivors.finish().map_err(Stopped::Unwritten));
        let (made, runs, stopped) = match finished {
            Ok(Sealed { segment, runs }) => (Some(segment), runs, None),
            Err(stopped) => (None, Vec::new(), Some(stopped)),
        };
        Rewritten {
            old,
            made,
            written: Size::of_footer(&runs),
            runs: runs.into_iter().peekable(),
            stopped,
        }
    }

    fn copy(&mut self, go_on: &mut dyn FnMut(usize) -> bool) -> Result<(), Stopped> {
        let mut ledgers = BTreeSet::new();
        for (number, segment) in &self.old {
            if segment.is_poisoned() {
                // No footer names its ledgers: all are asked.
                ledgers.extend(self.shelf.read().iter().map(|(ledger, _)| *ledger));
                continue;
            }
            let runs = segment.runs();
            let runs = runs.map_err(|fault| Stopped::reading(*number, fault))?;
            ledgers.extend(runs.into_iter().map(|run| run.ledger));
        }
        for ledger in ledgers {
            let living = self
                .shelf
                .read()
                .get(&ledger)
                .map(|ledger| ledger.runs_in(&self.old));
            for (first, stretch) in living.unwrap_or_default() {
                if !self.copy_stretch(ledger, first, stretch, go_on)? {
                    // The rest of them stays where it is, and is looked at again.
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Says whether there was room for all of it. If not, the first of its entries were copied.
    fn copy_stretch(
        &mut self,
        ledger: i64,
        first: i64,
        stretch: Stretch,
        go_on: &mut dyn FnMut(usize) -> bool,
    ) -> Result<bool, Stopped> {
        let number = stretch.segment.number();
        let unreadable = |fault| Stopped::reading(number, fault);
        let (segment, places) = stretch.places().map_err(unreadable)?;
        let (mut next, mut rest) = (first, places.as_slice());
        while !rest.is_empty() {
            let (found, fault) = segment.read(ledger, next, rest, PIECE_BYTES);
            let passed_over = match fault {
                None => 0,
                // A failed write may have spoiled the entry before it. That stays, and must not keep the others in this file.
                Some(ReadFault::Damaged(_) | ReadFault::Io(_)) if segment.is_poisoned() => 1,
                Some(fault) => return Err(unreadable(fault)),
            };
            let record = |stored: hulse_disk_log::Stored| Record {
                ledger,
                entry: stored.entry,
                last_confirmed: stored.last_confirmed,
                length: stored.length,
                body: stored.body,
            };
            let mut records: Vec<Record> = found.into_iter().map(record).collect();
            let fitting = self.survivors.fitting(&records);
            let is_full = fitting < records.len();
            records.truncate(fitting);
            if is_full && records.is_empty() && self.survivors.is_empty() {
                return Err(Stopped::TooLarge(number));
            }
            next += (records.len() + passed_over) as i64;
            rest = rest.get(records.len() + passed_over..).unwrap_or_default();
            self.survivors.write(&records).map_err(Stopped::Unwritten)?;
            let bytes = records.iter().map(|record| record.body.len()).sum();
            if !go_on(bytes) {
                return Err(Stopped::Asked);
            }
            if is_full {
                return Ok(false);
            }
        }
        Ok(true)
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
        own.push(Run {
            segment: Arc::clone(segment),
            first: run.first,
            count: run.count,
            bytes: run.bytes,
            places: Places::Footer(run.places_at),
        });
    }
    Some((ledger, own))
}
