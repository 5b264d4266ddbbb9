//! Walks a segment that has no good footer and decides what of it counts (the rule is in the crate's text).

use std::io;

use hulse_io::DiskFile;

use crate::header::HEADER_BYTES;
use crate::record::{ALIGNMENT, HEAD_BYTES, Head, MAGIC, Place, Seed, align};

/// Bytes read at once.
const WINDOW_BYTES: usize = 256 * 1024;
/// Where the disk fails to read a window, it is read in pieces of this many bytes.
const PIECE_BYTES: usize = 4096;

/// What others say about a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Vouch {
    /// Nothing: it is the last one.
    Nobody,
    /// Its successor, or its mark of poison, says where its records end.
    UpTo(u32),
    /// Later segments exist, but where its records end is not known.
    All,
}

/// An entry found by a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Found {
    pub(crate) ledger: i64,
    pub(crate) entry: i64,
    pub(crate) place: Place,
}

/// What counts of a segment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Scan {
    /// In the order of the file; those with a damaged body are among them, so that reading them says so.
    pub(crate) entries: Vec<Found>,
    /// Where the records end.
    pub(crate) end: u32,
    /// From here to `end` nobody vouches.
    pub(crate) doubtful_from: u32,
    /// Places where bytes were lost that the disk had promised to keep.
    pub(crate) damaged: u32,
    /// Records of a group that was never confirmed were dropped.
    pub(crate) tail_cut: bool,
    /// The disk failed to read some of it, which it may do better another time.
    pub(crate) is_partly_unread: bool,
    /// Of the last segment: it failed to read what lies at `end`, where confirmed entries may go on.
    pub(crate) is_end_unread: bool,
}

/// One stretch of a segment.
#[derive(Clone, Copy)]
enum Stretch {
    Record {
        found: Found,
        group_start: u32,
        is_entry: bool,
        whole: bool,
    },
    Damage {
        from: u32,
        to: u32,
    },
}

/// Walks a segment.
///
/// # Errors
/// The disk cannot say how long the file is.
pub(crate) fn scan(file: &dyn DiskFile, seed: &Seed, vouch: Vouch) -> io::Result<Scan> {
    let file_end = u32::try_from(file.len()?).unwrap_or(u32::MAX);
    let end = match vouch {
        Vouch::UpTo(end) => end.min(file_end),
        Vouch::Nobody | Vouch::All => file_end,
    };
    let mut window = Window::new(file, end);
    let mut stretches = walk(&mut window, seed, end);
    if let Vouch::UpTo(vouched) = vouch
        && vouched > end
    {
        add_missing_end(&mut stretches, end.max(HEADER_BYTES), vouched);
    }
    let vouched = match vouch {
        Vouch::UpTo(end) => end,
        Vouch::All => u32::MAX,
        Vouch::Nobody => stretches
            .iter()
            .map(group_start)
            .max()
            .unwrap_or(0)
            .max(HEADER_BYTES),
    };
    let mut result = judge(&stretches, vouched, vouch);
    result.is_partly_unread = window.unreadable.is_some();
    if let Some(first) = window.unreadable
        && vouch == Vouch::Nobody
    {
        result.is_end_unread = !ends_at(file, seed, result.end);
        result.is_partly_unread = first < result.end || result.is_end_unread;
    }
    Ok(result)
}

/// Whether the log ends here for certain: the disk can read what lies at `at`, and it is no record that counts. One that does
/// was taken for damage because reads failed that work now.
fn ends_at(file: &dyn DiskFile, seed: &Seed, at: u32) -> bool {
    let mut head = [0; HEAD_BYTES];
    let Ok(count) = file.read_at(&mut head, u64::from(at)) else {
        return false;
    };
    let found = Head::decode(&head, seed, at).filter(|_| count == HEAD_BYTES);
    found.is_none_or(|head| {
        let place = Place {
            offset: at,
            bytes: head.bytes,
        };
        let mut body = vec![0; place.body_bytes() as usize];
        let read = file.read_at(&mut body, u64::from(at) + HEAD_BYTES as u64);
        read.is_ok() && head.is_entry() && !head.fits(&body)
    })
}

fn walk(window: &mut Window<'_>, seed: &Seed, end: u32) -> Vec<Stretch> {
    let mut stretches = Vec::new();
    let mut at = HEADER_BYTES;
    while at < end {
        if let Some(head) = head_at(window, seed, at) {
            let place = Place {
                offset: at,
                bytes: head.bytes,
            };
            let body = u64::from(at) + HEAD_BYTES as u64;
            let whole = match window.bytes(body, place.body_bytes() as usize) {
                Some(body) => !head.is_entry() || head.fits(body),
                None => false,
            };
            let found = Found {
                ledger: head.ledger,
                entry: head.entry,
                place,
            };
            stretches.push(Stretch::Record {
                found,
                group_start: head.group_start,
                is_entry: head.is_entry(),
                whole,
            });
            at = u32::try_from(place.end()).unwrap_or(end).min(end);
            continue;
        }
        let from = at;
        at = next_head(window, seed, at + ALIGNMENT, end);
        stretches.push(Stretch::Damage { from, to: at });
    }
    stretches
}

