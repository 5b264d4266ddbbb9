//! Opening a directory: reads footers, scans what has none, mends the tail, and says what was found.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use hulse_io::{Disk, DiskFile, OpenMode, Preallocation};

use crate::active::write_footer_and_cut;
use crate::error::LogError;
use crate::footer::{Footer, FooterBuilder, Run};
use crate::header::{HEADER_BYTES, Header, SURVIVORS};
use crate::log::DiskLog;
use crate::manifest::Manifest;
use crate::names::{Named, SEGMENTS, parse, path};
use crate::open_files::OpenFiles;
use crate::poisoned;
use crate::record::{Place, Seed};
use crate::scan::{Scan, Vouch, scan};
use crate::segment::Segment;
use crate::settings::LogSettings;
use crate::spares::{Spare, Spares};
use crate::unread_ends::UnreadEnds;

/// Bytes of a doubtful tail written again at once.
const PIECE_BYTES: usize = 1024 * 1024;

/// More numbers than a log gives to segments between two backups.
const NUMBERS_FORGOTTEN_MAX: u64 = 1 << 32;

/// What opening found.
#[derive(Debug, Default)]
pub struct Recovery {
    /// Every segment that holds entries, the oldest first.
    pub segments: Vec<RecoveredSegment>,
    /// Segments that had to be read through because they had no good footer; poisoned ones do not count.
    pub scanned: u32,
    /// Places where bytes were lost that had been synced. A power cut alone never leaves one.
    pub damaged: u32,
    /// Segments whose header did not pass. A power cut alone never leaves one.
    pub damaged_headers: u32,
    /// Newest segments whose file is shorter than a crash leaves it: somebody cut it, and what was confirmed behind the
    /// cut is lost. A power cut alone never leaves one.
    pub cut_short: u32,
    /// Whether an unconfirmed group was dropped, whole or in part.
    pub tail_cut: bool,
}

/// A segment and the entries in it.
#[derive(Debug)]
pub struct RecoveredSegment {
    /// The segment.
    pub segment: Arc<Segment>,
    /// Entries whose places are listed in its footer.
    pub runs: Vec<Run>,
    /// Entries found by a scan of a segment whose footer is damaged: ledger, first entry, places.
    pub listed: Vec<(i64, i64, Vec<Place>)>,
    /// Made of what was left of older segments, some of which may still be there and hold the same.
    pub holds_survivors: bool,
    /// The disk failed to read some of it: there may be more entries in it than are known, and the file must stay.
    pub is_partly_unread: bool,
}

impl DiskLog {
    /// Opens a log, or makes one. No entry is read; see [`Recovery`] for where they lie.
    ///
    /// # Errors
    /// [`LogError::Refused`]: the directory is not one that this program may write to. [`LogError::Io`] and
    /// [`LogError::Full`]: the disk said no; nothing confirmed was changed.
    pub fn open(
        disk: Arc<dyn Disk>,
        settings: LogSettings,
    ) -> Result<(DiskLog, Recovery), LogError> {
        settings.check()?;
        let manifest = open_manifest(&*disk, &settings)?;
        let names = disk
            .list(&settings.path(SEGMENTS))
            .map_err(|error| LogError::from_disk("cannot list the segments", &error))?;
        let names: Vec<Named> = names.iter().filter_map(|name| parse(name)).collect();
        let manifest = expect_newest(manifest, &names);
        let spares = open_spares(&disk, &settings, &names)?;
        let poisoned = poisoned::ends(&*disk, &settings, &names)
            .map_err(|error| LogError::from_disk("cannot remove a mark", &error))?;
        let files = OpenFiles::new(disk, settings.open_files_max);
        let opening = Opening {
            files: &files,
            settings: &settings,
            manifest: &manifest,
            unread_ends: UnreadEnds::among(&names),
            poisoned,
            recovery: Recovery::default(),
        };
        let (recovery, predecessor) = opening.run(&names)?;
        let log = DiskLog::new(files, settings, manifest, spares, predecessor);
        Ok((log, recovery))
    }
}

fn open_manifest(disk: &dyn Disk, settings: &LogSettings) -> Result<Manifest, LogError> {
    let failed = |error: io::Error| LogError::from_disk("cannot make the log's directory", &error);
    let found = Manifest::load(disk, settings)?;
    let segments = settings.path(SEGMENTS);
    disk.create_dir(&segments).map_err(failed)?;
    if found.is_none() && !disk.list(&segments).map_err(failed)?.is_empty() {
        return Err(LogError::Refused(format!(
            "{segments} holds segments, but the MANIFEST beside it is gone; restore it from a backup"
        )));
    }
    // The process that made these directories may have died before it synced them.
    let mut below = settings.directory.as_str();
    while !below.is_empty() {
        below = below.rsplit_once('/').map_or("", |(above, _)| above);
        disk.sync_dir(below).map_err(failed)?;
    }
    if let Some(manifest) = found {
        // Or before it synced the manifest's name. A spare that outlived it would keep the next start from going on.
        disk.sync_dir(&settings.directory).map_err(failed)?;
        return Ok(manifest);
    }
    let manifest = Manifest {
        features: 0,
        store_id: settings.store_id,
        segment_bytes: settings.segment_bytes,
        number_ceiling: 1,
    };
    manifest.store(disk, settings)?;
    Ok(manifest)
}

