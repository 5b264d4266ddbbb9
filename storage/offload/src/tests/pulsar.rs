//! Objects that Pulsar wrote. `oracle/OffloadFixture.java` makes the files in `pulsar-4.0.8`: 22
//! entries, three to a block of 400 bytes, with 0, 1, 3, 4, 11, 12 and 50 bytes of padding.

use super::*;
use bytes::{Buf, BufMut};
use std::sync::atomic::Ordering;

const DATA: &[u8] = include_bytes!("pulsar-4.0.8/data");
const INDEX: &[u8] = include_bytes!("pulsar-4.0.8/index");
const MIB: usize = 1 << 20;

fn fixture_bodies() -> Vec<Bytes> {
    let mut rest = Bytes::from_static(include_bytes!("pulsar-4.0.8/entries"));
    let next = || {
        let length = rest.try_get_u32().ok()?;
        Some(rest.split_to(length as usize))
    };
    std::iter::from_fn(next).collect()
}

/// The data and index objects, laid out as in the fixture.
fn lay_out(bodies: &[Bytes], block_bytes: usize) -> (Vec<u8>, Vec<u8>) {
    let (mut data, mut table, mut next) = (Vec::new(), Vec::new(), 0);
    while next < bodies.len() {
        let rest: usize = bodies[next..].iter().map(|body| 12 + body.len()).sum();
        let (start, size) = (data.len(), block_bytes.min(128 + rest));
        table.put_u64(next as u64);
        table.put_u32((start / block_bytes + 1) as u32);
        table.put_u64(start as u64);
        data.put_slice(&DATA[..12]);
        data.put_u64(size as u64);
        data.put_u64(next as u64);
        data.put_bytes(0, 100);
        while let Some(body) = bodies.get(next)
            && data.len() + 12 + body.len() <= start + size
        {
            data.put_u32(body.len() as u32);
            data.put_u64(next as u64);
            data.put_slice(body);
            next += 1;
        }
        data.extend([0xFE, 0xDC, 0xDE, 0xAD].repeat((start + size - data.len()).div_ceil(4)));
        data.truncate(start + size);
    }
    let mut metadata = INDEX[32..36].to_vec();
    let length: usize = bodies.iter().map(Bytes::len).sum();
    prost::encoding::uint64::encode(3, &(length as u64), &mut metadata);
    prost::encoding::uint64::encode(4, &(next as u64 - 1), &mut metadata);
    metadata.put_slice(&INDEX[41..89]);
    let mut index = INDEX[..4].to_vec();
    index.put_u32((32 + metadata.len() + table.len()) as u32);
    index.put_u64(data.len() as u64);
    index.put_u64(128);
    index.put_u32(table.len() as u32 / 20);
    index.put_u32(metadata.len() as u32);
    (data, [index, metadata, table].concat())
}

/// Entries with a checksum, of these sizes.
fn messages(sizes: impl IntoIterator<Item = usize>) -> Vec<Bytes> {
    let message = |(id, size): (usize, usize)| {
        let mut covered = vec![id as u8; size - 6];
        covered[..4].fill(0);
        let checksum = crc_fast::crc32_iscsi(&covered).to_be_bytes();
        [&[0x0e, 0x01], &checksum[..], &covered].concat().into()
    };
    sizes.into_iter().enumerate().map(message).collect()
}

struct Stored {
    directory: tempfile::TempDir,
    offloader: Offloader,
    bodies: Arc<Vec<Bytes>>,
}

impl Stored {
    fn new(bodies: Vec<Bytes>, data: &[u8], index: &[u8]) -> Stored {
        let (directory, bodies) = (tempfile::tempdir().unwrap(), Arc::new(bodies));
        let local = Ledger {
            bodies: Arc::clone(&bodies),
            stall_at: None,
        };
        let offloader = on_directory(directory.path(), &local);
        std::fs::write(directory.path().join(files().index_key()), index).unwrap();
        let stored = Stored {
            directory,
            offloader,
            bodies,
        };
        stored.replace(data);
        stored
    }

