//! The state of the simulated system, and its timers.

use crate::clock;
use crate::network::{Descriptors, Links};
use crate::scheduler::Scheduler;
use hulse_sim_io::SimRng;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

/// Only the running thread locks it, so that never waits.
static KERNEL: OnceLock<Mutex<Kernel>> = OnceLock::new();

pub(crate) type KernelGuard = MutexGuard<'static, Kernel>;

pub(crate) fn kernel() -> KernelGuard {
    let kernel = KERNEL.get().expect("the simulation has started");
    kernel.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) enum Timer {
    /// A thread's wait times out.
    Wake(usize),
    /// A segment reaches a socket.
    Arrival(i32),
}

/// When a timer is due, and a number that orders those of one time.
pub(crate) type TimerId = (u64, u64);

pub(crate) struct Kernel {
    pub scheduler: Scheduler,
    pub descriptors: Descriptors,
    pub links: Links,
    pub rng: SimRng,
    pub digest: u64,
    timers: BTreeMap<TimerId, Timer>,
    last_timer: u64,
}

impl Kernel {
    pub fn install(seed: u64) {
        let kernel = Kernel {
            scheduler: Scheduler::default(),
            descriptors: Descriptors::default(),
            links: Links::default(),
            rng: SimRng::new(seed),
            digest: 0,
            timers: BTreeMap::new(),
            last_timer: 0,
        };
        let is_first = KERNEL.set(Mutex::new(kernel)).is_ok();
        assert!(is_first, "a process runs one simulation");
    }

    pub fn record(&mut self, value: u64) {
        self.digest = (self.digest.rotate_left(5) ^ value).wrapping_mul(0x517c_c1b7_2722_0a95);
    }

    pub fn set_timer(&mut self, at: u64, timer: Timer) -> TimerId {
        self.last_timer += 1;
        self.timers.insert((at, self.last_timer), timer);
        (at, self.last_timer)
    }

    pub fn cancel_timer(&mut self, id: TimerId) {
        self.timers.remove(&id);
    }

    /// When the next timer is due.
    pub fn next_timer(&self) -> Option<u64> {
        self.timers.first_key_value().map(|((at, _), _)| *at)
    }

    pub fn fire_due_timers(&mut self) {
        while let Some(first) = self.timers.first_entry()
            && first.key().0 <= clock::now()
        {
            match first.remove() {
                Timer::Wake(thread) => self.scheduler.time_out(thread),
                Timer::Arrival(socket) => self.receive_segments(socket),
            }
        }
    }
}
