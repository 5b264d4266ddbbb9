//! A clock that wakes a client at a steady pace, to some microseconds. The runtime's own timers count whole milliseconds: a client
//! that is woken by them sends five messages at once instead of one each 0.2 ms, and measures itself.

use std::io;
use std::time::Duration;

/// A timer of the system that the client's own thread waits for, together with its sockets: no other thread is woken first.
#[cfg(target_os = "linux")]
pub struct Ticker(tokio::io::unix::AsyncFd<std::os::fd::OwnedFd>);

#[cfg(target_os = "linux")]
impl Ticker {
    /// The first beat comes after one interval. Whoever takes the time before this is never woken before it is due.
    ///
    /// # Errors
    /// The system has no timer for it.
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
            reason = "its successor is unsafe, for files that do not stay what they are; an owned one does"
        )]
        let registered = tokio::io::unix::AsyncFd::new(timer);
        registered.map(Ticker)
    }

    /// Waits for the next beat; those that were missed are one.
    ///
    /// # Errors
    /// The system said no.
    pub async fn tick(&self) -> io::Result<()> {
        loop {
            let mut ready = self.0.readable().await?;
            let count = ready.try_io(|timer| Ok(rustix::io::read(timer, &mut [0; 8])?));
            // Otherwise the beat had been heard already.
            if let Ok(read) = count {
                return read.map(drop);
            }
        }
    }
}

/// Elsewhere there are only the runtime's timers.
#[cfg(not(target_os = "linux"))]
pub struct Ticker(Duration);

#[cfg(not(target_os = "linux"))]
impl Ticker {
    /// See above.
    pub fn start(interval: Duration) -> io::Result<Ticker> {
        Ok(Ticker(interval))
    }

    /// See above.
    pub async fn tick(&self) -> io::Result<()> {
        tokio::time::sleep(self.0).await;
        Ok(())
    }
}
