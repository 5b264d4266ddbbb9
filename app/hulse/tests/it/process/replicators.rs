//! Geo-replication between standalone brokers.

use crate::process::regions::{
    RETAIN, Relay, TOPICS, admin, block_on, get, publish, publish_singly, receive, receive_texts,
    record, stats, texts, wait_for, wait_for_reason,
};
use crate::support::{Broker, hulse, run, text};
use hulse_admin_compare::http::call;
use hulse_client::schema::{Json, Utf8};
use hulse_client::{Batching, Client, Compression, Credentials, InitialPosition, Tls};
use hulse_util::tls::test_certificates::TestCa;
use serde_json::{Value, json};
use std::time::Duration;
use tempfile::TempDir;

const POLICY: &str = "namespaces/public/default/replication";

pub fn region(folder: &TempDir, name: &str, sets: &[&str]) -> Broker {
    let cluster = format!("clusterName={name}");
    let sets = [&[cluster.as_str()][..], &RETAIN, sets].concat();
    Broker::start(&folder.path().join(name), &sets)
}

/// Makes the other of the clusters `a` and `b` known to a broker.
pub fn introduce(broker: &Broker, other: &str, record: Value) {
    admin(broker, "PUT", &format!("clusters/{other}"), record);
    let tenant = json!({"adminRoles": [], "allowedClusters": ["a", "b"]});
    admin(broker, "POST", "tenants/public", tenant);
}

pub fn replicate(broker: &Broker, other: &str, record: Value) {
    introduce(broker, other, record);
    admin(broker, "POST", POLICY, json!(["a", "b"]));
}

pub fn replicator(broker: &Broker, topic: &str, remote: &str) -> Value {
    stats(broker, topic)["replication"][remote].take()
}

#[test]
fn each_region_has_the_union_once_in_the_order_of_each_origin() {
    let folder = tempfile::tempdir().unwrap();
    let (a, b) = (
        region(&folder, "a", &["hulse.shards=2"]),
        region(&folder, "b", &[]),
    );
    replicate(&a, "b", record(&b));
    replicate(&b, "a", record(&a));
    let (from_a, from_b) = (texts("a", 0..300), texts("b", 0..200));
    publish(&a, "t", &from_a, |producer| {
        let batches = Batching::new()
            .max_messages(10)
            .max_delay(Duration::from_secs(3600));
        producer
            .name("p")
            .batching(Some(batches))
            .compression(Compression::Lz4)
    });
    publish_singly(&b, "t", &from_b);
    for (broker, remote, sent) in [(&a, "b", 300), (&b, "a", 200)] {
        let all = receive_texts(broker, "t", 500);
        for (prefix, expected) in [("a", &from_a), ("b", &from_b)] {
            let found = all.iter().filter(|text| text.starts_with(prefix));
            assert!(found.eq(expected), "{prefix} in {all:?}");
        }
        wait_for(
            || replicator(broker, "t", remote)["replicationBacklog"].take(),
            0,
        );
        let found = replicator(broker, "t", remote);
        assert_eq!(found["connected"], true);
        assert_eq!(found["msgOutCount"], sent);
        assert_eq!(found["msgInCount"], 500 - sent);
    }
    // Batches stay batches, and nothing has come back.
    let found = stats(&b, "t");
    assert_eq!(found["subscriptions"]["s"]["msgBacklog"], 30 + 200);
    assert_eq!(found["subscriptions"].as_object().unwrap().len(), 1);
    assert_eq!(found["publishers"], json!([]));
    assert_eq!(
        get(&b, &format!("/admin/v2/{TOPICS}/t/subscriptions")),
        json!(["s"])
    );
    let copies = receive(&b, "t", 500);
    let last = copies.iter().find(|it| it.payload() == "a299").unwrap();
    assert_eq!((last.producer_name(), last.sequence_id()), ("p", 299));
    let labels = r#"{cluster="a",namespace="public/default",topic="persistent://public/default/t",remote_cluster="b"}"#;
    assert_eq!(
        a.metric(&format!("pulsar_replication_connected_count{labels}")),
        Some(1.0)
    );
    assert_eq!(
        a.metric(&format!("pulsar_replication_backlog{labels}")),
        Some(0.0)
    );
}

