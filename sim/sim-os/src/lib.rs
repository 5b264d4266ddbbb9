//! A deterministic stand-in for the kernel, on which unchanged programs run as processes of
//! simulated hosts.
//!
//! A program that links this crate gets its own definitions of the C library's functions for
//! threads, clocks, random numbers, sockets and `epoll` (`libc_calls`). After [`start`], one thread
//! runs at a time, until it blocks; a seed chooses the next (`scheduler`). Time passes when all are
//! blocked, and TCP connections exist only in memory ([`network`]). Threads that do not descend from
//! the caller of [`start`] get the real functions.
//!
//! Linux only. Files are not simulated here; `hulse-sim-io` has a disk.

#![cfg(target_os = "linux")]

mod clock;
mod kernel;
#[macro_use]
mod libc_calls;
pub mod network;
mod scheduler;
mod turn;

use kernel::{Kernel, kernel};
use scheduler::ProcessState;
use std::net::Ipv4Addr;
use std::time::Duration;

/// Makes the calling thread the first of a simulation, on `host`. Once for each real process,
/// which is killed after five minutes of CPU time, since it then has a busy loop.
pub fn start(seed: u64, host: Ipv4Addr) {
    libc_calls::tune_allocator();
    libc_calls::limit_cpu_time(300);
    clock::seed_random_numbers(seed);
    Kernel::install(seed);
    let thread = {
        let scheduler = &mut kernel().scheduler;
        let process = scheduler.add_process(host);
        scheduler.add_thread(process)
    };
    thread.adopt();
}

/// The simulated time since [`start`].
#[must_use]
pub fn elapsed() -> Duration {
    Duration::from_nanos(clock::now())
}

/// A hash of every switch of threads and every byte sent. Equal runs have equal digests.
#[must_use]
pub fn digest() -> u64 {
    kernel().digest
}

/// Sets how far a host's wall clock is ahead.
pub fn set_clock_offset(host: Ipv4Addr, milliseconds: i64) {
    clock::set_offset(host, milliseconds * 1_000_000);
}

/// A group of threads with their sockets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Process(usize);

impl Process {
    /// Runs `main` as a new process, which exits when that returns.
    ///
    /// # Panics
    /// The real system cannot start a thread.
    pub fn spawn(host: Ipv4Addr, main: impl FnOnce() + Send + 'static) -> Process {
        let process = kernel().scheduler.add_process(host);
        scheduler::with_threads_of(process, || {
            std::thread::spawn(move || {
                main();
                Process::current().kill();
            })
        });
        Process(process)
    }

    /// The caller's process.
    ///
    /// # Panics
    /// The caller is not simulated.
    #[must_use]
    pub fn current() -> Process {
        Process(scheduler::current().expect("a simulated thread").process)
    }

    /// The host that it runs on.
    #[must_use]
    pub fn host(self) -> Ipv4Addr {
        kernel().scheduler.host(self.0)
    }

    /// Whether it has neither exited nor been killed.
    #[must_use]
    pub fn is_alive(self) -> bool {
        kernel().scheduler.state(self.0) != ProcessState::Dead
    }

    /// Like `SIGKILL`: no thread runs again, no destructor runs, and the sockets are closed. It
    /// does not return to a thread of that process.
    pub fn kill(self) {
        self.end(true);
    }

    /// Like [`Process::kill`], but the peers learn of it only when they send something.
    pub fn cut_power(self) {
        self.end(false);
    }

    /// Like `SIGSTOP` and `SIGCONT`.
    pub fn set_paused(self, is_paused: bool) {
        let state = match is_paused {
            true => ProcessState::Paused,
            false => ProcessState::Running,
        };
        kernel().scheduler.set_state(self.0, state);
    }

    fn end(self, tells_peers: bool) {
        let mut kernel = kernel();
        kernel.scheduler.set_state(self.0, ProcessState::Dead);
        kernel.close_all(self.0, tells_peers);
        if self == Process::current() {
            scheduler::block(kernel, None);
        }
    }
}

#[cfg(test)]
mod tests;
