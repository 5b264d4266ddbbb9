//! Names of files in `segments/`.

/// The segments directory, relative to the log directory.
pub const SEGMENTS: &str = "segments";

/// No log reaches this number. Files with higher numbers are ignored, because counting on from them
/// could wrap around.
const NUMBER_MAX: u64 = u64::MAX / 4;

/// A parsed file name in `segments/`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileName {
    /// A segment of this number.
    Segment(u64),
    /// A preallocated file for a future segment.
    Spare(u64),
    /// An incomplete spare.
    Preparing(u64),
    /// An incomplete compacted segment.
    Compacting(u64),
    /// Marker: this segment's tail was unreadable, so later segments do not prove that it was
    /// synced.
    UnreadableTail(u64),
    /// Marker: a write to this segment failed, and its confirmed records end at this offset.
    Poisoned(u64, u32),
}

/// Parses a file name. `None` if it is not recognised.
pub fn parse(name: &str) -> Option<FileName> {
    let (number, extension) = name.split_once('.')?;
    let lower = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
    if number.len() != 16 || !number.bytes().all(lower) {
        return None;
    }
    let number = u64::from_str_radix(number, 16).ok();
    let number = number.filter(|number| *number <= NUMBER_MAX)?;
    match extension {
        "seg" => Some(FileName::Segment(number)),
        "spare" => Some(FileName::Spare(number)),
        "prep" => Some(FileName::Preparing(number)),
        "survivors" => Some(FileName::Compacting(number)),
        "unread" => Some(FileName::UnreadableTail(number)),
        _ => {
            let end = extension.strip_prefix("poisoned-")?;
            let is_valid = end.len() == 8 && end.bytes().all(lower);
            let end = u32::from_str_radix(end, 16).ok().filter(|_| is_valid)?;
            Some(FileName::Poisoned(number, end))
        }
    }
}

/// Formats a file name, prefixed with `segments/`.
pub fn path(file_name: FileName) -> String {
    match file_name {
        FileName::Segment(number) => format!("{SEGMENTS}/{number:016x}.seg"),
        FileName::Spare(number) => format!("{SEGMENTS}/{number:016x}.spare"),
        FileName::Preparing(number) => format!("{SEGMENTS}/{number:016x}.prep"),
        FileName::Compacting(number) => format!("{SEGMENTS}/{number:016x}.survivors"),
        FileName::UnreadableTail(number) => format!("{SEGMENTS}/{number:016x}.unread"),
        FileName::Poisoned(number, end) => format!("{SEGMENTS}/{number:016x}.poisoned-{end:08x}"),
    }
}
