//! The short name of a set of topics, by which a client says what it knows already.

use crate::checksum;

/// CRC32C over the sorted names joined by commas, as the hexadecimal of its little-endian bytes: what
/// GET_TOPICS_OF_NAMESPACE and WATCH_TOPIC_LIST carry as `topics_hash` (Java prints a Guava hash code that way).
/// The order of `names` does not matter.
pub fn topics_hash<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let mut names: Vec<&str> = names.into_iter().collect();
    names.sort_unstable();
    let hash = checksum::crc32c(names.join(",").as_bytes());
    format!("{:08x}", hash.swap_bytes())
}

/// Sorted names with a comma behind each, of which only the checksum is known: so the hash of many is had from those of
/// parts, in whatever order the parts change.
///
/// A checksum is a remainder in the arithmetic of polynomials: of a text with another behind it, it is the first one's times
/// x to the number of the second one's bits, plus the second one's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartialTopicsHash {
    checksum: u32,
    /// x to the number of bits of the text.
    shift: u32,
}

/// Castagnoli's polynomial; the highest bit stands for 1, as in all remainders here.
const POLYNOMIAL: u32 = 0x82f6_3b78;
const ONE: u32 = 1 << 31;

impl PartialTopicsHash {
    /// No name.
    pub const EMPTY: PartialTopicsHash = PartialTopicsHash {
        checksum: 0,
        shift: ONE,
    };

    /// One name.
    #[must_use]
    pub fn from_name(name: &str) -> PartialTopicsHash {
        let bits = 8 * (name.len() + 1);
        PartialTopicsHash {
            checksum: checksum::crc32c_parts(&[name.as_bytes(), b","]),
            shift: (0..bits).fold(ONE, |shift, _| multiply_by_x(shift)),
        }
    }

    /// With the names that follow.
    #[must_use]
    pub fn concat(self, next: PartialTopicsHash) -> PartialTopicsHash {
        PartialTopicsHash {
            checksum: multiply(self.checksum, next.shift) ^ next.checksum,
            shift: multiply(self.shift, next.shift),
        }
    }

    /// What [`topics_hash`] says of them.
    #[must_use]
    pub fn hash(self) -> String {
        if self == PartialTopicsHash::EMPTY {
            return topics_hash([]);
        }
        // The last comma is taken back, bit by bit.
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
mod tests {
    use super::*;

    #[test]
    fn combined_partial_hashes_match_full_hash() {
        let names: Vec<String> = (100..200).map(|number| format!("t-{number}")).collect();
        let joined = |names: &[String]| {
            let each = names.iter().map(|name| PartialTopicsHash::from_name(name));
            each.fold(PartialTopicsHash::EMPTY, PartialTopicsHash::concat)
        };
        for cut in [0, 1, 50, 99, 100] {
            let (head, tail) = names.split_at(cut);
            for part in [head, tail] {
                let whole = topics_hash(part.iter().map(String::as_str));
                assert_eq!(joined(part).hash(), whole);
            }
            assert_eq!(joined(head).concat(joined(tail)), joined(&names));
        }
    }

    #[test]
    fn agrees_with_the_golden_table() {
        let table = include_str!("../tests/golden/golden-hashes.tsv");
        let rows: Vec<Vec<&str>> = table
            .lines()
            .map(|line| line.split('\t').collect())
            .collect();
        let rows: Vec<_> = rows.iter().filter(|row| row[0] == "topics_hash").collect();
        assert_eq!(rows.len(), 5);
        for row in rows {
            let names = row[1].split(',').filter(|name| !name.is_empty());
            assert_eq!(topics_hash(names), row[2], "{}", row[1]);
        }
    }
}
