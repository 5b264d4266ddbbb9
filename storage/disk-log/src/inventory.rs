//! The inventory of a bookie's log: the segments that must exist, and whether records were lost.
//!
//! Clients close a ledger where bookies deny having the next entry, so a bookie must notice a
//! missing file. A segment is listed only after its name is durable, and is unlisted before it is
//! removed.
//!
//! ```text
//! 0   8  magic "HulseInv"
//! 8   4  flags; 1: synced records were lost, and it is unknown which
//! 12     segment numbers, 8 bytes each
//!     4  CRC32C of store id, 0, 0, and the bytes before it
//! ```
//! All numbers are big-endian. The file is replaced atomically, like the manifest.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use hulse_io::{Disk, OpenMode};

use crate::manifest::{replace_file, take};
use crate::record::ChecksumSeed;
use crate::settings::LogSettings;

const MAGIC: &[u8; 8] = b"HulseInv";
const NAME: &str = "INVENTORY";
const FLAG_LOST: u32 = 1;

/// A log's inventory. Changes take effect with [`Inventory::store`].
pub(crate) struct Inventory {
    disk: Arc<dyn Disk>,
    settings: LogSettings,
    seed: ChecksumSeed,
    segments: BTreeSet<u64>,
    has_lost_records: bool,
    is_stored: bool,
}

impl Inventory {
    /// An inventory without segments.
    pub(crate) fn new(disk: &Arc<dyn Disk>, settings: &LogSettings, store_id: [u8; 16]) -> Self {
        Inventory {
            disk: Arc::clone(disk),
            settings: settings.clone(),
            seed: ChecksumSeed {
                store_id,
                number: 0,
            },
            segments: BTreeSet::new(),
            has_lost_records: false,
            is_stored: false,
        }
    }

    /// Reads the file. A missing or damaged one may have recorded a loss, so it counts as one.
    pub(crate) fn load(mut self) -> io::Result<Inventory> {
        let path = self.settings.path(NAME);
        let decoded = match self.disk.open(&path, OpenMode::Read) {
            Ok(file) => self.decode(&file.read_bytes(0, file.len()? as usize)?),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };
        if decoded.is_none() {
            tracing::error!("{path} is missing or damaged, so the log may be incomplete");
        }
        self.is_stored = decoded.is_some();
        (self.has_lost_records, self.segments) = decoded.unwrap_or((true, BTreeSet::new()));
        Ok(self)
    }

    fn decode(&self, bytes: &[u8]) -> Option<(bool, BTreeSet<u64>)> {
        let (mut rest, crc) = bytes.split_last_chunk::<4>()?;
        if self.seed.crc(0, &[rest]).to_be_bytes() != *crc || &take::<8>(&mut rest)? != MAGIC {
            return None;
        }
        let flags = u32::from_be_bytes(take(&mut rest)?);
        let numbers = rest.as_chunks::<8>().0.iter().copied();
        Some((
            flags & FLAG_LOST != 0,
            numbers.map(u64::from_be_bytes).collect(),
        ))
    }

    pub(crate) fn segments(&self) -> &BTreeSet<u64> {
        &self.segments
    }

    pub(crate) fn has_lost_records(&self) -> bool {
        self.has_lost_records
    }

    pub(crate) fn insert(&mut self, number: u64) {
        self.is_stored &= !self.segments.insert(number);
    }

    pub(crate) fn remove(&mut self, number: u64) {
        self.is_stored &= !self.segments.remove(&number);
    }

    pub(crate) fn record_loss(&mut self) {
        self.is_stored &= std::mem::replace(&mut self.has_lost_records, true);
    }

    /// Makes the changes durable, if there are any.
    pub(crate) fn store(&mut self) -> io::Result<()> {
        if self.is_stored {
            return Ok(());
        }
        let flags = if self.has_lost_records { FLAG_LOST } else { 0 };
        let mut bytes = [&MAGIC[..], &flags.to_be_bytes()].concat();
        bytes.extend(self.segments.iter().flat_map(|number| number.to_be_bytes()));
        bytes.extend(self.seed.crc(0, &[&bytes]).to_be_bytes());
        replace_file(&*self.disk, &self.settings, NAME, &bytes)?;
        self.is_stored = true;
        Ok(())
    }

    /// Like `store`, for changes that only list segments. They are retried with the next change.
    pub(crate) fn store_additions(&mut self) {
        if let Err(error) = self.store() {
            tracing::warn!(%error, "cannot add a segment to the log's inventory; will retry later");
        }
    }
}
