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
//! and finds nobody at the desk does the turn himself ([`StandIn`]); the desk's own thread is called for everything else.

use hulse_shard::ShardInput;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Instant;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Credit of a desk, bytes of letters that may wait for it.
pub const LETTER_BYTES_MAX: u32 = 16 * 1024 * 1024;

/// Bytes of all desks on their way to the journal above which a desk that has some there takes no more letters.
pub const BACKLOG_BYTES_MAX: u64 = 24 * 1024 * 1024;

/// Bytes of old entries in front of a desk above which none are read for it.
pub const READ_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Letters that a desk takes at a time, so that replies do not wait long behind them ...
const LETTERS_AT_ONCE: usize = 4096;

/// ... and their bytes: what it has taken goes to the journal, however much waits there.
const LETTER_BYTES_AT_ONCE: usize = 8 * 1024 * 1024;

/// Who brings more than this leaves the turn to the desk's thread: two threads are then worth more than a short way.
pub(super) const A_LITTLE: usize = 16;

/// What a letter without an entry costs, bytes.
const LETTER_BYTES: usize = 256;

/// Credit taken from a desk for letters, handed in with them.
pub type Credit = OwnedSemaphorePermit;

/// Does a turn of a desk on the thread that calls.
pub trait StandIn: Send + Sync {
    /// Takes what waits and decides; false if somebody is at the desk already, or its thread is needed.
    fn stand_in(&self) -> bool;
}

/// The two lanes in front of one desk.
pub struct DeskInbox {
    stand_in: OnceLock<Weak<dyn StandIn>>,
    lanes: Mutex<Lanes>,
    changed: Condvar,
    /// Old entries were taken, or the desk is gone.
    has_room: Condvar,
    credit: Arc<Semaphore>,
    in_journal_bytes: AtomicU64,
}

#[derive(Default)]
struct Lanes {
    letters: std::collections::VecDeque<(Vec<ShardInput>, Credit)>,
    replies: Vec<ShardInput>,
    /// Bytes of old entries in `replies`.
    read_bytes: usize,
    closed: bool,
    /// When the desk wants a turn although nothing has come.
    alarm: Option<Instant>,
    /// The desk's thread must look, whatever the lanes hold.
    is_called: bool,
    /// It sleeps, until then if nobody wakes it.
    sleeps: Option<Option<Instant>>,
}

/// The desk is gone: the process is ending.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeskGone;

impl Default for DeskInbox {
    fn default() -> DeskInbox {
        DeskInbox {
            stand_in: OnceLock::new(),
            lanes: Mutex::new(Lanes::default()),
            changed: Condvar::new(),
            has_room: Condvar::new(),
            credit: Arc::new(Semaphore::new(LETTER_BYTES_MAX as usize)),
            in_journal_bytes: AtomicU64::new(0),
        }
    }
}

impl DeskInbox {
    /// What letters with so many bytes of entries cost. Never more than a desk has to give.
    pub fn cost(letters: usize, entry_bytes: usize) -> u32 {
        let bytes = letters
            .saturating_mul(LETTER_BYTES)
            .saturating_add(entry_bytes);
        u32::try_from(bytes)
            .unwrap_or(LETTER_BYTES_MAX)
            .min(LETTER_BYTES_MAX)
    }

    /// Takes credit if there is some right now and nobody waits for it.
    pub fn try_credit(&self, cost: u32) -> Option<Credit> {
        Arc::clone(&self.credit).try_acquire_many_owned(cost).ok()
    }

    /// Waits for credit; first come, first served.
    pub async fn credit(self: Arc<Self>, cost: u32) -> Result<Credit, DeskGone> {
        Arc::clone(&self.credit)
            .acquire_many_owned(cost)
            .await
            .map_err(|_| DeskGone)
    }

    /// From now on this one does turns when others bring a little. To be said once.
    pub fn introduce(&self, stand_in: Weak<dyn StandIn>) {
        // A desk has one thread, which introduces itself when it starts.
        let _ = self.stand_in.set(stand_in);
    }

    /// Hands in letters with the credit taken for them.
    pub fn hand_in(&self, letters: Vec<ShardInput>, credit: Credit) -> Result<(), DeskGone> {
        let is_little = letters.len() <= A_LITTLE;
        let mut lanes = self.lock();
        if lanes.closed {
            return Err(DeskGone);
        }
        lanes.letters.push_back((letters, credit));
        drop(lanes);
        self.see_to_it(is_little);
        Ok(())
    }

    /// Hands in replies (or asks), which need no credit. Dropped if the desk is gone.
    pub fn reply(&self, replies: impl IntoIterator<Item = ShardInput>) {
        self.add_replies(replies);
        self.call();
    }

    /// Hands in old entries, so many bytes. Waits first until the desk has taken most of those before.
    pub fn reply_read(&self, replies: impl IntoIterator<Item = ShardInput>, bytes: usize) {
        let mut lanes = self.lock();
        while lanes.read_bytes >= READ_BYTES_MAX && !lanes.closed {
            lanes = self
                .has_room
                .wait(lanes)
                .unwrap_or_else(PoisonError::into_inner);
        }
        if !lanes.closed {
            lanes.read_bytes += bytes;
            lanes.replies.extend(replies);
        }
        drop(lanes);
        self.call();
    }

