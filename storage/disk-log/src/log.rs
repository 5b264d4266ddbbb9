//! The writer: collects entries, writes them as groups, starts and closes segments.

use std::io;
use std::sync::Arc;

use hulse_io::{OpenMode, Preallocation};

use crate::active::Active;
use crate::error::LogError;
use crate::footer::{FooterBuilder, Run};
use crate::header::{HEADER_BYTES, Header};
use crate::manifest::Manifest;
use crate::names::{Named, SEGMENTS, path};
use crate::open_files::OpenFiles;
use crate::poisoned;
use crate::record::{Place, Record, Seed};
use crate::segment::Segment;
use crate::settings::LogSettings;
use crate::spares::{Spare, Spares};

/// Segment numbers set aside by one write of the manifest.
const NUMBERS_AT_ONCE: u64 = 64;

/// A log. One owner writes; what it hands out may be read from any thread.
pub struct DiskLog {
    files: Arc<OpenFiles>,
    settings: LogSettings,
    manifest: Manifest,
    next_number: u64,
    spares: Spares,
    active: Option<Active>,
    /// The segment closed last and the end of its records.
    predecessor: (u64, u32),
    queued: Vec<Record>,
    removed: Vec<Arc<Segment>>,
    /// Files that have the names of spares, which is not on disk yet.
    renamed: Vec<u64>,
    poison: Option<String>,
}

/// What a commit made last.
#[derive(Debug, Default)]
pub struct Committed {
    /// Where the entries lie, in the order of their appends. Fewer than were appended if `failed` says why.
    pub placed: Vec<(Arc<Segment>, Place)>,
    /// Segments closed on the way: their places are in their footers now.
    pub sealed: Vec<Sealed>,
    /// A segment given up on the way: it takes no more entries, and has no footer.
    pub poisoned: Option<Arc<Segment>>,
    /// Why the rest was not written. It may or may not show up after a restart.
    pub failed: Option<LogError>,
}

/// A segment that got its footer.
#[derive(Debug)]
pub struct Sealed {
    /// The segment.
    pub segment: Arc<Segment>,
    /// What its footer lists.
    pub runs: Vec<Run>,
}

impl DiskLog {
    pub(crate) fn new(
        files: Arc<OpenFiles>,
        settings: LogSettings,
        manifest: Manifest,
        spares: Spares,
        predecessor: (u64, u32),
    ) -> DiskLog {
        DiskLog {
            files,
            settings,
            next_number: manifest.number_ceiling,
            manifest,
            spares,
            active: None,
            predecessor,
            queued: Vec::new(),
            removed: Vec::new(),
            renamed: Vec::new(),
            poison: None,
        }
    }

    /// Queues an entry for the next commit. What waits is bounded by the caller alone.
    ///
    /// # Errors
    /// [`LogError::Poisoned`] or [`LogError::TooLarge`]; nothing was queued.
    pub fn append(&mut self, record: Record) -> Result<(), LogError> {
        self.check_poison()?;
        let bytes_max = self.settings.body_bytes_max();
        if record.body.len() > bytes_max {
            return Err(LogError::TooLarge {
                bytes: record.body.len(),
                bytes_max,
            });
        }
        self.queued.push(record);
        Ok(())
    }

    /// Entries that wait for a commit.
    pub fn queued(&self) -> usize {
        self.queued.len()
    }

    /// Writes and syncs everything queued. What is listed as placed survives a power cut. A failed write or
    /// sync poisons its file, and the rest goes to a new one; if that fails too, the log is poisoned for good. A full disk
    /// only leaves the rest unwritten.
    pub fn commit(&mut self) -> Committed {
        let mut done = Committed::default();
        let queued = std::mem::take(&mut self.queued);
        if queued.is_empty() {
            return done;
        }
        if let Err(error) = self.write_queued(&queued, &mut done) {
            done.failed = Some(self.poisoned_by(error));
        }
        done
    }

    /// Closes the segment being written, so that a start after this has nothing to scan. A later commit
    /// begins another one.
    ///
    /// # Errors
    /// The disk said no; the log is poisoned then, and nothing confirmed is lost.
    pub fn seal(&mut self) -> Result<Option<Sealed>, LogError> {
        self.check_poison()?;
        let sealed = self.close(Active::close_early);
        sealed.map_err(|error| self.poisoned_by(error))
    }

    /// Takes a closed segment that nobody needs: its file becomes a spare or is deleted, once the last reader
    /// let go of it, by [`DiskLog::tidy`].
    pub fn remove(&mut self, segment: Arc<Segment>) {
        self.removed.push(segment);
    }

