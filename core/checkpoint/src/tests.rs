//! A checkpoint whose state is the list of all entries, on a log that fails.

use crate::{Checkpoint, Host, OnDamage, Policy};
use bytes::Bytes;
use hulse_cursor::EntryRanges;
use hulse_events::log::{CursorRecord, OpId};
use hulse_events::{LogError, LogRequest, SavedCursor, StoredEntry};
use hulse_model::{Now, Position};
use proptest::prelude::*;
use proptest::test_runner::TestRunner;
use std::collections::VecDeque;
use std::time::Duration;

const POLICY: Policy = Policy {
    cursor: "list",
    subject: "the list",
    retry_after: Duration::from_secs(1),
    unsaved_bytes_max: 700,
    on_damage: OnDamage::AwaitRepair,
};
const SKIPPING: Policy = Policy {
    on_damage: OnDamage::SkipRest,
    ..POLICY
};

fn at(entry: i64) -> Position {
    Position::new(1, entry)
}

fn io_error() -> LogError {
    LogError::Io("injected".to_owned())
}

fn saved(snapshot: Bytes) -> SavedCursor {
    SavedCursor {
        name: POLICY.cursor.to_owned(),
        snapshot,
        deltas: Vec::new(),
        lost: None,
    }
}

#[derive(Default)]
struct Topic {
    now: Now,
    last_op_id: OpId,
    requests: VecDeque<LogRequest>,
    warnings: Vec<String>,
}

impl Host for Topic {
    fn time(&self) -> Now {
        self.now
    }

    fn log(&mut self, build: impl FnOnce(OpId) -> LogRequest) -> OpId {
        self.last_op_id += 1;
        self.requests.push_back(build(self.last_op_id));
        self.last_op_id
    }

    fn warn(&mut self, text: String) {
        self.warnings.push(text);
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    Append,
    Wait,
    Succeed,
    Fail,
    /// A write takes effect, but is reported as failed.
    FailAfterWriting,
    Crash,
}

/// An owner and its log. An entry's body is its id in one byte, and a record is a run of those.
struct Fixture {
    topic: Topic,
    checkpoint: Checkpoint,
    applied: Vec<u8>,
    /// How many of the applied entries the records have.
    encoded: usize,
    entries: u8,
    ranges: EntryRanges,
    cursor: Option<SavedCursor>,
}

impl Fixture {
    fn new() -> Fixture {
        let mut fixture = Fixture {
            topic: Topic::default(),
            checkpoint: Checkpoint::new(&POLICY, at(-1)),
            applied: Vec::new(),
            encoded: 0,
            entries: 0,
            ranges: EntryRanges::new(Vec::new()),
            cursor: None,
        };
        fixture.checkpoint.request();
        fixture.drive();
        fixture
    }

    fn drive(&mut self) {
        self.checkpoint.read_next(&self.ranges, &mut self.topic);
        self.checkpoint
            .write_changes(4, &mut self.topic, |is_snapshot| {
                let from = if is_snapshot { 0 } else { self.encoded };
                self.encoded = self.applied.len();
                Bytes::copy_from_slice(&self.applied[from..])
            });
    }

    fn stored(&self) -> Vec<u8> {
        match &self.cursor {
            Some(cursor) => [cursor.snapshot.to_vec(), cursor.deltas.concat()].concat(),
            None => Vec::new(),
        }
    }

    fn run(&mut self, steps: &[Step]) {
        for step in steps {
            match step {
                Step::Append => self.append(),
                Step::Wait => {
                    self.topic.now.instant = self
                        .checkpoint
                        .next_deadline()
                        .unwrap_or(self.topic.now.instant);
                }
                Step::Succeed | Step::Fail | Step::FailAfterWriting => self.reply(*step),
                Step::Crash => self.crash(),
            }
            self.drive();
            self.check();
        }
    }

