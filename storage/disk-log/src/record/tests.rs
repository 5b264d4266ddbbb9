use bytes::Bytes;
use proptest::prelude::*;

use crate::record::{
    ChecksumSeed, RECORD_HEADER_BYTES, Record, RecordHeader, digest, encode_record_header,
};

const SEED: ChecksumSeed = ChecksumSeed {
    store_id: [9; 16],
    number: 5,
};

fn record(body: &[u8]) -> Record {
    Record {
        ledger: 7,
        entry: 0,
        last_confirmed: -1,
        length: body.len() as u64,
        body: Bytes::copy_from_slice(body),
    }
}

#[test]
fn digest_matches_bookkeeper() {
    let header = encode_record_header(&record(b"hello"), &SEED, 4096, 4096);
    assert_eq!(
        header[52..],
        0x9e3e_717b_u32.to_be_bytes(),
        "checked against BookKeeper"
    );
    assert_eq!(digest(&header[20..52], b"hello"), 0x9e3e_717b);
}

#[test]
fn layout_matches_the_documentation() {
    let header = encode_record_header(&record(b"hello"), &SEED, 4104, 4096);
    assert_eq!(&header[..8], b"HuRe\x01\0\0\0");
    assert_eq!(header[8..16], [0, 0, 0, 41, 0, 0, 16, 0]);
    assert_eq!(header[20..28], 7_i64.to_be_bytes());
    assert_eq!(header[36..44], (-1_i64).to_be_bytes());
}

#[test]
fn header_is_valid_only_at_its_own_location() {
    let header = encode_record_header(&record(b"hello"), &SEED, 8192, 4096);
    let read = RecordHeader::decode(&header, &SEED, 8192).unwrap();
    assert_eq!(
        (read.ledger, read.entry, read.last_confirmed, read.length),
        (7, 0, -1, 5)
    );
    assert_eq!(
        (read.bytes as usize, read.group_start),
        (RECORD_HEADER_BYTES + 5, 4096)
    );
    assert!(
        read.is_entry()
            && read.matches_body(b"hello")
            && !read.matches_body(b"hellp")
            && !read.matches_body(b"hell")
    );
    assert_eq!(
        RecordHeader::decode(&header, &SEED, 8200),
        None,
        "another offset"
    );
    let other_segment = ChecksumSeed { number: 6, ..SEED };
    assert_eq!(
        RecordHeader::decode(&header, &other_segment, 8192),
        None,
        "another segment number"
    );
    let other_store = ChecksumSeed {
        store_id: [8; 16],
        ..SEED
    };
    assert_eq!(
        RecordHeader::decode(&header, &other_store, 8192),
        None,
        "another store"
    );
    assert_eq!(
        RecordHeader::decode(&header[..55], &SEED, 8192),
        None,
        "cut short"
    );
}

#[test]
fn every_flipped_header_bit_is_detected() {
    let header = encode_record_header(&record(b"hello"), &SEED, 4096, 4096);
    for bit in 0..RECORD_HEADER_BYTES * 8 {
        let mut corrupted = header;
        corrupted[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(
            RecordHeader::decode(&corrupted, &SEED, 4096),
            None,
            "bit {bit}"
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn any_bytes_are_read_without_panic(bytes in proptest::collection::vec(any::<u8>(), 0..100), offset in any::<u32>()) {
        let _ = RecordHeader::decode(&bytes, &SEED, offset);
    }

    #[test]
    fn any_record_reads_back(ledger in any::<i64>(), entry in any::<i64>(), length in any::<u64>(), body in proptest::collection::vec(any::<u8>(), 0..300)) {
        let record = Record { ledger, entry, last_confirmed: entry, length, body: body.clone().into() };
        let header = encode_record_header(&record, &SEED, 65_536, 4096);
        let read = RecordHeader::decode(&header, &SEED, 65_536).unwrap();
        prop_assert_eq!((read.ledger, read.entry, read.length), (ledger, entry, length));
        prop_assert!(read.matches_body(&body));
    }
}
