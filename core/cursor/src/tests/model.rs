//! Checks the cursor against a simple model: a set of acknowledged messages, and records that are
//! saved, lost or in flight during a crash.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use hulse_events::log::CursorRecord;
use hulse_model::{AckSet, Position};
use proptest::prelude::*;

use crate::{AckOutcome, Cursor, EntryRanges};

type Messages = BTreeSet<(Position, u32)>;

#[derive(Clone, Debug)]
enum Step {
    Store {
        new_ledger: bool,
        batch: u32,
    },
    Ack {
        pick: usize,
    },
    AckPartial {
        pick: usize,
        remaining: u128,
        sized: bool,
    },
    AckCumulative {
        pick: usize,
    },
    AckCumulativePartial {
        pick: usize,
        remaining: u128,
        sized: bool,
    },
    AckBeyond {
        cumulative: bool,
        further: i64,
    },
    Trim,
    Seek {
        pick: usize,
    },
    TakeRecord,
    Saved,
    SaveFailed {
        stored: bool,
    },
    Crash {
        survive: usize,
    },
}

fn steps() -> impl Strategy<Value = Step> {
    let pick = || any::<usize>();
    let batch = prop_oneof![Just(1u32), 1u32..6, 60u32..70];
    let sparse = (any::<u128>(), any::<u128>()).prop_map(|(one, two)| one & two);
    let part = move || {
        (
            pick(),
            prop_oneof![sparse.clone(), any::<u128>(), Just(0)],
            any::<bool>(),
        )
    };
    prop_oneof![
        12 => (prop::bool::weighted(0.2), batch).prop_map(|(new_ledger, batch)| Step::Store { new_ledger, batch }),
        12 => pick().prop_map(|pick| Step::Ack { pick }),
        6 => part().prop_map(|(pick, remaining, sized)| Step::AckPartial { pick, remaining, sized }),
        1 => pick().prop_map(|pick| Step::AckCumulative { pick }),
        1 => part().prop_map(|(pick, remaining, sized)| Step::AckCumulativePartial { pick, remaining, sized }),
        1 => (any::<bool>(), 1i64..3).prop_map(|(cumulative, further)| Step::AckBeyond { cumulative, further }),
        1 => Just(Step::Trim),
        1 => pick().prop_map(|pick| Step::Seek { pick }),
        5 => Just(Step::TakeRecord),
        4 => Just(Step::Saved),
        1 => any::<bool>().prop_map(|stored| Step::SaveFailed { stored }),
        2 => (0usize..4).prop_map(|survive| Step::Crash { survive }),
    ]
}

/// The cursor records stored by the log.
#[derive(Clone)]
struct StoredRecords {
    snapshot: Bytes,
    deltas: Vec<Bytes>,
}

impl StoredRecords {
    fn store(&mut self, record: CursorRecord) {
        match record {
            CursorRecord::Snapshot(bytes) | CursorRecord::Reset(bytes) => {
                *self = StoredRecords {
                    snapshot: bytes,
                    deltas: Vec::new(),
                }
            }
            CursorRecord::Delta(bytes) => self.deltas.push(bytes),
        }
    }
}

struct Fixture {
    cursor: Cursor,
    ranges: EntryRanges,
    /// Existing entries with the sizes of their batches.
    entries: BTreeMap<Position, u32>,
    acked: Messages,
    persisted: StoredRecords,
    /// The acks at the time the last stored record was taken. Matches the stored records exactly
    /// unless an earlier save failed.
    persisted_acked: Messages,
    exact: bool,
    /// Records being saved, each with the acks at the time it was taken.
    in_flight: VecDeque<(CursorRecord, Messages)>,
    /// Every message that was ever acknowledged.
    ever_acked: Messages,
}

impl Fixture {
    fn new() -> Fixture {
        let ranges = EntryRanges::new(vec![(2, 0)]);
        let cursor = Cursor::at(ranges.start());
        Fixture {
            persisted: StoredRecords {
                snapshot: cursor.snapshot_bytes(),
                deltas: Vec::new(),
            },
            cursor,
            ranges,
            entries: BTreeMap::from([(Position::new(2, 0), 1)]),
            acked: Messages::new(),
            persisted_acked: Messages::new(),
            exact: true,
            in_flight: VecDeque::new(),
            ever_acked: Messages::new(),
        }
    }

    fn pick(&self, pick: usize) -> (Position, u32) {
        // The model never trims the last entry, so `entries` is not empty.
        let index = pick % self.entries.len();
        self.entries
            .iter()
            .nth(index)
            .map(|(position, batch)| (*position, *batch))
            .unwrap_or((Position::EARLIEST, 1))
    }

    fn is_fully_acked(&self, position: Position) -> bool {
        self.entries
            .get(&position)
            .is_some_and(|batch| (0..*batch).all(|at| self.acked.contains(&(position, at))))
    }

