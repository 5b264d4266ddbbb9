//! A [`Rollback`] in the form in which a cursor stores it.

use super::{Progress, Rollback, Run};
use crate::dispatch::places::{Place, Places};
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// A rollback with more ranges is reduced for storing.
const RANGES_MAX: usize = 256;

/// The start and the end of a range. An array is shorter than a struct.
type StoredRange = [Place; 2];

#[derive(Debug, Serialize, Deserialize)]
struct StoredProgress {
    /// Each run, and whether it is doubtful.
    ahead: Vec<(StoredRange, bool)>,
    given_back: Vec<StoredRange>,
    uncommitted: Vec<StoredRange>,
}

/// All of a [`Rollback`] that matters after a load, which sends everything again.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::dispatch) struct StoredRollback {
    possibilities: Vec<StoredProgress>,
    overtaking_ack: Option<Place>,
}

impl Rollback {
    pub fn to_stored(&self) -> StoredRollback {
        StoredRollback {
            possibilities: self.stored_possibilities(),
            overtaking_ack: self.overtaking_ack,
        }
    }

    fn stored_possibilities(&self) -> Vec<StoredProgress> {
        if self.range_count() <= RANGES_MAX {
            return self.possibilities.iter().map(Progress::to_stored).collect();
        }
        let mut reduced = self.clone();
        reduced.reduce();
        if reduced.range_count() <= RANGES_MAX {
            return reduced.stored_possibilities();
        }
        let mut merged = reduced.merged();
        if merged.range_count() > RANGES_MAX {
            merged.given_back = merged.given_back.without_gaps();
            merged.uncommitted = merged.uncommitted.without_gaps();
        }
        vec![merged.to_stored()]
    }

    fn range_count(&self) -> usize {
        self.possibilities.iter().map(Progress::range_count).sum()
    }

    /// `None` if it has no possibility, which no release stores.
    pub fn from_stored(stored: StoredRollback) -> Option<Rollback> {
        if stored.possibilities.is_empty() {
            return None;
        }
        let possibilities = stored.possibilities.into_iter();
        Some(Rollback {
            possibilities: possibilities.map(Progress::from_stored).collect(),
            to_repeat: Places::default(),
            overtaking_ack: stored.overtaking_ack,
            dropped_copies: Places::default(),
        })
    }
}

impl Progress {
    fn range_count(&self) -> usize {
        self.ahead.len() + self.given_back.range_count() + self.uncommitted.range_count()
    }

    fn to_stored(&self) -> StoredProgress {
        let bounds = |range: Range<Place>| [range.start, range.end];
        let run = |run: &Run| (bounds(run.copies.clone()), run.is_doubtful);
        StoredProgress {
            ahead: self.ahead.iter().map(run).collect(),
            given_back: self.given_back.ranges().map(bounds).collect(),
            uncommitted: self.uncommitted.ranges().map(bounds).collect(),
        }
    }

    fn from_stored(stored: StoredProgress) -> Progress {
        let mut progress = Progress::default();
        for ([start, end], is_doubtful) in stored.ahead {
            if start < end {
                progress.ahead.push_back(Run {
                    copies: start..end,
                    is_doubtful,
                });
            }
        }
        for [start, end] in stored.given_back {
            progress.given_back.insert(start..end);
        }
        for [start, end] in stored.uncommitted {
            progress.uncommitted.insert(start..end);
        }
        progress
    }
}
