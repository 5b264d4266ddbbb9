//! Read access to a segment, from any number of threads.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use hulse_io::DiskFile;

use crate::error::ReadError;
use crate::file_cache::FileCache;
use crate::footer::{Footer, LOCATION_BYTES, Run, decode_locations};
use crate::record::{ChecksumSeed, Location, RECORD_HEADER_BYTES, RecordHeader, StoredEntry};

/// Records separated by at most this gap are fetched in one read.
const GAP_BYTES_MAX: u64 = 16 * 1024;
/// Maximum size of one read, unless a single record is larger. With block alignment at both ends
/// this is 1 MiB.
const SPAN_BYTES_MAX: u64 = 1024 * 1024 - 8192;

/// A segment handle. Holding it prevents the file from being recycled. The file is opened on demand
/// and cached.
pub struct Segment {
    seed: ChecksumSeed,
    path: String,
    files: Arc<FileCache>,
    is_poisoned: AtomicBool,
}

impl std::fmt::Debug for Segment {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "Segment({})", self.path)
    }
}

impl Segment {
    pub(crate) fn new(seed: ChecksumSeed, path: String, files: &Arc<FileCache>) -> Arc<Segment> {
        let files = Arc::clone(files);
        Arc::new(Segment {
            seed,
            path,
            files,
            is_poisoned: AtomicBool::new(false),
        })
    }

    /// The segment number: increasing and unique within the store.
    pub fn number(&self) -> u64 {
        self.seed.number
    }

    /// Its file's path, for messages.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Whether a write to this segment failed. Its confirmed entries are readable, but it has no
    /// footer and is never recycled.
    pub fn is_poisoned(&self) -> bool {
        self.is_poisoned.load(Ordering::Relaxed)
    }

    pub(crate) fn poison(&self) {
        self.is_poisoned.store(true, Ordering::Relaxed);
    }

    pub(crate) fn seed(&self) -> &ChecksumSeed {
        &self.seed
    }

    fn file(&self) -> Result<Arc<dyn DiskFile>, ReadError> {
        let opened = self.files.get_or_open(self);
        opened.map_err(|error| ReadError::OpenFailed(error.to_string()))
    }

    /// The file length.
    pub(crate) fn file_bytes(&self) -> io::Result<u64> {
        self.files.get_or_open(self)?.len()
    }

    /// Reads the runs from the footer.
    ///
    /// # Errors
    /// An I/O error occurred, or the footer is damaged.
    pub fn runs(&self) -> Result<Vec<Run>, ReadError> {
        match Footer::load(&*self.file()?, &self.seed) {
            Ok(Some(footer)) => Ok(footer.runs),
            Ok(None) => Err(ReadError::Damaged(format!(
                "the footer of {} is damaged",
                self.path
            ))),
            Err(error) => Err(ReadError::Io(error.to_string())),
        }
    }

    /// Reads `count` locations from a run's list in the footer, skipping the first `skip`.
    ///
    /// # Errors
    /// An I/O error occurred, or the file is truncated.
    pub fn locations(
        &self,
        locations_offset: u32,
        skip: u32,
        count: u32,
    ) -> Result<Vec<Location>, ReadError> {
        let mut bytes = vec![0; count as usize * LOCATION_BYTES];
        let offset = u64::from(locations_offset) + u64::from(skip) * LOCATION_BYTES as u64;
        self.read_exact(&*self.file()?, &mut bytes, offset)?;
        Ok(decode_locations(&bytes))
    }

    /// Reads consecutive entries of a ledger, limited to `bytes_max` body bytes but at least one
    /// entry. Stops at the first unreadable entry.
    pub fn read(
        &self,
        ledger: i64,
        first: i64,
        locations: &[Location],
        bytes_max: usize,
    ) -> (Vec<StoredEntry>, Option<ReadError>) {
        self.read_listed(ledger, &|at| first + at as i64, locations, bytes_max)
    }

    /// Like [`Segment::read`], for ids with gaps. `entry_at` maps a position in `locations` to its
    /// entry id.
    pub fn read_listed(
        &self,
        ledger: i64,
        entry_at: &dyn Fn(usize) -> i64,
        locations: &[Location],
        bytes_max: usize,
    ) -> (Vec<StoredEntry>, Option<ReadError>) {
        let file = match self.file() {
            Ok(file) => file,
            Err(fault) => return (Vec::new(), Some(fault)),
        };
        let locations = Segment::limit_to_bytes(locations, bytes_max);
        let mut found = Vec::with_capacity(locations.len());
        let mut rest = locations;
        while !rest.is_empty() {
            let count = span(rest);
            if let Err(fault) = self.read_span(&*file, ledger, entry_at, &rest[..count], &mut found)
            {
                return (found, Some(fault));
            }
            rest = &rest[count..];
        }
        (found, None)
    }

    /// The prefix of `locations` whose bodies fit into `bytes_max`; at least one.
    pub fn limit_to_bytes(locations: &[Location], bytes_max: usize) -> &[Location] {
        let mut sum = 0;
        let fit_count = locations.iter().take_while(|location| {
            sum += location.body_bytes();
            sum <= bytes_max as u64
        });
        let count = fit_count.count().max(1).min(locations.len());
        &locations[..count]
    }

    /// The number of disk reads needed for these locations.
    pub fn span_count(locations: &[Location]) -> usize {
        let mut rest = locations;
        let mut span_count = 0;
        while !rest.is_empty() {
            rest = &rest[span(rest)..];
            span_count += 1;
        }
        span_count
    }

