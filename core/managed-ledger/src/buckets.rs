//! Buckets: blocks that are written once and read one by one, each bucket in a ledger of its own.
//!
//! The list names the ledger before anything is written to it, and says how many blocks it has only when it is sealed:
//! what a crash leaves half written is found by the next opening, and deleted. A bucket that is forgotten is named as
//! unfinished until its ledger is gone, too.

use crate::forms::ledger_list::LedgerList;
use crate::machine::{ManagedLedger, Phase};
use crate::storage::{Answer, Call, Fault, Tag};
use crate::turn::{Effect, Owner, TRIES_MAX, Turn};
use bytes::Bytes;
use hulse_events::log::{BucketId, Ticket};
use hulse_events::{LogError, LogReply};
use hulse_model::Now;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The property of the list that names the ledgers of buckets: `ledger:blocks`, with spaces between.
pub(crate) const PROPERTY: &str = "hulse.buckets";

/// The buckets of a log.
#[derive(Debug, Default)]
pub(crate) struct Buckets {
    /// How many blocks each has; 0: it is not whole, or no longer wanted.
    named: BTreeMap<BucketId, u32>,
    /// No longer wanted; the stored list does not say so yet.
    unwanted: Vec<BucketId>,
    /// The list is being written without them.
    going: Vec<BucketId>,
    work: Option<Work>,
    waiting: VecDeque<Draft>,
    /// Blocks being read, and who waits for them.
    readers: BTreeSet<Ticket>,
}

/// A bucket that is to be.
#[derive(Debug)]
struct Draft {
    ticket: Ticket,
    blocks: Vec<Bytes>,
}

#[derive(Debug)]
struct Work {
    draft: Draft,
    step: Step,
}

#[derive(Debug)]
enum Step {
    Creating {
        waits_for: Tag,
        tries: u32,
    },
    /// The list is to name it. `is_written`: it does, in the write under way.
    Naming {
        ledger: i64,
        is_written: bool,
    },
    Filling {
        ledger: i64,
        bytes: u64,
    },
    Sealing {
        ledger: i64,
        waits_for: Tag,
    },
    /// The list is to say that it is whole.
    Counting {
        ledger: i64,
        is_written: bool,
    },
}

impl Buckets {
    /// Those that a stored list names.
    pub(crate) fn of(list: &LedgerList) -> Buckets {
        let stored = list.properties.iter().find(|(key, _)| key == PROPERTY);
        let named = stored.map_or("", |(_, value)| value).split_whitespace();
        let named = named.filter_map(|one| {
            let (ledger, blocks) = one.split_once(':')?;
            Some((ledger.parse().ok()?, blocks.parse().ok()?))
        });
        Buckets {
            named: named.collect(),
            ..Buckets::default()
        }
    }

    /// The ledgers of all of them.
    pub(crate) fn ledgers(&self) -> impl Iterator<Item = i64> + '_ {
        self.named.keys().copied()
    }

    /// Those of which something is left, but not all.
    pub(crate) fn remains(&self) -> impl Iterator<Item = i64> + '_ {
        let remains = self.named.iter().filter(|(_, blocks)| **blocks == 0);
        remains.map(|(ledger, _)| *ledger)
    }

    /// Those that can be read, and how many blocks each has.
    pub(crate) fn whole(&self) -> impl Iterator<Item = (BucketId, u32)> + '_ {
        let all = self.named.iter().map(|(ledger, blocks)| (*ledger, *blocks));
        all.filter(|(_, blocks)| *blocks > 0)
    }

    /// The list is being written as it is now.
    pub(crate) fn write_begins(&mut self) {
        self.going.append(&mut self.unwanted);
        if let Some(Work {
            step: Step::Naming { is_written, .. } | Step::Counting { is_written, .. },
            ..
        }) = &mut self.work
        {
            *is_written = true;
        }
    }
}

impl ManagedLedger {
    pub(crate) fn write_bucket(
        &mut self,
        now: Now,
        ticket: Ticket,
        blocks: Vec<Bytes>,
        effects: &mut Vec<Effect>,
    ) {
        if !matches!(self.phase, Phase::Open) || blocks.is_empty() {
            let result = Err(self.is_closed());
            return effects.push(Effect::Reply(LogReply::BucketWritten { ticket, result }));
        }
        self.buckets.waiting.push_back(Draft { ticket, blocks });
        self.next_bucket(now, effects);
    }

