//! A shard's two input queues.
//!
//! **Commands** from sessions need credit, a per-shard byte budget that is returned when the shard
//! takes the command. A connection without credit stops reading its socket, which applies
//! backpressure to the peer. Each caller has a share of the credit, and the shares take turns in the
//! queue; see `shard_share`. The commands of one share stay in order.
//!
//! **Replies** from storage, and shard requests, need no credit and are never rejected.
//!
//! The queues cannot deadlock or grow without bound:
//! - Only connections wait for credit. The shard always takes commands, except while its ledger
//!   client is saturated. It still takes replies then, and one is certain to arrive and wake it.
//! - The ledger store and the metadata store push replies without credit. There is one reply per
//!   request.
//! - Readers wait while [`READ_BYTES_MAX`] of their results are queued, since a thousand
//!   subscriptions may each have a read pending. The shard always takes all replies.
//! - Storage requests are bounded by admitted commands: publishes by their bytes, reads by one per
//!   subscription, and cursor writes by one per cursor.
//! - Shards exchange only dead letters and their responses, bounded by the dead-letter producer's
//!   in-flight limit.
//! - Events are bounded by what sessions requested: receipts by pending publishes, responses by
//!   pending requests (a session stops reading at a limit on either), and deliveries by
//!   `UNWRITTEN_BYTES_MAX` per consumer. They need no credit, so a shard never waits for a slow
//!   socket.
//!
//! **Inline execution.** Waking a thread costs more than processing a message. If the shard is
//! idle, a caller with a small batch runs it inline ([`InlineExecutor`]). Otherwise the shard
//! thread is woken.

