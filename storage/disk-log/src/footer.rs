//! The entry index at the end of a sealed segment.
//!
//! ```text
//! runs, sorted by ledger and first entry, each:
//!   8  ledger
//!   8  first entry
//!   4  count
//!      count times: 4 offset, 4 record size
//! trailer, the last 36 bytes of the file:
//!   8  magic "HulseEnd"
//!   8  segment number
//!   4  offset of the first run
//!   4  end of the records
//!   4  run count
//!   4  CRC32C of store id, number, offset of the first run, and all runs
//!   4  CRC32C of store id, number, 0, and the 32 bytes before it
//! ```
//! The footer is redundant. If it is damaged, recovery scans the segment instead.
//!
//! A bookie stores only some of a striped ledger's entries. In its log, a run lists
//! [`Location::HOLE`] for the ids in between, and starts and ends with an entry. Runs may overlap. A
//! run lists the last record of a repeated entry.

use std::collections::HashMap;
use std::io;

use foldhash::fast::FixedState;
use hulse_io::DiskFile;

use crate::header::HEADER_BYTES;
use crate::manifest::take;
use crate::record::{ChecksumSeed, Location};
use crate::settings::LogKind;

/// Bytes of the trailer.
pub const TRAILER_BYTES: usize = 36;
/// Encoded size of a run, excluding its locations.
pub const RUN_BYTES: usize = 20;
/// Encoded size of one location.
pub const LOCATION_BYTES: usize = 8;

const MAGIC: &[u8; 8] = b"HulseEnd";

/// The most holes in a row.
const HOLES_MAX: usize = 256;
/// The most holes per entry on average: an ensemble nine times the size of the write quorum.
const HOLES_PER_ENTRY: usize = 8;

/// Consecutive entry ids of one ledger in one segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    /// The ledger.
    pub ledger: i64,
    /// The first entry id.
    pub first: i64,
    /// The number of entry ids, including holes.
    pub count: u32,
    /// File offset of the run's location list.
    pub locations_offset: u32,
    /// Total size of the records.
    pub bytes: u32,
}

/// Accumulates the footer while a segment is written.
#[derive(Debug, Default)]
pub struct FooterBuilder {
    kind: LogKind,
    /// In creation order. `locations_offset` and `bytes` are not set yet.
    runs: Vec<Run>,
    /// Each ledger's newest run, as an index of `runs`. Each negative entry id has its own.
    newest: HashMap<(i64, i64), u32, FixedState>,
    /// Run index, position in the run and location of each entry. A list per ledger would cause
    /// cache misses with thousands of ledgers.
    locations: Vec<(u32, u32, Location)>,
    /// The sum of the runs' counts.
    listed: usize,
    /// How many holes the next entry may leave. This bounds the footer's growth per entry.
    holes_allowed: usize,
}

impl FooterBuilder {
    /// An empty footer.
    pub fn new(kind: LogKind) -> FooterBuilder {
        FooterBuilder {
            kind,
            ..FooterBuilder::default()
        }
    }

    /// Adds an entry.
    pub fn add(&mut self, ledger: i64, entry: i64, location: Location) {
        let new = self.runs.len() as u32;
        self.holes_allowed = (self.holes_allowed + self.holes_per_entry()).min(HOLES_MAX);
        let at = self.newest.entry((ledger, entry.min(0))).or_insert(new);
        let position = self.runs.get(*at as usize).and_then(|run| {
            let position = u32::try_from(entry.checked_sub(run.first)?).ok()?;
            let fits = match self.kind {
                LogKind::Embedded => position == run.count,
                LogKind::Bookie => position as usize <= run.count as usize + self.holes_allowed,
            };
            fits.then_some(position)
        });
        if position.is_none() {
            *at = new;
            self.runs.push(Run {
                ledger,
                first: entry,
                count: 0,
                locations_offset: 0,
                bytes: 0,
            });
        }
        let (run, position) = (&mut self.runs[*at as usize], position.unwrap_or(0));
        if let Some(holes) = position.checked_sub(run.count) {
            self.holes_allowed -= holes as usize;
            self.listed += holes as usize + 1;
            run.count = position + 1;
        }
        self.locations.push((*at, position, location));
    }

