//! Schema evolution through the configuration, the policies and the admin API.

use crate::peer::Peer;
use crate::support::Broker;
use hulse_admin_compare::http::call;
use serde_json::{Value, json};

const NAMESPACE: &str = "namespaces/public/default";

fn admin(broker: &Broker, method: &str, path: &str, body: &str) -> (u16, Value) {
    let response = call(&broker.web, method, &format!("/admin/v2/{path}"), body).unwrap();
    (
        response.status,
        serde_json::from_str(&response.body).unwrap_or_default(),
    )
}

fn set(broker: &Broker, method: &str, path: &str, value: impl Into<Value>) {
    let (status, body) = admin(broker, method, path, &value.into().to_string());
    assert_eq!(status, 204, "{path}: {body}");
}

/// A record with the field `n` of this type.
fn record(kind: &str) -> String {
    json!({"type": "record", "name": "R", "fields": [{"name": "n", "type": kind}]}).to_string()
}

fn post(broker: &Broker, path: &str, definition: &str) -> (u16, Value) {
    let body = json!({"type": "AVRO", "schema": definition}).to_string();
    admin(
        broker,
        "POST",
        &format!("schemas/public/default/{path}"),
        &body,
    )
}

/// The version that a producer gets, or the error.
fn produce(broker: &Broker, topic: &str, kind: &str) -> Result<u64, String> {
    let mut peer = Peer::connected(broker);
    peer.send_text(&format!(
        "PRODUCER topic=\"{topic}\" producer_id=1 request_id=1 schema={{name=\"s\" schema_data={:?} type=Avro}}",
        record(kind)
    ));
    let response = peer.receive_text();
    let version = response.split_once("schema_version=0x");
    let version = version.and_then(|(_, rest)| u64::from_str_radix(&rest[..16], 16).ok());
    version.ok_or(response)
}

#[test]
fn the_topic_overrides_the_namespace_which_overrides_the_broker() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &["schemaCompatibilityStrategy=BACKWARD"]);
    let (topic, partition) = ("persistent/public/default/t", "t-partition-1");
    let test = |kind| post(&broker, "t-partition-1/compatibility", &record(kind)).1;
    set(&broker, "PUT", &format!("{topic}/partitions"), 2);
    assert_eq!(produce(&broker, "t-partition-0", "long"), Ok(0));
    assert_eq!(produce(&broker, partition, "float"), Ok(1));
    let reason = "Incompatible schema: it cannot read data written with version 1 of public/default/t \
        (strategy BACKWARD): field 'n': float cannot be read as int";
    assert!(
        produce(&broker, partition, "int")
            .unwrap_err()
            .contains(reason)
    );
    assert_eq!(
        post(&broker, "t/schema", &record("int")),
        (409, json!({"reason": reason}))
    );
    let expected = json!({"compatibility": false, "schemaCompatibilityStrategy": "BACKWARD", "reason": reason});
    assert_eq!(test("int"), expected);

    set(
        &broker,
        "PUT",
        &format!("{NAMESPACE}/schemaAutoUpdateCompatibilityStrategy"),
        "AutoUpdateDisabled",
    );
    assert!(
        produce(&broker, partition, "double")
            .unwrap_err()
            .contains("ALWAYS_INCOMPATIBLE")
    );
    set(
        &broker,
        "PUT",
        &format!("{NAMESPACE}/schemaCompatibilityStrategy"),
        "FORWARD",
    );
    assert_eq!(
        test("int"),
        json!({"compatibility": true, "schemaCompatibilityStrategy": "FORWARD"})
    );
    assert_eq!(produce(&broker, partition, "int"), Ok(2));
    set(
        &broker,
        "PUT",
        &format!("{topic}/schemaCompatibilityStrategy"),
        "ALWAYS_COMPATIBLE",
    );
    assert_eq!(
        test("string")["schemaCompatibilityStrategy"],
        "ALWAYS_COMPATIBLE"
    );
    assert_eq!(produce(&broker, partition, "string"), Ok(3));
    assert_eq!(produce(&broker, partition, "long"), Ok(0));

    assert_eq!(produce(&broker, "__change_events", "int"), Ok(0));
    assert_eq!(produce(&broker, "__change_events", "string"), Ok(1));

    let (_, metrics) = broker.get("/metrics");
    let labels = r#"{cluster="standalone",namespace="public/default"}"#;
    for (name, value) in [
        ("compatible_total", 3),
        ("incompatible_total", 4),
        ("put_ops_latency_count", 6),
    ] {
        let line = format!("pulsar_schema_{name}{labels} {value}\n");
        assert!(metrics.contains(&line), "{line} is not in {metrics}");
    }
}

#[test]
fn a_namespace_can_allow_the_updates_that_the_broker_forbids() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &["isAllowAutoUpdateSchemaEnabled=false"]);
    let switch = format!("{NAMESPACE}/isAllowAutoUpdateSchema");
    assert_eq!(admin(&broker, "GET", &switch, "").1, false);
    assert!(
        produce(&broker, "t", "string")
            .unwrap_err()
            .contains("auto updating is disabled")
    );
    assert_eq!(post(&broker, "t/schema", &record("string")).0, 200);
    assert_eq!(produce(&broker, "t", "string"), Ok(0));
    let before = admin(&broker, "GET", NAMESPACE, "");
    set(&broker, "POST", &switch, true);
    assert_eq!(admin(&broker, "GET", &switch, "").1, true);
    assert_eq!(admin(&broker, "GET", NAMESPACE, ""), before);
    assert_eq!(produce(&broker, "t", "bytes"), Ok(1));
}

#[test]
fn the_deepest_schemas_leave_the_broker_running() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let nested = |depth: usize, kind: &str| {
        let open = r#"{"type":"map","values":"#.repeat(depth);
        format!("{open}\"{kind}\"{}", "}".repeat(depth))
    };
    assert_eq!(post(&broker, "t/schema", &nested(25_000, "int")).0, 422);
    assert_eq!(post(&broker, "t/schema", &nested(127, "string")).0, 200);
    assert_eq!(post(&broker, "t/schema", &nested(127, "int")).0, 409);
    assert_eq!(
        post(&broker, "t/schema", &nested(127, "bytes")).1,
        json!({"version": {"version": 1}})
    );
}
