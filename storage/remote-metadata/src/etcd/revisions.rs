//! Recognizes the watch events that a read, or an event of an overlapping watch, has overtaken.

use std::cell::Cell;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

const SLOTS: usize = 1024;

/// The highest revision at which each key has been seen. Keys share slots, so a current event may
/// count as overtaken, which only costs a read.
pub(super) struct Revisions(Vec<Cell<i64>>);

impl Revisions {
    pub fn new() -> Revisions {
        Revisions(vec![Cell::new(0); SLOTS])
    }

    /// Notes that a key was seen at `revision`. Returns false if it may have been seen at a later one.
    pub fn advance(&self, path: &str, revision: i64) -> bool {
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(path);
        let slot = &self.0[hash as usize % SLOTS];
        slot.replace(slot.get().max(revision)) <= revision
    }
}
