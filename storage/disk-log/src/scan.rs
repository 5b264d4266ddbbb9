//! Scans a segment without a valid footer and decides which records to keep. See the crate
//! documentation for the rules.

use std::io;

use hulse_io::DiskFile;

use crate::header::HEADER_BYTES;
use crate::record::{
    ALIGNMENT, ChecksumSeed, Location, MAGIC, RECORD_HEADER_BYTES, RecordHeader, align,
};

/// Bytes read at once.
const WINDOW_BYTES: usize = 256 * 1024;
/// After a read error, the window is retried in blocks of this size.
const RETRY_BLOCK_BYTES: usize = 4096;

/// How much of a segment other files prove to have been synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SyncProof {
    /// Nothing: this is the last segment.
    Unproven,
    /// Up to this offset, given by its successor or its poison marker.
    UpTo(u32),
    /// Later segments exist, but where its records end is not known.
    All,
}

/// An entry found by a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ScannedEntry {
    pub(crate) ledger: i64,
    pub(crate) entry: i64,
    pub(crate) location: Location,
}

/// The result of scanning a segment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ScanResult {
    /// In file order. Includes entries with a damaged body, so that reading them reports the
    /// damage.
    pub(crate) entries: Vec<ScannedEntry>,
    /// Where the records end.
    pub(crate) end: u32,
    /// The range from here to `end` is not proven synced.
    pub(crate) unproven_from: u32,
    /// Number of regions where synced data was lost.
    pub(crate) damaged: u32,
    /// Such a region has no readable record header, so it is unknown what it held.
    pub(crate) has_lost_records: bool,
    /// Records of a group that was never confirmed were dropped.
    pub(crate) tail_truncated: bool,
    /// Part of the file was unreadable. A later attempt may succeed.
    pub(crate) is_partly_unreadable: bool,
    /// Last segment only: the data at `end` was unreadable, so more confirmed entries may follow.
    pub(crate) is_tail_unreadable: bool,
}

/// A record or a damaged byte range.
#[derive(Clone, Copy)]
enum Region {
    Record {
        found: ScannedEntry,
        group_start: u32,
        is_entry: bool,
        is_intact: bool,
    },
    Damage {
        from: u32,
        to: u32,
    },
}

/// Scans a segment.
///
/// # Errors
/// The file length cannot be read.
pub(crate) fn scan(
    file: &dyn DiskFile,
    seed: &ChecksumSeed,
    proof: SyncProof,
) -> io::Result<ScanResult> {
    let file_end = u32::try_from(file.len()?).unwrap_or(u32::MAX);
    let end = match proof {
        SyncProof::UpTo(end) => end.min(file_end),
        SyncProof::Unproven | SyncProof::All => file_end,
    };
    let mut window = Window::new(file, end);
    let mut regions = walk(&mut window, seed, end);
    if let SyncProof::UpTo(synced_end) = proof
        && synced_end > end
    {
        add_missing_end(&mut regions, end.max(HEADER_BYTES), synced_end);
    }
    let synced_end = match proof {
        SyncProof::UpTo(end) => end,
        SyncProof::All => u32::MAX,
        SyncProof::Unproven => regions
            .iter()
            .map(group_start)
            .max()
            .unwrap_or(0)
            .max(HEADER_BYTES),
    };
    let mut result = evaluate(&regions, synced_end, proof);
    result.is_partly_unreadable = window.unreadable.is_some();
    if let Some(first) = window.unreadable
        && proof == SyncProof::Unproven
    {
        result.is_tail_unreadable = !ends_at(file, seed, result.end);
        result.is_partly_unreadable = first < result.end || result.is_tail_unreadable;
    }
    Ok(result)
}

/// Whether the log definitely ends at `at`: the data there is readable and is not an intact record.
/// An intact record means that a transient read error was mistaken for damage.
fn ends_at(file: &dyn DiskFile, seed: &ChecksumSeed, at: u32) -> bool {
    let mut header = [0; RECORD_HEADER_BYTES];
    let Ok(count) = file.read_at(&mut header, u64::from(at)) else {
        return false;
    };
    let found = RecordHeader::decode(&header, seed, at).filter(|_| count == RECORD_HEADER_BYTES);
    found.is_none_or(|header| {
        let location = Location {
            offset: at,
            bytes: header.bytes,
        };
        let mut body = vec![0; location.body_bytes() as usize];
        let read = file.read_at(&mut body, u64::from(at) + RECORD_HEADER_BYTES as u64);
        read.is_ok() && header.is_entry() && !header.matches_body(&body)
    })
}

