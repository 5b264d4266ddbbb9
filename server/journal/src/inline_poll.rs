//! Polls connection tasks inline on the thread that woke them.
//!
//! Normally an event wakes a connection's task and the runtime wakes a worker to poll it, which
//! takes longer than writing a receipt. With [`with_inline_polling`], an idle thread polls the
//! tasks it woke. The task keeps the same waker and is still polled by one thread at a time.
//!
//! An inline poll is short however much a peer sends: the connection calls [`yield_if_inline`]
//! before each wait, which hands further work to the runtime.

use std::cell::{Cell, RefCell};
use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, TryLockError};
use std::task::{Context, Poll, Wake, Waker};
use tokio::runtime::Handle;

/// Tasks polled inline per call. Any others are handed to the runtime first.
const INLINE_TASKS_MAX: usize = 4;

/// One wait lets a connection write what arrived and check once for more.
const WAITS_PER_INLINE_POLL: u32 = 1;

thread_local! {
    /// Tasks woken by this thread inside `with_inline_polling`.
    static WOKEN: RefCell<Option<Vec<Arc<SharedTask>>>> = const { RefCell::new(None) };
    /// Waits remaining in the current inline poll.
    static WAITS_LEFT: Cell<Option<u32>> = const { Cell::new(None) };
}

type BoxedFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A task that threads outside the runtime may also poll.
struct SharedTask {
    /// `None` once completed.
    work: Mutex<Option<BoxedFuture>>,
    /// Wakes the wrapping runtime task.
    runtime_waker: OnceLock<Waker>,
    /// The runtime tried to poll during an inline poll.
    runtime_polled: AtomicBool,
    runtime: Handle,
}

/// The future spawned on the runtime.
struct RuntimeTask(Arc<SharedTask>);

/// Like `tokio::spawn`, for a task that may be polled inline.
pub fn spawn(work: impl Future<Output = ()> + Send + 'static) {
    let task = SharedTask {
        work: Mutex::new(Some(Box::pin(work))),
        runtime_waker: OnceLock::new(),
        runtime_polled: AtomicBool::new(false),
        runtime: Handle::current(),
    };
    tokio::spawn(RuntimeTask(Arc::new(task)));
}

/// Runs `action`, then polls the tasks it woke on this thread while `is_idle` returns true.
pub fn with_inline_polling(is_idle: impl Fn() -> bool, action: impl FnOnce()) {
    WOKEN.set(Some(Vec::new()));
    action();
    let mut woken = WOKEN.take().unwrap_or_default();
    for task in woken.drain(INLINE_TASKS_MAX.min(woken.len())..) {
        task.wake_runtime();
    }
    for task in woken {
        match is_idle() {
            true => task.poll_inline(),
            false => task.wake_runtime(),
        }
    }
}

/// Yields to the runtime if an inline poll has used up its budget. Connections await this before
/// each wait.
pub async fn yield_if_inline() {
    poll_fn(|context| match WAITS_LEFT.get() {
        None => Poll::Ready(()),
        Some(0) => {
            context.waker().wake_by_ref();
            Poll::Pending
        }
        Some(left) => {
            WAITS_LEFT.set(Some(left - 1));
            Poll::Ready(())
        }
    })
    .await;
}

impl SharedTask {
    /// Polls the future, or returns `None` if another thread is polling it.
    fn try_poll(self: &Arc<SharedTask>) -> Option<Poll<()>> {
        let mut work = match self.work.try_lock() {
            Ok(work) => work,
            Err(TryLockError::WouldBlock) => return None,
            // The future panicked and must not be polled again.
            Err(TryLockError::Poisoned(_)) => return Some(Poll::Ready(())),
        };
        let Some(future) = work.as_mut() else {
            return Some(Poll::Ready(()));
        };
        let waker = Waker::from(Arc::clone(self));
        let polled = future.as_mut().poll(&mut Context::from_waker(&waker));
        if polled.is_ready() {
            *work = None;
        }
        Some(polled)
    }

    fn poll_inline(self: &Arc<SharedTask>) {
        let _runtime_guard = self.runtime.enter();
        WAITS_LEFT.set(Some(WAITS_PER_INLINE_POLL));
        // As in a normal task, a panic ends only this connection.
        let polled = catch_unwind(AssertUnwindSafe(|| self.try_poll()));
        WAITS_LEFT.set(None);
        let is_pending = matches!(polled, Ok(Some(Poll::Pending)));
        if self.runtime_polled.swap(false, Ordering::SeqCst) || !is_pending {
            self.wake_runtime();
        }
    }

    fn wake_runtime(&self) {
        if let Some(runtime_waker) = self.runtime_waker.get() {
            runtime_waker.wake_by_ref();
        }
    }
}

impl Wake for SharedTask {
    fn wake(self: Arc<SharedTask>) {
        let is_deferred = WOKEN.with_borrow_mut(|woken| match woken {
            Some(woken) => {
                woken.push(Arc::clone(&self));
                true
            }
            None => false,
        });
        if !is_deferred {
            self.wake_runtime();
        }
    }
}

impl Future for RuntimeTask {
    type Output = ();

    fn poll(self: Pin<&mut RuntimeTask>, context: &mut Context<'_>) -> Poll<()> {
        let task = &self.0;
        // The waker of a task never changes.
        task.runtime_waker.get_or_init(|| context.waker().clone());
        // Set before trying the lock: an inline poller has either released it already or sees the
        // flag afterwards.
        task.runtime_polled.store(true, Ordering::SeqCst);
        match task.try_poll() {
            Some(polled) => {
                task.runtime_polled.store(false, Ordering::SeqCst);
                polled
            }
            None => Poll::Pending,
        }
    }
}

impl Drop for RuntimeTask {
    fn drop(&mut self) {
        // Break the reference cycle between the future and its wakers.
        let work = self
            .0
            .work
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        drop(work);
    }
}

#[cfg(test)]
mod tests;