    fn check(&self) {
        let all = Vec::from_iter(0..self.entries);
        assert!(all.starts_with(&self.applied), "{:?}", self.applied);
        assert!(all.starts_with(&self.stored()), "{:?}", self.stored());
        assert_eq!(self.checkpoint.is_replaying(), self.applied != all);
        let first_missing = at(self.stored().len() as i64);
        assert!(self.checkpoint.saved_to() < first_missing);
        if self.stored().len() < self.applied.len() {
            assert!(self.checkpoint.first_retained().unwrap() <= first_missing);
        }
        // A deadline in the past would make the topic spin.
        let deadline = self.checkpoint.next_deadline();
        assert!(deadline.is_none_or(|at| at > self.topic.now.instant));
    }

    fn append(&mut self) {
        if !self.checkpoint.writer().is_created() {
            return;
        }
        let position = at(self.entries.into());
        self.ranges.on_stored(position);
        if self.checkpoint.on_stored(position, 1) {
            self.apply(self.entries);
        }
        self.entries += 1;
    }

    fn apply(&mut self, entry: u8) {
        self.applied.push(entry);
        self.checkpoint.retain_until_saved(at(entry.into()));
        self.checkpoint
            .schedule(self.topic.now.instant.after(Duration::from_secs(5)));
    }

    fn crash(&mut self) {
        let Some(cursor) = &self.cursor else {
            *self = Fixture::new();
            return;
        };
        self.topic.requests.clear();
        self.applied = self.stored();
        self.encoded = self.applied.len();
        self.checkpoint =
            Checkpoint::restored(&POLICY, cursor, at(self.encoded as i64 - 1), &self.ranges);
    }

    fn reply(&mut self, step: Step) {
        let result = if step == Step::Succeed {
            Ok(())
        } else {
            Err(io_error())
        };
        let (op_id, record) = match self.topic.requests.pop_front() {
            None => return,
            Some(LogRequest::Read {
                op_id, from, until, ..
            }) => {
                assert!(self.checkpoint.awaits_read(op_id));
                return self.reply_to_read(from, until, result);
            }
            Some(LogRequest::DeleteCursor { .. }) => {
                self.cursor = None;
                return;
            }
            Some(LogRequest::CreateCursor {
                op_id, snapshot, ..
            }) => {
                assert!(self.cursor.is_none());
                (op_id, CursorRecord::Reset(snapshot))
            }
            Some(LogRequest::SaveCursor { op_id, record, .. }) => (op_id, record),
            Some(other) => panic!("{other:?}"),
        };
        assert!(self.topic.requests.is_empty(), "one write at a time");
        match record {
            _ if step == Step::Fail => {}
            CursorRecord::Delta(bytes) => self.cursor.as_mut().unwrap().deltas.push(bytes),
            CursorRecord::Snapshot(bytes) | CursorRecord::Reset(bytes) => {
                self.cursor = Some(saved(bytes))
            }
        }
        let saved = self.checkpoint.on_saved(op_id, result, &mut self.topic);
        assert_eq!(saved.is_ok(), step == Step::Succeed);
    }

    fn reply_to_read(&mut self, from: Position, until: Position, result: Result<(), LogError>) {
        let entries = (from.entry..=until.entry).take(2).map(|id| StoredEntry {
            position: at(id),
            body: vec![id as u8].into(),
        });
        let result = result.map(|()| entries.collect());
        let replayed = self
            .checkpoint
            .on_read(result, &[], &self.ranges, &self.topic);
        for entry in replayed.unwrap_or_default().entries {
            self.apply(entry.body[0]);
        }
    }

