//! What an application has received since an abort, as far as its cumulative acks show it.
//!
//! An abort gives messages back, and they are sent again. But the consumer's queue still has the later
//! messages that it had prefetched:
//!
//! ```text
//! sent       1 2 3 4 5 1 2 6
//!              ▲ aborted
//! ```
//!
//! An ack of 4 must not take 1 and 2, whereas an ack of 6 does. So a [`Rollback`] follows the
//! application through the copies in the order in which they were sent. A message stays *given back*
//! until an ack has passed a new copy of it.
//!
//! An ack does not say which copy it names. That is no problem above, because only what the application
//! has passed is sent again. After a redelivery request or a reconnect, however, everything comes
//! again, and the application may or may not still have older copies. Each possibility is then a
//! [`Progress`] of its own, and a message is given back if it is so in any of them.

mod stored;

pub(super) use stored::StoredRollback;

use super::places::{Place, Places, entry};
use std::collections::VecDeque;
use std::ops::Range;

/// Beyond these numbers of possibilities, or of runs in one, they are reduced.
const POSSIBILITIES_MAX: usize = 16;
const RUNS_MAX: usize = 10_000;

/// Reduced possibilities allow for this many passes over the log among the copies that an application has
/// kept. After a merge each pass can cost a conflict, and those conflicts must not cause the next merge.
const KEPT_PASSES_MAX: usize = 4;

/// What a cumulative ack says about the message that the application got last.
#[derive(Clone, Copy, Debug)]
pub(super) struct Named {
    /// The place after the messages that it covers.
    pub end: Place,
    /// Libraries send a transaction's ack at once and as it is. They group plain acks, which can then
    /// be late, and name a whole entry once they have returned all that they were sent of it.
    pub is_plain: bool,
    /// Without batch index acks, a library names the entry before the batch that it has begun.
    pub may_precede_batch: bool,
}

impl Named {
    pub fn in_transaction(end: Place) -> Named {
        Named {
            end,
            is_plain: false,
            may_precede_batch: false,
        }
    }

    /// How far the application has come in a run of copies, if the ack can be for one of them.
    fn reached_in(&self, run: &Range<Place>) -> Option<Place> {
        if run.start < self.end && self.end <= run.end {
            return Some(self.end);
        }
        if self.is_plain && run.end.is_within_batch() && Place::after(run.end.position) == self.end
        {
            return Some(run.end);
        }
        (self.may_precede_batch && run.start.position == self.end.position).then_some(run.start)
    }
}

/// Copies that were sent one after the other.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Run {
    copies: Range<Place>,
    /// An ack may name them, but an ack that passes them does not show that they were processed.
    is_doubtful: bool,
}

impl Run {
    fn certain(copies: Range<Place>) -> Run {
        Run {
            copies,
            is_doubtful: false,
        }
    }

    fn doubtful(copies: Range<Place>) -> Run {
        Run {
            copies,
            is_doubtful: true,
        }
    }

    fn part(&self, copies: Range<Place>) -> Run {
        Run { copies, ..*self }
    }

    /// Its parts in order, of which those within `messages` are doubtful.
    fn doubting(&self, messages: &Places) -> Vec<Run> {
        let mut doubtful = Places::of(self.copies.clone());
        let mut parts = Vec::new();
        for copies in messages.gaps(&self.copies) {
            doubtful.remove(copies.clone());
            parts.push(self.part(copies));
        }
        parts.extend(doubtful.ranges().map(Run::doubtful));
        parts.sort_by_key(|part| part.copies.start);
        parts
    }
}

/// One possible place of the application among the copies that it was sent.
#[derive(Clone, Debug, Default)]
struct Progress {
    /// The runs of copies after that place, in the order in which they were sent.
    ahead: VecDeque<Run>,
    given_back: Places,
    /// What the latest ack has passed.
    passed: Places,
    /// What the acks of the open transaction have passed.
    uncommitted: Places,
}

