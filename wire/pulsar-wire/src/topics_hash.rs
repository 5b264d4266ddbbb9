//! The hash of a topic list, which a client sends to identify the list it already has.

use crate::checksum;

/// The `topics_hash` of GET_TOPICS_OF_NAMESPACE and WATCH_TOPIC_LIST: CRC32C of the sorted,
/// comma-joined names, as little-endian hex (Guava's hash code format). The order of `names` does
/// not matter.
pub fn topics_hash<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let mut names: Vec<&str> = names.into_iter().collect();
    names.sort_unstable();
    let hash = checksum::crc32c(names.join(",").as_bytes());
    format!("{:08x}", hash.swap_bytes())
}

/// The checksum of sorted names, each followed by a comma. Partial hashes can be concatenated, so
/// the hash of a long list can be updated incrementally.
///
/// A CRC is a polynomial remainder, so `crc(a + b) = crc(a) * x^bits(b) + crc(b)`.
/// `crc_fast::checksum_combine` derives `x^bits(b)` from 64 by 64 bit matrices on every call, which
/// is too slow for one call per topic, so the factor is stored here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartialTopicsHash {
    checksum: u32,
    /// x raised to the length of the text in bits.
    shift: u32,
}

/// The Castagnoli polynomial, reflected: in all values here the highest bit represents 1.
const POLYNOMIAL: u32 = 0x82f6_3b78;
const ONE: u32 = 1 << 31;

impl PartialTopicsHash {
    /// The partial hash of an empty list.
    pub const EMPTY: PartialTopicsHash = PartialTopicsHash {
        checksum: 0,
        shift: ONE,
    };

    /// The partial hash of one name.
    #[must_use]
    pub fn from_name(name: &str) -> PartialTopicsHash {
        let bits = 8 * (name.len() + 1);
        PartialTopicsHash {
            checksum: checksum::crc32c_parts(&[name.as_bytes(), b","]),
            shift: (0..bits).fold(ONE, |shift, _| multiply_by_x(shift)),
        }
    }

    /// Appends the names of `next`.
    #[must_use]
    pub fn concat(self, next: PartialTopicsHash) -> PartialTopicsHash {
        PartialTopicsHash {
            checksum: multiply(self.checksum, next.shift) ^ next.checksum,
            shift: multiply(self.shift, next.shift),
        }
    }

    /// The [`topics_hash`] of the names.
    #[must_use]
    pub fn hash(self) -> String {
        if self == PartialTopicsHash::EMPTY {
            return topics_hash([]);
        }
        // Remove the trailing comma by running the CRC backwards for eight bits.
        let state = (0..8).fold(!self.checksum, |state, _| match state & ONE {
            0 => state << 1,
            _ => (state ^ POLYNOMIAL) << 1 | 1,
        });
        let checksum = !(state ^ u32::from(b','));
        format!("{:08x}", checksum.swap_bytes())
    }
}

fn multiply_by_x(value: u32) -> u32 {
    value >> 1 ^ POLYNOMIAL & (value & 1).wrapping_neg()
}

fn multiply(one: u32, mut other: u32) -> u32 {
    let mut product = 0;
    for bit in (0..32).rev() {
        product ^= other & (one >> bit & 1).wrapping_neg();
        other = multiply_by_x(other);
    }
    product
}

#[cfg(test)]
mod tests;
