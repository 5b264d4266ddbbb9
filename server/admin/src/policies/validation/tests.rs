use super::check;
use crate::policies::backlog_quota::quota_json;
use hulse_resources::exceeds_retention;
use serde_json::json;

#[test]
fn backlog_quota_must_be_below_retention() {
    let retention = |minutes, megabytes| json!({"retentionTimeInMinutes": minutes, "retentionSizeInMB": megabytes});
    let quota = quota_json(5 * 1024 * 1024, 600, "producer_exception");
    assert!(exceeds_retention(&quota, &retention(-1, 5)));
    assert!(!exceeds_retention(&quota, &retention(-1, 6)));
    assert!(exceeds_retention(&quota, &retention(10, -1)));
    assert!(!exceeds_retention(&quota, &retention(11, -1)));
    assert!(!exceeds_retention(&quota, &retention(0, 0)));
    assert!(check("retention_policies", &retention(5, 0)).is_err());
    assert!(check("retention_policies", &retention(5, -1)).is_ok());
}
