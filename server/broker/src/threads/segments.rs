//! The thread that prepares files for the next segments, beside the journal.

use super::queue::{Queue, Taken};
use hulse_disk_log::{LogError, Spares};
use hulse_io::Blocks;
use std::time::{Duration, Instant};

/// A segment that is full after less than this is no time for writing zeros into the next one.
const RUSH: Duration = Duration::from_secs(5);

/// When no segment was begun for so long, files that are kept for the next ones are given back.
const RUSH_IS_OVER: Duration = Duration::from_secs(60);

/// How long after a failure it is tried again: each attempt makes a file and removes it, on a disk that may be full.
const RETRY: Duration = Duration::from_secs(1);

/// Works until the queue of calls is closed. `look_at_disk` is called whenever more of it was taken, or given back.
pub fn prepare_segments(spares: &Spares, calls: &Queue<()>, look_at_disk: &dyn Fn()) {
    let mut waiting = Vec::new();
    let mut preparing = Preparing::default();
    let rest_at = || spares.has_many().then(|| Instant::now() + RUSH_IS_OVER);
    while calls.take(&mut waiting, preparing.retry_at.or_else(rest_at)) == Taken::Open {
        let is_called = !waiting.is_empty();
        waiting.clear();
        if !is_called && preparing.retry_at.is_none() {
            if let Err(error) = spares.rest() {
                tracing::warn!("space that is not needed now was not given back: {error}");
            }
            look_at_disk();
            continue;
        }
        match preparing.called(Instant::now(), |blocks| spares.prepare(blocks)) {
            Outcome::TooSoon => continue,
            Outcome::Done | Outcome::FailsStill => {}
            Outcome::Fails(error) => tracing::warn!(
                "no segment can be prepared ahead: {error}; commits that need one wait for it, or fail. It is tried again \
                 each second"
            ),
            Outcome::DoneAgain => tracing::info!("segments can be prepared ahead again"),
        }
        look_at_disk();
    }
}

/// What was tried last.
#[derive(Default)]
struct Preparing {
    /// When the one before was prepared.
    done_at: Option<Instant>,
    /// Not earlier, since it failed.
    retry_at: Option<Instant>,
}

#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    Done,
    /// It did not work before.
    DoneAgain,
    /// It worked before.
    Fails(LogError),
    FailsStill,
    /// It failed just now and is not tried yet.
    TooSoon,
}

impl Preparing {
    /// Somebody wants a file for the next segment: on a full disk with each turn of the journal.
    fn called(
        &mut self,
        now: Instant,
        prepare: impl FnOnce(Blocks) -> Result<bool, LogError>,
    ) -> Outcome {
        if self.retry_at.is_some_and(|at| now < at) {
            return Outcome::TooSoon;
        }
        let lasted = self.done_at.map(|at| now.saturating_duration_since(at));
        let outcome = prepare(blocks_after(lasted));
        let retry_at = outcome.is_err().then(|| now + RETRY);
        let has_failed = std::mem::replace(&mut self.retry_at, retry_at).is_some();
        match (outcome, has_failed) {
            (Err(error), false) => Outcome::Fails(error),
            (Err(_), true) => Outcome::FailsStill,
            (Ok(_), has_failed) => {
                self.done_at = Some(now);
                match has_failed {
                    true => Outcome::DoneAgain,
                    false => Outcome::Done,
                }
            }
        }
    }
}

/// How to prepare a segment when the one before lasted so long.
fn blocks_after(lasted: Option<Duration>) -> Blocks {
    match lasted.is_some_and(|lasted| lasted < RUSH) {
        true => Blocks::Promised,
        false => Blocks::Written,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn in_a_rush_no_zeros_are_written() {
        assert_eq!(blocks_after(None), Blocks::Written);
        assert_eq!(blocks_after(Some(Duration::from_secs(1))), Blocks::Promised);
        assert_eq!(blocks_after(Some(Duration::from_secs(60))), Blocks::Written);
    }

    #[test]
    fn a_full_disk_is_tried_once_a_second_and_told_of_once() {
        let begin = Instant::now();
        let full = || Err(LogError::Full("no room".into()));
        let (mut preparing, mut tries, mut told) = (Preparing::default(), 0, Vec::new());
        // A call with each millisecond; there is room again after ten seconds.
        for call in 0..=10_000 {
            let now = begin + Duration::from_millis(call);
            let outcome = preparing.called(now, |_| {
                tries += 1;
                if call < 10_000 { full() } else { Ok(true) }
            });
            match outcome {
                Outcome::Fails(_) | Outcome::DoneAgain => told.push((call, outcome)),
                _ => {}
            }
        }
        assert_eq!(tries, 11);
        let fails = Outcome::Fails(LogError::Full("no room".into()));
        assert_eq!(told, [(0, fails), (10_000, Outcome::DoneAgain)]);
    }
}
