//! Finds and checks the entries in Pulsar's blocks, which are too large to hold and have no checksum.
//!
//! An entry is found by following the lengths of those before it, from the start of the block or a
//! remembered offset. The index says how many entries a block has, so padding is never taken for one.

use crate::format::{
    BLOCK_BYTES_MAX, BLOCK_HEADER_BYTES, Block, ENTRY_HEADER_BYTES, PADDING, RANGE_BYTES,
    block_header,
};
use crate::offloader::lock;
use bytes::{Buf, Bytes};
use crc_fast::crc32_iscsi;
use hulse_ledger_store::Entry;
use hulse_managed_ledger::offload::{LedgerObjects, OffloadError};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex};

const BROKER_ENTRY_METADATA_MAGIC: [u8; 2] = [0x0e, 0x02];
const CHECKSUM_MAGIC: [u8; 2] = [0x0e, 0x01];

/// Where entries start in a data object, by their ids.
#[derive(Default)]
pub(crate) struct Offsets {
    /// The first entry of each range that has been scanned.
    firsts: BTreeMap<i64, u64>,
    /// The entry after the latest read.
    next: Option<(i64, u64)>,
}

/// Moves forward through a block, and holds two ranges at most.
pub(crate) struct Scanner<'a, F> {
    objects: &'a LedgerObjects,
    offsets: &'a Mutex<Offsets>,
    /// Returns the range with a number, if there is one.
    fetch: F,
    /// An even and an odd range with their numbers, because a header can span two.
    held: [Option<(usize, Arc<Block>)>; 2],
    /// The rest of the block, from the current entry on.
    entries: Range<i64>,
    bytes: Range<u64>,
}