    pub(crate) fn read_block(
        &mut self,
        now: Now,
        ticket: Ticket,
        (bucket, block): (BucketId, u32),
        effects: &mut Vec<Effect>,
    ) {
        let blocks = self.buckets.named.get(&bucket).copied().unwrap_or(0);
        let result = match &self.phase {
            Phase::Open if block < blocks => {
                self.buckets.readers.insert(ticket);
                let entry = i64::from(block);
                self.call(now, &Owner::Block(ticket), effects, |tag| {
                    Call::ReadLedger {
                        tag,
                        ledger: bucket,
                        first: entry,
                        last: entry,
                        bytes_max: 1,
                    }
                });
                return;
            }
            Phase::Open => LogError::Damaged(format!("bucket {bucket} has no block {block}")),
            _ => self.is_closed(),
        };
        let result = Err(result);
        effects.push(Effect::Reply(LogReply::BlockRead { ticket, result }));
    }

    /// A block was read.
    pub(crate) fn block_answered(
        &mut self,
        ticket: Ticket,
        answer: Answer,
        effects: &mut Vec<Effect>,
    ) {
        let Answer::Read { result, .. } = answer else {
            return;
        };
        if !self.buckets.readers.remove(&ticket) {
            return;
        }
        let result = match result {
            Ok(blocks) => blocks
                .into_iter()
                .next()
                .ok_or_else(|| LogError::Damaged("storage gave no block".to_owned())),
            Err(Fault::Missing(text)) => Err(LogError::Damaged(text)),
            Err(fault) => Err(fault.to_log_error(self.topic.as_str())),
        };
        effects.push(Effect::Reply(LogReply::BlockRead { ticket, result }));
    }

    pub(crate) fn forget_buckets(
        &mut self,
        now: Now,
        buckets: &[BucketId],
        effects: &mut Vec<Effect>,
    ) {
        if matches!(self.phase, Phase::Open) {
            self.let_go_of(buckets);
            self.note_buckets();
            self.advance(now, effects);
        }
    }

    fn let_go_of(&mut self, buckets: &[BucketId]) {
        for bucket in buckets {
            if let Some(blocks) = self.buckets.named.get_mut(bucket)
                && *blocks > 0
            {
                *blocks = 0;
                self.buckets.unwanted.push(*bucket);
            }
        }
    }

    /// It cannot be read.
    pub(crate) fn give_up_bucket(&mut self, bucket: BucketId) {
        self.let_go_of(&[bucket]);
        self.note_buckets();
    }

    /// The list is to say what is known of buckets now.
    fn note_buckets(&mut self) {
        let named = self.buckets.named.iter();
        let named: Vec<String> = named.map(|(id, blocks)| format!("{id}:{blocks}")).collect();
        self.list.properties.retain(|(key, _)| key != PROPERTY);
        if !named.is_empty() {
            let property = (PROPERTY.to_owned(), named.join(" "));
            self.list.properties.push(property);
        }
        self.unlisted = true;
    }

    /// A ledger that was to go is gone. The list says so when it is next written.
    pub(crate) fn bucket_gone(&mut self, ledger: i64) {
        let unfinished = self.buckets.named.get(&ledger) == Some(&0);
        if unfinished && !self.is_gone() {
            self.buckets.named.remove(&ledger);
            self.note_buckets();
        }
    }

    fn next_bucket(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if self.buckets.work.is_none()
            && let Some(draft) = self.buckets.waiting.pop_front()
        {
            self.create_bucket(now, draft, 0, effects);
        }
    }

    fn create_bucket(&mut self, now: Now, draft: Draft, tries: u32, effects: &mut Vec<Effect>) {
        let custom = vec![
            ("application".to_owned(), b"pulsar".to_vec()),
            ("component".to_owned(), b"delayed-index-bucket".to_vec()),
            (
                "pulsar/managed-ledger".to_owned(),
                self.topic.persistence_name().into_bytes(),
            ),
        ];
        let waits_for = self.call(now, &Owner::Bucket, effects, |tag| Call::CreateLedger {
            tag,
            custom,
        });
        let step = Step::Creating { waits_for, tries };
        self.buckets.work = Some(Work { draft, step });
    }

