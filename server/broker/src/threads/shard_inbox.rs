//! What waits in front of a desk, in two lanes.
//!
//! **Letters** of sessions need credit, a number of bytes per desk that is given back when the desk takes the letter.
//! A connection that gets none hands in nothing and reads nothing from its socket, which stops its peer.
//! **Replies** of disks, and asks about the shard, need no credit and are never refused.
//!
//! Why nothing here can stop for good, and nothing can grow for good:
//! - The only one who ever waits is a connection, for credit. The desk gives credit back as it takes letters. It takes
//!   them always, except while more than [`BACKLOG_BYTES_MAX`] of all desks are on their way to the journal, and some of
//!   them are its own; and then it still takes replies, one of which is sure to come and makes it look again. A desk
//!   without any of its own would hear of nobody when that number falls.
//! - Journal and metadata store wait for nobody but their disks: they push replies without credit. A reply
//!   answers one request, so there are never more of them than requests the desk made.
//! - Readers wait while more than [`READ_BYTES_MAX`] of what they brought is still here: a thousand subscriptions may want
//!   a read each. The desk takes all replies at once, whatever else it waits for.
//! - What a desk asks of disks is bounded by the letters it admitted: publishes by their bytes (above), reads by the
//!   one read a subscription has under way, cursor records by one under way for each cursor.
//! - Desks write to each other for their couriers only: no more than a courier may have on its way, and the answers.
//! - What a desk writes to sessions is bounded by what sessions asked: receipts by pending publishes, answers by
//!   pending requests (a session stops reading above a number of either), deliveries by `UNWRITTEN_BYTES_MAX` for each
//!   consumer. So that lane needs no credit either, and a desk never waits for a slow socket.
//!
//! **Who does the turn.** To wake a thread takes longer than to decide about a message. So whoever brings only a little
//! and finds nobody at the desk does the turn himself ([`InlineExecutor`]); the desk's own thread is called for everything else.

use hulse_shard::ShardInput;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Instant;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Credit of a desk, bytes of letters that may wait for it.
pub const COMMAND_BYTES_MAX: u32 = 16 * 1024 * 1024;

/// Bytes of all desks on their way to the journal above which a desk that has some there takes no more letters.
pub const BACKLOG_BYTES_MAX: u64 = 24 * 1024 * 1024;

/// Bytes of old entries in front of a desk above which none are read for it.
pub const READ_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Letters that a desk takes at a time, so that replies do not wait long behind them ...
const COMMANDS_PER_TAKE: usize = 4096;

/// ... and their bytes: what it has taken goes to the journal, however much waits there.
const COMMAND_BYTES_PER_TAKE: usize = 8 * 1024 * 1024;

/// Who brings more than this leaves the turn to the desk's thread: two threads are then worth more than a short way.
pub(super) const INLINE_INPUTS_MAX: usize = 16;

/// What a letter without an entry costs, bytes.
const COMMAND_OVERHEAD_BYTES: usize = 256;

/// Credit taken from a desk for letters, handed in with them.
pub type Credit = OwnedSemaphorePermit;

/// Does a turn of a desk on the thread that calls.
pub trait InlineExecutor: Send + Sync {
    /// Takes what waits and decides; false if somebody is at the desk already, or its thread is needed.
    fn try_run_inline(&self) -> bool;
}

/// The two lanes in front of one desk.
pub struct ShardInbox {
    executor: OnceLock<Weak<dyn InlineExecutor>>,
    queues: Mutex<Queues>,
    changed: Condvar,
    /// Old entries were taken, or the desk is gone.
    reads_drained: Condvar,
    credit: Arc<Semaphore>,
    in_journal_bytes: AtomicU64,
}

#[derive(Default)]
struct Queues {
    commands: std::collections::VecDeque<(Vec<ShardInput>, Credit)>,
    replies: Vec<ShardInput>,
    /// Bytes of old entries in `replies`.
    read_bytes: usize,
    closed: bool,
    /// When the desk wants a turn although nothing has come.
    deadline: Option<Instant>,
    /// The desk's thread must look, whatever the lanes hold.
    wake_requested: bool,
    /// It sleeps, until then if nobody wakes it.
    parked_until: Option<Option<Instant>>,
}

/// The desk is gone: the process is ending.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardClosed;

impl Default for ShardInbox {
    fn default() -> ShardInbox {
        ShardInbox {
            executor: OnceLock::new(),
            queues: Mutex::new(Queues::default()),
            changed: Condvar::new(),
            reads_drained: Condvar::new(),
            credit: Arc::new(Semaphore::new(COMMAND_BYTES_MAX as usize)),
            in_journal_bytes: AtomicU64::new(0),
        }
    }
}

impl ShardInbox {
    /// What letters with so many bytes of entries cost. Never more than a desk has to give.
    pub fn cost(commands: usize, entry_bytes: usize) -> u32 {
        let bytes = commands
            .saturating_mul(COMMAND_OVERHEAD_BYTES)
            .saturating_add(entry_bytes);
        u32::try_from(bytes)
            .unwrap_or(COMMAND_BYTES_MAX)
            .min(COMMAND_BYTES_MAX)
    }

    /// Takes credit if there is some right now and nobody waits for it.
    pub fn try_credit(&self, cost: u32) -> Option<Credit> {
        Arc::clone(&self.credit).try_acquire_many_owned(cost).ok()
    }

