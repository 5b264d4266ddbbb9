//! The manifest, which identifies a log directory and its format.
//!
//! ```text
//! 0   8  magic "HulseLog"
//! 8   4  format version
//! 12  8  incompatible features, one bit each; 1: a bookie's log
//! 20 16  store id, random
//! 36  4  size of new segments when this was written, in bytes
//! 40  8  ceiling: this and all higher segment numbers are unused
//! 48  4  CRC32C of the 48 bytes before it
//! ```
//! All numbers are big-endian. The file is replaced atomically: write a temporary file, sync it,
//! rename it and sync the directory.

use std::io;

use crc_fast::crc32_iscsi;
use hulse_io::{Disk, OpenMode};

use crate::error::LogError;
use crate::settings::{LogKind, LogSettings};

/// The version that this program writes, and the newest it reads.
pub const FORMAT_VERSION: u32 = 1;
/// Marks a bookie's log: its footers have holes and overlapping runs, a record's body starts with
/// the client's digest, and it has an inventory.
pub const FEATURE_BOOKIE: u64 = 1;
/// The incompatible features that this version supports.
pub const KNOWN_FEATURES: u64 = FEATURE_BOOKIE;

const MAGIC: &[u8; 8] = b"HulseLog";
const NAME: &str = "MANIFEST";
const BYTES: usize = 52;

/// The manifest of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Manifest {
    /// Bits of features without which the data cannot be read.
    pub features: u64,
    /// Seeds every checksum.
    pub store_id: [u8; 16],
    /// Size of new segments, in bytes.
    pub segment_bytes: u32,
    /// Segment numbers from here on are unused.
    pub number_ceiling: u64,
}

impl Manifest {
    /// What the log belongs to.
    pub fn kind(&self) -> LogKind {
        match self.features & FEATURE_BOOKIE {
            0 => LogKind::Embedded,
            _ => LogKind::Bookie,
        }
    }

    /// Encodes the manifest.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(BYTES);
        bytes.extend_from_slice(MAGIC);
        bytes.extend_from_slice(&FORMAT_VERSION.to_be_bytes());
        bytes.extend_from_slice(&self.features.to_be_bytes());
        bytes.extend_from_slice(&self.store_id);
        bytes.extend_from_slice(&self.segment_bytes.to_be_bytes());
        bytes.extend_from_slice(&self.number_ceiling.to_be_bytes());
        let crc = crc32_iscsi(&bytes);
        bytes.extend_from_slice(&crc.to_be_bytes());
        bytes
    }

    /// Decodes a manifest. `directory` is used in error messages.
    ///
    /// # Errors
    /// [`LogError::Rejected`] if the file is not a manifest, is too new or is damaged.
    pub fn decode(bytes: &[u8], directory: &str) -> Result<Manifest, LogError> {
        let rejected =
            |text: String| Err(LogError::Rejected(format!("{directory}/{NAME}: {text}")));
        let mut rest = bytes;
        if take::<8>(&mut rest).as_ref() != Some(MAGIC) {
            return rejected("this is not a Hulse log; choose another directory or restore the file from a backup".into());
        }
        let version = take::<4>(&mut rest).map_or(0, u32::from_be_bytes);
        if version > FORMAT_VERSION {
            return rejected(format!(
                "the data has format version {version}, this program reads up to version {FORMAT_VERSION}; start the newer program that wrote it"
            ));
        }
        let whole = bytes.get(..BYTES - 4).zip(bytes.get(BYTES - 4..BYTES));
        if whole.is_none_or(|(checked, crc)| crc32_iscsi(checked).to_be_bytes() != crc)
            || version == 0
        {
            return rejected("the file is damaged; restore it from a backup".into());
        }
        let features = take::<8>(&mut rest).map_or(0, u64::from_be_bytes);
        let unknown = features & !KNOWN_FEATURES;
        if unknown != 0 {
            return rejected(format!(
                "the data uses features {features:#x}, this program knows {KNOWN_FEATURES:#x}; start the newer program that wrote it"
            ));
        }
        Ok(Manifest {
            features,
            store_id: take::<16>(&mut rest).unwrap_or_default(),
            segment_bytes: take::<4>(&mut rest).map_or(0, u32::from_be_bytes),
            number_ceiling: take::<8>(&mut rest).map_or(0, u64::from_be_bytes),
        })
    }

    /// Loads a directory's manifest, if it has one.
    ///
    /// # Errors
    /// An I/O error, or see [`Manifest::decode`].
    pub fn load(disk: &dyn Disk, settings: &LogSettings) -> Result<Option<Manifest>, LogError> {
        let path = settings.path(NAME);
        let file = match disk.open(&path, OpenMode::Read) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(LogError::from_disk("cannot open the manifest", &error)),
        };
        let mut bytes = [0; 256];
        let count = file
            .read_at(&mut bytes, 0)
            .map_err(|error| LogError::from_disk("cannot read the manifest", &error))?;
        Manifest::decode(&bytes[..count], &settings.directory).map(Some)
    }

    /// Atomically and durably replaces a directory's manifest.
    ///
    /// # Errors
    /// An I/O error occurred. Either the old or the new manifest is in place.
    pub fn store(&self, disk: &dyn Disk, settings: &LogSettings) -> Result<(), LogError> {
        replace_file(disk, settings, NAME, &self.encode())
            .map_err(|error| LogError::from_disk("cannot write the manifest", &error))
    }
}

/// Atomically and durably replaces a file in the log's directory.
pub(crate) fn replace_file(
    disk: &dyn Disk,
    settings: &LogSettings,
    name: &str,
    bytes: &[u8],
) -> io::Result<()> {
    let temporary = settings.path(&format!("{name}.new"));
    let file = disk.open(&temporary, OpenMode::CreateOrOpen)?;
    file.write_at(&[bytes], 0)?;
    file.set_len(bytes.len() as u64)?;
    file.sync_all()?;
    disk.rename(&temporary, &settings.path(name))?;
    disk.sync_dir(&settings.directory)
}

/// Consumes the first `N` bytes of a slice.
pub(crate) fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (first, others) = rest.split_first_chunk::<N>()?;
    *rest = others;
    Some(*first)
}

#[cfg(test)]
mod tests;
