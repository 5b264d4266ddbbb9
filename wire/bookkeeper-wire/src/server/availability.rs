//! BookKeeper's compact list of entry ids (`AvailabilityOfEntriesOfLedger`).
//!
//! A sequence is a range of consecutive ids. A group is a series of sequences of one size at equal
//! distances.
//!
//! ```text
//! header, 64 bytes: 4 version (0), 4 group count, zeros
//! each group:       8 start of the first sequence, 8 start of the last, 4 size, 4 distance
//! ```

use bytes::{BufMut, Bytes};

const HEADER_BYTES: usize = 64;

struct Group {
    first: i64,
    last: i64,
    size: i32,
    distance: i32,
}

/// Encodes ids, which must be ascending and not negative.
#[must_use]
pub fn encode_entry_list(entries: &[i64]) -> Bytes {
    let mut groups: Vec<Group> = Vec::new();
    let sequences = entries.chunk_by(|before, after| after - before == 1);
    for sequence in sequences.flat_map(|sequence| sequence.chunks(i32::MAX as usize)) {
        let (start, size) = (sequence[0], sequence.len() as i32);
        if let Some(group) = groups.last_mut()
            && let Ok(distance) = i32::try_from(start - group.last)
            && group.size == size
            && (group.distance == 0 || group.distance == distance)
        {
            (group.last, group.distance) = (start, distance);
            continue;
        }
        groups.push(Group {
            first: start,
            last: start,
            size,
            distance: 0,
        });
    }
    let mut bytes = vec![0; HEADER_BYTES];
    bytes[4..8].copy_from_slice(&(groups.len() as u32).to_be_bytes());
    for group in groups {
        bytes.put_i64(group.first);
        bytes.put_i64(group.last);
        bytes.put_i32(group.size);
        bytes.put_i32(group.distance);
    }
    bytes.into()
}
