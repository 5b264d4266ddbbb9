//! A replica gets its source's partitions and schemas, and ends with it.

use crate::process::regions::*;
use crate::process::replicators::{introduce, region, replicate, replicator};
use hulse_client::Client;
use hulse_client::schema::Json;
use serde_json::{Value, json};

#[test]
fn partitions_exist_on_the_remote_once_the_admin_call_returns() {
    for scope in [&format!("{TOPICS}/t"), "namespaces/public/default"] {
        let folder = tempfile::tempdir().unwrap();
        let [a, b] = ["a", "b"].map(|name| region(&folder, name, &[]));
        let relay = Relay::start();
        let down = relay.url.trim_start_matches("pulsar://");
        let record = json!({
            "serviceUrl": format!("http://{down},{}/", b.web),
            "brokerServiceUrl": format!("pulsar://{down};{}", b.binary),
        });
        introduce(&a, "b", record);
        let partitions = format!("{TOPICS}/t/partitions");
        admin(&a, "PUT", &partitions, 2);
        admin(
            &a,
            "POST",
            &format!("{scope}/replication"),
            json!(["a", "b"]),
        );
        let count = || get(&b, &format!("/admin/v2/{partitions}"))["partitions"].take();
        assert_eq!(count(), 2);
        admin(&a, "POST", &partitions, 3);
        assert_eq!(count(), 3);
        publish_singly(&a, "t", &texts("m", 0..4));
        let mut received = receive_texts(&b, "t", 4);
        received.sort();
        assert_eq!(received, texts("m", 0..4));
    }
}

/// The replicators that each call starts ask the remote for the same change as the call itself.
#[test]
fn an_expansion_reaches_a_remote_that_is_busy_with_the_topic() {
    let folder = tempfile::tempdir().unwrap();
    let [a, b] = ["a", "b"].map(|name| region(&folder, name, &[]));
    replicate(&a, "b", record(&b));
    let partitions = format!("{TOPICS}/t/partitions");
    admin(&a, "PUT", &partitions, 1);
    for count in 2..=30 {
        admin(&a, "POST", &partitions, count);
        let remote = get(&b, &format!("/admin/v2/{partitions}"));
        assert_eq!(remote["partitions"], count);
    }
}

#[test]
fn schema_versions_arrive_in_their_order_also_without_messages() {
    let folder = tempfile::tempdir().unwrap();
    let [a, b] = ["a", "b"].map(|name| region(&folder, name, &[]));
    // Each is compatible with its neighbours, and the last not with the second.
    let versions = [
        ("y", "int", json!(0)),
        ("x", "int", json!(0)),
        ("z", "int", json!(0)),
        ("x", "string", json!("")),
    ];
    let versions = versions.map(|(name, kind, default)| {
        let field = json!({"name": name, "type": kind, "default": default});
        json!({"type": "record", "name": "R", "fields": [field]}).to_string()
    });
    let upload = |definition: &String| {
        let schema = json!({"type": "JSON", "schema": definition});
        admin(&a, "POST", "schemas/public/default/t/schema", schema);
    };
    let copied = || {
        let all = get(&b, "/admin/v2/schemas/public/default/t/schemas");
        let all = all["getSchemaResponses"].as_array().into_iter().flatten();
        Vec::from_iter(all.map(|it| it["data"].as_str().unwrap().to_owned()))
    };
    admin(&a, "PUT", &format!("{TOPICS}/t/partitions"), 1);
    versions[..2].iter().for_each(upload);
    replicate(&a, "b", record(&b));
    wait_for(copied, &versions[..2]);
    upload(&versions[2]);
    block_on(async {
        let client = Client::connect(&a.url).await.unwrap();
        let producer = client
            .producer("t")
            .schema(Json::<Value>::new(&versions[3]).unwrap());
        producer
            .create()
            .await
            .unwrap()
            .send(json!({"x": "m"}))
            .await
            .unwrap();
    });
    assert_eq!(receive_texts(&b, "t", 1), [r#"{"x":"m"}"#]);
    assert_eq!(copied(), versions);
}

#[test]
fn an_unused_topic_that_is_replicated_both_ways_is_deleted() {
    let folder = tempfile::tempdir().unwrap();
    let sets = [
        "brokerDeleteInactiveTopicsEnabled=true",
        "brokerDeleteInactiveTopicsFrequencySeconds=1",
        "defaultRetentionTimeInMinutes=0",
        "defaultRetentionSizeInMB=0",
    ];
    let [a, b] = ["a", "b"].map(|name| region(&folder, name, &sets));
    replicate(&a, "b", record(&b));
    replicate(&b, "a", record(&a));
    let subscription = format!("{TOPICS}/t/subscription/s");
    admin(&b, "PUT", &subscription, ());
    wait_for(|| replicator(&b, "t", "a")["connected"].take(), true);
    wait_for(|| replicator(&a, "t", "b")["connected"] == true, false);
    publish_singly(&a, "t", &texts("m", 0..1));
    assert_eq!(b.consume("t", 1, &["-s", "s"]), ["m0"]);
    admin(&b, "DELETE", &subscription, ());
    let topics = || json!([&a, &b].map(|it| get(it, &format!("/admin/v2/{TOPICS}"))));
    wait_for(topics, json!([[], []]));
}