#[test]
fn a_backlog_is_explained_and_sent_after_a_kill_without_any_client() {
    let folder = tempfile::tempdir().unwrap();
    let (a, b, relay) = (
        region(&folder, "a", &[]),
        region(&folder, "b", &[]),
        Relay::start(),
    );
    replicate(&a, "b", json!({"brokerServiceUrl": relay.url}));
    let sent = texts("m", 0..50);
    publish_singly(&a, "t", &sent);
    let found = replicator(&a, "t", "b");
    assert_eq!(
        (&found["connected"], &found["replicationBacklog"]),
        (&json!(false), &json!(50))
    );
    wait_for_reason(&a, "t", "b", relay.url.trim_start_matches("pulsar://"));
    let web = format!("http://{}", a.web);
    let ask = |command| {
        text(run(&mut hulse(&[
            command,
            "t",
            "pulsar.repl.b",
            "--url",
            &web,
        ])))
    };
    assert!(ask("why").contains("the replicator is not connected"));
    assert!(ask("lag").contains("50"));
    let cursor = format!("/admin/v2/{TOPICS}/t/subscription/pulsar.repl.b?force=true");
    assert!(call(&a.web, "DELETE", &cursor, "").unwrap().status >= 400);
    a.kill();
    relay.connect(Some(&b));
    let _a = region(&folder, "a", &[]);
    assert_eq!(receive_texts(&b, "t", 50), sent);
}

#[test]
fn entries_without_a_receipt_are_sent_again_and_stored_once() {
    let folder = tempfile::tempdir().unwrap();
    let b = region(&folder, "b", &[]);
    let (a, relay) = (region(&folder, "a", &[]), Relay::start());
    relay.connect(Some(&b));
    replicate(&a, "b", json!({"brokerServiceUrl": relay.url}));
    let sent = texts("m", 0..30);
    publish_singly(&a, "t", &sent[..10]);
    wait_for(|| replicator(&a, "t", "b")["msgOutCount"].take(), 10);
    relay.mute();
    publish_singly(&a, "t", &sent[10..20]);
    wait_for(|| stats(&b, "t")["msgInCounter"].take(), 20);
    wait_for_reason(&a, "t", "b", "awaiting-receipt");
    relay.connect(Some(&b));
    publish_singly(&a, "t", &sent[20..]);
    assert_eq!(receive_texts(&b, "t", 30), sent);
}

#[test]
fn replicators_follow_topic_policies_and_cluster_records() {
    let folder = tempfile::tempdir().unwrap();
    let (a, b) = (region(&folder, "a", &[]), region(&folder, "b", &[]));
    introduce(&a, "b", json!({}));
    publish_singly(&a, "t", &texts("before", 0..1));
    let policy = format!("{TOPICS}/t/replication");
    admin(&a, "POST", &policy, json!(["a", "b"]));
    publish_singly(&a, "t", &texts("m", 0..2));
    wait_for_reason(&a, "t", "b", "brokerServiceUrl is not set");
    admin(&a, "POST", "clusters/b", record(&b));
    assert_eq!(receive_texts(&b, "t", 2), texts("m", 0..2));

    admin(&a, "POST", "clusters/b", json!({}));
    wait_for(|| replicator(&a, "t", "b")["connected"].take(), false);
    admin(&a, "DELETE", &policy, ());
    wait_for(|| stats(&a, "t")["replication"].take(), json!({}));
    let internal = get(&a, &format!("/admin/v2/{TOPICS}/t/internalStats"));
    assert_eq!(internal["cursors"], json!({}));
}

#[test]
fn partitions_are_created_and_added_on_the_remote_and_must_match() {
    let folder = tempfile::tempdir().unwrap();
    let a = region(&folder, "a", &[]);
    let b = region(&folder, "b", &["allowAutoTopicCreation=false"]);
    replicate(&a, "b", record(&b));
    let partitions = format!("{TOPICS}/p/partitions");
    let remote_count = || get(&b, &format!("/admin/v2/{partitions}"))["partitions"].take();
    admin(&a, "PUT", &partitions, 2);
    wait_for(remote_count, 2);
    admin(&a, "POST", &partitions, 3);
    publish_singly(&a, "p-partition-2", &texts("m", 0..2));
    wait_for(|| stats(&b, "p-partition-2")["msgInCounter"].take(), 2);
    assert_eq!(remote_count(), 3);

    publish_singly(&a, "plain", &texts("m", 0..1));
    wait_for(|| stats(&b, "plain")["msgInCounter"].take(), 1);

    admin(&b, "PUT", &format!("{TOPICS}/other/partitions"), 2);
    publish_singly(&a, "other", &texts("m", 0..1));
    wait_for_reason(&a, "other", "b", "the remote topic has 2 partitions");
}