/// The file is shorter than its successor says.
fn add_missing_end(stretches: &mut Vec<Stretch>, from: u32, end: u32) {
    match stretches.last_mut() {
        Some(Stretch::Damage { to, .. }) => *to = end,
        _ => stretches.push(Stretch::Damage { from, to: end }),
    }
}

fn head_at(window: &mut Window<'_>, seed: &Seed, at: u32) -> Option<Head> {
    let bytes = window.bytes(u64::from(at), HEAD_BYTES)?;
    Head::decode(bytes, seed, at)
}

/// The next offset at which a record of this segment lies; `end` if none does.
fn next_head(window: &mut Window<'_>, seed: &Seed, from: u32, end: u32) -> u32 {
    let mut at = from;
    while at < end {
        let Some(ahead) = window.ahead(u64::from(at)) else {
            break;
        };
        let mut steps = ahead.chunks(ALIGNMENT as usize);
        match steps.position(|step| step.starts_with(MAGIC)) {
            None => at = align(u64::from(at) + ahead.len() as u64) as u32,
            Some(steps) => {
                at += steps as u32 * ALIGNMENT;
                if head_at(window, seed, at).is_some() {
                    return at;
                }
                at += ALIGNMENT;
            }
        }
    }
    end
}

fn group_start(stretch: &Stretch) -> u32 {
    match stretch {
        Stretch::Record { group_start, .. } => *group_start,
        Stretch::Damage { .. } => 0,
    }
}

/// Applies the rule: damage before `vouched` is real, at or after it the log ends.
fn judge(stretches: &[Stretch], vouched: u32, vouch: Vouch) -> Scan {
    let mut scan = Scan {
        end: HEADER_BYTES,
        ..Scan::default()
    };
    for (position, stretch) in stretches.iter().enumerate() {
        let is_last = position + 1 == stretches.len();
        match *stretch {
            Stretch::Record { found, whole, .. } if !whole && found.place.offset >= vouched => {
                scan.tail_cut = true;
                break;
            }
            Stretch::Record {
                found,
                is_entry,
                whole,
                ..
            } => {
                scan.damaged += u32::from(!whole);
                scan.end = u32::try_from(found.place.end()).unwrap_or(u32::MAX);
                if is_entry {
                    scan.entries.push(found);
                }
            }
            Stretch::Damage { from, .. } if from >= vouched => {
                scan.tail_cut = !is_last;
                break;
            }
            // Where the end is not known, the last stretch is taken for what was never written.
            Stretch::Damage { .. } if is_last && vouch == Vouch::All => break,
            Stretch::Damage { to, .. } => {
                scan.damaged += 1;
                scan.end = to.min(vouched);
                if to > vouched {
                    scan.tail_cut = !is_last;
                    break;
                }
            }
        }
    }
    scan.doubtful_from = vouched.min(scan.end);
    scan
}

/// A moving view of a file, so that a segment is read once and not held whole.
struct Window<'a> {
    file: &'a dyn DiskFile,
    end: u64,
    start: u64,
    buffer: Vec<u8>,
    /// The first piece that the disk could not read; zeros stand for it and others like it.
    unreadable: Option<u32>,
}

impl<'a> Window<'a> {
    fn new(file: &'a dyn DiskFile, end: u32) -> Window<'a> {
        Window {
            file,
            end: u64::from(end),
            start: 0,
            buffer: Vec::new(),
            unreadable: None,
        }
    }

    /// That many bytes; `None` if they do not all lie before the end.
    fn bytes(&mut self, offset: u64, count: usize) -> Option<&[u8]> {
        if offset + count as u64 > self.end {
            return None;
        }
        let have =
            offset >= self.start && offset + count as u64 <= self.start + self.buffer.len() as u64;
        if !have {
            self.load(offset, count.max(WINDOW_BYTES));
        }
        let from = (offset - self.start) as usize;
        self.buffer.get(from..from + count)
    }

    /// As many bytes from an offset on as are at hand, at least one; `None` at the end.
    fn ahead(&mut self, offset: u64) -> Option<&[u8]> {
        self.bytes(offset, 1)?;
        let from = (offset - self.start) as usize;
        self.buffer.get(from..)
    }

    fn load(&mut self, offset: u64, count: usize) {
        let count = (count as u64).min(self.end - offset) as usize;
        self.buffer.clear();
        self.buffer.resize(count, 0);
        self.start = offset;
        if self.file.read_at(&mut self.buffer, offset).is_ok() {
            return;
        }
        let mut rest = self.buffer.as_mut_slice();
        let mut at = offset;
        while !rest.is_empty() {
            // Pieces end where blocks do, so that a bad one costs no other.
            let bytes = (PIECE_BYTES - at as usize % PIECE_BYTES).min(rest.len());
            let (piece, others) = rest.split_at_mut(bytes);
            piece.fill(0);
            if self.file.read_at(piece, at).is_err() {
                piece.fill(0);
                let at = u32::try_from(at).unwrap_or(u32::MAX);
                let first = self.unreadable.unwrap_or(at);
                self.unreadable = Some(first.min(at));
            }
            at += bytes as u64;
            rest = others;
        }
    }
}
