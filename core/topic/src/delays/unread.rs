//! Delayed messages from before the topic was loaded that are in no bucket: their log knows which ledgers have some, and until
//! when. Consumers find them when they read; whoever asks for lag has them looked for.

use crate::Topic;
use crate::turn::Turn;
use hulse_cursor::{Extent, Run};
use hulse_events::StoredEntry;
use hulse_model::Position;
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;
use std::cmp::Ordering;
use std::ops::Range;

/// Ledgers that were not looked through yet.
#[derive(Debug, Default)]
pub(crate) struct Unread {
    ledgers: Vec<Ledger>,
}

#[derive(Debug)]
struct Ledger {
    id: i64,
    /// Nothing in it waits for longer, milliseconds since 1970.
    until_ms: u64,
    /// What was looked through last, in one piece.
    read: Range<i64>,
}

impl Unread {
    pub fn of(delayed: Vec<(i64, u64)>) -> Unread {
        let ledgers = delayed.into_iter().map(|(id, until_ms)| Ledger {
            id,
            until_ms,
            read: 0..0,
        });
        Unread {
            ledgers: ledgers.collect(),
        }
    }

    /// Entries after a position among which some may wait for a later time than this.
    pub fn runs(&self, after: Position, extent: &Extent, due_until: u64) -> Vec<Run> {
        let mut runs = Vec::new();
        for one in self.ledgers.iter().filter(|one| one.until_ms > due_until) {
            let (ledger, last) = (one.id, extent.last_of(one.id).unwrap_or(-1));
            let first = match ledger.cmp(&after.ledger) {
                Ordering::Less => continue,
                Ordering::Equal => after.entry + 1,
                Ordering::Greater => 0,
            };
            let pieces = [
                (first, last.min(one.read.start - 1)),
                (first.max(one.read.end), last),
            ];
            let pieces = pieces.into_iter().filter(|(first, last)| first <= last);
            runs.extend(pieces.map(|(first, last)| Run {
                ledger,
                first,
                last,
            }));
        }
        runs
    }

    /// These were looked through.
    fn read(&mut self, run: Run, extent: &Extent) {
        self.ledgers.retain(|one| extent.last_of(one.id).is_some());
        let Some(one) = self.ledgers.iter_mut().find(|one| one.id == run.ledger) else {
            return;
        };
        let (start, end) = (run.first, run.last + 1);
        let touches = start <= one.read.end && end >= one.read.start;
        one.read = match touches && !one.read.is_empty() {
            true => one.read.start.min(start)..one.read.end.max(end),
            false => start..end,
        };
    }
}

impl Topic {
    /// Entries were read for somebody who wants to know how many wait for their time.
    pub(crate) fn learn_delays(&mut self, run: Run, entries: &[StoredEntry], turn: &mut Turn<'_>) {
        let nobody_waits = self
            .subscriptions
            .values()
            .all(|one| one.is_single_active());
        // They are looked for again when there is room, or somebody who would wait for them.
        if nobody_waits || !self.is_open() || self.has_many_in_memory() {
            return;
        }
        let later: Vec<(u64, &StoredEntry)> = entries
            .iter()
            .filter_map(|entry| Some((due_ms(&entry.body)?, entry)))
            .filter(|(due_ms, _)| *due_ms > self.asked_until)
            .collect();
        if !later.is_empty() {
            // Nobody may read on between these two: what he then set aside would be noted a second time.
            self.take_over_delays(turn);
            for (due_ms, entry) in later {
                let known = self.delays.as_ref().map(|delays| delays.positions());
                if known.is_none_or(|known| !known.contains(entry.position)) {
                    self.note_delay(due_ms, entry.position, entry.body.len() as u64);
                }
            }
            // Whoever is here wants to be woken for them.
            self.settle_all(turn);
        }
        if !self.has_many_in_memory() {
            self.unread.read(run, &self.extent);
        }
    }
}

fn due_ms(entry: &[u8]) -> Option<u64> {
    let headers = EntryHeaders::parse(entry).ok()?;
    let metadata = peek(headers.metadata).ok()?;
    u64::try_from(metadata.deliver_at_time_ms?).ok()
}

#[cfg(test)]
mod tests {
    use super::Unread;
    use hulse_cursor::{Extent, Run};
    use hulse_model::Position;

    fn run(first: i64, last: i64) -> Run {
        let ledger = 5;
        Run {
            ledger,
            first,
            last,
        }
    }

    #[test]
    fn what_one_subscription_has_behind_it_is_left_for_another() {
        let extent = Extent::new(vec![(5, 99)]);
        let mut unread = Unread::of(vec![(5, 1000)]);
        let all = |unread: &Unread| unread.runs(Position::EARLIEST, &extent, 0);
        let rest = |unread: &Unread| unread.runs(Position::new(5, 50), &extent, 0);
        assert_eq!(all(&unread), [run(0, 99)]);
        assert_eq!(rest(&unread), [run(51, 99)]);
        assert_eq!(unread.runs(Position::EARLIEST, &extent, 1000), []);

        unread.read(run(51, 70), &extent);
        unread.read(run(71, 99), &extent);
        assert_eq!(rest(&unread), []);
        assert_eq!(all(&unread), [run(0, 50)]);
        unread.read(run(0, 50), &extent);
        assert_eq!(all(&unread), []);
    }
}
