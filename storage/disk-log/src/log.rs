//! The log writer: queues entries, commits them in groups, and starts and seals segments.

use std::io;
use std::sync::Arc;

use hulse_io::{OpenMode, Preallocation};

use crate::active::ActiveSegment;
use crate::error::LogError;
use crate::file_cache::FileCache;
use crate::file_names::{FileName, SEGMENTS, path};
use crate::footer::{FooterBuilder, Run};
use crate::header::{HEADER_BYTES, Header};
use crate::inventory::Inventory;
use crate::manifest::Manifest;
use crate::poisoned;
use crate::record::{ChecksumSeed, Location, Record};
use crate::segment::Segment;
use crate::settings::LogSettings;
use crate::spare_pool::{Spare, SparePool};

/// Segment numbers reserved per manifest write.
const NUMBER_BLOCK_SIZE: u64 = 64;

/// The entry log. Has a single writer; its segments can be read from any thread.
pub struct DiskLog {
    files: Arc<FileCache>,
    settings: LogSettings,
    manifest: Manifest,
    /// Only a bookie's log has one.
    inventory: Option<Inventory>,
    next_number: u64,
    spares: SparePool,
    active: Option<ActiveSegment>,
    /// The previous segment's number and the end offset of its records.
    predecessor: (u64, u32),
    queued: Vec<Record>,
    removed: Vec<Arc<Segment>>,
    /// Files renamed to spares, awaiting a directory sync.
    renamed: Vec<u64>,
    poison_reason: Option<String>,
}

/// The result of a commit.
#[derive(Debug, Default)]
pub struct CommitResult {
    /// Locations of the durable entries, in append order. Only a prefix if `failed` is set.
    pub located: Vec<(Arc<Segment>, Location)>,
    /// Segments sealed during the commit.
    pub sealed: Vec<SealedSegment>,
    /// A segment abandoned after a failed write. It has no footer.
    pub poisoned: Option<Arc<Segment>>,
    /// The error that stopped the commit. The remaining entries may or may not exist after a
    /// restart.
    pub failed: Option<LogError>,
}

/// A segment whose footer has been written.
#[derive(Debug)]
pub struct SealedSegment {
    /// The segment.
    pub segment: Arc<Segment>,
    /// The runs in its footer.
    pub runs: Vec<Run>,
}

impl DiskLog {
    pub(crate) fn new(
        files: Arc<FileCache>,
        settings: LogSettings,
        manifest: Manifest,
        inventory: Option<Inventory>,
        spares: SparePool,
        predecessor: (u64, u32),
    ) -> DiskLog {
        DiskLog {
            files,
            settings,
            next_number: manifest.number_ceiling,
            manifest,
            inventory,
            spares,
            active: None,
            predecessor,
            queued: Vec::new(),
            removed: Vec::new(),
            renamed: Vec::new(),
            poison_reason: None,
        }
    }

    /// Queues an entry for the next commit. The caller must bound the queue.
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

    /// Number of entries awaiting a commit.
    pub fn queued(&self) -> usize {
        self.queued.len()
    }

    /// Writes and syncs all queued entries. A failed write or sync poisons its segment, and the
    /// remaining entries go to a new one. If that also fails, the whole log is poisoned. A full
    /// disk only leaves the remaining entries unwritten.
    pub fn commit(&mut self) -> CommitResult {
        let mut done = CommitResult::default();
        let queued = std::mem::take(&mut self.queued);
        if queued.is_empty() {
            return done;
        }
        if let Err(error) = self.write_queued(&queued, &mut done) {
            done.failed = Some(self.poison_on_io_error(error));
        }
        done
    }

    /// Proves that the last group was synced, so that recovery takes damage in it for corruption and
    /// not for a torn write. The next group does the same, so call this when none follows.
    pub fn mark_synced(&mut self) -> CommitResult {
        let mut done = CommitResult::default();
        let outcome = match self.write_sync_marker(&mut done) {
            // The poison marker is a proof too.
            Err(LogError::Io(reason)) => self.poison_active(reason, &mut done),
            outcome => outcome,
        };
        done.failed = outcome.err().map(|error| self.poison_on_io_error(error));
        done
    }

    fn write_sync_marker(&mut self, done: &mut CommitResult) -> Result<(), LogError> {
        self.check_poison()?;
        if let Some(active) = &mut self.active
            && active.is_unproven
            && !active.write_sync_marker()?
        {
            done.sealed
                .extend(self.seal_active(ActiveSegment::seal_full)?);
        }
        Ok(())
    }

    /// Seals the active segment, so that the next startup needs no scan. A later commit starts a
    /// new segment.
    ///
    /// # Errors
    /// An I/O error poisons the log. No confirmed entry is lost.
    pub fn seal(&mut self) -> Result<Option<SealedSegment>, LogError> {
        self.check_poison()?;
        let sealed = self.seal_active(ActiveSegment::seal_early);
        sealed.map_err(|error| self.poison_on_io_error(error))
    }

