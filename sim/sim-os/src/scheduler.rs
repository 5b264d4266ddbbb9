//! Runs one thread at a time.

use crate::clock;
use crate::kernel::{KernelGuard, Timer, kernel};
use crate::turn::Turn;
use hulse_io::Rng;
use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::net::Ipv4Addr;

/// The time that a thread's turn takes, so that a busy thread does not stop the clock.
const TURN_NANOS: u64 = 2_000;

thread_local! {
    static CURRENT: Cell<Option<&'static Thread>> = const { Cell::new(None) };
    /// The process of the threads that this one starts, if not its own.
    static CHILD_PROCESS: Cell<Option<usize>> = const { Cell::new(None) };
    static EXIT: Exit = const { Exit };
}

pub(crate) struct Thread {
    pub id: usize,
    pub process: usize,
    pub host: Ipv4Addr,
    turn: Turn,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProcessState {
    Running,
    Paused,
    Dead,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ThreadState {
    Runnable,
    Blocked,
    TimedOut,
    Ended,
}

/// What threads can wait for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Channel {
    Futex(usize),
    Epoll(i32),
    End(usize),
    /// Data reaches a socket of this host.
    Data(Ipv4Addr),
}

#[derive(Default)]
pub(crate) struct Scheduler {
    processes: Vec<(Ipv4Addr, ProcessState)>,
    threads: Vec<(&'static Thread, ThreadState)>,
    /// By `pthread_t`.
    pub handles: BTreeMap<usize, usize>,
    runnable: Vec<usize>,
    /// Runnable threads of paused processes.
    held: Vec<usize>,
    waiting: BTreeMap<Channel, VecDeque<usize>>,
}

impl Scheduler {
    pub fn add_process(&mut self, host: Ipv4Addr) -> usize {
        self.processes.push((host, ProcessState::Running));
        self.processes.len() - 1
    }

    pub fn host(&self, process: usize) -> Ipv4Addr {
        self.processes[process].0
    }

    pub fn state(&self, process: usize) -> ProcessState {
        self.processes[process].1
    }

    pub fn set_state(&mut self, process: usize, state: ProcessState) {
        if self.state(process) != ProcessState::Dead {
            self.processes[process].1 = state;
            self.runnable.append(&mut self.held);
        }
    }

    /// A thread that runs once it is woken.
    pub fn add_thread(&mut self, process: usize) -> &'static Thread {
        let thread = Box::leak(Box::new(Thread {
            id: self.threads.len(),
            process,
            host: self.host(process),
            turn: Turn::default(),
        }));
        self.threads.push((thread, ThreadState::Blocked));
        thread
    }

    pub fn has_ended(&self, thread: usize) -> bool {
        self.threads[thread].1 == ThreadState::Ended
    }

    pub fn wake(&mut self, thread: usize) -> bool {
        self.unblock(thread, ThreadState::Runnable)
    }

    pub fn time_out(&mut self, thread: usize) {
        self.unblock(thread, ThreadState::TimedOut);
    }

    /// Wakes up to `count` threads, and returns how many.
    pub fn notify(&mut self, channel: Channel, count: usize) -> usize {
        let mut woken = 0;
        while woken < count
            && let Some(thread) = (self.waiting.get_mut(&channel)).and_then(VecDeque::pop_front)
        {
            woken += usize::from(self.wake(thread));
        }
        woken
    }

    fn unblock(&mut self, id: usize, state: ThreadState) -> bool {
        let (thread, old) = self.threads[id];
        let is_blocked =
            old == ThreadState::Blocked && self.state(thread.process) != ProcessState::Dead;
        if is_blocked {
            self.threads[id].1 = state;
            self.runnable.push(id);
        }
        is_blocked
    }
}

impl Thread {
    /// Makes this the calling real thread.
    pub fn adopt(&'static self) {
        CURRENT.set(Some(self));
    }

    /// Called first on a new real thread. Returns at its first turn.
    pub fn enter(&'static self) {
        self.turn.wait_for_first();
        self.adopt();
        // Destructors of thread-locals run in reverse order, so this one is the last.
        EXIT.with(|_| {});
    }
}

struct Exit;

impl Drop for Exit {
    fn drop(&mut self) {
        let Some(thread) = CURRENT.take() else { return };
        let mut kernel = kernel();
        kernel.scheduler.threads[thread.id].1 = ThreadState::Ended;
        kernel.scheduler.notify(Channel::End(thread.id), usize::MAX);
        thread.turn.pass_for_good(&next_thread(kernel).turn);
    }
}

pub(crate) fn current() -> Option<&'static Thread> {
    CURRENT.get()
}

/// The threads that `spawn` starts belong to `process`.
pub(crate) fn with_threads_of<T>(process: usize, spawn: impl FnOnce() -> T) {
    CHILD_PROCESS.set(Some(process));
    drop(spawn());
    CHILD_PROCESS.set(None);
}

pub(crate) fn child_process(parent: &Thread) -> usize {
    CHILD_PROCESS.get().unwrap_or(parent.process)
}

/// Lets other threads run until the caller is woken. Returns false if `deadline` came first.
pub(crate) fn block(mut guard: KernelGuard, deadline: Option<u64>) -> bool {
    let own = current().expect("a simulated thread");
    guard.scheduler.threads[own.id].1 = ThreadState::Blocked;
    let timer = deadline.map(|at| guard.set_timer(at, Timer::Wake(own.id)));
    let next = next_thread(guard);
    if next.id != own.id {
        own.turn.pass(&next.turn);
    }
    let mut guard = kernel();
    timer.into_iter().for_each(|id| guard.cancel_timer(id));
    guard.scheduler.threads[own.id].1 != ThreadState::TimedOut
}

/// Like [`block`], until [`Scheduler::notify`].
pub(crate) fn wait(mut guard: KernelGuard, channel: Channel, deadline: Option<u64>) -> bool {
    let own = current().expect("a simulated thread").id;
    let waiting = guard.scheduler.waiting.entry(channel);
    waiting.or_default().push_back(own);
    let is_woken = block(guard, deadline);
    let waiting = &mut kernel().scheduler.waiting;
    if let Some(threads) = waiting.get_mut(&channel) {
        threads.retain(|thread| *thread != own);
        if threads.is_empty() {
            waiting.remove(&channel);
        }
    }
    is_woken
}

/// Chooses a runnable thread. Time passes until there is one.
fn next_thread(mut kernel: KernelGuard) -> &'static Thread {
    clock::advance_to(clock::now() + TURN_NANOS);
    loop {
        kernel.fire_due_timers();
        let count = kernel.scheduler.runnable.len() as u64;
        if count == 0 {
            clock::advance_to(
                kernel
                    .next_timer()
                    .expect("not every thread waits for ever"),
            );
            continue;
        }
        let chosen = kernel.rng.below(count) as usize;
        let scheduler = &mut kernel.scheduler;
        let thread = scheduler.threads[scheduler.runnable.swap_remove(chosen)].0;
        match scheduler.state(thread.process) {
            ProcessState::Running => {
                kernel.record(clock::now() ^ thread.id as u64);
                return thread;
            }
            ProcessState::Paused => scheduler.held.push(thread.id),
            ProcessState::Dead => {}
        }
    }
}