use super::shard_share::{Credit, SHARE_BYTES_MAX, Shares};
use hulse_ledger_store::{LedgerReply, ReplySink, Wakeup};
use hulse_shard::ShardInput;
use std::sync::{Condvar, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Instant;

/// Queued read results at which readers wait for the shard.
pub const READ_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Limits commands taken at once so that replies are not delayed for long.
const COMMANDS_PER_TAKE: usize = 4096;

/// Limits bytes taken at once, since they go to the ledger store regardless of its backlog.
const COMMAND_BYTES_PER_TAKE: usize = 8 * 1024 * 1024;

/// Larger batches go to the shard thread, because parallelism then outweighs the wakeup cost.
pub(super) const INLINE_INPUTS_MAX: usize = 16;

/// The credit cost of a command without a payload.
const COMMAND_OVERHEAD_BYTES: usize = 256;

/// Runs a shard iteration on the calling thread.
pub trait InlineExecutor: Send + Sync {
    /// Processes queued inputs. Returns false if the shard is already running or the iteration
    /// panicked.
    fn try_run_inline(&self) -> bool;
}

/// The command and reply queues of one shard.
#[derive(Default)]
pub struct ShardInbox {
    executor: OnceLock<Weak<dyn InlineExecutor>>,
    queues: Mutex<Queues>,
    changed: Condvar,
    /// Notified when read results are taken or the inbox closes.
    reads_drained: Condvar,
    shares: Shares,
}

struct QueuedBatch {
    commands: Vec<ShardInput>,
    credit: Credit,
    turn: u64,
}

#[derive(Default)]
struct Queues {
    /// In the order of their turns.
    commands: std::collections::VecDeque<QueuedBatch>,
    /// The turn of the last batch that was taken.
    turn: u64,
    replies: Vec<ShardInput>,
    /// Bytes of read results in `replies`.
    read_bytes: usize,
    closed: bool,
    /// The shard's next timer deadline.
    deadline: Option<Instant>,
    /// The shard thread must run even if the queues are empty.
    wake_requested: bool,
    /// `Some` while the thread is parked, holding its optional deadline.
    parked_until: Option<Option<Instant>>,
}

/// The shard has stopped because the process is exiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardClosed;

impl ShardInbox {
    /// The credit needed for a batch, capped at a whole share.
    pub fn cost(commands: usize, entry_bytes: usize) -> u32 {
        let bytes = commands
            .saturating_mul(COMMAND_OVERHEAD_BYTES)
            .saturating_add(entry_bytes);
        u32::try_from(bytes)
            .unwrap_or(SHARE_BYTES_MAX)
            .min(SHARE_BYTES_MAX)
    }

    /// Where credit comes from.
    pub fn shares(&self) -> &Shares {
        &self.shares
    }

    /// Enables inline execution of small batches. Call once.
    pub fn set_inline_executor(&self, executor: Weak<dyn InlineExecutor>) {
        // Set only once, when the shard starts.
        let _ = self.executor.set(executor);
    }

    /// Queues commands with the credit acquired for them.
    pub fn submit(&self, commands: Vec<ShardInput>, credit: Credit) -> Result<(), ShardClosed> {
        let is_small = commands.len() <= INLINE_INPUTS_MAX;
        let mut queues = self.lock();
        if queues.closed {
            return Err(ShardClosed);
        }
        let turn = credit.take_turn(queues.turn);
        let at = queues.commands.partition_point(|batch| batch.turn <= turn);
        queues.commands.insert(
            at,
            QueuedBatch {
                commands,
                credit,
                turn,
            },
        );
        drop(queues);
        self.run_or_wake(is_small);
        Ok(())
    }

    /// Queues inputs that need no credit, such as replies and shard requests. They are dropped if
    /// the inbox is closed.
    pub fn push(&self, replies: impl IntoIterator<Item = ShardInput>) {
        self.add_replies(replies, 0);
        self.wake();
    }

    /// The number of queued inputs, exact only up to `INLINE_INPUTS_MAX`. An inline run would have
    /// to process them all.
    fn capped_input_count(&self) -> usize {
        let queues = self.lock();
        let few = queues.commands.iter().take(INLINE_INPUTS_MAX + 1);
        queues.replies.len() + few.map(|batch| batch.commands.len()).sum::<usize>()
    }

    fn add_replies(&self, replies: impl IntoIterator<Item = ShardInput>, read_bytes: usize) {
        let mut queues = self.lock();
        if !queues.closed {
            queues.read_bytes += read_bytes;
            queues.replies.extend(replies);
        }
    }

    /// Ensures that new inputs are processed, inline or by the shard thread.
    fn run_or_wake(&self, is_small: bool) {
        let executor = self.executor.get().filter(|_| is_small);
        let executor = executor.and_then(Weak::upgrade);
        if !executor.is_some_and(|runner| runner.try_run_inline()) {
            self.wake();
        }
    }

    /// Makes the shard thread run, now or after its current iteration.
    pub fn wake(&self) {
        let mut queues = self.lock();
        queues.wake_requested = true;
        let is_parked = queues.parked_until.take().is_some();
        drop(queues);
        if is_parked {
            self.changed.notify_one();
        }
    }

    /// Blocks the shard thread until it is woken, input is available or the deadline passes.
    pub fn wait(&self, accepts_commands: impl Fn() -> bool) {
        let mut queues = self.lock();
        while !queues.wake_requested
            && queues.replies.is_empty()
            && (queues.commands.is_empty() || !accepts_commands())
        {
            let deadline = queues.deadline;
            let remaining =
                deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
            if remaining.is_some_and(|remaining| remaining.is_zero()) {
                break;
            }
            queues.parked_until = Some(deadline);
            queues = match remaining {
                None => self.changed.wait(queues),
                Some(remaining) => {
                    let woken = self.changed.wait_timeout(queues, remaining);
                    woken
                        .map(|(queues, _)| queues)
                        .map_err(|poisoned| PoisonError::new(poisoned.into_inner().0))
                }
            }
            .unwrap_or_else(PoisonError::into_inner);
            queues.parked_until = None;
        }
        queues.wake_requested = false;
    }

    /// Moves all replies into `into`, followed by a limited number of commands if
    /// `accepts_commands` is set.
    pub fn take(&self, into: &mut Vec<ShardInput>, accepts_commands: bool) {
        let mut queues = self.lock();
        into.append(&mut queues.replies);
        if std::mem::take(&mut queues.read_bytes) >= READ_BYTES_MAX {
            self.reads_drained.notify_all();
        }
        let (mut taken, mut bytes) = (0, 0);
        while accepts_commands && taken < COMMANDS_PER_TAKE && bytes < COMMAND_BYTES_PER_TAKE {
            let Some(batch) = queues.commands.pop_front() else {
                break;
            };
            queues.turn = batch.turn;
            taken += batch.commands.len();
            bytes += batch.credit.bytes();
            into.extend(batch.commands);
        }
    }

    /// Sets the next deadline after an iteration. Returns true if the shard thread must be woken,
    /// because input remains or it would sleep past the deadline.
    pub fn set_deadline(&self, deadline: Option<Instant>) -> bool {
        let mut queues = self.lock();
        queues.deadline = deadline;
        let sleeps_too_long = match (queues.parked_until, deadline) {
            (Some(Some(until)), Some(deadline)) => deadline < until,
            (Some(None), Some(_)) => true,
            _ => false,
        };
        sleeps_too_long || !queues.replies.is_empty() || !queues.commands.is_empty()
    }

    /// Discards queued input, rejects new input and fails pending credit requests.
    pub fn close(&self) {
        let mut queues = self.lock();
        queues.closed = true;
        queues.commands.clear();
        queues.replies.clear();
        drop(queues);
        self.reads_drained.notify_all();
        self.shares.close();
    }

    fn lock(&self) -> MutexGuard<'_, Queues> {
        // Nothing that can panic runs under this lock.
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ReplySink for ShardInbox {
    fn push(&self, replies: Vec<LedgerReply>) {
        let read_bytes = replies.iter().map(read_bytes).sum();
        self.add_replies(replies.into_iter().map(ShardInput::Ledger), read_bytes);
    }

    fn wake(&self, wakeup: Wakeup) {
        let is_inline = wakeup == Wakeup::Inline;
        self.run_or_wake(is_inline && self.capped_input_count() <= INLINE_INPUTS_MAX);
    }

    fn wait_for_read_capacity(&self) {
        let is_full = |queues: &mut Queues| queues.read_bytes >= READ_BYTES_MAX && !queues.closed;
        drop(self.reads_drained.wait_while(self.lock(), is_full));
    }
}

fn read_bytes(reply: &LedgerReply) -> usize {
    match reply {
        LedgerReply::Read {
            result: Ok(entries),
            ..
        } => entries.iter().map(|entry| entry.body.len()).sum(),
        _ => 0,
    }
}

#[cfg(test)]
mod tests;
