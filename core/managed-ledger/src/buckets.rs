//! Storage for delayed-delivery buckets. Each bucket is one ledger, written once and read block by
//! block.
//!
//! The ledger is registered in the ledger list before anything is written to it, and its block
//! count is recorded only after it is sealed. The next open therefore finds and deletes a bucket
//! that a crash left half written. A deleted bucket is also listed as incomplete until its ledger
//! is gone.

use crate::context::{Caller, Context, Effect, TRIES_MAX};
use crate::formats::ledger_list::LedgerList;
use crate::state_machine::{ManagedLedger, Phase};
use crate::store::StoreReply::{self, Ledger};
use crate::store::{CallId, StoreError, bodies, is_data_lost};
use bytes::Bytes;
use hulse_events::log::{BucketId, OpId};
use hulse_events::{LogError, LogReply};
use hulse_model::Now;
use hulse_model::ledger::{LedgerError, LedgerReply, LedgerRequest};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The ledger list property that holds the buckets, as space-separated `ledger:blocks` pairs.
pub(crate) const PROPERTY: &str = "hulse.buckets";

/// The buckets of a log.
#[derive(Debug, Default)]
pub(crate) struct Buckets {
    /// Blocks per bucket; 0 if the bucket is incomplete or being deleted.
    block_counts: BTreeMap<BucketId, u32>,
    /// Marked for deletion in memory, but not yet in the stored list.
    to_delete: Vec<BucketId>,
    /// Marked for deletion by the list write in flight.
    deleting: Vec<BucketId>,
    write: Option<BucketWrite>,
    waiting: VecDeque<PendingBucket>,
    /// Block reads in flight.
    pending_reads: BTreeSet<OpId>,
}

/// A bucket that is not yet stored.
#[derive(Debug)]
struct PendingBucket {
    op_id: OpId,
    blocks: Vec<Bytes>,
}

#[derive(Debug)]
struct BucketWrite {
    pending: PendingBucket,
    step: Step,
}

#[derive(Debug)]
enum Step {
    Creating {
        pending_call: CallId,
        tries: u32,
    },
    /// Adding the ledger to the list. `is_written`: the write in flight includes it.
    Registering {
        ledger: i64,
        is_written: bool,
    },
    Appending {
        ledger: i64,
        bytes: u64,
    },
    Sealing {
        ledger: i64,
        pending_call: CallId,
    },
    /// Recording the block count in the list, which marks the bucket complete.
    Committing {
        ledger: i64,
        is_written: bool,
    },
}

impl Buckets {
    pub(crate) fn from_list(list: &LedgerList) -> Buckets {
        let stored = list.properties.iter().find(|(key, _)| key == PROPERTY);
        let named = stored.map_or("", |(_, value)| value).split_whitespace();
        let named = named.filter_map(|one| {
            let (ledger, blocks) = one.split_once(':')?;
            Some((ledger.parse().ok()?, blocks.parse().ok()?))
        });
        Buckets {
            block_counts: named.collect(),
            ..Buckets::default()
        }
    }

    /// The ledger ids of all buckets.
    pub(crate) fn ledgers(&self) -> impl Iterator<Item = i64> + '_ {
        self.block_counts.keys().copied()
    }

    /// Buckets that are partly written or awaiting deletion.
    pub(crate) fn incomplete(&self) -> impl Iterator<Item = i64> + '_ {
        let incomplete = self.block_counts.iter().filter(|(_, blocks)| **blocks == 0);
        incomplete.map(|(ledger, _)| *ledger)
    }

    /// Readable buckets and their block counts.
    pub(crate) fn complete(&self) -> impl Iterator<Item = (BucketId, u32)> + '_ {
        let all = self
            .block_counts
            .iter()
            .map(|(ledger, blocks)| (*ledger, *blocks));
        all.filter(|(_, blocks)| *blocks > 0)
    }

    /// Records that a write of the current ledger list has started.
    pub(crate) fn on_write_started(&mut self) {
        self.deleting.append(&mut self.to_delete);
        if let Some(BucketWrite {
            step: Step::Registering { is_written, .. } | Step::Committing { is_written, .. },
            ..
        }) = &mut self.write
        {
            *is_written = true;
        }
    }
}

impl ManagedLedger {
    pub(crate) fn write_bucket(
        &mut self,
        now: Now,
        op_id: OpId,
        blocks: Vec<Bytes>,
        effects: &mut Vec<Effect>,
    ) {
        if !matches!(self.phase, Phase::Open) || blocks.is_empty() {
            let result = Err(self.not_open_error());
            return effects.push(Effect::Reply(LogReply::BucketWritten { op_id, result }));
        }
        self.buckets
            .waiting
            .push_back(PendingBucket { op_id, blocks });
        self.next_bucket(now, effects);
    }

