use crate::number::{bytes_of, from_signed, read, to_signed};

#[test]
fn numbers_come_back_and_small_ones_are_small() {
    for (number, bytes) in [(0, 1), (127, 1), (128, 2), (1 << 35, 6), (u64::MAX, 10)] {
        let all: Vec<u8> = bytes_of(number).collect();
        assert_eq!(all.len(), bytes, "{number}");
        let mut rest = all.iter().copied();
        assert_eq!(read(|| rest.next()), Some(number));
        assert_eq!(rest.next(), None, "{number}");
        let mut cut = all[..bytes - 1].iter().copied();
        assert_eq!(read(|| cut.next()), None, "{number} cut off");
    }
    // As protocol buffers write it.
    assert_eq!(bytes_of(300).collect::<Vec<u8>>(), [0xac, 0x02]);
}

#[test]
fn more_than_64_bits_are_no_number() {
    let mut bytes = [0xff; 9].into_iter().chain([2]);
    assert_eq!(read(|| bytes.next()), None);
    assert_eq!(read(|| Some(0x80)), None, "one without an end");
}

#[test]
fn signs_take_one_bit() {
    for (signed, number) in [(0, 0), (-1, 1), (1, 2), (i64::MIN, u64::MAX)] {
        assert_eq!(from_signed(signed), number);
        assert_eq!(to_signed(number), signed);
    }
}