/// One that was put back from a backup knows less than there is. The numbers that it takes for unused name segments, or are in
/// checksums of spares that were segments.
fn expect_newest(mut manifest: Manifest, names: &[Named]) -> Manifest {
    let numbers = names.iter().filter_map(|named| match named {
        Named::Segment(number) | Named::Survivors(number) => Some(*number),
        Named::Spare(_) | Named::Preparing(_) | Named::UnreadEnd(_) | Named::Poisoned(..) => None,
    });
    if let Some(highest) = numbers.max().filter(|it| *it >= manifest.number_ceiling) {
        manifest.number_ceiling = highest.saturating_add(NUMBERS_FORGOTTEN_MAX);
        tracing::warn!(
            highest,
            "the MANIFEST of the log is older than its newest segments, as if it came from a backup; the log goes on all the same"
        );
    }
    manifest
}

fn open_spares(
    disk: &Arc<dyn Disk>,
    settings: &LogSettings,
    names: &[Named],
) -> Result<Spares, LogError> {
    let failed = |error: io::Error| LogError::from_disk("cannot look through the spares", &error);
    let next = names.iter().map(|named| match named {
        Named::Spare(number) | Named::Preparing(number) => number + 1,
        Named::Segment(_) | Named::Survivors(_) | Named::UnreadEnd(_) | Named::Poisoned(..) => 0,
    });
    let spares = Spares::new(Arc::clone(disk), settings.clone(), next.max().unwrap_or(0));
    for named in names {
        let place = settings.path(&path(*named));
        match named {
            Named::Segment(_) | Named::UnreadEnd(_) | Named::Poisoned(..) => {}
            Named::Preparing(_) | Named::Survivors(_) => disk.remove(&place).map_err(failed)?,
            Named::Spare(number) => {
                let file = disk.open(&place, OpenMode::Read).map_err(failed)?;
                let fits = file.len().map_err(failed)? == u64::from(settings.segment_bytes);
                if fits && spares.ready() < settings.spares_max {
                    // What nobody knows any more, costs a little time at worst.
                    let (number, blocks) = (*number, Preallocation::ZeroFill);
                    spares.put(Spare { number, blocks });
                } else {
                    disk.remove(&place).map_err(failed)?;
                }
            }
        }
    }
    // A process that was killed may have renamed a segment to one of them and not synced that. Were it overwritten now, a cut
    // could leave the old name on it. Or it had just named the survivors of segments that go now.
    disk.sync_dir(&settings.path(SEGMENTS)).map_err(failed)?;
    Ok(spares)
}

/// A segment file before it is known what counts of it. It is closed again: there may be more than may be open.
struct Candidate {
    number: u64,
    place: String,
    header: Option<Header>,
    footer: Option<Footer>,
}

impl Candidate {
    fn holds_survivors(&self) -> bool {
        let flags = self.header.map_or(0, |header| header.flags);
        flags & SURVIVORS != 0
    }
}

struct Opening<'a> {
    files: &'a Arc<OpenFiles>,
    settings: &'a LogSettings,
    manifest: &'a Manifest,
    unread_ends: UnreadEnds,
    /// Where the records of each end.
    poisoned: BTreeMap<u64, u32>,
    recovery: Recovery,
}

