//! Connections whose next turn is done by the thread that woke them.
//!
//! A connection is a task: a letter wakes it, and its runtime wakes one of its threads to poll it. Waking a thread takes
//! longer than writing a receipt. So a thread that has nothing else to do ([`visiting`]) polls those whom it has woken
//! itself. For the task nothing changes: its waker stays the same, and one thread polls it at a time.
//!
//! A visit is short, however much a peer sends: [`end_of_visit`] stands where a connection begins to wait, and leaves the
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
const VISITS_AT_ONCE: usize = 4;

/// How often a connection may begin to wait in one visit: it writes what came, and looks once whether there is more.
const WAITS_OF_A_VISIT: u32 = 1;

thread_local! {
    /// Whom this thread has woken, while it is one that visits.
    static WOKEN: RefCell<Option<Vec<Arc<Hosted>>>> = const { RefCell::new(None) };
    /// During a visit: how often the connection may still begin to wait.
    static WAITS_LEFT: Cell<Option<u32>> = const { Cell::new(None) };
}

type Work = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A task that others may poll too.
struct Hosted {
    /// `None`: it is done.
    work: Mutex<Option<Work>>,
    /// Wakes the task of the runtime that hosts it.
    host: OnceLock<Waker>,
    /// The host came while a visitor was there.
    host_came: AtomicBool,
    runtime: Handle,
}

/// What the runtime polls.
struct Host(Arc<Hosted>);

/// As `tokio::spawn`, for work that may be visited.
pub fn spawn(work: impl Future<Output = ()> + Send + 'static) {
    let hosted = Hosted {
        work: Mutex::new(Some(Box::pin(work))),
        host: OnceLock::new(),
        host_came: AtomicBool::new(false),
        runtime: Handle::current(),
    };
    tokio::spawn(Host(Arc::new(hosted)));
}

/// Does something that wakes connections, then does their next turn here, as long as the thread is `at_leisure`.
pub fn visiting(at_leisure: impl Fn() -> bool, act: impl FnOnce()) {
    WOKEN.set(Some(Vec::new()));
    act();
    let mut woken = WOKEN.take().unwrap_or_default();
    for hosted in woken.drain(VISITS_AT_ONCE.min(woken.len())..) {
        hosted.wake_host();
    }
    for hosted in woken {
        match at_leisure() {
            true => hosted.visit(),
            false => hosted.wake_host(),
        }
    }
}

/// A connection awaits this where it begins to wait; in a visit that has lasted long enough, the runtime goes on.
pub async fn end_of_visit() {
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

impl Hosted {
    /// Polls the work, if nobody else does; `None` if somebody does.
    fn turn(self: &Arc<Hosted>) -> Option<Poll<()>> {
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

    fn visit(self: &Arc<Hosted>) {
        let _inside = self.runtime.enter();
        WAITS_LEFT.set(Some(WAITS_OF_A_VISIT));
        // As in a task of its own, a panic ends this connection and nothing else.
        let polled = catch_unwind(AssertUnwindSafe(|| self.turn()));
        WAITS_LEFT.set(None);
        let is_under_way = matches!(polled, Ok(Some(Poll::Pending)));
        if self.host_came.swap(false, Ordering::SeqCst) || !is_under_way {
            self.wake_host();
        }
    }

    fn wake_host(&self) {
        if let Some(host) = self.host.get() {
            host.wake_by_ref();
        }
    }
}

impl Wake for Hosted {
    fn wake(self: Arc<Hosted>) {
        let is_noted = WOKEN.with_borrow_mut(|woken| match woken {
            Some(woken) => {
                woken.push(Arc::clone(&self));
                true
            }
            None => false,
        });
        if !is_noted {
            self.wake_host();
        }
    }
}

impl Future for Host {
    type Output = ();

    fn poll(self: Pin<&mut Host>, context: &mut Context<'_>) -> Poll<()> {
        let hosted = &self.0;
        // The waker of a task never changes.
        hosted.host.get_or_init(|| context.waker().clone());
        // Said before looking: a visitor that is there either has gone when we look, or sees this when it goes.
        hosted.host_came.store(true, Ordering::SeqCst);
        match hosted.turn() {
            Some(polled) => {
                hosted.host_came.store(false, Ordering::SeqCst);
                polled
            }
            None => Poll::Pending,
        }
    }
}

impl Drop for Host {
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