    fn is_writing_reset(&self) -> bool {
        matches!(
            self.topic.requests.back(),
            Some(LogRequest::SaveCursor {
                record: CursorRecord::Reset(_),
                ..
            })
        )
    }
}

#[test]
fn each_entry_is_applied_once_and_stored_whatever_fails() {
    let step = prop_oneof![
        4 => Just(Step::Append),
        4 => Just(Step::Succeed),
        2 => Just(Step::Wait),
        1 => Just(Step::Fail),
        1 => Just(Step::FailAfterWriting),
        1 => Just(Step::Crash),
    ];
    let result = TestRunner::deterministic().run(&prop::collection::vec(step, 0..100), |steps| {
        let mut fixture = Fixture::new();
        fixture.run(&steps);
        fixture.run(&[Step::Wait, Step::Succeed].repeat(60));
        assert_eq!(fixture.stored().len(), usize::from(fixture.entries));
        assert!(!fixture.checkpoint.is_behind());
        assert_eq!(fixture.checkpoint.first_retained(), None);
        assert_eq!(fixture.checkpoint.next_deadline(), None);
        Ok(())
    });
    result.unwrap();
}

#[test]
fn the_size_of_the_unsaved_entries_starts_a_record() {
    let mut fixture = Fixture::new();
    fixture.run(&[Step::Succeed, Step::Append, Step::Append]);
    assert!(fixture.topic.requests.is_empty());
    fixture.run(&[Step::Append, Step::Succeed]);
    assert_eq!(fixture.stored(), [0, 1, 2]);
}

#[test]
fn a_failed_write_is_reported_once_and_repeated_as_a_reset_after_a_pause() {
    let mut fixture = Fixture::new();
    fixture.run(&[Step::Succeed, Step::Append, Step::Wait]);
    for _ in 0..2 {
        fixture.run(&[Step::Fail]);
        assert!(fixture.topic.requests.is_empty());
        fixture.run(&[Step::Wait]);
        assert!(fixture.is_writing_reset());
    }
    assert_eq!(fixture.topic.warnings.len(), 1);
}

#[test]
fn a_reset_that_is_requested_during_a_write_follows_it() {
    let mut fixture = Fixture::new();
    fixture.checkpoint.request_reset();
    fixture.run(&[Step::Succeed]);
    assert!(fixture.is_writing_reset());
}

#[test]
fn without_a_ledger_only_snapshots_that_replace_deltas_are_paced() {
    let (cursor, ranges) = (saved(vec![0; 6400].into()), EntryRanges::new(Vec::new()));
    for is_delta in [false, true] {
        let mut topic = Topic::default();
        let mut checkpoint = Checkpoint::restored(&POLICY, &cursor, at(-1), &ranges);
        checkpoint.request();
        if is_delta {
            checkpoint.write_changes(0, &mut topic, |_| Bytes::from("delta"));
        } else {
            checkpoint.write_snapshot(&mut topic, |_| cursor.snapshot.clone());
        }
        let refusal = Err(LogError::SnapshotNeeded("full".to_owned()));
        assert_eq!(checkpoint.on_saved(1, refusal, &mut topic), Ok(false));
        let later = topic.now.instant.after(Duration::from_millis(100));
        assert_eq!(checkpoint.retry_at(), is_delta.then_some(later));
        assert!(topic.warnings.is_empty());
        checkpoint.end_pacing();
        assert_eq!(checkpoint.retry_at(), None);
    }
}

#[test]
fn only_damage_ends_a_replay_early_and_only_if_the_policy_says_so() {
    let ranges = EntryRanges::new(vec![(1, 9)]);
    let damage = LogError::Damaged("injected".to_owned());
    for (policy, error, should_skip) in [
        (&SKIPPING, damage.clone(), true),
        (&SKIPPING, io_error(), false),
        (&POLICY, damage, false),
    ] {
        let mut topic = Topic::default();
        let mut checkpoint = Checkpoint::restored(policy, &saved(Bytes::new()), at(3), &ranges);
        checkpoint.read_next(&ranges, &mut topic);
        let result = checkpoint.on_read(Err(error), &[], &ranges, &topic);
        assert_eq!(result.is_ok_and(|read| read.is_rest_skipped), should_skip);
        assert_eq!(checkpoint.is_ready(), should_skip);
        assert_eq!(checkpoint.covered(), at(if should_skip { 9 } else { 3 }));
    }
}

#[test]
fn a_replay_passes_entries_that_the_log_has_skipped() {
    let (mut topic, ranges) = (Topic::default(), EntryRanges::new(vec![(1, 9)]));
    let mut checkpoint = Checkpoint::restored(&POLICY, &saved(Bytes::new()), at(3), &ranges);
    checkpoint.read_next(&ranges, &mut topic);
    checkpoint
        .on_read(Ok(Vec::new()), &[at(4)], &ranges, &topic)
        .unwrap();
    assert!(checkpoint.is_replaying());
    assert_eq!(checkpoint.covered(), at(4));
}