    /// Issues read-ahead hints for these locations.
    pub fn read_ahead(&self, locations: &[Location]) {
        // The read itself reports the error.
        let Ok(file) = self.file() else {
            return;
        };
        let mut rest = locations;
        while let Some(first) = rest.first() {
            let (span, others) = rest.split_at(span(rest));
            let end = span.last().map_or(first.end(), |location| location.end());
            let start = u64::from(first.offset);
            file.read_ahead(start, end.saturating_sub(start));
            rest = others;
        }
    }

    /// Issues a read-ahead hint for [`Segment::locations`].
    pub fn read_ahead_locations(&self, locations_offset: u32, skip: u32, count: u32) {
        let offset = u64::from(locations_offset) + u64::from(skip) * LOCATION_BYTES as u64;
        let bytes = u64::from(count) * LOCATION_BYTES as u64;
        if let Ok(file) = self.file() {
            file.read_ahead(offset, bytes);
        }
    }

    fn read_span(
        &self,
        file: &dyn DiskFile,
        ledger: i64,
        entry_at: &dyn Fn(usize) -> i64,
        locations: &[Location],
        found: &mut Vec<StoredEntry>,
    ) -> Result<(), ReadError> {
        let Some((start, end)) = locations.first().zip(locations.last()) else {
            return Ok(());
        };
        let base = u64::from(start.offset);
        let end = u64::from(end.offset) + u64::from(end.bytes);
        let wanted = end.saturating_sub(base) as usize;
        let bytes = match self.read_shared(file, base, wanted) {
            Ok(bytes) => bytes,
            Err(fault) if locations.len() == 1 => return Err(fault),
            Err(_) => {
                // Retry each record separately, so that a bad sector does not affect its
                // neighbours.
                for location in locations {
                    self.read_span(
                        file,
                        ledger,
                        entry_at,
                        std::slice::from_ref(location),
                        found,
                    )?;
                }
                return Ok(());
            }
        };
        // Each body pins the whole read buffer, but only its own size is accounted for. Copy the
        // bodies if they use less than half of the buffer.
        let own: usize = locations
            .iter()
            .map(|location| location.bytes as usize)
            .sum();
        let is_sparse = own * 2 < wanted;
        for location in locations {
            let entry = entry_at(found.len());
            let from = (u64::from(location.offset) - base) as usize;
            let record = bytes.slice(from..from + location.bytes as usize);
            let mut stored = self.decode_record(ledger, entry, *location, &record)?;
            if is_sparse {
                stored.body = Bytes::copy_from_slice(&stored.body);
            }
            found.push(stored);
        }
        Ok(())
    }

    fn decode_record(
        &self,
        ledger: i64,
        entry: i64,
        location: Location,
        record: &Bytes,
    ) -> Result<StoredEntry, ReadError> {
        let damaged = |what: &str| {
            let text = format!("{what} at offset {} of {}", location.offset, self.path);
            Err(ReadError::Damaged(text))
        };
        let Some(header) = RecordHeader::decode(record, &self.seed, location.offset) else {
            return damaged("the record header does not match its checksum");
        };
        if header.ledger != ledger || header.entry != entry || header.bytes != location.bytes {
            return damaged("the record does not match the index");
        }
        let body = record.slice(RECORD_HEADER_BYTES..);
        if !header.matches_body(&body) {
            return damaged("the body does not match its checksum");
        }
        Ok(StoredEntry {
            entry,
            last_confirmed: header.last_confirmed,
            length: header.length,
            body,
        })
    }

    fn read_exact(
        &self,
        file: &dyn DiskFile,
        into: &mut [u8],
        offset: u64,
    ) -> Result<(), ReadError> {
        let read = file.read_at(into, offset);
        let count = read.map_err(|error| ReadError::Io(error.to_string()))?;
        self.check_read_length(count, into.len(), offset)
    }

    /// Reads exactly `wanted` bytes into a buffer that several entries can share.
    fn read_shared(
        &self,
        file: &dyn DiskFile,
        offset: u64,
        wanted: usize,
    ) -> Result<Bytes, ReadError> {
        let read = file.read_bytes(offset, wanted);
        let bytes = read.map_err(|error| ReadError::Io(error.to_string()))?;
        self.check_read_length(bytes.len(), wanted, offset)?;
        Ok(bytes)
    }

    fn check_read_length(&self, count: usize, wanted: usize, offset: u64) -> Result<(), ReadError> {
        match count == wanted {
            true => Ok(()),
            false => Err(ReadError::Damaged(format!(
                "{} is truncated at offset {offset}",
                self.path
            ))),
        }
    }
}

impl Drop for Segment {
    fn drop(&mut self) {
        self.files.remove(self.seed.number);
    }
}

/// How many leading locations to fetch in one read; at least one.
fn span(locations: &[Location]) -> usize {
    let Some(first) = locations.first() else {
        return 0;
    };
    let near = |pair: &&[Location]| match pair {
        [before, after] => {
            let starts = u64::from(after.offset);
            let ends = starts + u64::from(after.bytes);
            starts >= before.end()
                && starts - before.end() <= GAP_BYTES_MAX
                && ends - u64::from(first.offset) <= SPAN_BYTES_MAX
        }
        _ => false,
    };
    1 + locations.windows(2).take_while(near).count()
}