    /// Waits for credit; first come, first served.
    pub async fn credit(self: Arc<Self>, cost: u32) -> Result<Credit, ShardClosed> {
        Arc::clone(&self.credit)
            .acquire_many_owned(cost)
            .await
            .map_err(|_| ShardClosed)
    }

    /// From now on this one does turns when others bring a little. To be said once.
    pub fn set_inline_executor(&self, executor: Weak<dyn InlineExecutor>) {
        // A desk has one thread, which introduces itself when it starts.
        let _ = self.executor.set(executor);
    }

    /// Hands in letters with the credit taken for them.
    pub fn submit(&self, commands: Vec<ShardInput>, credit: Credit) -> Result<(), ShardClosed> {
        let is_small = commands.len() <= INLINE_INPUTS_MAX;
        let mut queues = self.lock();
        if queues.closed {
            return Err(ShardClosed);
        }
        queues.commands.push_back((commands, credit));
        drop(queues);
        self.run_or_wake(is_small);
        Ok(())
    }

    /// Hands in replies (or asks), which need no credit. Dropped if the desk is gone.
    pub fn push(&self, replies: impl IntoIterator<Item = ShardInput>) {
        self.add_replies(replies);
        self.wake();
    }

    /// Hands in old entries, so many bytes. Waits first until the desk has taken most of those before.
    pub fn push_read(&self, replies: impl IntoIterator<Item = ShardInput>, bytes: usize) {
        let mut queues = self.lock();
        while queues.read_bytes >= READ_BYTES_MAX && !queues.closed {
            queues = self
                .reads_drained
                .wait(queues)
                .unwrap_or_else(PoisonError::into_inner);
        }
        if !queues.closed {
            queues.read_bytes += bytes;
            queues.replies.extend(replies);
        }
        drop(queues);
        self.wake();
    }

    /// As [`ShardInbox::push`], for a thread that has nothing else to do: if it is a little, it may do the desk's turn.
    pub fn push_inline(&self, replies: Vec<ShardInput>) {
        let count = replies.len();
        self.add_replies(replies);
        self.run_or_wake(count + self.capped_command_count() <= INLINE_INPUTS_MAX);
    }

    /// How many letters wait; not all are counted if they are more than a little. Whoever does a turn does theirs, too.
    fn capped_command_count(&self) -> usize {
        let queues = self.lock();
        let few = queues.commands.iter().take(INLINE_INPUTS_MAX + 1);
        few.map(|(commands, _)| commands.len()).sum()
    }

    fn add_replies(&self, replies: impl IntoIterator<Item = ShardInput>) {
        let mut queues = self.lock();
        if !queues.closed {
            queues.replies.extend(replies);
        }
    }

    /// Somebody will look at what was just added: a turn that begins now, or the desk's thread.
    fn run_or_wake(&self, is_small: bool) {
        let executor = self.executor.get().filter(|_| is_small);
        let executor = executor.and_then(Weak::upgrade);
        if !executor.is_some_and(|runner| runner.try_run_inline()) {
            self.wake();
        }
    }

    /// The desk's thread looks, now or after the turn it is in.
    pub fn wake(&self) {
        let mut queues = self.lock();
        queues.wake_requested = true;
        let is_parked = queues.parked_until.take().is_some();
        drop(queues);
        if is_parked {
            self.changed.notify_one();
        }
    }

    /// The desk has handed so many bytes of entries to the journal.
    pub fn add_journal_bytes(&self, bytes: u64) {
        self.in_journal_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// The journal is done with so many of them; to be said before it replies.
    pub fn sub_journal_bytes(&self, bytes: u64) {
        self.in_journal_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Whether the desk takes letters while all desks have so many bytes on their way to the journal.
    pub fn accepts_commands(&self, backlog_bytes: u64) -> bool {
        backlog_bytes <= BACKLOG_BYTES_MAX || self.in_journal_bytes.load(Ordering::Relaxed) == 0
    }

    /// The desk's thread waits until it is called, there is something to take, or the alarm goes off.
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

    /// Moves all replies into `into`, and behind them as many letters as a turn may have, if letters are wanted.
    pub fn take(&self, into: &mut Vec<ShardInput>, accepts_commands: bool) {
        let mut queues = self.lock();
        into.append(&mut queues.replies);
        if std::mem::take(&mut queues.read_bytes) >= READ_BYTES_MAX {
            self.reads_drained.notify_all();
        }
        let (mut taken, mut bytes) = (0, 0);
        while accepts_commands && taken < COMMANDS_PER_TAKE && bytes < COMMAND_BYTES_PER_TAKE {
            let Some((commands, credit)) = queues.commands.pop_front() else {
                break;
            };
            taken += commands.len();
            bytes += credit.num_permits();
            into.extend(commands);
            drop(credit);
        }
    }

    /// After a turn: when the desk wants the next one at the latest. True if its thread must know: something is left, or
    /// it would sleep too long.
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

    /// Lets nothing more in; whoever waits for credit hears that the desk is gone.
    pub fn close(&self) {
        let mut queues = self.lock();
        queues.closed = true;
        queues.commands.clear();
        queues.replies.clear();
        drop(queues);
        self.reads_drained.notify_all();
        self.credit.close();
    }

    fn lock(&self) -> MutexGuard<'_, Queues> {
        // Nothing that can panic runs under this lock.
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
