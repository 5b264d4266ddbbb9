//! A segment made of what is left of older ones, so that their files can go.
//!
//! It is written under a name that a start removes, closed with its footer, synced, and only then renamed: it is whole
//! from the first moment it counts. So nothing in it has to be vouched for, and it vouches for nothing: the log goes on
//! writing its own segment meanwhile, whatever the numbers say.

use std::sync::Arc;

use hulse_io::{DiskFile, OpenMode};

use crate::error::LogError;
use crate::footer::FooterBuilder;
use crate::group::Group;
use crate::header::{HEADER_BYTES, Header, SURVIVORS};
use crate::log::{DiskLog, Sealed};
use crate::names::{Named, SEGMENTS, path};
use crate::open_files::OpenFiles;
use crate::record::{HEAD_BYTES, Record, Seed, align};
use crate::segment::Segment;
use crate::settings::LogSettings;

/// So many bytes are synced at a time, so that the syncs of others do not wait for a whole segment.
const SYNC_BYTES: u32 = 4 * 1024 * 1024;

/// A segment of survivors in the making. Any thread may fill it; dropped unfinished, it leaves nothing behind.
pub struct Survivors {
    files: Arc<OpenFiles>,
    settings: LogSettings,
    seed: Seed,
    temporary: String,
    file: Arc<dyn DiskFile>,
    end: u32,
    synced: u32,
    footer: FooterBuilder,
    is_finished: bool,
}

impl DiskLog {
    /// Begins a segment for survivors of others.
    ///
    /// # Errors
    /// The disk said no. The log itself is none the worse.
    pub fn survivors(&mut self) -> Result<Survivors, LogError> {
        let number = self.take_number()?;
        let (files, settings, store_id) = self.surroundings();
        let temporary = settings.path(&path(Named::Survivors(number)));
        let header = Header {
            flags: SURVIVORS,
            number,
            size: settings.segment_bytes,
            predecessor: (0, 0),
            store_id,
        };
        let begun = files
            .disk()
            .open(&temporary, OpenMode::CreateNew)
            .and_then(|file| file.write_at(&[&header.encode()], 0).map(|()| file));
        let file = begun.map_err(|error| {
            // What is left of it is removed at the next start.
            let _ = files.disk().remove(&temporary);
            LogError::from_disk("cannot begin a segment of survivors", &error)
        })?;
        Ok(Survivors {
            files,
            settings,
            seed: Seed { store_id, number },
            temporary,
            file,
            end: HEADER_BYTES,
            synced: 0,
            footer: FooterBuilder::default(),
            is_finished: false,
        })
    }
}

impl Survivors {
    /// How many of these records, from the first on, there is room for.
    pub fn fitting(&self, records: &[Record]) -> usize {
        let mut end = u64::from(self.end);
        let fits = |(position, record): &(usize, &Record)| {
            end = align(end + (HEAD_BYTES + record.body.len()) as u64);
            end + self.footer.bytes_with(position + 1) as u64
                <= u64::from(self.settings.segment_bytes)
        };
        records.iter().enumerate().take_while(fits).count()
    }

    /// Nothing was written yet.
    pub fn is_empty(&self) -> bool {
        self.end == HEADER_BYTES
    }

    /// Adds records; they count when [`Survivors::finish`] has returned.
    ///
    /// # Errors
    /// The disk is full or said no, or there are more of them than one segment takes.
    pub fn write(&mut self, records: &[Record]) -> Result<(), LogError> {
        if self.fitting(records) < records.len() {
            let text = format!("{}: more survivors than one segment takes", self.temporary);
            return Err(LogError::Io(text));
        }
        let group = Group::lay(records, &self.seed, self.end, HEADER_BYTES);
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
        for (record, place) in records.iter().zip(&group.places) {
            self.footer.add(record.ledger, record.entry, *place);
        }
        Ok(())
    }

    /// Closes it. From now on it is a segment like others, and lasts.
    ///
    /// # Errors
    /// The disk is full or said no; nothing of it counts then.
    pub fn finish(mut self) -> Result<Sealed, LogError> {
        let footer = std::mem::take(&mut self.footer);
        let (bytes, runs) = footer.encode(&self.seed, self.end, self.end);
        let place = self.settings.path(&path(Named::Segment(self.seed.number)));
        let finished = self
            .file
            .write_at(&[&bytes], u64::from(self.end))
            .and_then(|()| self.file.sync_all())
            .and_then(|()| self.files.disk().rename(&self.temporary, &place));
        finished.map_err(|error| LogError::from_disk(&self.temporary, &error))?;
        // It has its name now, whether or not that lasts: what it was made of must stay until it does.
        self.is_finished = true;
        self.files
            .disk()
            .sync_dir(&self.settings.path(SEGMENTS))
            .map_err(|error| LogError::from_disk(&place, &error))?;
        let segment = Segment::new(self.seed, place, &self.files);
        self.files.keep(segment.number(), &self.file, false);
        Ok(Sealed { segment, runs })
    }
}

impl Drop for Survivors {
    fn drop(&mut self) {
        if !self.is_finished {
            // If it stays, the next start removes it.
            let _ = self.files.disk().remove(&self.temporary);
        }
    }
}