impl<'a, F, D> Scanner<'a, F>
where
    F: FnMut(usize) -> Option<D>,
    D: Future<Output = Result<Arc<Block>, OffloadError>>,
{
    pub(crate) fn new(objects: &'a LedgerObjects, offsets: &'a Mutex<Offsets>, fetch: F) -> Self {
        Scanner {
            objects,
            offsets,
            fetch,
            held: [None, None],
            entries: 0..0,
            bytes: 0..0,
        }
    }

    /// Returns `first`, which is in `block`, and then more up to `last`, `bytes_max`, the size of a
    /// range or an error.
    pub(crate) async fn read(
        &mut self,
        block: (Range<i64>, Range<u64>),
        (first, last): (i64, i64),
        bytes_max: usize,
    ) -> Result<Vec<Entry>, OffloadError> {
        let found = async {
            self.seek(block, first).await?;
            let length = self.length().await?;
            self.take(length).await
        };
        let found = found.await.inspect_err(|error| {
            // The offset may have come from a damaged length.
            if let OffloadError::Damaged(_) = error {
                let mut offsets = lock(self.offsets);
                offsets.firsts.remove(&self.entries.start);
                offsets.next = None;
            }
        })?;
        let (mut total, mut entries) = (found.body.len(), vec![found]);
        while self.entries.start <= last
            && !self.entries.is_empty()
            && let Ok(length) = self.length().await
            && total + length <= bytes_max
            && total + length + entries.len() * ENTRY_HEADER_BYTES <= RANGE_BYTES as usize
            && let Ok(entry) = self.take(length).await
        {
            total += length;
            entries.push(entry);
        }
        if !self.entries.is_empty() {
            lock(self.offsets).next = Some((self.entries.start, self.bytes.start));
        }
        Ok(entries)
    }

    /// Checks every entry of a block.
    pub(crate) async fn check(
        &mut self,
        block: (Range<i64>, Range<u64>),
    ) -> Result<(), OffloadError> {
        let first = block.0.start;
        self.seek(block, first).await?;
        while !self.entries.is_empty() {
            let length = self.length().await?;
            self.take(length).await?;
        }
        Ok(())
    }

    /// The bodies on the way are not checked, so a damaged one hides no other entry.
    async fn seek(
        &mut self,
        block: (Range<i64>, Range<u64>),
        entry: i64,
    ) -> Result<(), OffloadError> {
        (self.entries, self.bytes) = block;
        let nearest = {
            let offsets = lock(self.offsets);
            let first = offsets.firsts.range(..=entry).next_back();
            let next = offsets.next.filter(|next| next.0 <= entry);
            next.max(first.map(|(entry, offset)| (*entry, *offset)))
        };
        if let Some(nearest) = nearest.filter(|nearest| self.entries.contains(&nearest.0)) {
            (self.entries.start, self.bytes.start) = nearest;
        } else {
            let expected = block_header(self.bytes.end - self.bytes.start, self.entries.start);
            let mut header = [0; BLOCK_HEADER_BYTES];
            self.fill(self.bytes.start, &mut header).await?;
            if !header.starts_with(&expected) {
                return Err(self.damaged("is in a block with a wrong header"));
            }
            self.bytes.start += BLOCK_HEADER_BYTES as u64;
        }
        while self.entries.start < entry {
            let length = self.length().await?;
            self.advance(length);
        }
        Ok(())
    }

    /// The length of the current entry's body.
    async fn length(&mut self) -> Result<usize, OffloadError> {
        let mut header = [0; ENTRY_HEADER_BYTES];
        self.fill(self.bytes.start, &mut header).await?;
        let mut header = &header[..];
        let length = header.get_u32();
        if header.get_i64() != self.entries.start {
            return Err(self.damaged("has a wrong id"));
        }
        let room = self.bytes.end - self.bytes.start - ENTRY_HEADER_BYTES as u64;
        if u64::from(length) > room.min(BLOCK_BYTES_MAX) {
            return Err(self.damaged("has an impossible length"));
        }
        Ok(length as usize)
    }

    /// Checks the current entry, and moves to the next.
    async fn take(&mut self, length: usize) -> Result<Entry, OffloadError> {
        let (entry, start) = (
            self.entries.start,
            self.bytes.start + ENTRY_HEADER_BYTES as u64,
        );
        let mut body = vec![0; length];
        self.fill(start, &mut body).await?;
        match checksum_of(&body).ok_or_else(|| self.damaged("is not a message"))? {
            (Some(checksum), covered) if checksum == crc32_iscsi(covered) => {}
            (Some(_), _) => return Err(self.damaged("does not match its checksum")),
            (None, _) => self.check_end(start + length as u64).await?,
        }
        self.advance(length);
        Ok(Entry {
            entry,
            body: Bytes::from(body),
        })
    }

    /// Without a checksum, only what follows an entry confirms its length.
    async fn check_end(&mut self, end: u64) -> Result<(), OffloadError> {
        let mut after = [0; ENTRY_HEADER_BYTES];
        let after = &mut after[..ENTRY_HEADER_BYTES.min((self.bytes.end - end) as usize)];
        self.fill(end, after).await?;
        let next = self.entries.start + 1;
        let is_right = match next < self.entries.end {
            true => after.ends_with(&next.to_be_bytes()),
            false => after
                .chunks(PADDING.len())
                .all(|it| PADDING.starts_with(it)),
        };
        is_right
            .then_some(())
            .ok_or_else(|| self.damaged("does not end where its length says"))
    }

    fn advance(&mut self, length: usize) {
        let range = self.bytes.start / RANGE_BYTES;
        self.entries.start += 1;
        self.bytes.start += (ENTRY_HEADER_BYTES + length) as u64;
        if self.bytes.start / RANGE_BYTES != range && !self.entries.is_empty() {
            lock(self.offsets)
                .firsts
                .insert(self.entries.start, self.bytes.start);
        }
    }

    /// Copies the block's bytes from `offset` on.
    async fn fill(&mut self, mut offset: u64, mut out: &mut [u8]) -> Result<(), OffloadError> {
        if offset + out.len() as u64 > self.bytes.end {
            return Err(self.damaged("is beyond the end of its block"));
        }
        while !out.is_empty() {
            let number = (offset / RANGE_BYTES) as usize;
            let held = &mut self.held[number % 2];
            if held.as_ref().is_none_or(|held| held.0 != number) {
                *held = match (self.fetch)(number) {
                    Some(download) => Some((number, download.await?)),
                    None => None,
                };
            }
            let start = (offset % RANGE_BYTES) as usize;
            let length = out.len().min(RANGE_BYTES as usize - start);
            let Some(bytes) = held
                .as_ref()
                .and_then(|held| held.1.bytes.get(start..start + length))
            else {
                return Err(self.damaged("is truncated"));
            };
            out[..length].copy_from_slice(bytes);
            (offset, out) = (offset + length as u64, &mut out[length..]);
        }
        Ok(())
    }

    fn damaged(&self, problem: &str) -> OffloadError {
        let (entry, offset, key) = (
            self.entries.start,
            self.bytes.start,
            self.objects.data_key(),
        );
        OffloadError::Damaged(format!(
            "entry {entry} at offset {offset} of {key} {problem}"
        ))
    }
}

/// An entry's checksum if it has one, and the bytes that it covers. `None` if the entry ends within
/// its headers, as it nearly always seems to when a magic is damaged.
fn checksum_of(mut entry: &[u8]) -> Option<(Option<u32>, &[u8])> {
    if entry.is_empty() {
        return Some((None, entry));
    }
    if let Some(mut section) = entry.strip_prefix(&BROKER_ENTRY_METADATA_MAGIC) {
        let length = section.try_get_u32().ok()?;
        entry = section.get(length as usize..)?;
    }
    let mut checksum = None;
    if let Some(section) = entry.strip_prefix(&CHECKSUM_MAGIC) {
        entry = section;
        checksum = Some(entry.try_get_u32().ok()?);
    }
    let (metadata_length, rest) = entry.split_first_chunk()?;
    (u32::from_be_bytes(*metadata_length) as usize <= rest.len()).then_some((checksum, entry))
}
