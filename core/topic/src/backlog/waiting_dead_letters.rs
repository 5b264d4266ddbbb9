//! Finds the dead letters that wait: those of the index that are in the topic's backlog, and that no
//! redrive cursor has acknowledged.

use super::BacklogView;
use hulse_cursor::{Cursor, PositionSet};
use hulse_dead_letter::{Addressee, DeadLetterIndex, OwnedEntries, Owner};
use hulse_events::dead_letter::{DeadLetterSelection, WaitingDeadLetters};
use hulse_model::{AckSet, Position};
use std::borrow::Cow;
use std::collections::BTreeMap;

/// A waiting dead letter, or a batch of them that cannot be taken apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DeadLetter {
    pub position: Position,
    /// Its index in a batch, and the size of that.
    pub in_batch: Option<(u32, u32)>,
    pub messages: u32,
}

impl DeadLetter {
    pub fn index(&self) -> Option<u32> {
        self.in_batch.map(|(index, _)| index)
    }
}

/// The waiting dead letters of one owner.
struct Owned<'a> {
    entries: &'a OwnedEntries,
    /// No entry up to here waits, nor one in `settled`.
    settled_to: Position,
    settled: Cow<'a, PositionSet>,
    redrives: Vec<&'a Cursor>,
}

impl Owned<'_> {
    fn count(&self) -> u64 {
        let singles = self.entries.singles();
        let in_batches = self.batches().map(|(_, size, own)| match own {
            Some(own) => u64::from(own.count_within(size)),
            None => u64::from(size),
        });
        singles.difference_count(self.settled_to, &self.settled) + in_batches.sum::<u64>()
    }

    fn singles(&self) -> impl Iterator<Item = Position> {
        positions_after(self.entries.singles(), self.settled_to, &self.settled)
    }

    /// Each with its size and, if it can be taken apart, its waiting messages.
    fn batches(&self) -> impl Iterator<Item = (Position, u32, Option<AckSet>)> {
        let all = self.entries.batches(self.settled_to);
        all.filter_map(|(position, size, own)| {
            let mut own = own.cloned();
            for cursor in &self.redrives {
                if let (Some(own), Some(remaining)) = (&mut own, cursor.remaining(position)) {
                    own.intersect(remaining);
                }
            }
            let is_settled =
                self.settled.contains(position) || own.as_ref().is_some_and(AckSet::is_empty);
            (!is_settled).then_some((position, size, own))
        })
    }

    fn first_entry(&self) -> Option<Position> {
        let batch = self.batches().next().map(|(position, ..)| position);
        self.singles().next().into_iter().chain(batch).min()
    }

    /// At least the first `count` dead letters, in no particular order.
    fn add_first(&self, count: usize, found: &mut Vec<DeadLetter>) {
        found.extend(self.singles().take(count).map(|position| DeadLetter {
            position,
            in_batch: None,
            messages: 1,
        }));
        let enough = found.len().saturating_add(count);
        for (position, size, own) in self.batches() {
            if found.len() >= enough {
                break;
            }
            let Some(own) = own else {
                found.push(DeadLetter {
                    position,
                    in_batch: None,
                    messages: size,
                });
                continue;
            };
            let indexes = (0..size).filter(|index| own.contains(*index));
            found.extend(indexes.map(|index| DeadLetter {
                position,
                in_batch: Some((index, size)),
                messages: 1,
            }));
        }
    }
}

/// The positions of `set` after `after` that are not in `except`.
fn positions_after<'a>(
    set: &'a PositionSet,
    after: Position,
    except: &'a PositionSet,
) -> impl Iterator<Item = Position> + 'a {
    let runs = set.runs();
    let later = runs.filter(move |run| Position::new(run.ledger, run.last) > after);
    later.flat_map(move |run| {
        let within_run = move |from: Position| {
            let entry = except.next_absent(from);
            (entry <= run.last).then_some(Position::new(run.ledger, entry))
        };
        let first = Position::new(run.ledger, run.first).max(after.after());
        std::iter::successors(within_run(first), move |last| within_run(last.after()))
    })
}

/// The waiting dead letters of a topic.
pub(crate) struct Waiting<'a> {
    view: &'a BacklogView<'a>,
    index: &'a DeadLetterIndex,
    start: Position,
    acked_by_all: PositionSet,
}

