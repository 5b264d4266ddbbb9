//! Chooses the metadata requests that share a commit.
//!
//! An operation reads several times for each write, and no read is served during a commit. So while
//! operations run concurrently, a commit waits briefly for the others to get to their writes.

use hulse_metadata_store::{MetadataRequest, OnReplies};
use std::time::{Duration, Instant};

/// A commit starts when nothing has arrived for this long.
const QUIET: Duration = Duration::from_micros(500);

/// The longest wait of a write.
const DELAY_MAX: Duration = Duration::from_millis(4);

/// This many requests wait for no others. It also bounds the search for shared paths.
const REQUESTS_MAX: usize = 64;

pub(super) type Batch = (Vec<MetadataRequest>, OnReplies);

/// The batches of the next commit.
#[derive(Default)]
pub(super) struct GroupCommit {
    batches: Vec<Batch>,
    requests: usize,
    /// When the first batch arrived, and when any last did.
    arrivals: Option<(Instant, Instant)>,
    /// Whether several batches have been in flight together since the last commit was taken.
    is_concurrent: bool,
}

impl GroupCommit {
    /// Returns the batches that only read, and need not wait. Execute them before the commit.
    pub fn add(&mut self, batches: impl Iterator<Item = Batch>, now: Instant) -> Vec<Batch> {
        let mut reads = Vec::new();
        for batch in batches {
            if batch.0.iter().any(|request| self.must_wait(request)) {
                self.requests += batch.0.len();
                self.batches.push(batch);
            } else {
                reads.push(batch);
            }
            self.is_concurrent |= self.batches.len() + reads.len() > 1;
            if !self.batches.is_empty() {
                self.arrivals.get_or_insert((now, now)).1 = now;
            }
        }
        reads
    }

    /// Paths are compared as prefixes, which covers children and sequential keys.
    fn must_wait(&self, request: &MetadataRequest) -> bool {
        let (path, mut earlier) = (request.path(), self.batches.iter().flat_map(|it| &it.0));
        request.is_change()
            || self.requests >= REQUESTS_MAX
            || earlier.any(|it| it.path().starts_with(path) || path.starts_with(it.path()))
    }

    /// When to commit.
    pub fn deadline(&self) -> Option<Instant> {
        let (first, last) = self.arrivals?;
        Some(match self.is_concurrent && self.requests < REQUESTS_MAX {
            true => (last + QUIET).min(first + DELAY_MAX),
            false => first,
        })
    }

    pub fn take(&mut self) -> Vec<Batch> {
        let batches = std::mem::take(self).batches;
        self.is_concurrent = batches.len() > 1;
        batches
    }
}

#[cfg(test)]
mod tests;
