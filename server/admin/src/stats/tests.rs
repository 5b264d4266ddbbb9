use super::format_timestamp;
use hulse_model::WallTime;

#[test]
fn timestamps_are_iso_8601() {
    assert_eq!(format_timestamp(WallTime(0)), "1970-01-01T00:00:00.000Z");
    assert_eq!(
        format_timestamp(WallTime(951_782_399_999)),
        "2000-02-28T23:59:59.999Z"
    );
    assert_eq!(
        format_timestamp(WallTime(951_868_800_000)),
        "2000-03-01T00:00:00.000Z"
    );
    assert_eq!(
        format_timestamp(WallTime(1_709_164_800_000)),
        "2024-02-29T00:00:00.000Z"
    );
}
