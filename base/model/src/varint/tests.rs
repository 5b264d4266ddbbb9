use crate::varint::{decode, encode, zigzag_decode, zigzag_encode};

#[test]
fn varints_round_trip_with_minimal_length() {
    for (number, bytes) in [(0, 1), (127, 1), (128, 2), (1 << 35, 6), (u64::MAX, 10)] {
        let all: Vec<u8> = encode(number).collect();
        assert_eq!(all.len(), bytes, "{number}");
        let mut rest = all.iter().copied();
        assert_eq!(decode(|| rest.next()), Some(number));
        assert_eq!(rest.next(), None, "{number}");
        let mut cut = all[..bytes - 1].iter().copied();
        assert_eq!(decode(|| cut.next()), None, "{number} cut off");
    }
    // The same encoding as protobuf.
    assert_eq!(encode(300).collect::<Vec<u8>>(), [0xac, 0x02]);
}

#[test]
fn more_than_64_bits_are_rejected() {
    let mut bytes = [0xff; 9].into_iter().chain([2]);
    assert_eq!(decode(|| bytes.next()), None);
    assert_eq!(decode(|| Some(0x80)), None, "unterminated varint");
}

#[test]
fn zigzag_round_trips() {
    for (signed, number) in [(0, 0), (-1, 1), (1, 2), (i64::MIN, u64::MAX)] {
        assert_eq!(zigzag_encode(signed), number);
        assert_eq!(zigzag_decode(number), signed);
    }
}