    fn laid_out(bodies: Vec<Bytes>, block_bytes: usize) -> Stored {
        let (data, index) = lay_out(&bodies, block_bytes);
        Stored::new(bodies, &data, &index)
    }

    fn replace(&self, data: &[u8]) {
        std::fs::write(self.directory.path().join(files().data_key()), data).unwrap();
    }

    /// `None` if it reports damage.
    fn run(&self, request: OffloadRequest) -> Option<Vec<Entry>> {
        match run(&self.offloader, request) {
            Ok(entries) => Some(entries),
            Err(OffloadError::Damaged(text)) if text.contains(&files().data_key()) => None,
            Err(error) => panic!("{error:?}"),
        }
    }

    /// The number of entries, which must be the right ones.
    fn read(&self, first: usize, last: usize, bytes_max: usize) -> Option<usize> {
        let entries = self.run(read(files(), first as i64, last as i64, bytes_max))?;
        for (id, entry) in (first..).zip(&entries) {
            assert!(
                entry.entry == id as i64 && entry.body == self.bodies[id],
                "{id}"
            );
        }
        Some(entries.len())
    }

    /// How many entries a reader gets from the start.
    fn read_all(&self) -> usize {
        let mut next = 0;
        while let Some(count) = self.read(next, self.bodies.len(), usize::MAX) {
            next += count;
        }
        next
    }

    fn is_intact(&self) -> bool {
        self.run(verify(self.bodies.len() as i64)).is_some()
    }

    fn downloaded(&self) -> usize {
        self.offloader
            .counters()
            .unwrap()
            .read_bytes
            .load(Ordering::Relaxed) as usize
    }
}

#[test]
fn the_fixture_is_read_and_verified() {
    assert!(lay_out(&fixture_bodies(), 400) == (DATA.to_vec(), INDEX.to_vec()));
    let stored = Stored::new(fixture_bodies(), DATA, INDEX);
    for first in (0..22).rev() {
        assert_eq!(stored.read(first, first, 1), Some(1));
    }
    assert_eq!(stored.read(0, 21, usize::MAX), Some(3));
    assert_eq!(stored.read(0, 1, usize::MAX), Some(2));
    assert_eq!(stored.read(0, 21, 130), Some(2));
    assert_eq!(stored.read_all(), 22);
    assert!(stored.is_intact() && stored.run(verify(21)).is_none());
    assert_eq!(Index::decode(INDEX).unwrap().size(), (22, 1636));
}

#[test]
fn a_changed_byte_is_found_and_spares_the_entries_before_it() {
    let bodies = fixture_bodies();
    // Entry 2 has no checksum, entry 3 has broker entry metadata, and entry 14 precedes padding.
    let start = |entry: usize| entry / 3 * 400 + 128 + entry % 3 * 77;
    let (block_header, with_checksum) = ((400..428).map(|at| (at, 3)), start(1)..start(2));
    let places = block_header
        .chain(with_checksum.map(|at| (at, 1)))
        .chain((start(2)..start(2) + 12).map(|at| (at, 2)))
        .chain([
            (start(3) + 12, 3),
            (start(4) - 1, 3),
            (start(6) + 3, 6),
            (start(14) + 3, 14),
        ]);
    for (at, entry) in places {
        let mut damaged = DATA.to_vec();
        damaged[at] = damaged[at].wrapping_sub(1);
        let stored = Stored::new(bodies.clone(), &damaged, INDEX);
        assert_eq!(
            (stored.read_all(), stored.is_intact()),
            (entry, false),
            "{at}"
        );
        assert_eq!(stored.read(21, 21, 1), Some(1));
        assert_eq!(stored.read(entry, entry, 1), None);
        stored.replace(DATA);
        assert_eq!(stored.read_all(), 22, "{at}");
    }
}

