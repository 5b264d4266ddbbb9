//! A segment as readers see it: a file and what its checksums are seeded with. Any number of threads may read.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use hulse_io::DiskFile;

use crate::error::ReadFault;
use crate::footer::{Footer, PLACE_BYTES, Run, decode_places};
use crate::open_files::OpenFiles;
use crate::record::{HEAD_BYTES, Head, Place, Seed, Stored};

/// Records this near to each other are read at once, in bytes.
const GAP_BYTES_MAX: u64 = 16 * 1024;
/// No more than this is read at once, unless one record is larger, in bytes. With the blocks in which it begins and ends that
/// is a megabyte.
const SPAN_BYTES_MAX: u64 = 1024 * 1024 - 8192;

/// One segment. Holding it keeps its file from being reused; the file is open while somebody reads it, and a while longer.
pub struct Segment {
    seed: Seed,
    path: String,
    files: Arc<OpenFiles>,
    is_poisoned: AtomicBool,
}

impl std::fmt::Debug for Segment {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "Segment({})", self.path)
    }
}

impl Segment {
    pub(crate) fn new(seed: Seed, path: String, files: &Arc<OpenFiles>) -> Arc<Segment> {
        let files = Arc::clone(files);
        Arc::new(Segment {
            seed,
            path,
            files,
            is_poisoned: AtomicBool::new(false),
        })
    }

    /// Its number: unique in the store, growing.
    pub fn number(&self) -> u64 {
        self.seed.number
    }

    /// Its file's path, for messages.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// A write to it failed. What was confirmed in it can be read, but it has no footer, and its file never serves again.
    pub fn is_poisoned(&self) -> bool {
        self.is_poisoned.load(Ordering::Relaxed)
    }

    pub(crate) fn poison(&self) {
        self.is_poisoned.store(true, Ordering::Relaxed);
    }

    pub(crate) fn seed(&self) -> &Seed {
        &self.seed
    }

    /// Its file, which whoever reads keeps until done.
    fn file(&self) -> Result<Arc<dyn DiskFile>, ReadFault> {
        let opened = self.files.of(self);
        opened.map_err(|error| ReadFault::Unopened(error.to_string()))
    }

    /// Bytes of its file.
    pub(crate) fn file_bytes(&self) -> io::Result<u64> {
        self.files.of(self)?.len()
    }

    /// What its footer lists.
    ///
    /// # Errors
    /// The disk said no, or the footer is damaged.
    pub fn runs(&self) -> Result<Vec<Run>, ReadFault> {
        match Footer::load(&*self.file()?, &self.seed) {
            Ok(Some(footer)) => Ok(footer.runs),
            Ok(None) => Err(ReadFault::Damaged(format!(
                "the footer of {} is damaged",
                self.path
            ))),
            Err(error) => Err(ReadFault::Io(error.to_string())),
        }
    }

    /// Places from the list of a run in this segment's footer: `count` of them after `skip`.
    ///
    /// # Errors
    /// The disk said no, or the file ends before the list.
    pub fn places(&self, places_at: u32, skip: u32, count: u32) -> Result<Vec<Place>, ReadFault> {
        let mut bytes = vec![0; count as usize * PLACE_BYTES];
        let offset = u64::from(places_at) + u64::from(skip) * PLACE_BYTES as u64;
        self.fill(&*self.file()?, &mut bytes, offset)?;
        Ok(decode_places(&bytes))
    }

    /// Reads consecutive entries of a ledger from where they lie. Stops before an entry at which the bodies
    /// would exceed `bytes_max` (not before the first), and at the first that cannot be read.
    pub fn read(
        &self,
        ledger: i64,
        first: i64,
        places: &[Place],
        bytes_max: usize,
    ) -> (Vec<Stored>, Option<ReadFault>) {
        let file = match self.file() {
            Ok(file) => file,
            Err(fault) => return (Vec::new(), Some(fault)),
        };
        let places = within(places, bytes_max);
        let mut found = Vec::with_capacity(places.len());
        let mut rest = places;
        while !rest.is_empty() {
            let count = span(rest);
            let entry = first + found.len() as i64;
            if let Err(fault) = self.read_span(&*file, ledger, entry, &rest[..count], &mut found) {
                return (found, Some(fault));
            }
            rest = &rest[count..];
        }
        (found, None)
    }

    /// How many reads these are worth.
    pub fn pieces(places: &[Place]) -> usize {
        let mut rest = places;
        let mut pieces = 0;
        while !rest.is_empty() {
            rest = &rest[span(rest)..];
            pieces += 1;
        }
        pieces
    }

    /// Tells the disk that these will be read.
    pub fn will_read(&self, places: &[Place]) {
        // Whoever reads hears why it cannot be opened.
        let Ok(file) = self.file() else {
            return;
        };
        let mut rest = places;
        while let Some(first) = rest.first() {
            let (span, others) = rest.split_at(span(rest));
            let end = span.last().map_or(first.end(), |place| place.end());
            let start = u64::from(first.offset);
            file.read_ahead(start, end.saturating_sub(start));
            rest = others;
        }
    }

