//! Markers for segments abandoned after a failed write or sync.
//!
//! After the last confirmed record of such a file, the page cache may hold data that is not on
//! disk, even a footer. The name of an empty marker file records where that record ends. Data after
//! that offset is never read or written.

use std::collections::BTreeMap;
use std::io;

use hulse_io::{Disk, OpenMode};

use crate::file_names::{FileName, SEGMENTS, path};
use crate::settings::LogSettings;

/// Durably records that this segment's confirmed records end at `end`.
pub(crate) fn mark(
    disk: &dyn Disk,
    settings: &LogSettings,
    number: u64,
    end: u32,
) -> io::Result<()> {
    let mark = settings.path(&path(FileName::Poisoned(number, end)));
    disk.open(&mark, OpenMode::CreateOrOpen)?;
    disk.sync_dir(&settings.path(SEGMENTS))
}

/// Returns the end offset of each poisoned segment in `names`, and removes the markers of deleted
/// segments. The directory must have been synced.
pub(crate) fn confirmed_ends(
    disk: &dyn Disk,
    settings: &LogSettings,
    names: &[FileName],
) -> io::Result<BTreeMap<u64, u32>> {
    let mut confirmed_ends = BTreeMap::new();
    for file_name in names {
        let FileName::Poisoned(number, end) = *file_name else {
            continue;
        };
        if names.contains(&FileName::Segment(number)) {
            confirmed_ends.insert(number, end);
        } else {
            disk.remove(&settings.path(&path(*file_name)))?;
        }
    }
    Ok(confirmed_ends)
}
