//! Log settings.

use crate::error::LogError;

/// The default segment size.
pub const SEGMENT_BYTES: u32 = 64 * 1024 * 1024;
const SEGMENT_BYTES_MIN: u32 = 8 * 1024;
const SEGMENT_BYTES_MAX: u32 = 1024 * 1024 * 1024;

/// What a log belongs to. A log of one kind is never opened as the other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogKind {
    /// A standalone broker. Each ledger's entries arrive once and in order.
    #[default]
    Embedded,
    /// A bookie in a cluster. Entry ids may be sparse, unordered and repeated, and the log tracks
    /// whether it has lost records.
    Bookie,
}

/// Settings of one log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogSettings {
    /// What the log belongs to.
    pub kind: LogKind,
    /// Directory of the log below the disk's root; `""` is the root itself.
    pub directory: String,
    /// Size of a new segment in bytes, 8 KiB to 1 GiB, a multiple of 4096. Segments of other sizes stay readable.
    pub segment_bytes: u32,
    /// Number of removed segment files kept for reuse. The rest are deleted.
    pub spares_max: usize,
    /// Number of files kept for reuse during a burst, limited to a tenth of the free space. Reuse
    /// avoids zero-filling a new file. See [`crate::SparePool::shrink`].
    pub burst_spares_max: usize,
    /// Number of sealed segments kept open. Each reader may hold one more.
    pub open_files_max: usize,
    /// A random id for a new store. Ignored if the store exists.
    pub store_id: [u8; 16],
}

impl LogSettings {
    /// Default settings for a directory.
    pub fn new(directory: &str, store_id: [u8; 16]) -> LogSettings {
        LogSettings {
            kind: LogKind::Embedded,
            directory: directory.to_owned(),
            segment_bytes: SEGMENT_BYTES,
            spares_max: 2,
            burst_spares_max: 32,
            open_files_max: 256,
            store_id,
        }
    }

    /// The maximum entry body size: a quarter of a segment, which bounds the space wasted at
    /// rollover.
    pub fn body_bytes_max(&self) -> usize {
        self.segment_bytes as usize / 4
    }

    pub(crate) fn check(&self) -> Result<(), LogError> {
        let fits = (SEGMENT_BYTES_MIN..=SEGMENT_BYTES_MAX).contains(&self.segment_bytes);
        if fits && self.segment_bytes.is_multiple_of(4096) {
            return Ok(());
        }
        Err(LogError::Rejected(format!(
            "segment size {} is not a multiple of 4096 between {SEGMENT_BYTES_MIN} and {SEGMENT_BYTES_MAX}",
            self.segment_bytes
        )))
    }

    pub(crate) fn path(&self, relative: &str) -> String {
        if self.directory.is_empty() {
            return relative.to_owned();
        }
        format!("{}/{relative}", self.directory)
    }
}