    pub(crate) fn read_block(
        &mut self,
        now: Now,
        op_id: OpId,
        (bucket, block): (BucketId, u32),
        effects: &mut Vec<Effect>,
    ) {
        let blocks = match self.compacted_ledger() {
            Some(compacted) if compacted.ledger == bucket => compacted.summary.blocks,
            _ => self.buckets.block_counts.get(&bucket).copied().unwrap_or(0),
        };
        let result = match &self.phase {
            Phase::Open if block < blocks => {
                self.buckets.pending_reads.insert(op_id);
                let entry = i64::from(block);
                self.call(now, &Caller::Block(op_id), effects, |op_id| {
                    LedgerRequest::Read {
                        op_id,
                        ledger: bucket,
                        first: entry,
                        last: entry,
                        bytes_max: 1,
                    }
                });
                return;
            }
            Phase::Open => LogError::Damaged(format!("bucket {bucket} has no block {block}")),
            _ => self.not_open_error(),
        };
        let result = Err(result);
        effects.push(Effect::Reply(LogReply::BlockRead { op_id, result }));
    }

    pub(crate) fn handle_block_reply(
        &mut self,
        op_id: OpId,
        reply: StoreReply,
        effects: &mut Vec<Effect>,
    ) {
        let Ledger(LedgerReply::Read { first, result, .. }) = reply else {
            return;
        };
        if !self.buckets.pending_reads.remove(&op_id) {
            return;
        }
        let result = match result {
            Ok(entries) => bodies(first, entries)
                .into_iter()
                .next()
                .ok_or_else(|| LogError::Damaged("storage returned no block".to_owned())),
            Err(error) if is_data_lost(&error) => Err(LogError::Damaged(error.to_string())),
            Err(error) => Err(error.to_log_error(self.topic.as_str())),
        };
        effects.push(Effect::Reply(LogReply::BlockRead { op_id, result }));
    }

    pub(crate) fn delete_buckets(
        &mut self,
        now: Now,
        buckets: &[BucketId],
        effects: &mut Vec<Effect>,
    ) {
        if matches!(self.phase, Phase::Open) {
            self.mark_buckets_deleted(buckets);
            self.update_buckets_property();
            self.advance(now, effects);
        }
    }

    fn mark_buckets_deleted(&mut self, buckets: &[BucketId]) {
        for bucket in buckets {
            if let Some(blocks) = self.buckets.block_counts.get_mut(bucket)
                && *blocks > 0
            {
                *blocks = 0;
                self.buckets.to_delete.push(*bucket);
            }
        }
    }

    /// Schedules an unreadable bucket for deletion.
    pub(crate) fn discard_bucket(&mut self, bucket: BucketId) {
        self.mark_buckets_deleted(&[bucket]);
        self.update_buckets_property();
    }

    /// Copies the bucket state into the ledger list and marks the list dirty.
    fn update_buckets_property(&mut self) {
        let named = self.buckets.block_counts.iter();
        let named: Vec<String> = named.map(|(id, blocks)| format!("{id}:{blocks}")).collect();
        self.list.properties.retain(|(key, _)| key != PROPERTY);
        if !named.is_empty() {
            let property = (PROPERTY.to_owned(), named.join(" "));
            self.list.properties.push(property);
        }
        self.list_dirty = true;
    }

    /// Removes a bucket whose ledger was deleted. The next list write persists this.
    pub(crate) fn on_bucket_deleted(&mut self, ledger: i64) {
        let unfinished = self.buckets.block_counts.get(&ledger) == Some(&0);
        if unfinished && !self.is_closed() {
            self.buckets.block_counts.remove(&ledger);
            self.update_buckets_property();
        }
    }

    fn next_bucket(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if self.buckets.write.is_none()
            && let Some(pending) = self.buckets.waiting.pop_front()
        {
            self.create_bucket(now, pending, 0, effects);
        }
    }

    fn create_bucket(
        &mut self,
        now: Now,
        pending: PendingBucket,
        tries: u32,
        effects: &mut Vec<Effect>,
    ) {
        let custom = vec![
            ("application".to_owned(), b"pulsar".to_vec()),
            ("component".to_owned(), b"delayed-index-bucket".to_vec()),
            (
                "pulsar/managed-ledger".to_owned(),
                self.topic.persistence_name().into_bytes(),
            ),
        ];
        let quorum = self.settings.quorum;
        let pending_call = self.call(now, &Caller::Bucket, effects, |op_id| {
            LedgerRequest::Create {
                op_id,
                quorum,
                custom,
            }
        });
        let step = Step::Creating {
            pending_call,
            tries,
        };
        self.buckets.write = Some(BucketWrite { pending, step });
    }