#[test]
fn schemas_get_the_versions_of_the_remote() {
    let folder = tempfile::tempdir().unwrap();
    let compatible = "schemaCompatibilityStrategy=ALWAYS_COMPATIBLE";
    let a = region(&folder, "a", &[compatible, "hulse.shards=3"]);
    let b = region(
        &folder,
        "b",
        &[compatible, "isSchemaValidationEnforced=true"],
    );
    replicate(&a, "b", record(&b));
    let definition = r#"{"type":"record","name":"R","fields":[]}"#;
    block_on(async {
        let remote = Client::connect(&b.url).await.unwrap();
        let schema = Json::<Value>::new(definition).unwrap();
        remote.producer("t").schema(schema).create().await.unwrap();
        let local = Client::connect(&a.url).await.unwrap();
        let producer = local.producer("t").schema(Utf8).batching(None);
        producer.create().await.unwrap().send("text").await.unwrap();
    });
    wait_for(|| stats(&b, "t")["msgInCounter"].take(), 1);
    let schema = get(&b, "/admin/v2/schemas/public/default/t/schema");
    assert_eq!(
        (&schema["version"], &schema["type"]),
        (&json!(1), &json!("STRING"))
    );
    let path =
        format!("/admin/v2/{TOPICS}/t/examinemessage?initialPosition=latest&messagePosition=1");
    let headers = call(&b.web, "GET", &path, "").unwrap().headers;
    let header = |name: &str| {
        let found = headers.iter().find(|(it, _)| it.eq_ignore_ascii_case(name));
        found
            .unwrap_or_else(|| panic!("{name} in {headers:?}"))
            .1
            .clone()
    };
    assert_eq!(header("X-Pulsar-Base64-schema-version"), "AAAAAAAAAAE=");
    assert_eq!(header("X-Pulsar-replicated-from"), "a");
}

#[test]
fn a_replica_names_the_right_schema_after_a_forced_deletion_on_either_side() {
    let folder = tempfile::tempdir().unwrap();
    let compatible = "schemaCompatibilityStrategy=ALWAYS_COMPATIBLE";
    let [a, b] = ["a", "b"].map(|name| region(&folder, name, &[compatible]));
    replicate(&a, "b", record(&b));
    a.run("topics create t");
    let peeked = |broker: &Broker| {
        get(
            broker,
            &format!("/hulse/peek/{TOPICS}/t?backward=true&count=1"),
        )["entries"][0]
            .take()
    };
    for (count, (deleted_on, kind)) in
        (1..).zip([(None, "STRING"), (Some(&a), "INT8"), (Some(&b), "INT8")])
    {
        if let Some(broker) = deleted_on {
            broker.run("schemas delete t --force -y");
            broker.run(&format!(
                "schemas create t -t {}",
                if broker.web == a.web { kind } else { "INT64" }
            ));
        } else {
            a.run(&format!("schemas create t -t {kind}"));
        }
        a.run("produce t --encode -m 1");
        let own_version = if deleted_on.is_some() { 2 } else { 0 };
        assert_eq!(peeked(&a)["schemaVersion"], own_version);
        wait_for(|| stats(&b, "t")["msgInCounter"].take(), count);
        let version = &peeked(&b)["schemaVersion"];
        assert_eq!(
            get(
                &b,
                &format!("/admin/v2/schemas/public/default/t/schema/{version}")
            )["type"],
            kind
        );
    }
}

#[test]
fn a_replica_gets_the_schema_again_after_a_deletion_without_force() {
    let folder = tempfile::tempdir().unwrap();
    let [a, b] = ["a", "b"].map(|name| region(&folder, name, &[]));
    replicate(&a, "b", record(&b));
    a.run("topics create t");
    a.run("schemas create t -t STRING");
    a.run("produce t --encode -m 1");
    wait_for(|| stats(&b, "t")["msgInCounter"].take(), 1);

    // The source's replicator must keep what it knows of the deleted versions.
    let replicator = || stats(&a, "t")["replication"]["b"]["outboundConnectedSince"].take();
    let since = replicator();
    a.run("schemas delete t -y");
    assert!(since.is_string() && replicator() == since, "{since}");
    a.run("schemas create t -t STRING");
    a.run("produce t --encode -m 2");
    wait_for(|| stats(&b, "t")["msgInCounter"].take(), 2);

    b.run("schemas delete t -y");
    a.run("produce t --encode -m 3");
    wait_for(|| stats(&b, "t")["msgInCounter"].take(), 3);
    let last = get(&b, &format!("/hulse/peek/{TOPICS}/t?backward=true&count=1"));
    let version = &last["entries"][0]["schemaVersion"];
    let path = format!("/admin/v2/schemas/public/default/t/schema/{version}");
    assert_eq!(get(&b, &path)["type"], "STRING");
}

