//! Names of files in `segments/`.

/// The directory of segments below the log's own.
pub const SEGMENTS: &str = "segments";

/// No log comes that far. Whatever has a higher number is none of ours: counting on from it would begin again at 0.
const NUMBER_MAX: u64 = u64::MAX / 4;

/// What a name in `segments/` stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Named {
    /// A segment of this number.
    Segment(u64),
    /// A file ready to become one.
    Spare(u64),
    /// A spare whose making was interrupted.
    Preparing(u64),
    /// A segment of survivors whose making was interrupted.
    Survivors(u64),
    /// Says that the end of the segment of this number could not be read, so that later ones give no word for it.
    UnreadEnd(u64),
    /// Says that a write to the segment of this number failed, and at which offset its confirmed records end.
    Poisoned(u64, u32),
}

/// Reads a name; `None`: not one of ours.
pub fn parse(name: &str) -> Option<Named> {
    let (number, ending) = name.split_once('.')?;
    let lower = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
    if number.len() != 16 || !number.bytes().all(lower) {
        return None;
    }
    let number = u64::from_str_radix(number, 16).ok();
    let number = number.filter(|number| *number <= NUMBER_MAX)?;
    match ending {
        "seg" => Some(Named::Segment(number)),
        "spare" => Some(Named::Spare(number)),
        "prep" => Some(Named::Preparing(number)),
        "survivors" => Some(Named::Survivors(number)),
        "unread" => Some(Named::UnreadEnd(number)),
        _ => {
            let end = ending.strip_prefix("poisoned-")?;
            let is_ours = end.len() == 8 && end.bytes().all(lower);
            let end = u32::from_str_radix(end, 16).ok().filter(|_| is_ours)?;
            Some(Named::Poisoned(number, end))
        }
    }
}

/// Writes a name, with `segments/` before it.
pub fn path(named: Named) -> String {
    match named {
        Named::Segment(number) => format!("{SEGMENTS}/{number:016x}.seg"),
        Named::Spare(number) => format!("{SEGMENTS}/{number:016x}.spare"),
        Named::Preparing(number) => format!("{SEGMENTS}/{number:016x}.prep"),
        Named::Survivors(number) => format!("{SEGMENTS}/{number:016x}.survivors"),
        Named::UnreadEnd(number) => format!("{SEGMENTS}/{number:016x}.unread"),
        Named::Poisoned(number, end) => format!("{SEGMENTS}/{number:016x}.poisoned-{end:08x}"),
    }
}
