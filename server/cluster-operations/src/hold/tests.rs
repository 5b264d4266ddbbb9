use super::*;

#[test]
fn a_hold_leaves_the_policies_and_another_hold() {
    for policies in [json!({"local": {"a": 1}}), json!({"held": true})] {
        let before = Bytes::from(policies.to_string());
        let held = with_hold(before.clone(), true).unwrap();
        assert!(Hold::Restore.is_in(&serde_json::from_slice(&held).unwrap()));
        assert_eq!(with_hold(held, false), Some(before));
    }
    let alone = Bytes::from_static(br#"{"heldAfterRestore":true}"#);
    assert_eq!(with_hold(alone, false), None);
}

#[test]
fn the_inflow_is_that_of_the_namespaces_bundles_on_all_brokers() {
    let report =
        |bundle: &str, bytes: f64| json!({"lastStats": {bundle: {"msgThroughputIn": bytes}}});
    let reports = [
        report("t/n/0x00000000_0x80000000", 100.0),
        report("t/n/0x80000000_0xffffffff", 20.0),
        report("t/n2/0x00000000_0xffffffff", 3.0),
        Value::Null,
    ];
    let namespace = NamespaceName::parse("t/n").unwrap();
    assert_eq!(inflow(&reports, &namespace), 120.0);
}