    /// Tells the disk that [`Segment::places`] will be called.
    pub fn will_read_places(&self, places_at: u32, skip: u32, count: u32) {
        let offset = u64::from(places_at) + u64::from(skip) * PLACE_BYTES as u64;
        let bytes = u64::from(count) * PLACE_BYTES as u64;
        if let Ok(file) = self.file() {
            file.read_ahead(offset, bytes);
        }
    }

    fn read_span(
        &self,
        file: &dyn DiskFile,
        ledger: i64,
        first: i64,
        places: &[Place],
        found: &mut Vec<Stored>,
    ) -> Result<(), ReadFault> {
        let Some((start, end)) = places.first().zip(places.last()) else {
            return Ok(());
        };
        let base = u64::from(start.offset);
        let end = u64::from(end.offset) + u64::from(end.bytes);
        let wanted = end.saturating_sub(base) as usize;
        let bytes = match self.piece(file, base, wanted) {
            Ok(bytes) => bytes,
            Err(fault) if places.len() == 1 => return Err(fault),
            Err(_) => {
                // One bad spot must not take its neighbours along.
                for (entry, place) in (first..).zip(places) {
                    self.read_span(file, ledger, entry, std::slice::from_ref(place), found)?;
                }
                return Ok(());
            }
        };
        // Whoever holds one of them holds all that was read with it, and would count only its own. Those that lie far apart are
        // small, and copied.
        let own: usize = places.iter().map(|place| place.bytes as usize).sum();
        let is_mostly_others = own * 2 < wanted;
        for (entry, place) in (first..).zip(places) {
            let from = (u64::from(place.offset) - base) as usize;
            let record = bytes.slice(from..from + place.bytes as usize);
            let mut stored = self.check(ledger, entry, *place, &record)?;
            if is_mostly_others {
                stored.body = Bytes::copy_from_slice(&stored.body);
            }
            found.push(stored);
        }
        Ok(())
    }

    fn check(
        &self,
        ledger: i64,
        entry: i64,
        place: Place,
        record: &Bytes,
    ) -> Result<Stored, ReadFault> {
        let damaged = |what: &str| {
            let text = format!("{what} at offset {} of {}", place.offset, self.path);
            Err(ReadFault::Damaged(text))
        };
        let Some(head) = Head::decode(record, &self.seed, place.offset) else {
            return damaged("the head of the record does not match its checksum");
        };
        if head.ledger != ledger || head.entry != entry || head.bytes != place.bytes {
            return damaged("another record lies where the index says");
        }
        let body = record.slice(HEAD_BYTES..);
        if !head.fits(&body) {
            return damaged("the body does not match its checksum");
        }
        Ok(Stored {
            entry,
            last_confirmed: head.last_confirmed,
            length: head.length,
            body,
        })
    }

    fn fill(&self, file: &dyn DiskFile, into: &mut [u8], offset: u64) -> Result<(), ReadFault> {
        let read = file.read_at(into, offset);
        let count = read.map_err(|error| ReadFault::Io(error.to_string()))?;
        self.expect_whole(count, into.len(), offset)
    }

    /// As many bytes as are wanted, which several entries may share.
    fn piece(&self, file: &dyn DiskFile, offset: u64, wanted: usize) -> Result<Bytes, ReadFault> {
        let read = file.read_bytes(offset, wanted);
        let bytes = read.map_err(|error| ReadFault::Io(error.to_string()))?;
        self.expect_whole(bytes.len(), wanted, offset)?;
        Ok(bytes)
    }

    fn expect_whole(&self, count: usize, wanted: usize, offset: u64) -> Result<(), ReadFault> {
        match count == wanted {
            true => Ok(()),
            false => Err(ReadFault::Damaged(format!(
                "{} is cut short at offset {offset}",
                self.path
            ))),
        }
    }
}

impl Drop for Segment {
    fn drop(&mut self) {
        self.files.forget(self.seed.number);
    }
}

/// The places whose bodies fit, at least one.
fn within(places: &[Place], bytes_max: usize) -> &[Place] {
    let mut sum = 0;
    let fitting = places.iter().take_while(|place| {
        sum += place.body_bytes();
        sum <= bytes_max as u64
    });
    let count = fitting.count().max(1).min(places.len());
    &places[..count]
}

/// How many of the places, at least one, are worth one read.
fn span(places: &[Place]) -> usize {
    let Some(first) = places.first() else {
        return 0;
    };
    let near = |pair: &&[Place]| match pair {
        [before, after] => {
            let starts = u64::from(after.offset);
            let ends = starts + u64::from(after.bytes);
            starts >= before.end()
                && starts - before.end() <= GAP_BYTES_MAX
                && ends - u64::from(first.offset) <= SPAN_BYTES_MAX
        }
        _ => false,
    };
    1 + places.windows(2).take_while(near).count()
}