    /// As [`DeskInbox::reply`], for a thread that has nothing else to do: if it is a little, it may do the desk's turn.
    pub fn reply_at_leisure(&self, replies: Vec<ShardInput>) {
        let count = replies.len();
        self.add_replies(replies);
        self.see_to_it(count + self.some_letters() <= A_LITTLE);
    }

    /// How many letters wait; not all are counted if they are more than a little. Whoever does a turn does theirs, too.
    fn some_letters(&self) -> usize {
        let lanes = self.lock();
        let few = lanes.letters.iter().take(A_LITTLE + 1);
        few.map(|(letters, _)| letters.len()).sum()
    }

    fn add_replies(&self, replies: impl IntoIterator<Item = ShardInput>) {
        let mut lanes = self.lock();
        if !lanes.closed {
            lanes.replies.extend(replies);
        }
    }

    /// Somebody will look at what was just added: a turn that begins now, or the desk's thread.
    fn see_to_it(&self, is_little: bool) {
        let stand_in = self.stand_in.get().filter(|_| is_little);
        let stand_in = stand_in.and_then(Weak::upgrade);
        if !stand_in.is_some_and(|desk| desk.stand_in()) {
            self.call();
        }
    }

    /// The desk's thread looks, now or after the turn it is in.
    pub fn call(&self) {
        let mut lanes = self.lock();
        lanes.is_called = true;
        let sleeps = lanes.sleeps.take().is_some();
        drop(lanes);
        if sleeps {
            self.changed.notify_one();
        }
    }

    /// The desk has handed so many bytes of entries to the journal.
    pub fn entered_journal(&self, bytes: u64) {
        self.in_journal_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// The journal is done with so many of them; to be said before it replies.
    pub fn left_journal(&self, bytes: u64) {
        self.in_journal_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Whether the desk takes letters while all desks have so many bytes on their way to the journal.
    pub fn wants_letters(&self, backlog_bytes: u64) -> bool {
        backlog_bytes <= BACKLOG_BYTES_MAX || self.in_journal_bytes.load(Ordering::Relaxed) == 0
    }

    /// The desk's thread waits until it is called, there is something to take, or the alarm goes off.
    pub fn wait(&self, letters_wanted: impl Fn() -> bool) {
        let mut lanes = self.lock();
        while !lanes.is_called
            && lanes.replies.is_empty()
            && (lanes.letters.is_empty() || !letters_wanted())
        {
            let alarm = lanes.alarm;
            let left = alarm.map(|alarm| alarm.saturating_duration_since(Instant::now()));
            if left.is_some_and(|left| left.is_zero()) {
                break;
            }
            lanes.sleeps = Some(alarm);
            lanes = match left {
                None => self.changed.wait(lanes),
                Some(left) => {
                    let woken = self.changed.wait_timeout(lanes, left);
                    woken
                        .map(|(lanes, _)| lanes)
                        .map_err(|broken| PoisonError::new(broken.into_inner().0))
                }
            }
            .unwrap_or_else(PoisonError::into_inner);
            lanes.sleeps = None;
        }
        lanes.is_called = false;
    }

    /// Moves all replies into `into`, and behind them as many letters as a turn may have, if letters are wanted.
    pub fn take(&self, into: &mut Vec<ShardInput>, letters_wanted: bool) {
        let mut lanes = self.lock();
        into.append(&mut lanes.replies);
        if std::mem::take(&mut lanes.read_bytes) >= READ_BYTES_MAX {
            self.has_room.notify_all();
        }
        let (mut taken, mut bytes) = (0, 0);
        while letters_wanted && taken < LETTERS_AT_ONCE && bytes < LETTER_BYTES_AT_ONCE {
            let Some((letters, credit)) = lanes.letters.pop_front() else {
                break;
            };
            taken += letters.len();
            bytes += credit.num_permits();
            into.extend(letters);
            drop(credit);
        }
    }

    /// After a turn: when the desk wants the next one at the latest. True if its thread must know: something is left, or
    /// it would sleep too long.
    pub fn set_alarm(&self, alarm: Option<Instant>) -> bool {
        let mut lanes = self.lock();
        lanes.alarm = alarm;
        let sleeps_too_long = match (lanes.sleeps, alarm) {
            (Some(Some(until)), Some(alarm)) => alarm < until,
            (Some(None), Some(_)) => true,
            _ => false,
        };
        sleeps_too_long || !lanes.replies.is_empty() || !lanes.letters.is_empty()
    }

    /// Lets nothing more in; whoever waits for credit hears that the desk is gone.
    pub fn close(&self) {
        let mut lanes = self.lock();
        lanes.closed = true;
        lanes.letters.clear();
        lanes.replies.clear();
        drop(lanes);
        self.has_room.notify_all();
        self.credit.close();
    }

    fn lock(&self) -> MutexGuard<'_, Lanes> {
        // Nothing that can panic runs under this lock.
        self.lanes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
