//! The thread that prepares files for the next segments, beside the journal.

use super::queue::{Queue, QueueStatus};
use hulse_disk_log::{LogError, Spares};
use hulse_io::Preallocation;
use std::time::{Duration, Instant};

/// A segment that is full after less than this is no time for writing zeros into the next one.
const FAST_FILL_TIME: Duration = Duration::from_secs(5);

/// When no segment was begun for so long, files that are kept for the next ones are given back.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// How long after a failure it is tried again: each attempt makes a file and removes it, on a disk that may be full.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Works until the queue of calls is closed. `look_at_disk` is called whenever more of it was taken, or given back.
pub fn preallocate_segments(spares: &Spares, requests: &Queue<()>, check_disk: &dyn Fn()) {
    let mut waiting = Vec::new();
    let mut preallocator = Preallocator::default();
    let idle_deadline = || spares.has_many().then(|| Instant::now() + IDLE_TIMEOUT);
    while requests.take(&mut waiting, preallocator.retry_at.or_else(idle_deadline))
        == QueueStatus::Open
    {
        let is_requested = !waiting.is_empty();
        waiting.clear();
        if !is_requested && preallocator.retry_at.is_none() {
            if let Err(error) = spares.rest() {
                tracing::warn!("space that is not needed now was not given back: {error}");
            }
            check_disk();
            continue;
        }
        match preallocator.handle_request(Instant::now(), |blocks| spares.prepare(blocks)) {
            Outcome::BackingOff => continue,
            Outcome::Done | Outcome::StillFailing => {}
            Outcome::Failed(error) => tracing::warn!(
                "no segment can be prepared ahead: {error}; commits that need one wait for it, or fail. It is tried again \
                 each second"
            ),
            Outcome::Recovered => tracing::info!("segments can be prepared ahead again"),
        }
        check_disk();
    }
}

/// What was tried last.
#[derive(Default)]
struct Preallocator {
    /// When the one before was prepared.
    done_at: Option<Instant>,
    /// Not earlier, since it failed.
    retry_at: Option<Instant>,
}

#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    Done,
    /// It did not work before.
    Recovered,
    /// It worked before.
    Failed(LogError),
    StillFailing,
    /// It failed just now and is not tried yet.
    BackingOff,
}

impl Preallocator {
    /// Somebody wants a file for the next segment: on a full disk with each turn of the journal.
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

/// How to prepare a segment when the one before lasted so long.
fn allocation_mode(fill_time: Option<Duration>) -> Preallocation {
    match fill_time.is_some_and(|fill_time| fill_time < FAST_FILL_TIME) {
        true => Preallocation::Fallocate,
        false => Preallocation::ZeroFill,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zero_fill_is_skipped_under_heavy_load() {
        assert_eq!(allocation_mode(None), Preallocation::ZeroFill);
        assert_eq!(
            allocation_mode(Some(Duration::from_secs(1))),
            Preallocation::Fallocate
        );
        assert_eq!(
            allocation_mode(Some(Duration::from_secs(60))),
            Preallocation::ZeroFill
        );
    }

    #[test]
    fn full_disk_is_retried_every_second_and_logged_once() {
        let begin = Instant::now();
        let full = || Err(LogError::Full("no room".into()));
        let (mut preallocator, mut tries, mut logged) = (Preallocator::default(), 0, Vec::new());
        // A call with each millisecond; there is room again after ten seconds.
        for call in 0..=10_000 {
            let now = begin + Duration::from_millis(call);
            let outcome = preallocator.handle_request(now, |_| {
                tries += 1;
                if call < 10_000 { full() } else { Ok(true) }
            });
            match outcome {
                Outcome::Failed(_) | Outcome::Recovered => logged.push((call, outcome)),
                _ => {}
            }
        }
        assert_eq!(tries, 11);
        let fails = Outcome::Failed(LogError::Full("no room".into()));
        assert_eq!(logged, [(0, fails), (10_000, Outcome::Recovered)]);
    }
}
