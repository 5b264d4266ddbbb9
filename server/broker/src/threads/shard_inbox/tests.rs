//! Every input is processed, either inline or by the shard thread.

use crate::threads::shard_inbox::{INLINE_INPUTS_MAX, InlineExecutor, READ_BYTES_MAX, ShardInbox};
use hulse_ledger_store::{Entry, LedgerReply, ReplySink, Wakeup};
use hulse_shard::{ShardInput, ShardRequest};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak, mpsc};
use std::time::{Duration, Instant};

/// Counts calls without taking any input.
#[derive(Default)]
struct MockExecutor {
    calls: AtomicUsize,
    is_busy: AtomicBool,
}

impl InlineExecutor for MockExecutor {
    fn try_run_inline(&self) -> bool {
        self.calls.fetch_add(1, Ordering::Relaxed);
        !self.is_busy.load(Ordering::Relaxed)
    }
}

fn inbox() -> (Arc<ShardInbox>, Arc<MockExecutor>) {
    let (inbox, mock) = (Arc::new(ShardInbox::default()), Arc::default());
    let executor: Weak<MockExecutor> = Arc::downgrade(&mock);
    inbox.set_inline_executor(executor);
    (inbox, mock)
}

fn inputs(count: usize) -> Vec<ShardInput> {
    let ping = |id| ShardInput::Request(ShardRequest::Ping { id });
    (0..count as u64).map(ping).collect()
}

fn submit(inbox: &ShardInbox, count: usize) {
    let credit = inbox.shares().own().try_credit(1).unwrap();
    inbox.submit(inputs(count), credit).unwrap();
}

/// Delivers a read result of `bytes` as a ledger store does.
fn deliver_read(sink: &dyn ReplySink, bytes: usize, wakeup: Wakeup) {
    let entry = Entry {
        entry: 0,
        body: vec![0; bytes].into(),
    };
    sink.wait_for_read_capacity();
    sink.push(vec![LedgerReply::Read {
        op_id: 0,
        ledger: 1,
        first: 0,
        result: Ok(vec![entry]),
    }]);
    sink.wake(wakeup);
}

/// Far longer than any scheduling delay on a busy machine.
const LONG: Duration = Duration::from_secs(30);

/// Whether the shard thread wakes within `time`. It accepts no commands, so only an explicit wakeup
/// counts.
fn is_woken_within(inbox: &ShardInbox, time: Duration) -> bool {
    let deadline = Instant::now() + time;
    inbox.set_deadline(Some(deadline));
    inbox.wait(|| false);
    Instant::now() < deadline
}

#[test]
fn small_batch_runs_inline_without_a_wakeup() {
    let (inbox, mock) = inbox();
    submit(&inbox, INLINE_INPUTS_MAX);
    assert_eq!(mock.calls.load(Ordering::Relaxed), 1);
    assert!(!is_woken_within(&inbox, Duration::from_millis(20)));
}

#[test]
fn large_batch_wakes_the_shard_thread() {
    let (inbox, mock) = inbox();
    submit(&inbox, INLINE_INPUTS_MAX + 1);
    assert_eq!(mock.calls.load(Ordering::Relaxed), 0);
    assert!(is_woken_within(&inbox, LONG));
}

/// Otherwise the journal thread would process all the commands while appends wait.
#[test]
fn reply_does_not_run_inline_with_many_queued_commands() {
    let (inbox, mock) = inbox();
    submit(&inbox, INLINE_INPUTS_MAX + 1);
    deliver_read(&*inbox, 1, Wakeup::Inline);
    assert_eq!(mock.calls.load(Ordering::Relaxed), 0);
    inbox.take(&mut Vec::new(), true);
    deliver_read(&*inbox, 1, Wakeup::Inline);
    assert_eq!(mock.calls.load(Ordering::Relaxed), 1);
}

/// The running thread may have drained the inbox before this input arrived.
#[test]
fn busy_shard_falls_back_to_a_wakeup() {
    let (inbox, mock) = inbox();
    mock.is_busy.store(true, Ordering::Relaxed);
    submit(&inbox, 1);
    assert!(is_woken_within(&inbox, LONG));
    deliver_read(&*inbox, 1, Wakeup::Inline);
    inbox.take(&mut Vec::new(), false);
    assert!(is_woken_within(&inbox, LONG));
}

#[test]
fn leftover_input_or_earlier_deadline_requires_a_wakeup() {
    let (inbox, _mock) = inbox();
    assert!(!inbox.set_deadline(None));
    submit(&inbox, 1);
    assert!(inbox.set_deadline(None));
    inbox.take(&mut Vec::new(), true);
    assert!(!inbox.set_deadline(None));
    let waiter = Arc::clone(&inbox);
    let thread = std::thread::spawn(move || waiter.wait(|| true));
    // No wakeup is needed until the thread has parked.
    let mut deadline = Instant::now() + Duration::from_secs(3600);
    while !inbox.set_deadline(Some(deadline)) {
        deadline -= Duration::from_millis(1);
        std::thread::yield_now();
    }
    inbox.wake();
    thread.join().unwrap();
}

/// A thousand subscriptions may each have a read pending.
#[test]
fn readers_block_at_the_read_limit() {
    let (inbox, _) = inbox();
    deliver_read(&*inbox, READ_BYTES_MAX, Wakeup::Signal);
    let (done, is_done) = mpsc::channel();
    let reader = Arc::clone(&inbox);
    let thread = std::thread::spawn(move || {
        deliver_read(&*reader, 1, Wakeup::Signal);
        done.send(()).unwrap();
    });
    let waits = is_done.recv_timeout(Duration::from_millis(20));
    assert_eq!(waits, Err(mpsc::RecvTimeoutError::Timeout));
    let mut taken = Vec::new();
    inbox.take(&mut taken, false);
    assert_eq!(taken.len(), 1);
    thread.join().unwrap();
    inbox.take(&mut taken, false);
    assert_eq!(taken.len(), 2);
}