    fn holes_per_entry(&self) -> usize {
        match self.kind {
            LogKind::Embedded => 0,
            LogKind::Bookie => HOLES_PER_ENTRY,
        }
    }

    /// The footer's size.
    pub fn bytes(&self) -> usize {
        self.runs.len() * RUN_BYTES + self.listed * LOCATION_BYTES + TRAILER_BYTES
    }

    /// An upper bound of the footer's size after `more` additional entries.
    pub fn bytes_with(&self, more: usize) -> usize {
        let holes = self.holes_allowed + more * self.holes_per_entry();
        self.bytes() + more * RUN_BYTES + (more + holes) * LOCATION_BYTES
    }

    /// Whether nothing was added.
    pub fn is_empty(&self) -> bool {
        self.locations.is_empty()
    }

    /// Encodes the footer for file offset `start`. Also returns its runs.
    pub fn encode(self, seed: &ChecksumSeed, start: u32, records_end: u32) -> (Vec<u8>, Vec<Run>) {
        let mut bytes = Vec::with_capacity(self.bytes());
        let mut sorted: Vec<(usize, Run)> = self.runs.into_iter().enumerate().collect();
        sorted.sort_by_key(|(_, run)| (run.ledger, run.first));
        // For each run, the offset in `bytes` of its locations.
        let mut lists = vec![0; sorted.len()];
        let hole = encode_location(Location::HOLE);
        for (at, run) in &mut sorted {
            bytes.extend_from_slice(&run.ledger.to_be_bytes());
            bytes.extend_from_slice(&run.first.to_be_bytes());
            bytes.extend_from_slice(&run.count.to_be_bytes());
            run.locations_offset = start + bytes.len() as u32;
            lists[*at] = bytes.len();
            (0..run.count).for_each(|_| bytes.extend_from_slice(&hole));
        }
        for (run, position, location) in self.locations {
            let at = lists[run as usize] + position as usize * LOCATION_BYTES;
            bytes[at..at + LOCATION_BYTES].copy_from_slice(&encode_location(location));
        }
        for (at, run) in &mut sorted {
            run.bytes = record_bytes(&bytes[lists[*at]..][..run.count as usize * LOCATION_BYTES]);
        }
        let listed: Vec<Run> = sorted.into_iter().map(|(_, run)| run).collect();
        let runs_crc = seed.crc(start, &[&bytes]);
        let mut trailer = Vec::with_capacity(TRAILER_BYTES);
        trailer.extend_from_slice(MAGIC);
        trailer.extend_from_slice(&seed.number.to_be_bytes());
        for number in [start, records_end, listed.len() as u32, runs_crc] {
            trailer.extend_from_slice(&number.to_be_bytes());
        }
        let crc = seed.crc(0, &[&trailer]);
        trailer.extend_from_slice(&crc.to_be_bytes());
        bytes.extend_from_slice(&trailer);
        (bytes, listed)
    }
}

/// A footer that passed its checksums.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Footer {
    /// Where the records end.
    pub records_end: u32,
    /// Sorted by ledger and first entry.
    pub runs: Vec<Run>,
}

impl Footer {
    /// Reads a file's footer. `None` if it has no valid footer for this segment.
    ///
    /// # Errors
    /// An I/O error occurred.
    pub fn load(file: &dyn DiskFile, seed: &ChecksumSeed) -> io::Result<Option<Footer>> {
        let Some((trailer, bytes)) = read(file, seed)? else {
            return Ok(None);
        };
        let runs = decode_runs(&bytes, &trailer);
        Ok(runs.map(|runs| Footer {
            records_end: trailer.records_end,
            runs,
        }))
    }

    /// Rewrites any footer in place and syncs it, because it may exist only in the page cache.
    ///
    /// # Errors
    /// An I/O error occurred.
    pub(crate) fn rewrite(file: &dyn DiskFile, seed: &ChecksumSeed) -> io::Result<()> {
        let Some((trailer, _)) = read(file, seed)? else {
            return Ok(());
        };
        let start = u64::from(trailer.start);
        let mut bytes = vec![0; (file.len()? - start) as usize];
        file.read_at(&mut bytes, start)?;
        file.write_at(&[&bytes], start)?;
        file.sync_all()
    }
}

