//! Writes a compacted segment from the live entries of older segments.
//!
//! The file is written under a temporary name that is removed at startup, then sealed, synced and
//! renamed. It is therefore always complete and needs no proof of sync. It also proves nothing
//! about other segments, regardless of its number, because the log keeps writing its active segment
//! concurrently.

use std::sync::Arc;

use hulse_io::{DiskFile, OpenMode};

use crate::error::LogError;
use crate::file_cache::FileCache;
use crate::file_names::{FileName, SEGMENTS, path};
use crate::footer::FooterBuilder;
use crate::group::Group;
use crate::header::{FLAG_COMPACTED, HEADER_BYTES, Header};
use crate::log::{DiskLog, SealedSegment};
use crate::record::{ChecksumSeed, RECORD_HEADER_BYTES, Record, align};
use crate::segment::Segment;
use crate::settings::LogSettings;

/// Bytes between syncs, so that other syncs do not wait for a whole segment to be flushed.
const SYNC_BYTES: u32 = 4 * 1024 * 1024;

/// Writes a compacted segment on any thread. Dropping it unfinished removes the file.
pub struct CompactionWriter {
    files: Arc<FileCache>,
    settings: LogSettings,
    seed: ChecksumSeed,
    temporary: String,
    file: Arc<dyn DiskFile>,
    end: u32,
    synced: u32,
    footer: FooterBuilder,
    is_finished: bool,
}

impl DiskLog {
    /// Starts a compacted segment.
    ///
    /// # Errors
    /// An I/O error occurred. The log is unaffected.
    pub fn compaction_writer(&mut self) -> Result<CompactionWriter, LogError> {
        let number = self.allocate_number()?;
        let (files, settings, store_id) = self.segment_context();
        let temporary = settings.path(&path(FileName::Compacting(number)));
        let header = Header {
            flags: FLAG_COMPACTED,
            number,
            size: settings.segment_bytes,
            predecessor: (0, 0),
            store_id,
        };
        let created = files
            .disk()
            .open(&temporary, OpenMode::CreateNew)
            .and_then(|file| file.write_at(&[&header.encode()], 0).map(|()| file));
        let file = created.map_err(|error| {
            // A leftover file is removed at the next startup.
            let _ = files.disk().remove(&temporary);
            LogError::from_disk("cannot start a compacted segment", &error)
        })?;
        Ok(CompactionWriter {
            footer: FooterBuilder::new(settings.kind),
            files,
            settings,
            seed: ChecksumSeed { store_id, number },
            temporary,
            file,
            end: HEADER_BYTES,
            synced: 0,
            is_finished: false,
        })
    }
}

impl CompactionWriter {
    /// How many leading records fit into the segment.
    pub fn fit_count(&self, records: &[Record]) -> usize {
        let mut end = u64::from(self.end);
        let fits = |(position, record): &(usize, &Record)| {
            end = align(end + (RECORD_HEADER_BYTES + record.body.len()) as u64);
            end + self.footer.bytes_with(position + 1) as u64
                <= u64::from(self.settings.segment_bytes)
        };
        records.iter().enumerate().take_while(fits).count()
    }

    /// Whether no record has been written.
    pub fn is_empty(&self) -> bool {
        self.end == HEADER_BYTES
    }

    /// Appends records. They take effect when [`CompactionWriter::finish`] returns.
    ///
    /// # Errors
    /// The disk is full, an I/O error occurred, or the records do not fit.
    pub fn write(&mut self, records: &[Record]) -> Result<(), LogError> {
        if self.fit_count(records) < records.len() {
            let text = format!(
                "{}: the records do not fit into one segment",
                self.temporary
            );
            return Err(LogError::Io(text));
        }
        let group = Group::new(records, &self.seed, self.end, HEADER_BYTES);
        let written = self
            .file
            .write_at(&group.slices(&[]), u64::from(self.end))
            .and_then(|()| match align(group.end) as u32 - self.synced {
                unsynced if unsynced >= SYNC_BYTES => {
                    self.synced = align(group.end) as u32;
                    self.file.sync_data()
                }
                _ => Ok(()),
            });
        written.map_err(|error| LogError::from_disk(&self.temporary, &error))?;
        self.end = align(group.end) as u32;
        for (record, location) in records.iter().zip(&group.locations) {
            self.footer.add(record.ledger, record.entry, *location);
        }
        Ok(())
    }

    /// Seals the segment and makes it durable under its final name.
    ///
    /// # Errors
    /// The disk is full or an I/O error occurred. The source segments must then be kept.
    pub fn finish(mut self) -> Result<SealedSegment, LogError> {
        let footer = std::mem::take(&mut self.footer);
        let (bytes, runs) = footer.encode(&self.seed, self.end, self.end);
        let final_path = self
            .settings
            .path(&path(FileName::Segment(self.seed.number)));
        let finished = self
            .file
            .write_at(&[&bytes], u64::from(self.end))
            .and_then(|()| self.file.sync_all())
            .and_then(|()| self.files.disk().rename(&self.temporary, &final_path));
        finished.map_err(|error| LogError::from_disk(&self.temporary, &error))?;
        // The rename is not durable yet. The source segments must be kept until it is.
        self.is_finished = true;
        self.files
            .disk()
            .sync_dir(&self.settings.path(SEGMENTS))
            .map_err(|error| LogError::from_disk(&final_path, &error))?;
        let segment = Segment::new(self.seed, final_path, &self.files);
        self.files.insert(segment.number(), &self.file, false);
        Ok(SealedSegment { segment, runs })
    }
}

impl Drop for CompactionWriter {
    fn drop(&mut self) {
        if !self.is_finished {
            // A leftover file is removed at the next startup.
            let _ = self.files.disk().remove(&self.temporary);
        }
    }
}
