use super::from_record;
use crate::BrokerSettings;
use serde_json::{Value, json};

fn error_of(record: Value) -> Option<String> {
    from_record(record.to_string().as_bytes(), &BrokerSettings::default()).err()
}

#[test]
fn a_record_that_asks_for_tls_is_never_used_without() {
    let plain = "pulsar://a:6650";
    assert_eq!(error_of(json!({"brokerServiceUrl": plain})), None);
    let record = json!({"brokerServiceUrl": plain, "brokerClientTlsEnabled": true});
    assert_eq!(error_of(record).unwrap(), "brokerServiceUrlTls is not set");
    let record = json!({"brokerServiceUrlTls": plain, "brokerClientTlsEnabled": true});
    assert!(error_of(record).unwrap().contains("pulsar+ssl://"));
    let record = json!({"brokerServiceUrl": plain, "proxyServiceUrl": plain});
    assert_eq!(
        error_of(record).unwrap(),
        "proxyServiceUrl is not supported"
    );
    assert!(error_of(json!([])).is_some());
}

#[test]
fn the_hosts_of_a_url_are_tried_in_turn() {
    let record = json!({"brokerServiceUrl": "pulsar://a,b:1"}).to_string();
    let endpoint = from_record(record.as_bytes(), &BrokerSettings::default()).unwrap();
    let tried = [(); 3].map(|()| endpoint.next_address());
    assert_eq!(tried, ["a:6650", "b:1", "a:6650"]);
}
