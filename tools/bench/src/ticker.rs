//! A periodic timer accurate to a few microseconds. Tokio's timers have millisecond resolution, so
//! a client would send five messages at once instead of one every 0.2 ms and distort the
//! measurement.

use std::io;
use std::time::Duration;

/// A timerfd that the client's thread polls together with its sockets, which avoids waking another
/// thread.
#[cfg(target_os = "linux")]
pub struct Ticker(tokio::io::unix::AsyncFd<std::os::fd::OwnedFd>);

#[cfg(target_os = "linux")]
impl Ticker {
    /// Starts the timer. The first tick comes after one interval, so ticks are never early relative
    /// to a clock read before this call.
    ///
    /// # Errors
    /// If the timer cannot be created.
    pub fn start(interval: Duration) -> io::Result<Ticker> {
        use rustix::time::{Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec};
        let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
        let timer = rustix::time::timerfd_create(TimerfdClockId::Monotonic, flags)?;
        let every = Timespec::try_from(interval).map_err(io::Error::other)?;
        let times = Itimerspec {
            it_interval: every,
            it_value: every,
        };
        rustix::time::timerfd_settime(&timer, TimerfdTimerFlags::empty(), &times)?;
        #[expect(
            deprecated,
            reason = "the replacement is unsafe because a descriptor may change; an owned one cannot"
        )]
        let registered = tokio::io::unix::AsyncFd::new(timer);
        registered.map(Ticker)
    }

    /// Waits for the next tick. Missed ticks are coalesced.
    ///
    /// # Errors
    /// If the timer cannot be read.
    pub async fn tick(&self) -> io::Result<()> {
        loop {
            let mut ready = self.0.readable().await?;
            let count = ready.try_io(|timer| Ok(rustix::io::read(timer, &mut [0; 8])?));
            // `WouldBlock` means the tick was already consumed.
            if let Ok(read) = count {
                return read.map(drop);
            }
        }
    }
}

/// Fallback that uses Tokio's timers.
#[cfg(not(target_os = "linux"))]
pub struct Ticker(Duration);

#[cfg(not(target_os = "linux"))]
impl Ticker {
    /// Starts the timer.
    pub fn start(interval: Duration) -> io::Result<Ticker> {
        Ok(Ticker(interval))
    }

    /// Waits for the next tick.
    pub async fn tick(&self) -> io::Result<()> {
        tokio::time::sleep(self.0).await;
        Ok(())
    }
}
