//! Counts the messages that lag can only guess: somebody wants to know, so their entries are read once more. With them comes to
//! light which of them wait for a time that they name.
//!
//! What is read is what lag looks at and nobody remembers one by one: mostly the end of a ledger that a dead process left open,
//! and ledgers that are acknowledged in part. It is read in pieces, between which everything else goes on.

use crate::Topic;
use crate::lag::HOLES_MAX;
use crate::subscription::Subscription;
use crate::tally::Tally;
use crate::turn::{Asker, Quest, Turn};
use hulse_cursor::{Extent, Run};
use hulse_events::{LogError, LogRequest, StoredEntry, TaskResult};
use hulse_model::{Moment, Position, WallTime};
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;
use std::collections::VecDeque;
use std::time::Duration;

const ENTRIES_AT_ONCE: u32 = 1000;
const BYTES_AT_ONCE: usize = 5 * 1024 * 1024;

/// Somebody waits for it. What is read by then is known when he asks again.
const TIME_MAX: Duration = Duration::from_secs(5);

/// A count under way.
#[derive(Debug)]
pub(crate) struct Counting {
    /// Whoever asks meanwhile waits for the same.
    pub askers: Vec<Asker>,
    until: Moment,
    /// What has to be read. The first one is.
    runs: VecDeque<Run>,
}

impl Topic {
    /// Reads what is guessed, then says that it is done.
    pub(crate) fn count_for(&mut self, asker: Asker, turn: &mut Turn<'_>) {
        let mut quests = turn.errands.quests.values_mut();
        let under_way = quests.find_map(|quest| match quest {
            Quest::Count(counting) => Some(counting),
            _ => None,
        });
        if let Some(counting) = under_way {
            return counting.askers.push(asker);
        }
        let counting = Counting {
            askers: vec![asker],
            until: turn.now.moment.after(TIME_MAX),
            runs: self.runs_to_count(turn.now.wall),
        };
        Topic::go_on_counting(Box::new(counting), turn);
    }

    fn go_on_counting(counting: Box<Counting>, turn: &mut Turn<'_>) {
        let next = counting.runs.front();
        let Some(run) = next.filter(|_| turn.now.moment < counting.until) else {
            for asker in counting.askers {
                asker.end_task(Ok(TaskResult::Done), turn);
            }
            return;
        };
        let ticket = turn.ticket();
        turn.ask(LogRequest::Read {
            ticket,
            from: Position::new(run.ledger, run.first),
            until: Position::new(run.ledger, run.last),
            entries_max: ENTRIES_AT_ONCE,
            bytes_max: BYTES_AT_ONCE,
        });
        turn.errands.quests.insert(ticket, Quest::Count(counting));
    }

    /// Some of them. What cannot be read counts as one message, as it does for those who skip it.
    pub(crate) fn counted(
        &mut self,
        mut counting: Box<Counting>,
        result: Result<Vec<StoredEntry>, LogError>,
        damaged: &[Position],
        turn: &mut Turn<'_>,
    ) {
        let entries = result.unwrap_or_default();
        let mut read = None;
        let found = entries.iter().map(|entry| entry.position);
        let last = found.chain(damaged.iter().copied()).max();
        if let Some(run) = counting.runs.pop_front()
            // Otherwise its ledger has gone meanwhile, or the disk does not answer.
            && let Some(last) = last.filter(|last| last.ledger == run.ledger && last.entry >= run.first)
        {
            let mut each = vec![1; (last.entry - run.first) as usize + 1];
            for entry in &entries {
                let at = usize::try_from(entry.position.entry - run.first);
                if let Some(one) = at.ok().and_then(|at| each.get_mut(at)) {
                    *one = messages_of(&entry.body);
                }
            }
            self.tally
                .learned(Position::new(run.ledger, run.first), each);
            read = Some(Run {
                last: last.entry,
                ..run
            });
            if last.entry < run.last {
                let first = last.entry + 1;
                counting.runs.push_front(Run { first, ..run });
            }
        }
        if let Some(read) = read {
            self.learn_delays(read, &entries, turn);
        }
        Topic::go_on_counting(counting, turn);
    }

    /// What is guessed, and what may wait for its time without anybody knowing.
    fn runs_to_count(&self, now: WallTime) -> VecDeque<Run> {
        let mut runs = self.guessed_runs();
        let all = self.subscriptions.values();
        let waiting = all.filter(|one| !one.is_single_active());
        let Some(mark) = waiting.map(|one| one.cursor.mark()).min() else {
            return runs;
        };
        let due_until = self.settings.due_until(now);
        let mut later = self.unread.runs(mark, &self.extent, due_until);
        let is_within = |run: &Run, all: &Run| {
            run.ledger == all.ledger && run.first >= all.first && run.last <= all.last
        };
        runs.retain(|run| !later.iter().any(|all| is_within(run, all)));
        later.retain(|run| !runs.iter().any(|all| is_within(run, all)));
        runs.extend(later);
        runs
    }

    /// The entries of which some subscription's lag has only a guess, and what lies between them where that is little: one
    /// read for many, and one place to remember them.
    fn guessed_runs(&self) -> VecDeque<Run> {
        let all = self.subscriptions.values();
        let mut found: Vec<Run> = all
            .flat_map(|one| one.guessed_runs(&self.extent, &self.tally))
            .collect();
        found.sort_unstable();
        found.dedup();
        let mut runs: VecDeque<Run> = VecDeque::new();
        for run in found {
            match runs.back_mut() {
                Some(before) if self.is_worth_joining(*before, run) => {
                    before.last = before.last.max(run.last);
                }
                _ => runs.push_back(run),
            }
        }
        runs
    }

    fn is_worth_joining(&self, before: Run, next: Run) -> bool {
        let both = Run {
            last: before.last.max(next.last),
            ..before
        };
        before.ledger == next.ledger
            && next.first - before.last <= i64::from(ENTRIES_AT_ONCE)
            && self.tally.first_guessed(both) == Some(both)
    }
}

impl Subscription {
    fn guessed_runs<'a>(
        &'a self,
        extent: &'a Extent,
        tally: &'a Tally,
    ) -> impl Iterator<Item = Run> + 'a {
        let holes = |after| self.cursor.holes_after(extent, after).take(HOLES_MAX);
        let mark = self.cursor.mark();
        // Where one consumer has it all, lag tells what he has from what he has not.
        let held = (!self.is_individual()).then(|| holes(self.delivered_to().max(mark)));
        let partly = self.cursor.partly_acked(mark).take(HOLES_MAX);
        let retried = self.retries.iter().flat_map(|found| found.positions().0);
        let retried = retried.filter(|position| !self.cursor.is_acked(*position));
        let single = partly.map(|(position, _)| position);
        let single = single.chain(retried.take(HOLES_MAX)).map(|position| Run {
            ledger: position.ledger,
            first: position.entry,
            last: position.entry,
        });
        let all = holes(mark).chain(held.into_iter().flatten()).chain(single);
        all.flat_map(|run| tally.guessed(run))
    }
}

fn messages_of(entry: &[u8]) -> u32 {
    let headers = EntryHeaders::parse(entry).ok();
    let metadata = headers.and_then(|headers| peek(headers.metadata).ok());
    metadata.map_or(1, |metadata| metadata.message_count())
}
