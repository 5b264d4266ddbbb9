use proptest::prelude::*;
use proptest::test_runner::RngSeed;

#[test]
fn the_check_value_is_castagnolis() {
    assert_eq!(super::crc32c(b"123456789"), 0xe306_9283);
    assert_eq!(super::crc32c(b""), 0);
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn agrees_with_another_implementation(bytes in proptest::collection::vec(any::<u8>(), 0..3000), cut in 0usize..3000) {
        let expected = crc32c::crc32c(&bytes);
        prop_assert_eq!(super::crc32c(&bytes), expected);
        let (head, tail) = bytes.split_at(cut.min(bytes.len()));
        prop_assert_eq!(super::crc32c_parts(&[head, tail]), expected);
    }
}