impl Progress {
    /// The progress after the application has come to a place in the run with this index.
    fn advanced(&self, index: usize, to: Place) -> Progress {
        let mut next = self.clone();
        let reached = &self.ahead[index];
        let Range { start, end } = reached.copies;
        let mut passed = Vec::from_iter(next.ahead.drain(..=index));
        passed[index] = reached.part(start..to);
        if to < end {
            next.ahead.push_front(reached.part(to..end));
        }
        for Run {
            copies,
            is_doubtful,
        } in passed
        {
            // A rewind sends everything again, so an abort need not return what came before it.
            if copies.start == Place::FIRST {
                next.passed = Places::default();
            }
            if !is_doubtful {
                next.given_back.remove(copies.clone());
            }
            next.passed.insert(copies);
        }
        next
    }

    /// Whether a transaction's ack may have passed the message for which a plain ack was made.
    fn may_have_overtaken(&self, plain: Named) -> bool {
        let has_it = |passed: &Places| {
            passed.reaches(plain.end) || plain.may_precede_batch && passed.contains(plain.end)
        };
        has_it(&self.given_back) || has_it(&self.uncommitted)
    }

    fn merge(&mut self, other: &Progress) {
        self.given_back.insert_all(&other.given_back);
        self.passed.insert_all(&other.passed);
        self.uncommitted.insert_all(&other.uncommitted);
    }

    /// How often the copies ahead go back in the log.
    fn steps_back(&self) -> usize {
        let pairs = self.ahead.iter().zip(self.ahead.iter().skip(1));
        pairs
            .filter(|(run, next)| next.copies.start < run.copies.end)
            .count()
    }

    /// Assumes that the library has dropped all but the first passes at the latest rewind.
    fn drop_old_passes(&mut self) {
        let is_rewind = |run: &Run| run.copies.start == Place::FIRST;
        let Some(rewind) = self.ahead.iter().rposition(is_rewind) else {
            return;
        };
        let mut later_passes = (1..rewind)
            .filter(|&index| self.ahead[index].copies.start < self.ahead[index - 1].copies.end);
        if let Some(first_dropped) = later_passes.nth(KEPT_PASSES_MAX - 1) {
            self.ahead.drain(first_dropped..rewind);
        }
    }

    fn is_in_order(&self) -> bool {
        self.steps_back() == 0
    }
}

/// The possible progress of one consumer's application.
#[derive(Clone, Debug)]
pub(super) struct Rollback {
    /// Never empty.
    possibilities: Vec<Progress>,
    /// What a plain ack has left, and has not been sent since. The application may have processed it,
    /// and would then not acknowledge it again without another copy.
    to_repeat: Places,
    /// The end of the latest ack, if that was in a transaction. An earlier plain ack may then still wait in
    /// its library's group.
    overtaking_ack: Option<Place>,
    /// What was sent only before the latest rewind, and is taken for dropped until an ack names one of them.
    dropped_copies: Places,
}

impl Rollback {
    /// An application that has acknowledged nothing, and has been sent nothing.
    pub fn new() -> Rollback {
        Rollback {
            possibilities: vec![Progress::default()],
            to_repeat: Places::default(),
            overtaking_ack: None,
            dropped_copies: Places::default(),
        }
    }

    /// An application of which nothing is known, except that all its copies are before `end`.
    pub fn unknown(end: Place) -> Rollback {
        let mut rollback = Rollback::new();
        rollback.on_sent(Place::FIRST..end);
        rollback.give_back(&Places::of(Place::FIRST..end));
        rollback.merge_all();
        rollback
    }

    /// Call for the copies from before a rewind that the library is expected to have dropped.
    pub fn assume_dropped(&mut self, copies: Range<Place>) {
        self.dropped_copies.insert(copies);
    }

    /// An ack of a message that has only such a copy shows that the application still works on that pass.
    fn revive_dropped_copies(&mut self, named: Named) {
        let is_named = |copies: Range<Place>| named.reached_in(&copies) > Some(copies.start);
        if !self.dropped_copies.ranges().any(is_named) {
            return;
        }
        let dropped = std::mem::take(&mut self.dropped_copies);
        let end = dropped.ranges().last().map_or(named.end, |last| last.end);
        for progress in &mut self.possibilities {
            progress.ahead.push_front(Run::doubtful(Place::FIRST..end));
        }
    }

