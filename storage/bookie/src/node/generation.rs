//! Proves that a bookie's disk and the metadata store have the same history.
//!
//! Both hold a number, the generation, which the bookie raises at each start and stop and soon after
//! each change of its disk. If either is restored from a backup, its number is behind. A raise first
//! records the attempt on the disk, then writes the store, and then records the success, so a crash
//! at any point leaves the store's number within the disk's two.
//!
//! The file is one 512-byte block, which is written in place and needs no free space:
//!
//! ```text
//! 4 version (1), 8 confirmed, 8 attempted, 8 acceptance, 8 newest ledger, 8 origin, 4 CRC-32C, zeros
//! ```

use std::io;

use bytes::{Buf, BufMut};
use crc_fast::CrcAlgorithm;
use hulse_bookkeeper_wire::recovery_keys::StoredGeneration;
use hulse_io::{Disk, OpenMode};

/// The file is in the log's directory, so that the two are not restored apart.
pub const GENERATION_FILE: &str = "log/GENERATION";
const DIRECTORY: &str = "log";

const VERSION: u32 = 1;
const FIELD_BYTES: usize = 44;
const FILE_BYTES: usize = 512;

/// How a disk relates to the metadata store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Continuity {
    /// Neither has lost anything.
    Proven,
    /// The store lacks ledgers, and may give out their ids again.
    StoreIsOlder,
    /// The same, but an operator has accepted it.
    RestoreAccepted,
    /// The disk may lack entries and fences that the bookie has confirmed.
    DiskIsOlder,
}

/// The disk's side.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Generation {
    /// The store has had this number.
    confirmed: u64,
    /// It has had no higher one.
    attempted: u64,
    /// The last acceptance that was used.
    acceptance: u64,
    /// The highest ledger id that was checked before the confirmed raise, plus one.
    ledgers_end: i64,
    /// Identifies the file itself, or 0 after a clean stop.
    origin: u64,
}

impl Generation {
    /// Reads the file. A missing or damaged one counts as the oldest possible.
    ///
    /// # Errors
    /// The file cannot be read, or a later version has written it.
    pub fn load(disk: &dyn Disk) -> io::Result<Generation> {
        let file = disk.open(GENERATION_FILE, OpenMode::CreateOrOpen)?;
        disk.sync_dir(DIRECTORY)?;
        let bytes = file.read_bytes(0, FILE_BYTES)?;
        let intact = (bytes.split_at_checked(FIELD_BYTES))
            .filter(|(fields, rest)| rest.starts_with(&checksum(fields)));
        let Some((mut fields, _)) = intact else {
            return Ok(Generation::default());
        };
        if fields.get_u32() != VERSION {
            let text = format!("a later version of Hulse has written {GENERATION_FILE}");
            return Err(io::Error::other(text));
        }
        Ok(Generation {
            confirmed: fields.get_u64(),
            attempted: fields.get_u64(),
            acceptance: fields.get_u64(),
            ledgers_end: fields.get_i64(),
            origin: fields.get_u64(),
        })
    }

    /// Writes the file durably.
    ///
    /// # Errors
    /// The disk has failed.
    pub fn save(&self, disk: &dyn Disk) -> io::Result<()> {
        let mut bytes = Vec::with_capacity(FILE_BYTES);
        bytes.put_u32(VERSION);
        bytes.put_u64(self.confirmed);
        bytes.put_u64(self.attempted);
        bytes.put_u64(self.acceptance);
        bytes.put_i64(self.ledgers_end);
        bytes.put_u64(self.origin);
        bytes.extend(checksum(&bytes));
        bytes.resize(FILE_BYTES, 0);
        let file = disk.open(GENERATION_FILE, OpenMode::ReadWriteOnce)?;
        file.write_at(&[&bytes], 0)?;
        file.sync_data()
    }

    /// Compares the disk with the store.
    #[must_use]
    pub fn compare(&self, stored: StoredGeneration) -> Continuity {
        if stored.number > self.attempted {
            Continuity::DiskIsOlder
        } else if ![0, self.acceptance].contains(&stored.acceptance) {
            Continuity::RestoreAccepted
        } else if stored.number < self.confirmed {
            Continuity::StoreIsOlder
        } else {
            Continuity::Proven
        }
    }

    /// Whether the file, now identified by `origin`, was copied from a bookie that had not stopped.
    /// That bookie may have confirmed more entries before its next raise.
    #[must_use]
    pub fn is_live_copy(&self, origin: u64) -> bool {
        ![0, origin].contains(&self.origin)
    }

    /// Whether it was ever raised.
    #[must_use]
    pub fn is_confirmed(&self) -> bool {
        self.confirmed > 0
    }

    /// Whether a store with this generation has given out this ledger id.
    #[must_use]
    pub fn covers(&self, ledger: i64) -> bool {
        ledger < self.ledgers_end
    }

    /// The highest id that it [covers](Generation::covers), or -1.
    #[must_use]
    pub fn highest_ledger(&self) -> i64 {
        self.ledgers_end - 1
    }

    /// Begins a raise. Save this, and then write the result over `stored`. `origin` identifies the
    /// file, and is 0 if the bookie has stopped.
    pub fn attempt(&mut self, stored: StoredGeneration, origin: u64) -> StoredGeneration {
        self.attempted = self.attempted.max(stored.number) + 1;
        self.origin = origin;
        StoredGeneration {
            number: self.attempted,
            acceptance: 0,
        }
    }

    /// Ends a raise that has replaced `stored`. `newest` is the highest ledger id that the store was
    /// shown to know before the raise. Save this.
    pub fn confirm(&mut self, stored: StoredGeneration, newest: Option<i64>) {
        self.confirmed = self.attempted;
        if stored.acceptance != 0 {
            self.acceptance = stored.acceptance;
        }
        self.ledgers_end = self.ledgers_end.max(newest.map_or(0, |id| id + 1));
    }
}

fn checksum(fields: &[u8]) -> [u8; 4] {
    (crc_fast::checksum(CrcAlgorithm::Crc32Iscsi, fields) as u32).to_be_bytes()
}

#[cfg(test)]
mod tests;
