//! The segment that takes records, and the two ways in which it is closed.

use std::sync::Arc;

use hulse_io::{DiskFile, Preallocation};

use crate::error::LogError;
use crate::footer::FooterBuilder;
use crate::group::Group;
use crate::log::Sealed;
use crate::record::{HEAD_BYTES, Place, Record, align};
use crate::segment::Segment;

/// Pages of the system's cache, bytes.
const PAGE_BYTES: u64 = 4096;

/// Longest padding behind a group.
const ZEROS: [u8; PAGE_BYTES as usize + 8] = [0; PAGE_BYTES as usize + 8];

/// The segment being written.
pub(crate) struct Active {
    pub segment: Arc<Segment>,
    pub file: Arc<dyn DiskFile>,
    /// How those of the file came to be.
    pub blocks: Preallocation,
    pub size: u32,
    pub end: u32,
    pub footer: FooterBuilder,
}

impl Active {
    /// How many of the records fit before the footer that they would need.
    pub fn fitting(&self, records: &[Record]) -> usize {
        let mut end = u64::from(self.end);
        let fits = |(position, record): &(usize, &Record)| {
            end = align(end + (HEAD_BYTES + record.body.len()) as u64);
            end + self.footer.bytes_with(position + 1) as u64 <= u64::from(self.size)
        };
        records.iter().enumerate().take_while(fits).count()
    }

    /// One vectored write and one sync.
    pub fn write_group(&mut self, group: &[Record]) -> Result<Vec<Place>, LogError> {
        let start = self.end;
        let laid = Group::lay(group, self.segment.seed(), start, start);
        // Up to the end of the page: a page that is written whole need not be read first.
        let end = align(laid.end);
        let page_end = end.next_multiple_of(PAGE_BYTES);
        let padding = (page_end.min(u64::from(self.size)).max(end) - laid.end) as usize;
        let slices = laid.slices(&ZEROS[..padding]);
        let written = self
            .file
            .write_at(&slices, u64::from(start))
            .and_then(|()| self.file.sync_data());
        written.map_err(|error| LogError::Io(error.to_string()))?;
        self.end = end as u32;
        for (record, place) in group.iter().zip(&laid.places) {
            self.footer.add(record.ledger, record.entry, *place);
        }
        Ok(laid.places)
    }

    /// Writes the footer at the end of the pre-written file and syncs it.
    pub fn close_full(&mut self) -> Result<Sealed, LogError> {
        let start = self.size - self.footer.bytes_with(0) as u32;
        let (bytes, runs) =
            std::mem::take(&mut self.footer).encode(self.segment.seed(), start, self.end);
        let written = self
            .file
            .write_at(&[&bytes], u64::from(start))
            .and_then(|()| self.file.sync_data());
        written.map_err(|error| LogError::Io(error.to_string()))?;
        Ok(Sealed {
            segment: Arc::clone(&self.segment),
            runs,
        })
    }

    /// Closes it although it is not full.
    pub fn close_early(&mut self) -> Result<Sealed, LogError> {
        let footer = std::mem::take(&mut self.footer);
        write_footer_and_cut(Arc::clone(&self.segment), &*self.file, self.end, footer)
    }
}

/// Closes a segment that is not full: the footer follows the records and the rest of the file is given back.
pub(crate) fn write_footer_and_cut(
    segment: Arc<Segment>,
    file: &dyn DiskFile,
    end: u32,
    footer: FooterBuilder,
) -> Result<Sealed, LogError> {
    let (bytes, runs) = footer.encode(segment.seed(), end, end);
    let written = file
        .write_at(&[&bytes], u64::from(end))
        .and_then(|()| file.set_len(u64::from(end) + bytes.len() as u64))
        .and_then(|()| file.sync_all());
    written.map_err(|error| LogError::Io(format!("cannot close {}: {error}", segment.path())))?;
    Ok(Sealed { segment, runs })
}