    /// Call for everything that the consumer is sent.
    pub fn on_sent(&mut self, run: Range<Place>) {
        if run.is_empty() {
            return;
        }
        if self
            .possibilities
            .iter()
            .any(|progress| progress.ahead.len() > RUNS_MAX)
        {
            self.merge_all();
        }
        self.to_repeat.remove(run.clone());
        self.dropped_copies.remove(run.clone());
        for progress in &mut self.possibilities {
            match progress.ahead.back_mut() {
                // Two parts of a batch stay apart, because a plain ack can stand for either.
                Some(Run {
                    copies,
                    is_doubtful: false,
                }) if copies.end == run.start && !run.start.is_within_batch() => {
                    copies.end = run.end
                }
                _ => progress.ahead.push_back(Run::certain(run.clone())),
            }
        }
    }

    /// Call for a rollback that was stored when its consumer had got everything before `sent_to`. The log ends
    /// before `end`.
    ///
    /// The consumer may have been sent more until the crash, and an ack of such a copy must not pass for one
    /// of a later copy. If it has not, that is as if its library had dropped them.
    pub fn on_load(&mut self, sent_to: Place, end: Place) {
        for run in self.missing().before(sent_to).ranges() {
            self.on_sent(run);
        }
        self.on_sent(sent_to..end);
        if sent_to > Place::FIRST {
            self.on_sent(Place::FIRST..end);
        }
    }

    /// Moves on to the copy that a cumulative ack names. For an ack in a transaction, call
    /// [`Self::on_held`] or [`Self::on_refused`] next.
    pub fn on_ack(&mut self, named: Named) {
        self.revive_dropped_copies(named);
        let copies = |progress: &Progress| {
            progress
                .ahead
                .iter()
                .filter_map(|run| named.reached_in(&run.copies))
                .count()
        };
        if self
            .possibilities
            .iter()
            .any(|progress| copies(progress) > 2 * POSSIBILITIES_MAX)
        {
            self.reduce();
        }
        let may_be_late = named.is_plain && self.overtaking_ack.is_some_and(|end| end != named.end);
        self.overtaking_ack = (!named.is_plain).then_some(named.end);
        let mut before = std::mem::take(&mut self.possibilities);
        for progress in &mut before {
            progress.passed = Places::default();
            for (index, run) in progress.ahead.iter().enumerate() {
                if let Some(reached) = named.reached_in(&run.copies) {
                    self.add(progress.advanced(index, reached));
                }
            }
        }
        let covered = Place::FIRST..named.end;
        let is_repeated = self.possibilities.is_empty();
        for mut progress in before {
            if is_repeated {
                progress.passed.insert(covered.clone());
                self.add(progress);
            } else if may_be_late && progress.may_have_overtaken(named) {
                // The application need not have moved, nor have processed anything else that is given back.
                if !named.may_precede_batch && !named.end.is_within_batch() {
                    progress
                        .given_back
                        .remove(entry(named.end.position.before()));
                }
                self.add(progress);
            }
        }
    }

    fn add(&mut self, progress: Progress) {
        match self
            .possibilities
            .iter_mut()
            .find(|known| known.ahead == progress.ahead)
        {
            Some(known) => known.merge(&progress),
            None => self.possibilities.push(progress),
        }
    }

    /// A transaction holds the latest ack.
    pub fn on_held(&mut self) {
        for progress in &mut self.possibilities {
            progress.uncommitted.insert_all(&progress.passed);
        }
    }

    /// The latest ack was refused, so its transaction can only abort.
    pub fn on_refused(&mut self) {
        for progress in &mut self.possibilities {
            progress.given_back.insert_all(&progress.passed);
        }
    }

    /// The transaction that has held the acks has ended.
    pub fn on_ended(&mut self, is_committed: bool) {
        for progress in &mut self.possibilities {
            let uncommitted = std::mem::take(&mut progress.uncommitted);
            if !is_committed {
                progress.given_back.insert_all(&uncommitted);
            }
        }
        if !is_committed && self.possibilities.len() > POSSIBILITIES_MAX {
            self.reduce();
        }
    }

