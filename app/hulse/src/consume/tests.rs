use super::parse_size;

#[test]
fn sizes_have_decimal_or_binary_units() {
    assert_eq!(parse_size("256MiB"), Ok(256 << 20));
    assert_eq!(parse_size("2Gi"), Ok(2 << 30));
    assert_eq!(parse_size("5MB"), Ok(5_000_000));
    assert_eq!(parse_size("4096"), Ok(4096));
    for text in ["", "0", "MiB", "1.5GiB", "1m", "-1", "99999999999GiB"] {
        assert!(parse_size(text).is_err(), "{text}");
    }
}
