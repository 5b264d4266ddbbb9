//! Records laid out one after another, ready for one vectored write.

use crate::record::{
    ChecksumSeed, Location, RECORD_HEADER_BYTES, Record, align, encode_record_header,
};

/// The on-disk layout of a group of records. Bodies are borrowed, not copied.
pub(crate) struct Group<'a> {
    records: &'a [Record],
    /// For each record, the previous record's padding followed by its own header.
    frames: Vec<u8>,
    frame_ends: Vec<usize>,
    /// The location of each record.
    pub(crate) locations: Vec<Location>,
    /// End offset of the last record, excluding padding.
    pub(crate) end: u64,
}

impl<'a> Group<'a> {
    /// Lays out records from offset `start`. Everything before `group_start` must be synced.
    pub(crate) fn new(
        records: &'a [Record],
        seed: &ChecksumSeed,
        start: u32,
        group_start: u32,
    ) -> Group<'a> {
        let mut group = Group {
            records,
            frames: Vec::with_capacity(records.len() * (RECORD_HEADER_BYTES + 8)),
            frame_ends: Vec::with_capacity(records.len()),
            locations: Vec::with_capacity(records.len()),
            end: u64::from(start),
        };
        for record in records {
            // Invariant: the caller keeps groups inside their segment, whose size fits 32 bits.
            let offset = align(group.end) as u32;
            let padding = (u64::from(offset) - group.end) as usize;
            group.frames.extend(std::iter::repeat_n(0, padding));
            let head = encode_record_header(record, seed, offset, group_start);
            group.frames.extend_from_slice(&head);
            group.frame_ends.push(group.frames.len());
            let bytes = (RECORD_HEADER_BYTES + record.body.len()) as u32;
            group.locations.push(Location { offset, bytes });
            group.end = u64::from(offset) + u64::from(bytes);
        }
        group
    }

    /// The slices to write, followed by `padding`.
    pub(crate) fn slices<'b>(&'b self, padding: &'b [u8]) -> Vec<&'b [u8]> {
        let mut slices: Vec<&[u8]> = Vec::with_capacity(self.records.len() * 2 + 1);
        let mut frame_start = 0;
        for (record, frame_end) in self.records.iter().zip(&self.frame_ends) {
            slices.push(&self.frames[frame_start..*frame_end]);
            slices.push(&record.body);
            frame_start = *frame_end;
        }
        slices.push(padding);
        slices
    }
}