impl Waiting<'_> {
    fn of_owner<'a>(&'a self, owner: &Owner, entries: &'a OwnedEntries) -> Owned<'a> {
        let mut owned = Owned {
            entries,
            settled_to: self.start,
            settled: Cow::Borrowed(&self.acked_by_all),
            redrives: Vec::new(),
        };
        for (addressee, cursor) in self.view.subscriptions.redrive_cursors() {
            if owner.is(addressee) {
                owned.settled_to = owned.settled_to.max(cursor.mark_delete());
                owned.settled.to_mut().merge(cursor.individually_acked());
                owned.redrives.push(cursor);
            }
        }
        owned
    }

    fn of_addressee<'a>(&'a self, addressee: &'a Addressee) -> impl Iterator<Item = Owned<'a>> {
        let owners = self.index.owners().filter(|(owner, _)| owner.is(addressee));
        owners.map(|(owner, entries)| self.of_owner(owner, entries))
    }

    /// Whether the topic has more than its index can hold.
    pub fn is_partial(&self) -> bool {
        self.index.is_full()
    }

    pub fn count(&self, addressee: &Addressee) -> u64 {
        self.of_addressee(addressee).map(|one| one.count()).sum()
    }

    /// When the oldest was moved, in Unix milliseconds.
    pub fn oldest_ms(&self, addressee: &Addressee) -> Option<u64> {
        let firsts = self.of_addressee(addressee);
        let first = firsts.filter_map(|owned| owned.first_entry()).min()?;
        self.index.time_of(first)
    }

    /// The entries that have any of a subscription's.
    pub fn entries(&self, addressee: &Addressee) -> PositionSet {
        let mut entries = PositionSet::default();
        for owned in self.of_addressee(addressee) {
            let batches = owned.batches().map(|(position, ..)| position);
            for position in owned.singles().chain(batches) {
                entries.insert_one(position);
            }
        }
        entries
    }

    /// Those that a selection names, in order. Of all, only the first `listed_max`.
    pub fn select(
        &self,
        addressee: &Addressee,
        selection: DeadLetterSelection,
        listed_max: usize,
    ) -> Vec<DeadLetter> {
        match selection {
            DeadLetterSelection::All => self.first(addressee, listed_max, Position::EARLIEST),
            DeadLetterSelection::First(limit) => {
                let mut room = limit.get();
                let count = usize::try_from(room).unwrap_or(usize::MAX);
                let mut found = self.first(addressee, count, Position::EARLIEST);
                let fitting = found.iter().take_while(|one| {
                    let left = room.checked_sub(one.messages.into());
                    room = left.unwrap_or(0);
                    left.is_some()
                });
                found.truncate(fitting.count());
                found
            }
            DeadLetterSelection::One(position, index) => {
                // A batch that can be taken apart has at most 5000 messages.
                let mut found = self.first(addressee, 5000, position.before());
                found.retain(|one| one.position == position);
                if let Some(index) = index {
                    found.retain(|one| one.messages == 1 && one.index().unwrap_or(0) == index);
                }
                if found.len() > 1 {
                    found.clear();
                }
                found
            }
        }
    }

    fn first(&self, addressee: &Addressee, count: usize, after: Position) -> Vec<DeadLetter> {
        let mut found = Vec::new();
        for mut owned in self.of_addressee(addressee) {
            owned.settled_to = owned.settled_to.max(after);
            owned.add_first(count, &mut found);
            found.sort_unstable();
            found.truncate(count);
        }
        found
    }

    /// The figures for each subscription.
    pub fn stats(&self) -> Vec<WaitingDeadLetters> {
        let mut by_name = BTreeMap::new();
        for (owner, entries) in self.index.owners() {
            let sum = by_name.entry((owner.topic(), owner.subscription()));
            let sum = sum.or_insert_with(|| WaitingDeadLetters {
                topic: owner.topic().clone(),
                subscription: owner.subscription().map(str::to_owned),
                messages: 0,
                oldest_ms: None,
                received: 0,
            });
            let owned = self.of_owner(owner, entries);
            let first_ms = owned.first_entry().and_then(|at| self.index.time_of(at));
            sum.messages += owned.count();
            sum.oldest_ms = sum.oldest_ms.into_iter().chain(first_ms).min();
            sum.received += entries.received();
        }
        by_name.into_values().collect()
    }

    /// The first entry of the index that has a waiting dead letter, or any other message.
    fn first_unsettled(&self) -> Option<Position> {
        let other = positions_after(self.index.others(), self.start, &self.acked_by_all).next();
        let owners = self.index.owners();
        let firsts = owners.filter_map(|(owner, all)| self.of_owner(owner, all).first_entry());
        firsts.chain(other).min()
    }
}

impl BacklogView<'_> {
    /// Only the dead letters after this position can wait.
    pub(crate) fn dead_letters_start(&self) -> Position {
        let first_stored = self.ledgers.entry_ranges().start();
        self.backlog_start().unwrap_or(first_stored)
    }

    /// `None` until the topic's backlog has been read.
    pub(crate) fn waiting_dead_letters(&self) -> Option<Waiting<'_>> {
        let scan = self.state.dead_letter_scan.as_ref()?;
        scan.has_caught_up().then(|| Waiting {
            view: self,
            index: scan.index(),
            start: self.dead_letters_start(),
            acked_by_all: self.subscriptions.acked_by_all(),
        })
    }

    /// Up to here the backlog has only dead letters that are returned or discarded. They do not count
    /// towards a quota.
    pub(super) fn settled_dead_letters_end(&self) -> Position {
        if let Some(scan) = &self.state.dead_letter_scan
            && self.subscriptions.redrive_cursors().next().is_some()
            && let Some(waiting) = self.waiting_dead_letters()
        {
            let first = waiting.first_unsettled();
            return first.map_or(scan.indexed_to(), Position::before);
        }
        Position::EARLIEST
    }
}
