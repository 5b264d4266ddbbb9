//! The stored form of an entry: four big-endian 64-bit integers ([`EntryHeader`]), a digest of the
//! header and the payload, and the payload.

use bytes::{Buf, BufMut, Bytes};
use crc_fast::CrcAlgorithm;
use hmac::{Hmac, KeyInit, Mac};
use sha1::{Digest, Sha1};

const HEADER_BYTES: usize = 32;
const SHA1_BYTES: usize = 20;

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

/// The key that a bookie requires for adding to a ledger or fencing it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MasterKey(pub [u8; SHA1_BYTES]);

impl MasterKey {
    /// The key of a ledger with this password.
    #[must_use]
    pub fn new(password: &[u8]) -> MasterKey {
        MasterKey(derive_key(b"ledger", password))
    }
}

fn derive_key(purpose: &[u8], password: &[u8]) -> [u8; SHA1_BYTES] {
    let hash = Sha1::new().chain_update(purpose).chain_update(password);
    hash.finalize().into()
}

/// The first bytes of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryHeader {
    /// The ledger id.
    pub ledger: i64,
    /// The entry id.
    pub entry: i64,
    /// The writer's last confirmed entry when it sent this one.
    pub last_confirmed: i64,
    /// The payload bytes of the ledger up to and including this entry.
    pub length: u64,
}

impl EntryHeader {
    fn to_bytes(self) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        let mut rest = &mut bytes[..];
        rest.put_i64(self.ledger);
        rest.put_i64(self.entry);
        rest.put_i64(self.last_confirmed);
        rest.put_u64(self.length);
        bytes
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct DigestBytes {
    bytes: [u8; SHA1_BYTES],
    len: u8,
}

impl DigestBytes {
    fn new(digest: &[u8]) -> DigestBytes {
        let mut bytes = [0; SHA1_BYTES];
        bytes[..digest.len()].copy_from_slice(digest);
        let len = digest.len() as u8;
        DigestBytes { bytes, len }
    }

    fn as_slice(&self) -> &[u8] {
        &self.bytes[..usize::from(self.len)]
    }
}

/// An entry as a head and a tail, so that the payload is shared and not copied. In a parsed entry
/// the digest is part of the tail, because its size depends on the ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncodedEntry {
    header: EntryHeader,
    digest: DigestBytes,
    tail: Bytes,
}

impl EncodedEntry {
    /// Splits stored bytes without verifying them. `None` if they are shorter than a header.
    #[must_use]
    pub fn parse(mut bytes: Bytes) -> Option<EncodedEntry> {
        let header = EntryHeader {
            ledger: bytes.try_get_i64().ok()?,
            entry: bytes.try_get_i64().ok()?,
            last_confirmed: bytes.try_get_i64().ok()?,
            length: bytes.try_get_u64().ok()?,
        };
        Some(EncodedEntry {
            header,
            digest: DigestBytes::default(),
            tail: bytes,
        })
    }

    /// The entry whose stored bytes are `header` followed by `tail`.
    #[must_use]
    pub fn from_parts(header: EntryHeader, tail: Bytes) -> EncodedEntry {
        EncodedEntry {
            header,
            digest: DigestBytes::default(),
            tail,
        }
    }

    /// The bytes after the head.
    #[must_use]
    pub fn into_tail(self) -> Bytes {
        self.tail
    }

    /// The header.
    #[must_use]
    pub fn header(&self) -> EntryHeader {
        self.header
    }

    /// The bytes after the head.
    #[must_use]
    pub fn tail(&self) -> &Bytes {
        &self.tail
    }

    /// The size of the stored form.
    #[must_use]
    pub fn size(&self) -> usize {
        HEADER_BYTES + usize::from(self.digest.len) + self.tail.len()
    }

    /// Writes the bytes before the tail.
    pub fn put_head(&self, out: &mut impl BufMut) {
        out.put_slice(&self.header.to_bytes());
        out.put_slice(self.digest.as_slice());
    }

    /// A copy of the stored form.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        let mut bytes = Vec::with_capacity(self.size());
        self.put_head(&mut bytes);
        bytes.extend_from_slice(&self.tail);
        bytes.into()
    }
}

/// Computes and verifies the digests of one ledger.
#[derive(Clone, Debug)]
pub struct Digester {
    digest_type: DigestType,
    mac_key: [u8; SHA1_BYTES],
}

impl Digester {
    /// A digester for a ledger with this digest type and password.
    #[must_use]
    pub fn new(digest_type: DigestType, password: &[u8]) -> Digester {
        Digester {
            digest_type,
            mac_key: derive_key(b"mac", password),
        }
    }

    /// Builds an entry.
    #[must_use]
    pub fn encode(&self, header: EntryHeader, payload: Bytes) -> EncodedEntry {
        EncodedEntry {
            header,
            digest: self.digest(header, &payload),
            tail: payload,
        }
    }

    /// The header and payload of stored bytes, or `None` if they do not match their digest.
    #[must_use]
    pub fn verify(&self, stored: Bytes) -> Option<(EntryHeader, Bytes)> {
        let EncodedEntry {
            header, mut tail, ..
        } = EncodedEntry::parse(stored)?;
        let digest_bytes = match self.digest_type {
            DigestType::Crc32 => 8,
            DigestType::Mac => SHA1_BYTES,
            DigestType::Crc32c => 4,
            DigestType::Dummy => 0,
        };
        let (digest, payload) = tail.split_at_checked(digest_bytes)?;
        if self.digest(header, payload).as_slice() != digest {
            return None;
        }
        tail.advance(digest_bytes);
        Some((header, tail))
    }

    fn digest(&self, header: EntryHeader, payload: &[u8]) -> DigestBytes {
        let header = header.to_bytes();
        let crc = |algorithm| {
            let mut digest = crc_fast::Digest::new(algorithm);
            digest.update(&header);
            digest.update(payload);
            digest.finalize().to_be_bytes()
        };
        match self.digest_type {
            DigestType::Crc32 => DigestBytes::new(&crc(CrcAlgorithm::Crc32IsoHdlc)),
            DigestType::Crc32c => DigestBytes::new(&crc(CrcAlgorithm::Crc32Iscsi)[4..]),
            DigestType::Mac => {
                let mut mac =
                    Hmac::<Sha1>::new_from_slice(&self.mac_key).expect("HMAC takes any key size");
                mac.update(&header);
                mac.update(payload);
                DigestBytes::new(&mac.finalize().into_bytes())
            }
            DigestType::Dummy => DigestBytes::default(),
        }
    }
}