    /// Some removals were not carried out yet.
    pub fn has_removals(&self) -> bool {
        !(self.removed.is_empty() && self.renamed.is_empty())
    }

    /// Carries out removals that no reader is in the way of.
    ///
    /// # Errors
    /// The disk said no to one of them; all others were carried out, and that one is tried again the next time.
    pub fn tidy(&mut self) -> Result<(), LogError> {
        if !self.has_removals() {
            return Ok(());
        }
        let mut kept = Vec::new();
        let mut reusable = std::mem::take(&mut self.renamed);
        let mut failed = Ok(());
        let room = self.spares.room();
        for segment in std::mem::take(&mut self.removed) {
            if Arc::strong_count(&segment) > 1 {
                kept.push(segment);
                continue;
            }
            let has_room = self.spares.ready() + reusable.len() < room;
            match self.reuse_or_delete(&segment, has_room) {
                Ok(made) => reusable.extend(made),
                // An earlier try that failed had done it after all.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => {
                    let error = LogError::from_disk("cannot remove a segment", &error);
                    failed = failed.and(Err(error));
                    kept.push(segment);
                }
            }
        }
        self.removed = kept;
        if reusable.is_empty() {
            return failed;
        }
        // A spare is overwritten soon. Its old name has to be gone for good by then, or a cut could leave
        // both names on one file.
        let segments = self.settings.path(SEGMENTS);
        if let Err(error) = self.files.disk().sync_dir(&segments) {
            self.renamed = reusable;
            let doing = "cannot sync the directory of segments";
            return Err(LogError::from_disk(doing, &error));
        }
        for number in reusable {
            // It was full of records.
            let blocks = Preallocation::ZeroFill;
            self.spares.put(Spare { number, blocks });
        }
        failed
    }

    /// For a thread that makes spares ahead of time.
    pub fn spares(&self) -> Spares {
        self.spares.clone()
    }

    /// Why nothing can be written any more, if so.
    pub fn poison(&self) -> Option<&str> {
        self.poison.as_deref()
    }

    /// Bytes of a new segment.
    pub fn segment_bytes(&self) -> u32 {
        self.settings.segment_bytes
    }

    /// The longest body of an entry, in bytes.
    pub fn body_bytes_max(&self) -> usize {
        self.settings.body_bytes_max()
    }

    fn write_queued(&mut self, queued: &[Record], done: &mut Committed) -> Result<(), LogError> {
        self.check_poison()?;
        match self.write(queued, done) {
            Err(LogError::Io(reason)) => {
                self.give_up_file(reason, done)?;
                self.write(&queued[done.placed.len()..], done)
            }
            outcome => outcome,
        }
    }

    /// A segment to which something could not be written stays the active one.
    fn write(&mut self, mut rest: &[Record], done: &mut Committed) -> Result<(), LogError> {
        if self.has_better_file() {
            self.spares.leave_early();
            done.sealed.extend(self.close(Active::close_early)?);
        }
        while !rest.is_empty() {
            let Some(active) = &mut self.active else {
                self.active = Some(self.start_segment()?);
                continue;
            };
            let count = active.fitting(rest);
            if count > 0 {
                let (group, others) = rest.split_at(count);
                let places = active.write_group(group)?;
                let segment = &active.segment;
                done.placed
                    .extend(places.into_iter().map(|place| (Arc::clone(segment), place)));
                rest = others;
            }
            // Invariant: an empty segment has room for the largest entry that `append` lets in.
            assert!(
                count > 0 || active.end > HEADER_BYTES,
                "an entry does not fit into an empty segment"
            );
            if !rest.is_empty() {
                done.sealed.extend(self.close(Active::close_full)?);
            }
        }
        Ok(())
    }

    fn close(
        &mut self,
        how: fn(&mut Active) -> Result<Sealed, LogError>,
    ) -> Result<Option<Sealed>, LogError> {
        let sealed = self.active.as_mut().map(how).transpose()?;
        self.leave();
        Ok(sealed)
    }

    /// Nothing more is written to the active segment.
    fn leave(&mut self) -> Option<Active> {
        let active = self.active.take()?;
        // Who writes needs more of the system for a file than who reads: readers open it anew.
        self.files.forget(active.segment.number());
        self.predecessor = (active.segment.number(), active.end);
        Some(active)
    }

    /// A write failed. Without an active segment it was one for a new file, and there is nothing better to turn to.
    fn give_up_file(&mut self, reason: String, done: &mut Committed) -> Result<(), LogError> {
        let Some(Active { segment, end, .. }) = self.leave() else {
            return Err(LogError::Io(reason));
        };
        poisoned::mark(self.files.disk(), &self.settings, segment.number(), end)
            .map_err(|error| LogError::Io(format!("{reason}; then {error}")))?;
        tracing::error!(
            reason,
            "{} is poisoned, since a write to it failed: entries without a receipt are written to a new file, \
             those that were confirmed are moved out of it, then it is deleted. Check the disk (errors in the system's log)",
            segment.path()
        );
        segment.poison();
        done.poisoned = Some(segment);
        Ok(())
    }

    /// The first segment after a start may be one whose blocks were only promised, since somebody waited for it. Each sync in
    /// such a file makes a note in the journal of the file system and takes half as long again. So it is left as soon as there
    /// is a file with written blocks.
    fn has_better_file(&self) -> bool {
        let blocks = self.active.as_ref().map(|active| active.blocks);
        blocks == Some(Preallocation::Fallocate) && self.spares.has_written()
    }

    fn start_segment(&mut self) -> Result<Active, LogError> {
        let spare = self.spares.take()?;
        let number = match self.take_number() {
            Ok(number) => number,
            Err(error) => {
                self.spares.put(spare);
                return Err(error);
            }
        };
        let spare_path = self.settings.path(&path(Named::Spare(spare.number)));
        let segment_path = self.settings.path(&path(Named::Segment(number)));
        let seed = Seed {
            store_id: self.manifest.store_id,
            number,
        };
        let header = Header {
            flags: 0,
            number,
            size: self.settings.segment_bytes,
            predecessor: self.predecessor,
            store_id: self.manifest.store_id,
        };
        // A file system may need room for a name, too. Until it has one it is a spare.
        let unnamed = |error: io::Error| {
            let error = LogError::from_disk("cannot start a segment", &error);
            if matches!(error, LogError::Full(_)) {
                self.spares.put(spare);
            }
            error
        };
        // Whatever a sync says, nobody knows what it kept.
        let unsynced = |error| LogError::Io(format!("cannot start a segment: {error}"));
        let file = self
            .files
            .open(&spare_path, OpenMode::ReadWriteOnce)
            .and_then(|file| file.write_at(&[&header.encode()], 0).map(|()| file))
            .map_err(unnamed)?;
        file.sync_all().map_err(unsynced)?;
        let disk = self.files.disk();
        disk.rename(&spare_path, &segment_path).map_err(unnamed)?;
        let lasts = disk.sync_dir(&self.settings.path(SEGMENTS));
        lasts.map_err(unsynced)?;
        self.files.keep(number, &file, true);
        Ok(Active {
            segment: Segment::new(seed, segment_path, &self.files),
            file,
            blocks: spare.blocks,
            size: self.settings.segment_bytes,
            end: HEADER_BYTES,
            footer: FooterBuilder::default(),
        })
    }

    /// What a segment is made with: the files, the settings, the store's id.
    pub(crate) fn surroundings(&self) -> (Arc<OpenFiles>, LogSettings, [u8; 16]) {
        let files = Arc::clone(&self.files);
        (files, self.settings.clone(), self.manifest.store_id)
    }

    pub(crate) fn take_number(&mut self) -> Result<u64, LogError> {
        if self.next_number >= self.manifest.number_ceiling {
            let mut manifest = self.manifest;
            manifest.number_ceiling = self.next_number + NUMBERS_AT_ONCE;
            manifest.segment_bytes = self.settings.segment_bytes;
            manifest.store(self.files.disk(), &self.settings)?;
            self.manifest = manifest;
        }
        self.next_number += 1;
        Ok(self.next_number - 1)
    }

    fn reuse_or_delete(&self, segment: &Segment, has_room: bool) -> io::Result<Option<u64>> {
        // One that cannot be opened can still be removed.
        let bytes = segment.file_bytes().ok();
        let is_whole = bytes == Some(u64::from(self.settings.segment_bytes));
        if !is_whole || !has_room || segment.is_poisoned() {
            // Or its file would be closed last here, which may take long.
            self.files.forget(segment.number());
            self.files.disk().remove(segment.path())?;
            return Ok(None);
        }
        let spare = self.spares.name();
        let spare_path = self.settings.path(&path(Named::Spare(spare)));
        self.files.disk().rename(segment.path(), &spare_path)?;
        Ok(Some(spare))
    }

    fn check_poison(&self) -> Result<(), LogError> {
        let poisoned = self.poison.clone().map(LogError::Poisoned);
        poisoned.map_or(Ok(()), Err)
    }

    /// A full disk is no reason to distrust it; everything else is.
    fn poisoned_by(&mut self, error: LogError) -> LogError {
        if let LogError::Io(text) = &error {
            tracing::error!(reason = %text, "the log takes no more entries: a write failed");
            self.poison.get_or_insert_with(|| text.clone());
        }
        error
    }
}
