//! CRC32C (Castagnoli), the checksum of Pulsar entries.

use crc_fast::{CrcAlgorithm, Digest};

/// CRC32C of the bytes: reflected, initial value and final xor all ones, as Pulsar writes it.
pub fn crc32c(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}

/// CRC32C of the concatenated slices.
pub fn crc32c_parts(parts: &[&[u8]]) -> u32 {
    let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
    for part in parts {
        digest.update(part);
    }
    // The library returns the 32-bit CRC as a u64.
    digest.finalize() as u32
}

#[cfg(test)]
mod tests;
