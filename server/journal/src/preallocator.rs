//! The thread that preallocates segment files for the journal.

use super::queue::{Queue, QueueStatus};
use hulse_disk_log::{LogError, SparePool};
use hulse_io::Preallocation;
use std::time::{Duration, Instant};

/// If a segment fills faster than this, the next one is not zero-filled.
const FAST_FILL_TIME: Duration = Duration::from_secs(5);

/// Surplus preallocated files are released if no segment is started for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// Each attempt creates and removes a file on a possibly full disk, so retries are spaced out.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Runs until the queue is closed. `check_disk` is called after allocating or releasing space.
pub fn preallocate_segments(spares: &SparePool, requests: &Queue<()>, check_disk: &dyn Fn()) {
    let mut waiting = Vec::new();
    let mut preallocator = Preallocator::default();
    let idle_deadline = || spares.has_excess().then(|| Instant::now() + IDLE_TIMEOUT);
    while requests.take(&mut waiting, preallocator.retry_at.or_else(idle_deadline))
        == QueueStatus::Open
    {
        let is_requested = !waiting.is_empty();
        waiting.clear();
        if !is_requested && preallocator.retry_at.is_none() {
            if let Err(error) = spares.shrink() {
                tracing::warn!("cannot release unused preallocated segments: {error}");
            }
            check_disk();
            continue;
        }
        match preallocator.handle_request(Instant::now(), |blocks| spares.prepare(blocks)) {
            Outcome::BackingOff => continue,
            Outcome::Done | Outcome::StillFailing => {}
            Outcome::Failed(error) => tracing::warn!(
                "cannot preallocate a segment: {error}. Commits that need one will wait or fail. \
                 Retrying every second"
            ),
            Outcome::Recovered => tracing::info!("segment preallocation has recovered"),
        }
        check_disk();
    }
}

#[derive(Default)]
struct Preallocator {
    /// When preallocation last succeeded.
    done_at: Option<Instant>,
    /// The earliest retry after a failure.
    retry_at: Option<Instant>,
}

#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    Done,
    /// The first success after a failure.
    Recovered,
    /// The first failure after a success.
    Failed(LogError),
    StillFailing,
    /// Not attempted, because the retry delay has not passed.
    BackingOff,
}

impl Preallocator {
    /// Handles a preallocation request. On a full disk, every journal iteration sends one.
    fn handle_request(
        &mut self,
        now: Instant,
        prepare: impl FnOnce(Preallocation) -> Result<bool, LogError>,
    ) -> Outcome {
        if self.retry_at.is_some_and(|at| now < at) {
            return Outcome::BackingOff;
        }
        let fill_time = self.done_at.map(|at| now.saturating_duration_since(at));
        let outcome = prepare(allocation_mode(fill_time));
        let retry_at = outcome.is_err().then(|| now + RETRY_DELAY);
        let has_failed = std::mem::replace(&mut self.retry_at, retry_at).is_some();
        match (outcome, has_failed) {
            (Err(error), false) => Outcome::Failed(error),
            (Err(_), true) => Outcome::StillFailing,
            (Ok(_), has_failed) => {
                self.done_at = Some(now);
                match has_failed {
                    true => Outcome::Recovered,
                    false => Outcome::Done,
                }
            }
        }
    }
}

/// Chooses how to allocate a segment from the time the previous one took to fill.
fn allocation_mode(fill_time: Option<Duration>) -> Preallocation {
    match fill_time.is_some_and(|fill_time| fill_time < FAST_FILL_TIME) {
        true => Preallocation::Fallocate,
        false => Preallocation::ZeroFill,
    }
}

#[cfg(test)]
mod tests;
