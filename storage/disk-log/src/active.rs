//! The active segment: appending groups and sealing.

use std::sync::Arc;

use hulse_io::{DiskFile, Preallocation};

use crate::error::LogError;
use crate::footer::FooterBuilder;
use crate::group::Group;
use crate::log::SealedSegment;
use crate::record::{Location, RECORD_HEADER_BYTES, Record, align, encode_sync_marker};
use crate::segment::Segment;

/// Page size of the page cache.
const PAGE_BYTES: u64 = 4096;

/// The longest possible padding after a group.
const ZEROS: [u8; PAGE_BYTES as usize + 8] = [0; PAGE_BYTES as usize + 8];

/// The segment being written.
pub(crate) struct ActiveSegment {
    pub segment: Arc<Segment>,
    pub file: Arc<dyn DiskFile>,
    /// How the file's blocks were preallocated.
    pub blocks: Preallocation,
    pub size: u32,
    pub end: u32,
    pub footer: FooterBuilder,
    /// Whether nothing follows the last entries to prove that they were synced.
    pub is_unproven: bool,
}

impl ActiveSegment {
    /// How many of the records fit, allowing for the footer.
    pub fn fit_count(&self, records: &[Record]) -> usize {
        let mut end = u64::from(self.end);
        let fits = |(position, record): &(usize, &Record)| {
            end = align(end + (RECORD_HEADER_BYTES + record.body.len()) as u64);
            end + self.footer.bytes_with(position + 1) as u64 <= u64::from(self.size)
        };
        records.iter().enumerate().take_while(fits).count()
    }

    /// One vectored write and one sync.
    pub fn write_group(&mut self, group: &[Record]) -> Result<Vec<Location>, LogError> {
        let start = self.end;
        let layout = Group::new(group, self.segment.seed(), start, start);
        self.write_and_sync(&layout.slices(self.padding(layout.end)), layout.end)?;
        self.is_unproven = true;
        for (record, location) in group.iter().zip(&layout.locations) {
            self.footer.add(record.ledger, record.entry, *location);
        }
        Ok(layout.locations)
    }

    /// Writes and syncs a sync marker. Returns false if it does not fit.
    pub fn write_sync_marker(&mut self) -> Result<bool, LogError> {
        let end = u64::from(self.end) + RECORD_HEADER_BYTES as u64;
        if end + self.footer.bytes() as u64 > u64::from(self.size) {
            return Ok(false);
        }
        let marker = encode_sync_marker(self.segment.seed(), self.end);
        self.write_and_sync(&[&marker, self.padding(end)], end)?;
        self.is_unproven = false;
        Ok(true)
    }

    /// Zeros from `end` to the page boundary, so that the kernel need not read the page first.
    fn padding(&self, end: u64) -> &'static [u8] {
        let page_end = end.next_multiple_of(PAGE_BYTES).min(u64::from(self.size));
        &ZEROS[..(page_end.max(align(end)) - end) as usize]
    }

    /// Appends records that end at `end`.
    fn write_and_sync(&mut self, slices: &[&[u8]], end: u64) -> Result<(), LogError> {
        let written = self
            .file
            .write_at(slices, u64::from(self.end))
            .and_then(|()| self.file.sync_data());
        written.map_err(|error| LogError::Io(error.to_string()))?;
        self.end = align(end) as u32;
        Ok(())
    }

    /// Writes the footer at the end of the preallocated file and syncs it.
    pub fn seal_full(&mut self) -> Result<SealedSegment, LogError> {
        let start = self.size - self.footer.bytes() as u32;
        let (bytes, runs) =
            std::mem::take(&mut self.footer).encode(self.segment.seed(), start, self.end);
        let written = self
            .file
            .write_at(&[&bytes], u64::from(start))
            .and_then(|()| self.file.sync_data());
        written.map_err(|error| LogError::Io(error.to_string()))?;
        Ok(SealedSegment {
            segment: Arc::clone(&self.segment),
            runs,
        })
    }

    /// Seals the segment before it is full.
    pub fn seal_early(&mut self) -> Result<SealedSegment, LogError> {
        let footer = std::mem::take(&mut self.footer);
        write_footer_and_truncate(Arc::clone(&self.segment), &*self.file, self.end, footer)
    }
}

/// Seals a partly filled segment: writes the footer after the records and truncates the file.
pub(crate) fn write_footer_and_truncate(
    segment: Arc<Segment>,
    file: &dyn DiskFile,
    end: u32,
    footer: FooterBuilder,
) -> Result<SealedSegment, LogError> {
    let (bytes, runs) = footer.encode(segment.seed(), end, end);
    let written = file
        .write_at(&[&bytes], u64::from(end))
        .and_then(|()| file.set_len(u64::from(end) + bytes.len() as u64))
        .and_then(|()| file.sync_all());
    written.map_err(|error| LogError::Io(format!("cannot seal {}: {error}", segment.path())))?;
    Ok(SealedSegment { segment, runs })
}