#[test]
fn chunks_delays_and_non_persistent_messages_arrive() {
    let folder = tempfile::tempdir().unwrap();
    let (a, b) = (region(&folder, "a", &[]), region(&folder, "b", &[]));
    replicate(&a, "b", record(&b));
    let large = ["0123456789".repeat(30_000)];
    publish(&a, "chunks", &large, |it| {
        it.batching(None).chunking(true).max_chunk_bytes(70_000)
    });
    assert!(receive_texts(&b, "chunks", 1) == large);
    block_on(async {
        let local = Client::connect(&a.url).await.unwrap();
        let remote = Client::connect(&b.url).await.unwrap();
        let producer = local.producer("delays").create().await.unwrap();
        let late = producer
            .message("late")
            .deliver_after(Duration::from_secs(3600));
        late.send().await.unwrap();
        producer.send("now").await.unwrap();
        let consumer = remote
            .consumer("s")
            .topic("delays")
            .initial_position(InitialPosition::Earliest);
        let consumer = consumer.subscription_type(hulse_client::SubscriptionType::Shared);
        let consumer = consumer.subscribe().await.unwrap();
        assert_eq!(consumer.receive().await.unwrap().payload(), "now");
        assert_eq!(stats(&b, "delays")["msgInCounter"], 2);

        let topic = "non-persistent://public/default/n";
        let consumer = remote.consumer("s").topic(topic).subscribe().await.unwrap();
        let producer = local.producer(topic).create().await.unwrap();
        // Messages are dropped until the replicator is connected.
        let received = loop {
            producer.send("passing").await.unwrap();
            if let Ok(it) =
                tokio::time::timeout(Duration::from_millis(50), consumer.receive()).await
            {
                break it.unwrap();
            }
        };
        assert_eq!(received.payload(), "passing");
    });
}

#[test]
fn the_cluster_record_gives_tls_and_credentials() {
    const KEY: &str = "data:,a-key-of-at-least-thirty-two-bytes";
    let folder = tempfile::tempdir().unwrap();
    let ca = TestCa::new(&folder.path().join("ca"));
    let server = ca.server_settings();
    let sets = [
        "authenticationEnabled=true",
        "authorizationEnabled=true",
        "superUserRoles=region",
        "authenticationProviders=org.apache.pulsar.broker.authentication.AuthenticationProviderToken",
        &format!("tokenSecretKey={KEY}"),
        "brokerServicePort=",
        "webServicePort=",
        "brokerServicePortTls=0",
        "webServicePortTls=0",
        "allowAutoTopicCreation=false",
        &format!("tlsCertificateFilePath={}", server.certificate.display()),
        &format!("tlsKeyFilePath={}", server.key.display()),
    ];
    let (a, b) = (region(&folder, "a", &[]), region(&folder, "b", &sets));
    let token = |role| {
        text(run(&mut hulse(&[
            "tokens", "create", "-sk", KEY, "-s", role,
        ])))
    };
    let record = |role| {
        json!({
            "brokerServiceUrlTls": b.urls[0],
            "serviceUrlTls": b.urls[1],
            "brokerClientTlsEnabled": true,
            "brokerClientTrustCertsFilePath": ca.certificate_path(),
            "authenticationPlugin": "org.apache.pulsar.client.impl.auth.AuthenticationToken",
            "authenticationParameters": format!("token:{}", token(role).trim()),
        })
    };
    replicate(&a, "b", record("stranger"));
    publish_singly(&a, "t", &texts("m", 0..1));
    wait_for_reason(&a, "t", "b", "the remote refused the lookup");
    admin(&a, "POST", "clusters/b", record("region"));
    wait_for(|| replicator(&a, "t", "b")["msgOutCount"].take(), 1);
    block_on(async {
        let client = Client::builder(&b.urls[0]).credentials(Credentials::token(token("region")));
        let client = client.tls(Tls::new().trust_certificates(ca.certificate_path()));
        let client = client.connect().await.unwrap();
        let consumer = client
            .consumer("s")
            .topic("t")
            .initial_position(InitialPosition::Earliest);
        let consumer = consumer.subscribe().await.unwrap();
        assert_eq!(consumer.receive().await.unwrap().payload(), "m0");
    });
}

/// The statuses are those of Apache Pulsar 4.0.8's `NamespacesBase` and `PersistentTopicsBase`.
#[test]
fn only_allowed_clusters_can_be_replicated_to() {
    let folder = tempfile::tempdir().unwrap();
    let a = region(&folder, "a", &[]);
    admin(&a, "PUT", "clusters/c", json!({}));
    introduce(&a, "b", json!({}));
    admin(&a, "PUT", &format!("{TOPICS}/t"), ());
    let status = |method, path: &str, body| {
        call(&a.web, method, &format!("/admin/v2/{path}"), body)
            .unwrap()
            .status
    };
    for policy in [POLICY, &format!("{TOPICS}/t/replication")] {
        assert_eq!(status("POST", policy, r#"["a","c"]"#), 403);
    }
    assert_eq!(
        status(
            "POST",
            "namespaces/public/default/allowedClusters",
            r#"["a"]"#
        ),
        204
    );
    assert_eq!(status("POST", POLICY, r#"["a","b"]"#), 400);
    admin(
        &a,
        "PUT",
        "namespaces/public/both",
        json!({"replication_clusters": ["a", "b"]}),
    );
    assert_eq!(status("DELETE", "namespaces/public/both", ""), 412);
}
