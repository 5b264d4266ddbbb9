//! Connections whose next turn is done by the thread that woke them.
//!
//! A connection is a task: a letter wakes it, and its runtime wakes one of its threads to poll it. Waking a thread takes
//! longer than writing a receipt. So a thread that has nothing else to do ([`with_inline_polling`]) polls those whom it has woken
//! itself. For the task nothing changes: its waker stays the same, and one thread polls it at a time.
//!
//! A visit is short, however much a peer sends: [`yield_if_inline`] stands where a connection begins to wait, and leaves the
//! rest to the runtime.

use std::cell::{Cell, RefCell};
use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, TryLockError};
use std::task::{Context, Poll, Wake, Waker};
use tokio::runtime::Handle;

/// Of those who are woken at once, so many are visited; the others are woken first.
const INLINE_TASKS_MAX: usize = 4;

/// How often a connection may begin to wait in one visit: it writes what came, and looks once whether there is more.
const WAITS_PER_INLINE_POLL: u32 = 1;

thread_local! {
    /// Whom this thread has woken, while it is one that visits.
    static WOKEN: RefCell<Option<Vec<Arc<SharedTask>>>> = const { RefCell::new(None) };
    /// During a visit: how often the connection may still begin to wait.
    static WAITS_LEFT: Cell<Option<u32>> = const { Cell::new(None) };
}

type BoxedFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A task that others may poll too.
struct SharedTask {
    /// `None`: it is done.
    work: Mutex<Option<BoxedFuture>>,
    /// Wakes the task of the runtime that hosts it.
    runtime_waker: OnceLock<Waker>,
    /// The host came while a visitor was there.
    runtime_polled: AtomicBool,
    runtime: Handle,
}

/// What the runtime polls.
struct RuntimeTask(Arc<SharedTask>);

/// As `tokio::spawn`, for work that may be visited.
pub fn spawn(work: impl Future<Output = ()> + Send + 'static) {
    let task = SharedTask {
        work: Mutex::new(Some(Box::pin(work))),
        runtime_waker: OnceLock::new(),
        runtime_polled: AtomicBool::new(false),
        runtime: Handle::current(),
    };
    tokio::spawn(RuntimeTask(Arc::new(task)));
}

/// Does something that wakes connections, then does their next turn here, as long as the thread is `at_leisure`.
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

/// A connection awaits this where it begins to wait; in a visit that has lasted long enough, the runtime goes on.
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
    /// Polls the work, if nobody else does; `None` if somebody does.
    fn try_poll(self: &Arc<SharedTask>) -> Option<Poll<()>> {
        let mut work = match self.work.try_lock() {
            Ok(work) => work,
            Err(TryLockError::WouldBlock) => return None,
            // It panicked, and is not to be touched again.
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
        // As in a task of its own, a panic ends this connection and nothing else.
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
        // Said before looking: a visitor that is there either has gone when we look, or sees this when it goes.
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
        // The work holds wakers that hold it.
        let work = self
            .0
            .work
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        drop(work);
    }
}