    /// Handles a storage reply for the bucket being written.
    pub(crate) fn handle_bucket_reply(
        &mut self,
        now: Now,
        reply: StoreReply,
        effects: &mut Vec<Effect>,
    ) {
        let Some(BucketWrite { pending, step }) = self.buckets.write.take() else {
            self.delete_orphan(now, &reply, effects);
            return;
        };
        let call_id = reply.op_id();
        let step = match (step, reply) {
            (
                Step::Creating {
                    pending_call,
                    tries,
                },
                Ledger(LedgerReply::Created { result, .. }),
            ) if call_id == Some(pending_call) => match result {
                Ok(ledger) => {
                    self.buckets.block_counts.insert(ledger, 0);
                    let is_written = false;
                    Step::Registering { ledger, is_written }
                }
                Err(_) if tries + 1 < TRIES_MAX => {
                    return self.create_bucket(now, pending, tries + 1, effects);
                }
                Err(error) => return self.fail_bucket(now, &pending, None, &error, effects),
            },
            (
                Step::Appending { ledger, bytes },
                Ledger(LedgerReply::Appended { entry, result, .. }),
            ) => {
                if let Err(error) = result {
                    return self.fail_bucket(now, &pending, Some(ledger), &error, effects);
                }
                let last_entry = pending.blocks.len() as i64 - 1;
                if entry < last_entry {
                    Step::Appending { ledger, bytes }
                } else {
                    let mut ctx = Context {
                        now,
                        calls: &mut self.calls,
                        effects,
                    };
                    let pending_call = ctx.seal(&Caller::Bucket, ledger, last_entry, bytes);
                    Step::Sealing {
                        ledger,
                        pending_call,
                    }
                }
            }
            (
                Step::Sealing {
                    ledger,
                    pending_call,
                },
                Ledger(LedgerReply::Sealed { result, .. }),
            ) if call_id == Some(pending_call) => {
                if let Err(error) = result {
                    return self.fail_bucket(now, &pending, Some(ledger), &error, effects);
                }
                let blocks = u32::try_from(pending.blocks.len()).unwrap_or(u32::MAX);
                self.buckets.block_counts.insert(ledger, blocks);
                let is_written = false;
                Step::Committing { ledger, is_written }
            }
            (step, _) => step,
        };
        let needs_list_write = matches!(step, Step::Registering { .. } | Step::Committing { .. });
        self.buckets.write = Some(BucketWrite { pending, step });
        if needs_list_write {
            self.update_buckets_property();
            self.advance(now, effects);
        }
    }

    /// Continues bucket writes and deletions once the ledger list is stored.
    pub(crate) fn on_buckets_stored(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let mut ctx = Context {
            now,
            calls: &mut self.calls,
            effects,
        };
        for bucket in self.buckets.deleting.drain(..) {
            ctx.delete_in_background(bucket, 0);
        }
        let Some(BucketWrite { pending, step }) = &mut self.buckets.write else {
            return;
        };
        match step {
            Step::Registering {
                ledger,
                is_written: true,
            } => {
                let (ledger, mut bytes) = (*ledger, 0);
                for (entry, block) in (0..).zip(&pending.blocks) {
                    bytes += block.len() as u64;
                    ctx.append(&Caller::Bucket, ledger, entry, -1, bytes, block.clone());
                }
                *step = Step::Appending { ledger, bytes };
            }
            Step::Committing {
                ledger,
                is_written: true,
            } => {
                let (op_id, result) = (pending.op_id, Ok(*ledger));
                ctx.reply(LogReply::BucketWritten { op_id, result });
                self.buckets.write = None;
                self.next_bucket(now, effects);
            }
            _ => {}
        }
    }

    fn fail_bucket(
        &mut self,
        now: Now,
        pending: &PendingBucket,
        ledger: Option<i64>,
        error: &LedgerError,
        effects: &mut Vec<Effect>,
    ) {
        let mut ctx = Context {
            now,
            calls: &mut self.calls,
            effects,
        };
        if let Some(ledger) = ledger {
            ctx.delete_in_background(ledger, 0);
        }
        let (op_id, result) = (pending.op_id, Err(error.to_log_error(self.topic.as_str())));
        ctx.reply(LogReply::BucketWritten { op_id, result });
        self.next_bucket(now, effects);
    }

    /// Fails all bucket operations when the log closes or is lost. The next open cleans up
    /// half-written buckets.
    pub(crate) fn fail_bucket_ops(&mut self, error: &LogError, effects: &mut Vec<Effect>) {
        let write = self.buckets.write.take().map(|write| write.pending);
        for pending in write.into_iter().chain(self.buckets.waiting.drain(..)) {
            let (op_id, result) = (pending.op_id, Err(error.clone()));
            effects.push(Effect::Reply(LogReply::BucketWritten { op_id, result }));
        }
        for op_id in std::mem::take(&mut self.buckets.pending_reads) {
            let result = Err(error.clone());
            effects.push(Effect::Reply(LogReply::BlockRead { op_id, result }));
        }
    }

    pub(crate) fn not_open_error(&self) -> LogError {
        LogError::Io(format!("the log of {} is not open", self.topic))
    }
}