fn walk(window: &mut Window<'_>, seed: &ChecksumSeed, end: u32) -> Vec<Region> {
    let mut regions = Vec::new();
    let mut at = HEADER_BYTES;
    while at < end {
        if let Some(header) = header_at(window, seed, at) {
            let location = Location {
                offset: at,
                bytes: header.bytes,
            };
            let body = u64::from(at) + RECORD_HEADER_BYTES as u64;
            let is_intact = match window.bytes(body, location.body_bytes() as usize) {
                Some(body) => !header.is_entry() || header.matches_body(body),
                None => false,
            };
            let found = ScannedEntry {
                ledger: header.ledger,
                entry: header.entry,
                location,
            };
            regions.push(Region::Record {
                found,
                group_start: header.group_start,
                is_entry: header.is_entry(),
                is_intact,
            });
            at = u32::try_from(location.end()).unwrap_or(end).min(end);
            continue;
        }
        let from = at;
        at = next_header(window, seed, at + ALIGNMENT, end);
        regions.push(Region::Damage { from, to: at });
    }
    regions
}

/// Records as damage the range by which the file is shorter than its proven end.
fn add_missing_end(regions: &mut Vec<Region>, from: u32, end: u32) {
    match regions.last_mut() {
        Some(Region::Damage { to, .. }) => *to = end,
        _ => regions.push(Region::Damage { from, to: end }),
    }
}

fn header_at(window: &mut Window<'_>, seed: &ChecksumSeed, at: u32) -> Option<RecordHeader> {
    let bytes = window.bytes(u64::from(at), RECORD_HEADER_BYTES)?;
    RecordHeader::decode(bytes, seed, at)
}

/// The offset of the next valid record header, or `end` if there is none.
fn next_header(window: &mut Window<'_>, seed: &ChecksumSeed, from: u32, end: u32) -> u32 {
    let mut at = from;
    while at < end {
        let Some(buffered) = window.buffered_from(u64::from(at)) else {
            break;
        };
        let mut steps = buffered.chunks(ALIGNMENT as usize);
        match steps.position(|step| step.starts_with(MAGIC)) {
            None => at = align(u64::from(at) + buffered.len() as u64) as u32,
            Some(steps) => {
                at += steps as u32 * ALIGNMENT;
                if header_at(window, seed, at).is_some() {
                    return at;
                }
                at += ALIGNMENT;
            }
        }
    }
    end
}

fn group_start(region: &Region) -> u32 {
    match region {
        Region::Record { group_start, .. } => *group_start,
        Region::Damage { .. } => 0,
    }
}

/// Damage before `synced_end` is corruption. Damage at or after it is a torn write and ends the
/// log.
fn evaluate(regions: &[Region], synced_end: u32, proof: SyncProof) -> ScanResult {
    let mut scan = ScanResult {
        end: HEADER_BYTES,
        ..ScanResult::default()
    };
    for (position, region) in regions.iter().enumerate() {
        let is_last = position + 1 == regions.len();
        match *region {
            Region::Record {
                found, is_intact, ..
            } if !is_intact && found.location.offset >= synced_end => {
                scan.tail_truncated = true;
                break;
            }
            Region::Record {
                found,
                is_entry,
                is_intact,
                ..
            } => {
                scan.damaged += u32::from(!is_intact);
                scan.end = u32::try_from(found.location.end()).unwrap_or(u32::MAX);
                if is_entry {
                    scan.entries.push(found);
                }
            }
            Region::Damage { from, .. } if from >= synced_end => {
                scan.tail_truncated = !is_last;
                break;
            }
            // If the end is unknown, treat the last region as unwritten space.
            Region::Damage { .. } if is_last && proof == SyncProof::All => break,
            Region::Damage { to, .. } => {
                scan.damaged += 1;
                scan.has_lost_records = true;
                scan.end = to.min(synced_end);
                if to > synced_end {
                    scan.tail_truncated = !is_last;
                    break;
                }
            }
        }
    }
    scan.unproven_from = synced_end.min(scan.end);
    scan
}

/// A sliding read buffer, so that a segment is read once without being loaded whole.
struct Window<'a> {
    file: &'a dyn DiskFile,
    end: u64,
    start: u64,
    buffer: Vec<u8>,
    /// Offset of the first unreadable block. Unreadable blocks are filled with zeros.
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

    /// Returns `count` bytes at `offset`, or `None` if they extend past the end.
    fn bytes(&mut self, offset: u64, count: usize) -> Option<&[u8]> {
        if offset + count as u64 > self.end {
            return None;
        }
        let is_buffered =
            offset >= self.start && offset + count as u64 <= self.start + self.buffer.len() as u64;
        if !is_buffered {
            self.load(offset, count.max(WINDOW_BYTES));
        }
        let from = (offset - self.start) as usize;
        self.buffer.get(from..from + count)
    }

    /// Returns the buffered bytes from `offset` (at least one), or `None` at the end.
    fn buffered_from(&mut self, offset: u64) -> Option<&[u8]> {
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
            // Align the reads, so that a bad block does not affect its neighbours.
            let bytes = (RETRY_BLOCK_BYTES - at as usize % RETRY_BLOCK_BYTES).min(rest.len());
            let (block, others) = rest.split_at_mut(bytes);
            block.fill(0);
            if self.file.read_at(block, at).is_err() {
                block.fill(0);
                let at = u32::try_from(at).unwrap_or(u32::MAX);
                let first = self.unreadable.unwrap_or(at);
                self.unreadable = Some(first.min(at));
            }
            at += bytes as u64;
            rest = others;
        }
    }
}
