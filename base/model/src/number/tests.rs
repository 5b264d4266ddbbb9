use super::{floating, truncated, whole};

#[test]
fn a_float_is_rounded_once_and_never_to_infinity() {
    // As a double, this lies exactly between two floats.
    let above_one = floating::<f32>("1.00000005960464477539062501").unwrap();
    assert_eq!(above_one.to_bits(), 1.0_f32.to_bits() + 1);
    assert_eq!(floating::<f32>("1e39"), None);
    assert_eq!(floating::<f64>("-1e400"), None);
    assert_eq!(floating("-Infinity"), Some(f64::NEG_INFINITY));
    assert!(floating::<f32>("NaN").unwrap().is_nan());
}

#[test]
fn a_whole_number_is_read_exactly_in_any_notation() {
    for (text, expected) in [
        ("5", 5),
        ("+5", 5),
        ("-5.000", -5),
        ("-0.0", 0),
        ("0e999999", 0),
        ("1.7E+12", 1_700_000_000_000),
        ("500e-2", 5),
        ("9007199254740993.0", 9_007_199_254_740_993),
        ("-9223372036854775808.0", i64::MIN),
    ] {
        assert_eq!(whole(text), Some(expected), "{text}");
        assert_eq!(truncated(text), Some(expected), "{text}");
    }
}

#[test]
fn a_fraction_is_refused_or_dropped() {
    for (text, expected) in [
        ("1500.9", 1500),
        ("-1.5", -1),
        ("5e-999999", 0),
        ("1.25e1", 12),
        ("5.00000000000000000001", 5),
    ] {
        assert_eq!(whole::<i64>(text), None, "{text}");
        assert_eq!(truncated(text), Some(expected), "{text}");
    }
}

#[test]
fn other_text_and_numbers_out_of_range_are_refused() {
    for text in [
        "",
        "-",
        ".",
        "e5",
        "1e",
        "1.2.3",
        "--1",
        "NaN",
        "1e19",
        "1e9999999999",
    ] {
        assert_eq!(truncated::<i64>(text), None, "{text}");
    }
    assert_eq!(whole::<u32>("-1.0"), None);
}
