use super::{encode, parse};

#[test]
fn stored_values_round_trip_and_other_versions_are_refused() {
    for value in ["9:1:1:0:1:7:41", "9:1:2:5:300:7:41:3:8:-1:1700000000000"] {
        assert_eq!(encode(&parse(value).unwrap()), value);
    }
    let summary = parse("9:1:2:5:300:7:41:3:8:6:17").unwrap().summary;
    assert_eq!(summary.horizon.to_string(), "7:41");
    assert_eq!(summary.last.unwrap().batch_index, Some(6));
    for value in ["9:2:1:0:1:7:41", "9:1:1:0:1:7", "9:1:1:0:1:7:41:3", ""] {
        assert_eq!(parse(value), None, "{value}");
    }
}