#[test]
fn no_change_to_an_index_gives_wrong_entries() {
    for at in 0..INDEX.len() {
        let mut damaged = INDEX.to_vec();
        damaged[at] ^= [0x01, 0x80, 0x10][at % 3];
        let stored = Stored::new(fixture_bodies(), DATA, &damaged);
        assert!(stored.read_all() == 22 || !stored.is_intact(), "{at}");
        assert_eq!(Index::decode(&INDEX[..at]), None);
    }
}

#[test]
fn an_index_of_hulses_without_its_checksums_is_not_pulsars() {
    let mut writer = BlockWriter::default();
    writer.add(b"body");
    writer.finish_block();
    let mut index = writer.encode_index().to_vec();
    let key = index.windows(5).position(|it| it == b"hulse").unwrap();
    index[key] = b'p';
    assert_eq!(Index::decode(&index), None);
}

#[test]
fn entries_before_one_that_fits_no_block_are_readable() {
    let mut index = INDEX.to_vec();
    index[8..16].copy_from_slice(&2800_u64.to_be_bytes());
    let stored = Stored::new(fixture_bodies(), &DATA[..2800], &index);
    assert_eq!((stored.read_all(), stored.is_intact()), (21, false));
}

#[test]
fn entries_and_headers_may_span_ranges() {
    // The header of entry 1 starts 5 bytes before the second range.
    let sizes = [MIB - 128 - 12 - 5, 10, 3 * MIB, 4 * MIB].into_iter();
    let mut bodies = messages(sizes.chain([30_000; 100]));
    bodies[0] = vec![0; bodies[0].len()].into();
    bodies.push(Bytes::new());
    let stored = Stored::laid_out(bodies, 5 * MIB + 7);
    for first in (0..105).rev() {
        assert_eq!(stored.read(first, first, 1), Some(1));
    }
    assert_eq!(stored.read(4, 104, usize::MAX), Some(34));
    assert_eq!((stored.read_all(), stored.is_intact()), (105, true));
}

#[test]
fn a_block_larger_than_the_cache_is_scanned_once() {
    let bodies = messages([100_000; 1100]);
    let (data, index) = lay_out(&bodies, 96 * MIB);
    let sequential = Stored::new(bodies.clone(), &data, &index);
    assert_eq!(
        (sequential.read_all(), sequential.downloaded()),
        (1100, data.len())
    );

    let random = Stored::new(bodies, &data, &index);
    assert_eq!(random.read(1005, 1005, 1), Some(1));
    assert_eq!(random.downloaded(), 96 * MIB);
    // Its range has been evicted.
    assert_eq!(random.read(200, 200, 1), Some(1));
    assert_eq!(random.downloaded(), 97 * MIB);
}

#[test]
fn a_truncated_object_or_wrong_length_fails_only_until_it_is_restored() {
    let bodies = messages([600_000; 12]);
    let (data, index) = lay_out(&bodies, 5 * MIB);
    for (length, entries) in [(0, 0), (MIB, 1), (2_000_000, 3)] {
        let stored = Stored::new(bodies.clone(), &data[..length], &index);
        assert_eq!((stored.read_all(), stored.is_intact()), (entries, false));
        assert_eq!(stored.read(11, 11, 1), None);
    }
    for length in [u32::MAX, 5 << 20, 2 << 20] {
        let mut damaged = data.clone();
        damaged[600_140..600_144].copy_from_slice(&length.to_be_bytes());
        let stored = Stored::new(bodies.clone(), &damaged, &index);
        assert_eq!(
            (stored.read(0, 7, usize::MAX), stored.read(2, 2, 1)),
            (Some(1), None)
        );
        stored.replace(&data);
        assert_eq!(stored.read(2, 2, 1), Some(1));
    }
}

#[test]
fn a_range_after_the_end_of_an_object_is_damage() {
    let (url, _requests) = endpoint_answering("416 Range Not Satisfiable".to_owned());
    let request = read(objects(Driver::S3, None).into(), 0, 0, 1);
    let error = run(&on_s3(&url, ClientSettings::default()), request).unwrap_err();
    assert!(matches!(error, OffloadError::Damaged(_)), "{error}");
}
