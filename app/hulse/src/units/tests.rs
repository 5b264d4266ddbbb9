use super::*;

#[test]
fn sizes_have_decimal_or_binary_units() {
    assert_eq!(parse_size("256MiB"), Ok(256 << 20));
    assert_eq!(parse_size("2Gi"), Ok(2 << 30));
    assert_eq!(parse_size("5MB"), Ok(5_000_000));
    assert_eq!(parse_size("4096"), Ok(4096));
    assert_eq!(parse_size("20G"), Ok(20 << 30));
    assert_eq!(parse_size("1m"), Ok(1 << 20));
    assert_eq!(parse_size(&rounded_size(3 << 19)), Ok(3 << 19));
    for text in [
        "",
        "0",
        "MiB",
        "1.5",
        "1.2.3G",
        "1x",
        "1Gx",
        "-1",
        "99999999999GiB",
    ] {
        assert!(parse_size(text).is_err(), "{text}");
    }
}

#[test]
fn durations_need_a_unit_for_each_number() {
    assert_eq!(parse_duration("7d"), Ok(Duration::from_secs(604_800)));
    assert_eq!(
        parse_duration("1h30m5ms"),
        Ok(Duration::from_millis(5_400_005))
    );
    for text in [
        "",
        "5",
        "1h30",
        "h",
        "1.5h",
        "-1s",
        "1M",
        "999999999999999d",
        "1٣",
    ] {
        assert!(parse_duration(text).is_err(), "{text}");
    }
    assert_eq!(exact_duration(5_400_000), "90m");
    assert_eq!(parse_duration("3 min"), Ok(Duration::from_secs(180)));
}

#[test]
fn a_start_is_a_name_an_entry_or_a_time() {
    assert_eq!(parse_start("Earliest"), Ok(Start::Earliest));
    for id in ["3:14", "3:14:2", "3:14:-1:0"] {
        assert!(matches!(parse_start(id), Ok(Start::Message(it)) if it.to_string() == id));
    }
    let time = SystemTime::UNIX_EPOCH + Duration::from_secs(60);
    assert_eq!(
        parse_start("1970-01-01T01:01:00+01:00"),
        Ok(Start::Time(time))
    );
    for text in ["3", "3:-1", "2026-01-31T12:00:00"] {
        assert!(parse_start(text).is_err(), "{text}");
    }
}
