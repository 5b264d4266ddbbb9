//! Markers for segments whose tail was unreadable when they were the last segment.
//!
//! Later segments prove nothing about them: as with a last segment, their final group may or may
//! not have been confirmed. The empty marker file is durable before another segment starts.

use std::collections::BTreeSet;
use std::io;

use hulse_io::{Disk, OpenMode};

use crate::file_names::{FileName, SEGMENTS, path};
use crate::settings::LogSettings;

pub(crate) struct UnreadableTails {
    /// Segments that had a marker when the log was opened.
    marked_at_open: BTreeSet<u64>,
    /// Segments whose tail is unreadable in this recovery.
    current: BTreeSet<u64>,
}

impl UnreadableTails {
    pub(crate) fn from_names(names: &[FileName]) -> UnreadableTails {
        let markers = names.iter().filter_map(|file_name| match file_name {
            FileName::UnreadableTail(number) => Some(*number),
            _ => None,
        });
        UnreadableTails {
            marked_at_open: markers.collect(),
            current: BTreeSet::new(),
        }
    }

    /// Whether the segment was marked at an earlier startup.
    pub(crate) fn was_unreadable(&self, number: u64) -> bool {
        self.marked_at_open.contains(&number)
    }

    pub(crate) fn is_unreadable(&self, number: u64) -> bool {
        self.current.contains(&number)
    }

    /// Durably marks a segment's tail as unreadable.
    pub(crate) fn mark(
        &mut self,
        disk: &dyn Disk,
        settings: &LogSettings,
        number: u64,
    ) -> io::Result<()> {
        self.current.insert(number);
        if !self.marked_at_open.contains(&number) {
            let mark = settings.path(&path(FileName::UnreadableTail(number)));
            disk.open(&mark, OpenMode::CreateOrOpen)?.sync_all()?;
            disk.sync_dir(&settings.path(SEGMENTS))?;
        }
        Ok(())
    }

    /// Removes the markers of segments that have since been sealed or deleted. A marker restored by
    /// a power cut is harmless, because a sealed segment needs no proof of sync.
    pub(crate) fn remove_stale_markers(
        &self,
        disk: &dyn Disk,
        settings: &LogSettings,
    ) -> io::Result<()> {
        let mut others = self.marked_at_open.difference(&self.current);
        others.try_for_each(|number| {
            disk.remove(&settings.path(&path(FileName::UnreadableTail(*number))))
        })
    }
}

#[cfg(test)]
mod tests;