impl Opening<'_> {
    /// Goes through the segments, the oldest first; returns the last one's number and the end of its records.
    fn run(mut self, names: &[Named]) -> Result<(Recovery, (u64, u32)), LogError> {
        let mut candidates = Vec::new();
        for named in names {
            if let Named::Segment(number) = named {
                candidates.push(self.candidate(*number)?);
            }
        }
        self.make_last_footer_last(&candidates)?;
        let mut predecessor = (0, 0);
        for position in 0..candidates.len() {
            let number = candidates[position].number;
            let vouch = match self.poisoned.get(&number) {
                Some(end) => Vouch::UpTo(*end),
                None if self.unread_ends.were_unread(number) => Vouch::Nobody,
                None => vouch_for(&candidates, position),
            };
            let footer = candidates[position].footer.take();
            let candidate = &candidates[position];
            let recovered = match footer {
                Some(footer) => Ok(Some(self.closed_segment(candidate, footer))),
                None => self.scan_segment(candidate, vouch),
            };
            let recovered =
                recovered.map_err(|error| LogError::from_disk(&candidate.place, &error))?;
            if let Some((segment, end)) = recovered {
                if !candidate.holds_survivors() && !self.unread_ends.are_unread(candidate.number) {
                    predecessor = (segment.segment.number(), end);
                }
                self.recovery.segments.push(segment);
            }
        }
        let unmarked = self
            .unread_ends
            .unmark_others(self.files.disk(), self.settings);
        unmarked.map_err(|error| LogError::from_disk("cannot remove a mark", &error))?;
        Ok((self.recovery, predecessor))
    }

    /// The process may have ended because the sync of its last footer failed. The system may show it all the same until it needs the
    /// memory, and what is trusted now is not looked at again. All earlier ones were on the disk before the next segment began.
    fn make_last_footer_last(&self, candidates: &[Candidate]) -> Result<(), LogError> {
        let mut own = candidates.iter().rev();
        let Some(last) = own.find(|candidate| !candidate.holds_survivors()) else {
            return Ok(());
        };
        if last.footer.is_none() {
            return Ok(());
        }
        let file = self.files.disk().open(&last.place, OpenMode::ReadWrite);
        let written = file.and_then(|file| Footer::write_again(&*file, &self.seed(last.number)));
        written.map_err(|error| LogError::from_disk(&last.place, &error))
    }

    fn candidate(&mut self, number: u64) -> Result<Candidate, LogError> {
        let place = self.settings.path(&path(Named::Segment(number)));
        let failed = |error: io::Error| LogError::from_disk("cannot open a segment", &error);
        let file = self.files.disk().open(&place, OpenMode::Read);
        let file = file.map_err(failed)?;
        let mut block = vec![0; HEADER_BYTES as usize];
        // A header that cannot be read is as good as a damaged one.
        let count = file.read_at(&mut block, 0).unwrap_or(0);
        let header = Header::decode(&block[..count]);
        if header.is_some_and(|header| header.store_id != self.manifest.store_id) {
            // Its records would look like none at all, and a segment without any is removed.
            return Err(LogError::Refused(format!(
                "{place} belongs to another log than the MANIFEST: one of them was put here from elsewhere; bring them together \
                 again"
            )));
        }
        let header = header.filter(|header| header.number == number);
        if header.is_none() {
            self.recovery.damaged_headers += 1;
            tracing::warn!(segment = %place, "the header of a segment is damaged; its records are looked for all the same");
        }
        // One that cannot be read is as good as a damaged one.
        let footer = Footer::load(&*file, &self.seed(number)).unwrap_or(None);
        Ok(Candidate {
            number,
            place,
            header,
            footer: footer.filter(|_| !self.poisoned.contains_key(&number)),
        })
    }

    fn seed(&self, number: u64) -> Seed {
        Seed {
            store_id: self.manifest.store_id,
            number,
        }
    }

    fn segment(&self, candidate: &Candidate) -> Arc<Segment> {
        let seed = self.seed(candidate.number);
        Segment::new(seed, candidate.place.clone(), self.files)
    }

    fn closed_segment(&self, candidate: &Candidate, footer: Footer) -> (RecoveredSegment, u32) {
        let recovered = RecoveredSegment {
            segment: self.segment(candidate),
            runs: footer.runs,
            listed: Vec::new(),
            holds_survivors: candidate.holds_survivors(),
            is_partly_unread: false,
        };
        (recovered, footer.records_end)
    }

    fn scan_segment(
        &mut self,
        candidate: &Candidate,
        vouch: Vouch,
    ) -> io::Result<Option<(RecoveredSegment, u32)>> {
        let disk = self.files.disk();
        let file = disk.open(&candidate.place, OpenMode::ReadWrite)?;
        let segment = self.segment(candidate);
        match self.poisoned.contains_key(&candidate.number) {
            true => segment.poison(),
            false => self.recovery.scanned += 1,
        }
        let found = scan(&*file, segment.seed(), vouch)?;
        self.recovery.damaged += found.damaged;
        self.recovery.tail_cut |= found.tail_cut;
        if found.is_end_unread {
            tracing::error!(segment = %candidate.place, "the disk cannot read the end of the newest segment: messages that were confirmed last may be missing. Topics that may have some there wait, all others are served, and new messages go to another file. This one is kept; check the disk (errors in the system's log) and start again, or put a copy of the file in its place");
        } else if found.is_partly_unread {
            tracing::error!(segment = %candidate.place, "the disk cannot read parts of a segment: entries there are missing, all others are served. The file is kept; check the disk (errors in the system's log) and start again, or restore the file from a copy");
        } else if found.damaged > 0 {
            tracing::warn!(segment = %candidate.place, places = found.damaged, "a segment is damaged; entries in these places are lost, all others are readable");
        }
        if vouch == Vouch::Nobody {
            self.report_cut_file(candidate, &*file, &found)?;
        }
        if vouch != Vouch::Nobody {
            let mut kept = keep_as_found(segment, &found);
            kept.holds_survivors = candidate.holds_survivors();
            return Ok(Some((kept, found.end)));
        }
        // One that bore the mark keeps it until it has a footer: later segments say nothing about it.
        let was_unread = self.unread_ends.were_unread(candidate.number);
        if found.is_end_unread || (found.is_partly_unread && was_unread) {
            self.unread_ends
                .mark(disk, self.settings, candidate.number)?;
        } else if found.end == HEADER_BYTES {
            // Nothing was ever confirmed in it. Were it back beside a newer segment, that would vouch for it.
            disk.remove(&candidate.place)?;
            disk.sync_dir(&self.settings.path(SEGMENTS))?;
            return Ok(None);
        }
        let end = found.end;
        write_doubtful_part_again(&*file, &found)?;
        if found.is_partly_unread {
            // A footer would say that nothing else was in it.
            return Ok(Some((keep_as_found(segment, &found), end)));
        }
        Ok(Some((close_tail(segment, &*file, found)?, end)))
    }
}