    /// Storage answered a call of the bucket that is being written.
    pub(crate) fn bucket_answered(&mut self, now: Now, answer: Answer, effects: &mut Vec<Effect>) {
        let Some(Work { draft, step }) = self.buckets.work.take() else {
            self.sweep_orphan(now, &answer, effects);
            return;
        };
        let tag = answer.tag();
        let step = match (step, answer) {
            (Step::Creating { waits_for, tries }, Answer::Created { result, .. })
                if tag == Some(waits_for) =>
            {
                match result {
                    Ok(ledger) => {
                        self.buckets.named.insert(ledger, 0);
                        let is_written = false;
                        Step::Naming { ledger, is_written }
                    }
                    Err(_) if tries + 1 < TRIES_MAX => {
                        return self.create_bucket(now, draft, tries + 1, effects);
                    }
                    Err(fault) => return self.fail_bucket(now, &draft, None, &fault, effects),
                }
            }
            (Step::Filling { ledger, bytes }, Answer::Appended { entry, result, .. }) => {
                if let Err(fault) = result {
                    return self.fail_bucket(now, &draft, Some(ledger), &fault, effects);
                }
                let last_entry = draft.blocks.len() as i64 - 1;
                if entry < last_entry {
                    Step::Filling { ledger, bytes }
                } else {
                    let mut turn = Turn {
                        now,
                        tags: &mut self.tags,
                        effects,
                    };
                    let waits_for = turn.seal(&Owner::Bucket, ledger, last_entry, bytes);
                    Step::Sealing { ledger, waits_for }
                }
            }
            (Step::Sealing { ledger, waits_for }, Answer::Sealed { result, .. })
                if tag == Some(waits_for) =>
            {
                if let Err(fault) = result {
                    return self.fail_bucket(now, &draft, Some(ledger), &fault, effects);
                }
                let blocks = u32::try_from(draft.blocks.len()).unwrap_or(u32::MAX);
                self.buckets.named.insert(ledger, blocks);
                let is_written = false;
                Step::Counting { ledger, is_written }
            }
            (step, _) => step,
        };
        let is_for_list = matches!(step, Step::Naming { .. } | Step::Counting { .. });
        self.buckets.work = Some(Work { draft, step });
        if is_for_list {
            self.note_buckets();
            self.advance(now, effects);
        }
    }

    /// The list is stored.
    pub(crate) fn buckets_written(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let mut turn = Turn {
            now,
            tags: &mut self.tags,
            effects,
        };
        for bucket in self.buckets.going.drain(..) {
            turn.sweep(bucket, 0);
        }
        let Some(Work { draft, step }) = &mut self.buckets.work else {
            return;
        };
        match step {
            Step::Naming {
                ledger,
                is_written: true,
            } => {
                let (ledger, mut bytes) = (*ledger, 0);
                for (entry, block) in (0..).zip(&draft.blocks) {
                    bytes += block.len() as u64;
                    turn.append(&Owner::Bucket, ledger, entry, -1, bytes, block.clone());
                }
                *step = Step::Filling { ledger, bytes };
            }
            Step::Counting {
                ledger,
                is_written: true,
            } => {
                let (ticket, result) = (draft.ticket, Ok(*ledger));
                turn.reply(LogReply::BucketWritten { ticket, result });
                self.buckets.work = None;
                self.next_bucket(now, effects);
            }
            _ => {}
        }
    }

    fn fail_bucket(
        &mut self,
        now: Now,
        draft: &Draft,
        ledger: Option<i64>,
        fault: &Fault,
        effects: &mut Vec<Effect>,
    ) {
        let mut turn = Turn {
            now,
            tags: &mut self.tags,
            effects,
        };
        if let Some(ledger) = ledger {
            turn.sweep(ledger, 0);
        }
        let (ticket, result) = (draft.ticket, Err(fault.to_log_error(self.topic.as_str())));
        turn.reply(LogReply::BucketWritten { ticket, result });
        self.next_bucket(now, effects);
    }

    /// The log closes or is lost: nobody hears of a bucket any more. What is half written is left to the next opening.
    pub(crate) fn give_up_buckets(&mut self, error: &LogError, effects: &mut Vec<Effect>) {
        let work = self.buckets.work.take().map(|work| work.draft);
        for draft in work.into_iter().chain(self.buckets.waiting.drain(..)) {
            let (ticket, result) = (draft.ticket, Err(error.clone()));
            effects.push(Effect::Reply(LogReply::BucketWritten { ticket, result }));
        }
        for ticket in std::mem::take(&mut self.buckets.readers) {
            let result = Err(error.clone());
            effects.push(Effect::Reply(LogReply::BlockRead { ticket, result }));
        }
    }

    pub(crate) fn is_closed(&self) -> LogError {
        LogError::Io(format!("the log of {} is not open", self.topic))
    }
}