    /// These messages count as not processed, wherever the application is.
    pub fn give_back(&mut self, messages: &Places) {
        for progress in &mut self.possibilities {
            progress.given_back.insert_all(messages);
        }
    }

    /// Makes these messages [`Self::missing`] once. They stay processed in the possibilities in which
    /// they are, or the doubt would never end.
    pub fn repeat(&mut self, messages: &Places) {
        self.to_repeat.insert_all(messages);
    }

    /// Forgets the copies of messages that an individual ack has named.
    pub fn drop_copies(&mut self, messages: &Places) {
        for mut progress in std::mem::take(&mut self.possibilities) {
            progress.ahead = progress
                .ahead
                .iter()
                .flat_map(|run| messages.gaps(&run.copies).map(|copies| run.part(copies)))
                .collect();
            self.add(progress);
        }
    }

    /// Only further copies of these messages count. While another consumer's transaction held them, they were
    /// not sent, so a rewind has not replaced the copies that it has made the library drop.
    pub fn doubt_copies(&mut self, messages: &Places) {
        for mut progress in std::mem::take(&mut self.possibilities) {
            for run in std::mem::take(&mut progress.ahead) {
                progress.ahead.extend(run.doubting(messages));
            }
            self.add(progress);
        }
    }

    /// Nothing before this place is given back any more. Its copies can still be named.
    pub fn on_acked_before(&mut self, end: Place) {
        self.to_repeat.remove(Place::FIRST..end);
        for progress in &mut self.possibilities {
            progress.given_back.remove(Place::FIRST..end);
        }
    }

    /// Most possibilities differ only in the number of rewinds through which the application has kept all copies.
    /// If too many are left without those, they are merged.
    fn reduce(&mut self) {
        for mut progress in std::mem::take(&mut self.possibilities) {
            progress.drop_old_passes();
            self.add(progress);
        }
        let is_long = |progress: &Progress| progress.steps_back() > 2 * POSSIBILITIES_MAX;
        if self.possibilities.len() > POSSIBILITIES_MAX || self.possibilities.iter().any(is_long) {
            self.merge_all();
        }
    }

    fn merge_all(&mut self) {
        self.possibilities = vec![self.merged()];
    }

    /// One possibility in place of all. The application may have old copies of any message, and only
    /// further copies count.
    fn merged(&self) -> Progress {
        let mut merged = Progress::default();
        let mut end = Place::FIRST;
        let mut passes = 0;
        for progress in &self.possibilities {
            merged.merge(progress);
            for run in &progress.ahead {
                end = end.max(run.copies.end);
            }
            if !progress.ahead.is_empty() {
                passes = passes.max(1 + progress.steps_back());
            }
        }
        for _ in 0..passes.min(KEPT_PASSES_MAX) {
            merged.ahead.push_back(Run::doubtful(Place::FIRST..end));
        }
        merged
    }

    /// What is given back, for each possibility.
    pub fn possibly_given_back(&self) -> impl Iterator<Item = &Places> {
        self.possibilities
            .iter()
            .map(|progress| &progress.given_back)
    }

    /// What no cumulative ack may take.
    pub fn given_back(&self) -> Places {
        let mut all = Places::default();
        for given_back in self.possibly_given_back() {
            all.insert_all(given_back);
        }
        all
    }

    /// What is given back or to be repeated, and may have no copy on its way.
    pub fn missing(&self) -> Places {
        let mut all = Places::default();
        for progress in &self.possibilities {
            let mut missing = progress.given_back.clone();
            missing.insert_all(&self.to_repeat);
            for run in progress.ahead.iter().filter(|run| !run.is_doubtful) {
                missing.remove(run.copies.clone());
            }
            all.insert_all(&missing);
        }
        all
    }

    pub fn has_given_back(&self) -> bool {
        self.possibly_given_back()
            .any(|messages| !messages.is_empty())
    }

    /// Whether the application is certain to get its remaining copies in the order of the log.
    pub fn is_in_order(&self) -> bool {
        self.possibilities.iter().all(Progress::is_in_order)
    }
}

#[cfg(test)]
mod tests;