/// The trailer and the bytes of the runs, if both pass their checksums.
fn read(file: &dyn DiskFile, seed: &ChecksumSeed) -> io::Result<Option<(Trailer, Vec<u8>)>> {
    let file_bytes = file.len()?;
    let Some(trailer_at) = file_bytes.checked_sub(TRAILER_BYTES as u64) else {
        return Ok(None);
    };
    let mut trailer = [0; TRAILER_BYTES];
    file.read_at(&mut trailer, trailer_at)?;
    let Some(trailer) = Trailer::decode(&trailer, seed) else {
        return Ok(None);
    };
    let runs_bytes = trailer_at.checked_sub(u64::from(trailer.start));
    let Some(runs_bytes) = runs_bytes.filter(|_| trailer.start >= HEADER_BYTES) else {
        return Ok(None);
    };
    let mut bytes = vec![0; runs_bytes as usize];
    file.read_at(&mut bytes, u64::from(trailer.start))?;
    let is_valid = seed.crc(trailer.start, &[&bytes]) == trailer.runs_crc;
    Ok(is_valid.then_some((trailer, bytes)))
}

struct Trailer {
    start: u32,
    records_end: u32,
    runs: u32,
    runs_crc: u32,
}

impl Trailer {
    fn decode(bytes: &[u8; TRAILER_BYTES], seed: &ChecksumSeed) -> Option<Trailer> {
        let (checked, crc) = bytes.split_at(TRAILER_BYTES - 4);
        let mut rest = checked;
        if &take::<8>(&mut rest)? != MAGIC || seed.crc(0, &[checked]).to_be_bytes() != crc {
            return None;
        }
        (u64::from_be_bytes(take(&mut rest)?) == seed.number).then_some(())?;
        Some(Trailer {
            start: u32::from_be_bytes(take(&mut rest)?),
            records_end: u32::from_be_bytes(take(&mut rest)?),
            runs: u32::from_be_bytes(take(&mut rest)?),
            runs_crc: u32::from_be_bytes(take(&mut rest)?),
        })
    }
}

fn decode_runs(bytes: &[u8], trailer: &Trailer) -> Option<Vec<Run>> {
    let mut rest = bytes;
    let mut runs = Vec::with_capacity((trailer.runs as usize).min(bytes.len() / RUN_BYTES));
    for _ in 0..trailer.runs {
        let ledger = i64::from_be_bytes(take(&mut rest)?);
        let first = i64::from_be_bytes(take(&mut rest)?);
        let count = u32::from_be_bytes(take(&mut rest)?);
        let locations_offset = trailer.start + (bytes.len() - rest.len()) as u32;
        let (locations, others) =
            rest.split_at_checked((count as usize).checked_mul(LOCATION_BYTES)?)?;
        rest = others;
        first.checked_add(i64::from(count))?;
        runs.push(Run {
            ledger,
            first,
            count,
            locations_offset,
            bytes: record_bytes(locations),
        });
    }
    rest.is_empty().then_some(runs)
}

/// The total size of the records in a location list.
fn record_bytes(list: &[u8]) -> u32 {
    let locations = list.as_chunks::<LOCATION_BYTES>().0.iter();
    let sizes = locations.map(|[.., a, b, c, d]| u32::from_be_bytes([*a, *b, *c, *d]));
    // Cannot overflow for a valid footer, because the records fit in one segment.
    sizes.fold(0, u32::wrapping_add)
}

fn encode_location(location: Location) -> [u8; LOCATION_BYTES] {
    (u64::from(location.offset) << 32 | u64::from(location.bytes)).to_be_bytes()
}

/// Decodes a footer's location list.
pub(crate) fn decode_locations(bytes: &[u8]) -> Vec<Location> {
    let (locations, _) = bytes.as_chunks::<LOCATION_BYTES>();
    locations
        .iter()
        .map(|[a, b, c, d, e, f, g, h]| Location {
            offset: u32::from_be_bytes([*a, *b, *c, *d]),
            bytes: u32::from_be_bytes([*e, *f, *g, *h]),
        })
        .collect()
}

#[cfg(test)]
mod tests;
