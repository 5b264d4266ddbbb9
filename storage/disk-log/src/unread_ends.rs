//! Segments whose end the disk could not read when they were the last ones.
//!
//! Later segments exist, but say nothing about them: what was in their last group may have been confirmed or not, as with a
//! last segment. An empty file beside each says so, and lasts before another segment is begun.

use std::collections::BTreeSet;
use std::io;

use hulse_io::{Disk, OpenMode};

use crate::names::{Named, SEGMENTS, path};
use crate::settings::LogSettings;

pub(crate) struct UnreadEnds {
    /// Those that bore the mark when the log was opened.
    before: BTreeSet<u64>,
    /// Those that cannot be read now.
    now: BTreeSet<u64>,
}

impl UnreadEnds {
    pub(crate) fn among(names: &[Named]) -> UnreadEnds {
        let marks = names.iter().filter_map(|named| match named {
            Named::UnreadEnd(number) => Some(*number),
            _ => None,
        });
        UnreadEnds {
            before: marks.collect(),
            now: BTreeSet::new(),
        }
    }

    /// It could not be read at an earlier start: no later segment gives its word for it.
    pub(crate) fn were_unread(&self, number: u64) -> bool {
        self.before.contains(&number)
    }

    pub(crate) fn are_unread(&self, number: u64) -> bool {
        self.now.contains(&number)
    }

    /// This one cannot be read now. That lasts when this returns.
    pub(crate) fn mark(
        &mut self,
        disk: &dyn Disk,
        settings: &LogSettings,
        number: u64,
    ) -> io::Result<()> {
        self.now.insert(number);
        if !self.before.contains(&number) {
            let mark = settings.path(&path(Named::UnreadEnd(number)));
            disk.open(&mark, OpenMode::CreateOrOpen)?.sync_all()?;
            disk.sync_dir(&settings.path(SEGMENTS))?;
        }
        Ok(())
    }

    /// Takes the marks from those that were closed since, or are gone. One that a power cut brings back does no harm: a
    /// segment with a footer needs nobody's word.
    pub(crate) fn unmark_others(&self, disk: &dyn Disk, settings: &LogSettings) -> io::Result<()> {
        let mut others = self.before.difference(&self.now);
        others.try_for_each(|number| disk.remove(&settings.path(&path(Named::UnreadEnd(*number)))))
    }
}