impl Opening<'_> {
    /// A segment takes records in a file of full length, which was synced before its first record. Only closing it cuts
    /// it, to the exact end of its footer, and only when all its records are confirmed. Any other length is not ours.
    fn report_cut_file(
        &mut self,
        candidate: &Candidate,
        file: &dyn DiskFile,
        found: &Scan,
    ) -> io::Result<()> {
        let bytes = file.len()?;
        let full = u64::from(self.manifest.segment_bytes);
        let mut footer = FooterBuilder::default();
        for found in &found.entries {
            footer.add(found.ledger, found.entry, found.place);
        }
        let closed = u64::from(found.end) + footer.bytes_with(0) as u64;
        if bytes < full && bytes != closed {
            self.recovery.cut_short += 1;
            tracing::warn!(
                segment = %candidate.place, bytes, full,
                "the file of the newest segment was cut short by something else than a crash: entries behind the cut are \
                 lost, although they were confirmed; restore the directory from a backup if there is one"
            );
        }
        Ok(())
    }
}

/// What later segments say about one.
fn vouch_for(candidates: &[Candidate], position: usize) -> Vouch {
    let number = candidates[position].number;
    if candidates[position].holds_survivors() {
        return Vouch::All;
    }
    let later = candidates[position + 1..]
        .iter()
        .filter(|later| !later.holds_survivors())
        .filter_map(|later| later.header);
    let mut vouch = Vouch::Nobody;
    for header in later {
        if header.predecessor.0 == number {
            return Vouch::UpTo(header.predecessor.1);
        }
        vouch = Vouch::All;
    }
    vouch
}

/// A segment without a footer of which not everything can be read: its file is left alone.
fn keep_as_found(segment: Arc<Segment>, found: &Scan) -> RecoveredSegment {
    let mut listed: Vec<(i64, i64, Vec<Place>)> = Vec::new();
    let mut entries = found.entries.clone();
    entries.sort_by_key(|found| (found.ledger, found.entry));
    for found in entries {
        match listed.last_mut() {
            Some((ledger, first, places))
                if *ledger == found.ledger
                    && first.checked_add(places.len() as i64) == Some(found.entry) =>
            {
                places.push(found.place);
            }
            _ => listed.push((found.ledger, found.entry, vec![found.place])),
        }
    }
    RecoveredSegment {
        segment,
        runs: Vec::new(),
        listed,
        holds_survivors: false,
        is_partly_unread: found.is_partly_unread,
    }
}

/// Of the last segment, so that it lasts.
fn write_doubtful_part_again(file: &dyn DiskFile, found: &Scan) -> io::Result<()> {
    let mut at = u64::from(found.doubtful_from);
    let end = u64::from(found.end);
    while at < end {
        let mut piece = vec![0; PIECE_BYTES.min((end - at) as usize)];
        let count = file.read_at(&mut piece, at)?;
        piece.truncate(count.max(1));
        file.write_at(&[&piece], at)?;
        at += piece.len() as u64;
    }
    file.sync_data()
}

/// Closes the last segment.
fn close_tail(
    segment: Arc<Segment>,
    file: &dyn DiskFile,
    found: Scan,
) -> io::Result<RecoveredSegment> {
    let mut footer = FooterBuilder::default();
    for found in &found.entries {
        footer.add(found.ledger, found.entry, found.place);
    }
    let sealed = write_footer_and_cut(segment, file, found.end, footer)
        .map_err(|error| io::Error::other(error.to_string()))?;
    Ok(RecoveredSegment {
        segment: sealed.segment,
        runs: sealed.runs,
        listed: Vec::new(),
        holds_survivors: false,
        is_partly_unread: false,
    })
}
