//! The system's clocks.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use hulse_io::Clock;

/// CPU time used by the calling thread.
#[must_use]
pub fn thread_cpu_time() -> Duration {
    cpu_time(libc::CLOCK_THREAD_CPUTIME_ID)
}

/// CPU time used by all threads of this process.
#[must_use]
pub fn process_cpu_time() -> Duration {
    cpu_time(libc::CLOCK_PROCESS_CPUTIME_ID)
}

/// Asks the C library, whose clocks the simulator replaces.
fn cpu_time(clock: libc::clockid_t) -> Duration {
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: the call only writes `time`, and leaves it zero if it fails.
    #[allow(unsafe_code)]
    let _ = unsafe { libc::clock_gettime(clock, &raw mut time) };
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// The monotonic and wall clocks. Monotonic time counts from construction.
#[derive(Clone, Debug)]
pub struct OsClock {
    started: Instant,
}

impl OsClock {
    /// Creates a clock at monotonic zero.
    pub fn new() -> OsClock {
        OsClock {
            started: Instant::now(),
        }
    }
}

impl Default for OsClock {
    fn default() -> OsClock {
        OsClock::new()
    }
}

impl Clock for OsClock {
    fn monotonic_ns(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    fn wall_ms(&self) -> u64 {
        // A clock set before 1970 reads as 1970.
        let since = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
    }
}
