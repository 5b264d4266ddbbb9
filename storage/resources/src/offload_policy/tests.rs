use super::offload_policy;
use serde_json::json;

#[test]
fn the_policy_object_overrides_the_separate_fields() {
    let unset = json!({"offload_threshold": -1, "offload_threshold_in_seconds": -1});
    assert_eq!(offload_policy(&unset), None);
    let stored = json!({
        "offload_threshold": 5,
        "offload_threshold_in_seconds": 6,
        "offload_deletion_lag_ms": -1,
        "offload_policies": {
            "managedLedgerOffloadThresholdInBytes": -1,
            "managedLedgerOffloadThresholdInSeconds": null,
            "managedLedgerOffloadedReadPriority": "BOOKKEEPER_FIRST",
            "s3ManagedLedgerOffloadBucket": "b",
            "s3ManagedLedgerOffloadCredentialSecret": "hunter2",
            "fileSystemURI": "file:///etc",
        },
    });
    let policy = offload_policy(&stored).unwrap();
    assert_eq!(policy.threshold_bytes, Some(-1));
    assert_eq!(policy.threshold_seconds, Some(6));
    assert_eq!(policy.deletion_lag_ms, Some(-1));
    assert_eq!(policy.reads_local_first, Some(true));
    assert_eq!(policy.bucket.as_deref(), Some("b"));
    assert_eq!(policy.forbidden_field.as_deref(), Some("fileSystemURI"));
    assert_eq!(policy.access_key.as_ref().unwrap().secret, "hunter2");
    let shown = format!("{policy:?} {}", json!(policy));
    assert!(!shown.contains("hunter2"), "{shown}");
}