    fn fully_acked_count(&self) -> usize {
        self.entries
            .keys()
            .filter(|position| self.is_fully_acked(**position))
            .count()
    }

    /// Returns the number of completed entries and of newly acknowledged messages in `named`.
    fn ack_in_model(
        &mut self,
        messages: impl IntoIterator<Item = (Position, u32)>,
        named: Position,
    ) -> (u64, u32) {
        let (fully_acked_count, mut count) = (self.fully_acked_count(), 0);
        for message in messages {
            self.ever_acked.insert(message);
            count += u32::from(self.acked.insert(message) && message.0 == named);
        }
        ((self.fully_acked_count() - fully_acked_count) as u64, count)
    }

    fn expect(&self, acked: AckOutcome, expected: (u64, u32), sized: bool, before: Position) {
        assert_eq!(acked.entries, expected.0);
        if sized {
            assert_eq!(acked.messages, expected.1);
            assert!(acked.changed || expected == (0, 0));
        }
        assert_eq!(acked.mark_delete_moved, self.cursor.mark_delete() != before);
    }

    fn ack(
        &mut self,
        position: Position,
        batch: u32,
        remaining: Option<u128>,
        sized: bool,
        cumulative: bool,
    ) {
        let set = remaining.map(|words| {
            let mut set = AckSet::from_wire(&[words as i64, (words >> 64) as i64]);
            set.truncate(batch);
            set
        });
        let size = sized.then_some(batch);
        let before = self.cursor.mark_delete();
        let acked = if cumulative {
            self.cursor
                .ack_cumulative(&self.ranges, position, set.as_ref(), size)
        } else {
            self.cursor.ack(&self.ranges, position, set.as_ref(), size)
        };
        let own = (0..batch).filter(|at| set.as_ref().is_none_or(|set| !set.contains(*at)));
        let mut messages: Vec<_> = own.map(|at| (position, at)).collect();
        if cumulative {
            let earlier = self.entries.range(..position);
            messages.extend(
                earlier.flat_map(|(position, batch)| (0..*batch).map(|at| (*position, at))),
            );
        }
        let expected = self.ack_in_model(messages, position);
        match acked {
            Ok(acked) => self.expect(acked, expected, sized, before),
            Err(error) => panic!("{error}"),
        }
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Store { new_ledger, batch } => {
                let end = self.ranges.end();
                let next = if new_ledger {
                    Position::new(end.ledger + 2, 0)
                } else {
                    end.after()
                };
                self.ranges.on_stored(next);
                self.entries.insert(next, batch);
            }
            Step::Ack { pick } => {
                let (position, batch) = self.pick(pick);
                self.ack(position, batch, None, true, false);
            }
            Step::AckPartial {
                pick,
                remaining,
                sized,
            } => {
                let (position, batch) = self.pick(pick);
                self.ack(position, batch, Some(remaining), sized, false);
            }
            Step::AckCumulative { pick } => {
                let (position, batch) = self.pick(pick);
                self.ack(position, batch, None, true, true);
            }
            Step::AckCumulativePartial {
                pick,
                remaining,
                sized,
            } => {
                let (position, batch) = self.pick(pick);
                self.ack(position, batch, Some(remaining), sized, true);
            }
            Step::AckBeyond {
                cumulative,
                further,
            } => self.ack_beyond(cumulative, further),
            Step::Trim => self.trim(),
            Step::Seek { pick } => {
                let (position, _) = self.pick(pick);
                self.cursor.reset(self.ranges.before(position));
                let earlier = self.entries.range(..position);
                self.acked = earlier
                    .flat_map(|(position, batch)| (0..*batch).map(|at| (*position, at)))
                    .collect();
                self.ever_acked.extend(self.acked.iter().copied());
            }
            Step::TakeRecord => {
                let dirty = self.cursor.is_dirty();
                let record = self.cursor.take_record(&self.ranges);
                assert_eq!(record.is_some(), dirty);
                assert!(!self.cursor.is_dirty());
                if let Some(record) = record {
                    self.in_flight.push_back((record, self.acked.clone()));
                }
            }
            Step::Saved => self.saved(),
            Step::SaveFailed { stored } => self.save_failed(stored),
            Step::Crash { survive } => self.crash(survive),
        }
        self.check();
    }

    fn ack_beyond(&mut self, cumulative: bool, further: i64) {
        let end = self.ranges.end();
        let position = Position::new(end.ledger, end.entry + further);
        let before = self.cursor.clone();
        let rejected = if cumulative {
            self.cursor
                .ack_cumulative(&self.ranges, position, None, None)
        } else {
            self.cursor.ack(&self.ranges, position, None, None)
        };
        assert!(rejected.is_err());
        assert_eq!(self.cursor, before);
    }

    /// Trims the ledgers before the first unacknowledged entry, but never the last ledger.
    fn trim(&mut self) {
        let first = self
            .cursor
            .next_unacked(&self.ranges, Position::EARLIEST)
            .unwrap_or(self.ranges.end());
        self.ranges.on_trimmed(first);
        self.entries
            .retain(|position, _| position.ledger >= first.ledger);
        self.cursor.clamp(&self.ranges);
        self.acked
            .retain(|(position, _)| position.ledger >= first.ledger);
    }

    fn saved(&mut self) {
        if let Some((record, acked)) = self.in_flight.pop_front() {
            self.exact |= !matches!(record, CursorRecord::Delta(_));
            self.persisted.store(record);
            self.persisted_acked = acked;
        }
    }

    /// Fails all records in flight. The cursor must be correct whether or not the log stored them.
    fn save_failed(&mut self, stored: bool) {
        let failed: Vec<_> = self.in_flight.drain(..).collect();
        if failed.is_empty() {
            return;
        }
        for (index, (record, acked)) in failed.into_iter().enumerate() {
            if stored == (index % 2 == 1) {
                continue;
            }
            self.exact = !matches!(record, CursorRecord::Delta(_));
            if self.exact {
                self.persisted_acked = acked;
            }
            self.persisted.store(record);
        }
        self.cursor.save_failed();
        assert!(self.cursor.is_dirty());
    }

    /// Simulates a crash in which the first `survive` records in flight reach the disk.
    fn crash(&mut self, survive: usize) {
        for _ in 0..survive {
            self.saved();
        }
        self.in_flight.clear();
        self.cursor = match Cursor::restore(&self.persisted.snapshot, &self.persisted.deltas) {
            Ok(cursor) => cursor,
            Err(error) => panic!("{error}"),
        };
        self.cursor.clamp(&self.ranges);
        let restored = self.read();
        let existing = |messages: &Messages| -> Messages {
            messages
                .iter()
                .filter(|(position, _)| self.entries.contains_key(position))
                .copied()
                .collect()
        };
        let kept = existing(&self.persisted_acked);
        assert!(
            kept.is_subset(&restored),
            "an ack whose record was saved is lost"
        );
        assert!(
            restored.is_subset(&self.ever_acked),
            "restored an ack that was never made"
        );
        if self.exact {
            assert_eq!(
                restored, kept,
                "an ack appeared that was not in the records saved"
            );
        }
        self.acked = restored;
    }

    /// All messages that the cursor reports as acknowledged.
    fn read(&self) -> Messages {
        let cursor = &self.cursor;
        let all = self
            .entries
            .iter()
            .flat_map(|(position, batch)| (0..*batch).map(|at| (*position, at)));
        all.filter(|(position, at)| {
            cursor.is_acked(*position)
                || cursor
                    .remaining(*position)
                    .is_some_and(|set| !set.contains(*at))
        })
        .collect()
    }

    fn check(&self) {
        let cursor = &self.cursor;
        assert_eq!(self.read(), self.acked);
        let open: Vec<Position> = self
            .entries
            .keys()
            .filter(|at| !self.is_fully_acked(**at))
            .copied()
            .collect();
        for position in self.entries.keys() {
            assert_eq!(cursor.is_acked(*position), self.is_fully_acked(*position));
            let next = open.iter().find(|open| *open > position).copied();
            assert_eq!(cursor.next_unacked(&self.ranges, *position), next);
        }
        assert_eq!(
            cursor.next_unacked(&self.ranges, Position::EARLIEST),
            open.first().copied()
        );
        assert_eq!(
            self.ranges.next_valid(cursor.mark_delete()),
            open.first().copied(),
            "the mark-delete position is fully advanced"
        );
        assert_eq!(cursor.backlog(&self.ranges), open.len() as u64);
        let holes = cursor.holes(&self.ranges);
        let in_holes: Vec<Position> = holes
            .flat_map(|run| {
                (run.first..=run.last).map(move |entry| Position::new(run.ledger, entry))
            })
            .collect();
        assert_eq!(in_holes, open);
        let individually_acked: usize = cursor
            .acked_runs()
            .map(|run| (run.first..=run.last).count())
            .sum();
        assert_eq!(individually_acked as u64, cursor.individually_acked_count());
        assert!(
            cursor
                .partial
                .iter()
                .all(|(position, set)| !set.is_empty() && !cursor.is_acked(*position))
        );
    }
}

proptest! {
    #![proptest_config(crate::seeded(600))]
    #[test]
    fn it_agrees_with_a_naive_set_through_crashes(steps in proptest::collection::vec(steps(), 1..90)) {
        let mut fixture = Fixture::new();
        for step in steps {
            fixture.step(step);
        }
        fixture.crash(0);
        fixture.check();
    }
}
