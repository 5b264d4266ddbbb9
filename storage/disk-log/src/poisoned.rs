//! Segments that were given up because a write or a sync failed.
//!
//! Behind the last confirmed record of such a file the system may show bytes that the disk does not have, a footer even. An empty
//! file beside it says by its name where that record ends. Nothing behind it is ever looked at, and nothing is written there again.

use std::collections::BTreeMap;
use std::io;

use hulse_io::{Disk, OpenMode};

use crate::names::{Named, SEGMENTS, path};
use crate::settings::LogSettings;

/// The confirmed records of this segment end at `end`. That lasts when this returns.
pub(crate) fn mark(
    disk: &dyn Disk,
    settings: &LogSettings,
    number: u64,
    end: u32,
) -> io::Result<()> {
    let mark = settings.path(&path(Named::Poisoned(number, end)));
    disk.open(&mark, OpenMode::CreateOrOpen)?;
    disk.sync_dir(&settings.path(SEGMENTS))
}

/// The end of each poisoned segment among `names`, which have to be synced. Marks of segments that are gone are removed.
pub(crate) fn ends(
    disk: &dyn Disk,
    settings: &LogSettings,
    names: &[Named],
) -> io::Result<BTreeMap<u64, u32>> {
    let mut ends = BTreeMap::new();
    for named in names {
        let Named::Poisoned(number, end) = *named else {
            continue;
        };
        if names.contains(&Named::Segment(number)) {
            ends.insert(number, end);
        } else {
            disk.remove(&settings.path(&path(*named)))?;
        }
    }
    Ok(ends)
}
