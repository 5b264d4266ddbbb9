//! The stored form of an entry.

/// The checksum of a ledger's entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DigestType {
    /// IEEE CRC-32, stored in eight bytes.
    Crc32,
    /// HMAC-SHA1 with a key derived from the ledger's password.
    Mac,
    /// Castagnoli CRC-32.
    Crc32c,
    /// No checksum.
    Dummy,
}