    /// Schedules an unused sealed segment for removal. [`DiskLog::process_removals`] recycles or
    /// deletes it once no reader holds it.
    pub fn remove(&mut self, segment: Arc<Segment>) {
        self.removed.push(segment);
    }

    /// Adds a segment with a durable name, such as a finished compaction's, to the inventory.
    pub fn add_to_inventory(&mut self, number: u64) {
        if let Some(inventory) = &mut self.inventory {
            inventory.insert(number);
            inventory.store_additions();
        }
    }

    /// Whether any removals are pending.
    pub fn has_removals(&self) -> bool {
        !(self.removed.is_empty() && self.renamed.is_empty())
    }

    /// Recycles or deletes the scheduled segments that no reader holds.
    ///
    /// # Errors
    /// A removal failed and is retried on the next call. The others were still processed.
    pub fn process_removals(&mut self) -> Result<(), LogError> {
        if !self.has_removals() {
            return Ok(());
        }
        if let Some(inventory) = &mut self.inventory {
            for segment in &self.removed {
                inventory.remove(segment.number());
            }
            let stored = inventory.store();
            stored.map_err(|error| LogError::from_disk("cannot write the inventory", &error))?;
        }
        let mut kept = Vec::new();
        let mut reusable = std::mem::take(&mut self.renamed);
        let mut failed = Ok(());
        let capacity = self.spares.capacity();
        for segment in std::mem::take(&mut self.removed) {
            if Arc::strong_count(&segment) > 1 {
                kept.push(segment);
                continue;
            }
            let has_capacity = self.spares.ready() + reusable.len() < capacity;
            match self.reuse_or_delete(&segment, has_capacity) {
                Ok(made) => reusable.extend(made),
                // An earlier attempt took effect although it reported an error.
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
        // The rename must be durable before the spare is overwritten, or a power cut could leave
        // both names on one file.
        let segments = self.settings.path(SEGMENTS);
        if let Err(error) = self.files.disk().sync_dir(&segments) {
            self.renamed = reusable;
            let context = "cannot sync the segments directory";
            return Err(LogError::from_disk(context, &error));
        }
        for number in reusable {
            // A recycled segment's blocks are already written.
            let blocks = Preallocation::ZeroFill;
            self.spares.put(Spare { number, blocks });
        }
        failed
    }

    /// Returns the spare pool, for the preallocation thread.
    pub fn spares(&self) -> SparePool {
        self.spares.clone()
    }

    /// The error that permanently stopped writes, if any.
    pub fn poison_reason(&self) -> Option<&str> {
        self.poison_reason.as_deref()
    }

    /// The size of new segments.
    pub fn segment_bytes(&self) -> u32 {
        self.settings.segment_bytes
    }

    /// The maximum entry body size.
    pub fn body_bytes_max(&self) -> usize {
        self.settings.body_bytes_max()
    }

    fn write_queued(&mut self, queued: &[Record], done: &mut CommitResult) -> Result<(), LogError> {
        self.check_poison()?;
        match self.write(queued, done) {
            Err(LogError::Io(reason)) => {
                self.poison_active(reason, done)?;
                self.write(&queued[done.located.len()..], done)
            }
            outcome => outcome,
        }
    }

    /// On a write error, the failed segment stays active.
    fn write(&mut self, mut rest: &[Record], done: &mut CommitResult) -> Result<(), LogError> {
        if self.should_switch_to_zeroed() {
            self.spares.record_early_rollover();
            done.sealed
                .extend(self.seal_active(ActiveSegment::seal_early)?);
        }
        while !rest.is_empty() {
            let Some(active) = &mut self.active else {
                self.active = Some(self.start_segment()?);
                continue;
            };
            let count = active.fit_count(rest);
            if count > 0 {
                let (group, others) = rest.split_at(count);
                let locations = active.write_group(group)?;
                let segment = &active.segment;
                done.located.extend(
                    locations
                        .into_iter()
                        .map(|location| (Arc::clone(segment), location)),
                );
                rest = others;
            }
            // Invariant: the largest entry that `append` accepts fits into an empty segment.
            assert!(
                count > 0 || active.end > HEADER_BYTES,
                "an entry does not fit into an empty segment"
            );
            if !rest.is_empty() {
                done.sealed
                    .extend(self.seal_active(ActiveSegment::seal_full)?);
            }
        }
        Ok(())
    }

    fn seal_active(
        &mut self,
        seal: fn(&mut ActiveSegment) -> Result<SealedSegment, LogError>,
    ) -> Result<Option<SealedSegment>, LogError> {
        let sealed = self.active.as_mut().map(seal).transpose()?;
        self.take_active();
        Ok(sealed)
    }

    /// Stops writing to the active segment.
    fn take_active(&mut self) -> Option<ActiveSegment> {
        let active = self.active.take()?;
        // A write handle uses more OS resources than a read handle, so let readers reopen the file.
        self.files.remove(active.segment.number());
        self.predecessor = (active.segment.number(), active.end);
        Some(active)
    }

    /// Abandons the active segment after a failed write. If there is none, starting a new segment
    /// failed and there is no fallback.
    fn poison_active(&mut self, reason: String, done: &mut CommitResult) -> Result<(), LogError> {
        let Some(ActiveSegment { segment, end, .. }) = self.take_active() else {
            return Err(LogError::Io(reason));
        };
        poisoned::mark(self.files.disk(), &self.settings, segment.number(), end)
            .map_err(|error| LogError::Io(format!("{reason}; then {error}")))?;
        tracing::error!(
            reason,
            "{} is poisoned because a write to it failed. Unconfirmed entries are written to a \
             new file, confirmed entries are moved out, and the file is then deleted. Check the \
             system log for disk errors",
            segment.path()
        );
        segment.poison();
        done.poisoned = Some(segment);
        Ok(())
    }

    /// The first segment after startup may be allocated but not zero-filled, because a commit was
    /// waiting for it. Each sync of such a file updates the file system journal and takes 50%
    /// longer, so switch as soon as a zero-filled spare is ready.
    fn should_switch_to_zeroed(&self) -> bool {
        let blocks = self.active.as_ref().map(|active| active.blocks);
        blocks == Some(Preallocation::Fallocate) && self.spares.has_written()
    }

    fn start_segment(&mut self) -> Result<ActiveSegment, LogError> {
        let spare = self.spares.take()?;
        let number = match self.allocate_number() {
            Ok(number) => number,
            Err(error) => {
                self.spares.put(spare);
                return Err(error);
            }
        };
        let spare_path = self.settings.path(&path(FileName::Spare(spare.number)));
        let segment_path = self.settings.path(&path(FileName::Segment(number)));
        let seed = ChecksumSeed {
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
        // Even a rename can fail on a full disk. Until it succeeds, the file is still a spare.
        let on_setup_error = |error: io::Error| {
            let error = LogError::from_disk("cannot start a segment", &error);
            if matches!(error, LogError::Full(_)) {
                self.spares.put(spare);
            }
            error
        };
        // After any sync error, including a full disk, the file's state is unknown.
        let on_sync_error = |error| LogError::Io(format!("cannot start a segment: {error}"));
        let file = self
            .files
            .open(&spare_path, OpenMode::ReadWriteOnce)
            .and_then(|file| file.write_at(&[&header.encode()], 0).map(|()| file))
            .map_err(on_setup_error)?;
        file.sync_all().map_err(on_sync_error)?;
        let disk = self.files.disk();
        disk.rename(&spare_path, &segment_path)
            .map_err(on_setup_error)?;
        let synced = disk.sync_dir(&self.settings.path(SEGMENTS));
        synced.map_err(on_sync_error)?;
        self.files.insert(number, &file, true);
        self.add_to_inventory(number);
        Ok(ActiveSegment {
            segment: Segment::new(seed, segment_path, &self.files),
            file,
            blocks: spare.blocks,
            size: self.settings.segment_bytes,
            end: HEADER_BYTES,
            footer: FooterBuilder::new(self.settings.kind),
            is_unproven: false,
        })
    }

    /// The file cache, settings and store id needed to create a segment.
    pub(crate) fn segment_context(&self) -> (Arc<FileCache>, LogSettings, [u8; 16]) {
        let files = Arc::clone(&self.files);
        (files, self.settings.clone(), self.manifest.store_id)
    }

    pub(crate) fn allocate_number(&mut self) -> Result<u64, LogError> {
        if self.next_number >= self.manifest.number_ceiling {
            let mut manifest = self.manifest;
            manifest.number_ceiling = self.next_number + NUMBER_BLOCK_SIZE;
            manifest.segment_bytes = self.settings.segment_bytes;
            manifest.store(self.files.disk(), &self.settings)?;
            self.manifest = manifest;
        }
        self.next_number += 1;
        Ok(self.next_number - 1)
    }

    fn reuse_or_delete(&self, segment: &Segment, has_capacity: bool) -> io::Result<Option<u64>> {
        // A file that cannot be opened can still be deleted.
        let bytes = segment.file_bytes().ok();
        let is_full_size = bytes == Some(u64::from(self.settings.segment_bytes));
        if !is_full_size || !has_capacity || segment.is_poisoned() {
            // Close the file first. Otherwise the slow last close would happen on this thread.
            self.files.remove(segment.number());
            self.files.disk().remove(segment.path())?;
            return Ok(None);
        }
        let spare = self.spares.next_number();
        let spare_path = self.settings.path(&path(FileName::Spare(spare)));
        self.files.disk().rename(segment.path(), &spare_path)?;
        Ok(Some(spare))
    }

    fn check_poison(&self) -> Result<(), LogError> {
        let poisoned = self.poison_reason.clone().map(LogError::Poisoned);
        poisoned.map_or(Ok(()), Err)
    }

    /// Poisons the log on any I/O error except a full disk.
    fn poison_on_io_error(&mut self, error: LogError) -> LogError {
        if let LogError::Io(text) = &error {
            tracing::error!(reason = %text, "the log accepts no more entries: a write failed");
            self.poison_reason.get_or_insert_with(|| text.clone());
        }
        error
    }
}

#[cfg(test)]
mod tests;
