//! The console's requests, sent to the broker that does not own the topic.

use super::{Cluster, NAMESPACE, Node, TOPICS, eventually};
use serde_json::{Value, json};

const FORWARD: &str = "X-Hulse-Forward: true\r\n";
const TOPIC: &str = "persistent/public/default/t";

/// Returns the body of a call that must succeed without a redirect.
async fn direct(node: &Node, method: &str, path: &str, body: &str) -> Value {
    let reply = node.send(method, path, body).await;
    assert!(matches!(reply.status, 200 | 204), "{path}: {reply:?}");
    reply.body
}

/// The keys of a page's messages, and the start of the next page.
async fn peek(node: &Node, rest: &str) -> (String, Value) {
    let page = direct(node, "GET", &format!("/hulse/peek/{TOPIC}{rest}"), "").await;
    let entries = page["entries"].as_array().unwrap().iter();
    let keys = entries.map(|entry| entry["messages"][0]["key"].as_str().unwrap());
    (keys.collect(), page["next"].clone())
}

#[tokio::test]
async fn any_broker_serves_the_console_without_a_redirect() {
    let cluster = Cluster::start_with(Default::default(), FORWARD).await;
    let (owner, other) = cluster.owner_and_other("t");
    let subscription = format!("{TOPICS}/t/subscription/s");
    other.ok("PUT", &subscription, "").await;
    let schema = "/admin/v2/schemas/public/default/t/schema";
    owner.ok("POST", schema, r#"{"type":"STRING"}"#).await;
    for key in ["a", "b", "\u{65e5}", "d"] {
        let message = json!({"payload": "aGk=", "key": key, "schemaVersion": 0}).to_string();
        direct(other, "POST", &format!("/hulse/publish/{TOPIC}"), &message).await;
        // The next message is in a new ledger.
        if key == "b" {
            owner.ok("PUT", &format!("{TOPICS}/t/unload"), "").await;
        }
    }
    let stats = direct(other, "GET", &format!("{TOPICS}/t/stats"), "").await;
    assert_eq!(stats["ownerBroker"], owner.id());
    assert_eq!(stats["subscriptions"]["s"]["msgBacklog"], 4);
    assert_eq!(stats["publishers"], json!([]));
    let found = direct(other, "GET", &format!("{schema}/0"), "").await;
    assert_eq!(found["type"], "STRING");
    let why = direct(other, "GET", &format!("/hulse/why/{TOPIC}"), "").await;
    assert_eq!(why[0]["reason"], "no-consumer");

    assert_eq!(peek(other, "").await, ("ab\u{65e5}d".into(), Value::Null));
    let (keys, next) = peek(other, "?backward=true&count=2").await;
    assert_eq!(keys, "d\u{65e5}");
    let older = format!("?backward=true&start={}", next.as_str().unwrap());
    assert_eq!(peek(other, &older).await, ("ba".into(), Value::Null));
    direct(other, "POST", &format!("{subscription}/skip/1"), "").await;
    let unacknowledged = peek(other, "/subscription/s?count=2").await;
    assert_eq!(unacknowledged, ("b\u{65e5}".into(), json!("3")));
    let reset = format!("{subscription}/resetcursor");
    direct(other, "POST", &reset, r#""earliest""#).await;
    assert_eq!(peek(other, "/subscription/s?count=1").await.0, "a");

    let overview = direct(other, "GET", "/hulse/cluster", "").await;
    assert_eq!(overview["brokers"][owner.id()]["brokerId"], owner.id());
    assert_eq!(overview["bundles"].as_object().unwrap().len(), 4);

    let ttl = format!("{TOPICS}/t/messageTTL");
    direct(other, "POST", &format!("{ttl}?messageTTL=9"), "").await;
    assert_eq!(direct(other, "GET", &ttl, "").await, 9);
    direct(other, "DELETE", &subscription, "").await;
    assert_eq!(
        owner.get(&format!("{TOPICS}/t/subscriptions")).await,
        json!([])
    );
    direct(other, "DELETE", &format!("{TOPICS}/t"), "").await;
    assert_eq!(owner.get(TOPICS).await, json!([]));
    direct(other, "PUT", &format!("{TOPICS}/t"), "").await;
    assert_eq!(
        owner.get(&format!("{TOPICS}/t/stats")).await["msgInCounter"],
        0
    );
    cluster.stop().await;
}

#[tokio::test]
async fn the_overview_adds_up_all_brokers_once_also_after_a_move() {
    let cluster = Cluster::start().await;
    let [node, other] = &cluster.nodes;
    node.ok("PUT", &format!("{TOPICS}/p/partitions"), "8").await;
    node.ok("PUT", &format!("{TOPICS}/p/subscription/s"), "")
        .await;
    for index in 0..8 {
        let path = format!("/hulse/publish/persistent/public/default/p-partition-{index}");
        node.ok("POST", &path, r#"{"payload":""}"#).await;
    }
    let query = "?topics=lag&subscriptions=name&stalledAfter=0";
    let overview = node.get(&format!("/hulse/overview{query}")).await;
    for table in ["topics", "subscriptions", "stalled"] {
        let (count, row) = (&overview[table]["count"], &overview[table]["rows"][0]);
        assert_eq!([count, &row["lag"]], [1, 8], "{overview}");
    }
    let brokers = overview["brokers"].as_array().unwrap();
    assert!(brokers.len() == 2 && brokers.iter().all(|it| it["loadedTopics"] != 0));

    node.ok("PUT", &format!("{NAMESPACE}/unload"), "").await;
    node.get(&format!("{TOPICS}/p/partitioned-stats")).await;
    let overview = other
        .get(&format!("/hulse/overview/public/default{query}"))
        .await;
    assert_eq!(overview["total"]["lag"], 8, "{overview}");
    assert_eq!(overview["brokers"], json!([]));
    node.ok("PUT", "/admin/v2/namespaces/public/empty", "")
        .await;
    let overview = node
        .get(&format!("/hulse/overview/public/empty{query}"))
        .await;
    assert_eq!(overview["topics"]["count"], 0);
    for query in ["limit=501", "topics=size", "stalledAfter=1m"] {
        let reply = node
            .send("GET", &format!("/hulse/overview?{query}"), "")
            .await;
        assert_eq!(reply.status, 400, "{reply:?}");
    }
    cluster.stop().await;
}

#[tokio::test]
async fn the_history_adds_up_the_partitions_of_all_brokers() {
    let cluster = Cluster::start().await;
    let [node, other] = &cluster.nodes;
    node.ok("PUT", &format!("{TOPICS}/p/partitions"), "8").await;
    node.ok("PUT", &format!("{TOPICS}/p/subscription/s"), "")
        .await;
    node.ok("PUT", "/admin/v2/namespaces/public/empty", "")
        .await;
    for index in 0..8 {
        let path = format!("/hulse/publish/persistent/public/default/p-partition-{index}");
        node.ok("POST", &path, r#"{"payload":""}"#).await;
    }
    let points = async |scope: &str, field| {
        let found = other.get(&format!("/hulse/history{scope}")).await;
        found
            .pointer(field)
            .map_or(Vec::new(), |it| it.as_array().unwrap().clone())
    };
    for (scope, field) in [
        ("", "/points"),
        ("/public/default", "/points"),
        ("/persistent/public/default/p", "/points"),
        ("/persistent/public/default/p", "/subscriptions/s"),
    ] {
        let is_complete = |it: &Value| it["lag"] == 8 && it["rateIn"].as_f64() > Some(0.0);
        eventually(async || points(scope, field).await.iter().any(is_complete)).await;
    }
    for scope in ["/public/empty", "/persistent/public/default/other"] {
        for field in ["/points", "/subscriptions/s"] {
            assert!(points(scope, field).await.is_empty());
        }
    }
    cluster.stop().await;
}

#[tokio::test]
async fn publish_and_peek_create_nothing_and_obey_policies() {
    let cluster = Cluster::start().await;
    let (_, node) = cluster.owner_and_other("t");
    let path = format!("/hulse/publish/{TOPIC}");
    let refused = async |body: &str, status: u16, reason: &str| {
        let reply = node.send("POST", &path, body).await;
        assert_eq!(reply.status, status, "{reply:?}");
        assert!(reply.body.to_string().contains(reason), "{reply:?}");
    };
    let plain = r#"{"payload":""}"#;
    refused(plain, 404, "not found").await;
    let enforce = format!("{NAMESPACE}/schemaValidationEnforced");
    node.ok("POST", &enforce, "true").await;
    node.ok("PUT", &format!("{TOPICS}/t"), "").await;
    direct(node, "POST", &path, plain).await;
    refused(r#"{"payload":"!"}"#, 412, "not Base64").await;
    refused(r#"{"payload":"","deliverAt":1}"#, 400, "deliverAt").await;
    let versioned = r#"{"payload":"","schemaVersion":0}"#;
    refused(versioned, 412, "no schema version 0").await;
    let schema = "/admin/v2/schemas/public/default/t/schema";
    node.ok("POST", schema, r#"{"type":"STRING"}"#).await;
    refused(plain, 412, "needs a schemaVersion").await;
    node.ok("POST", &format!("{TOPICS}/t/terminate"), "").await;
    refused(versioned, 412, "terminated").await;

    let missing = format!("/hulse/peek/{TOPIC}/subscription/s");
    assert_eq!(node.send("GET", &missing, "").await.status, 404);
    let stats = node.get(&format!("{TOPICS}/t/stats")).await;
    assert_eq!(stats["subscriptions"], json!({}));

    // Java's "a".hashCode() is 97.
    node.ok("PUT", &format!("{TOPICS}/p/partitions"), "5").await;
    let path = "/hulse/publish/persistent/public/default/p";
    let id = direct(node, "POST", path, r#"{"payload":"","key":"a"}"#).await;
    assert_eq!(id["partitionIndex"], 2);

    let require = format!("{NAMESPACE}/encryptionRequired");
    node.ok("POST", &require, "true").await;
    node.ok("PUT", &format!("{TOPICS}/e"), "").await;
    let path = "/hulse/publish/persistent/public/default/e";
    let reply = node.send("POST", path, plain).await;
    assert_eq!(reply.status, 412, "{reply:?}");
    assert!(reply.body.to_string().contains("Encryption"), "{reply:?}");
    cluster.stop().await;
}

#[tokio::test]
async fn no_route_of_a_topic_redirects_a_request_that_asks_to_be_forwarded() {
    let cluster = Cluster::start_with(Default::default(), FORWARD).await;
    let (_, other) = cluster.owner_and_other("t");
    let routes = crate::rest::routes().into_iter();
    let of_topics = routes.filter(|it| {
        it.runs_on == crate::ownership::RunsOn::TopicOwner && !it.path.contains("non-persistent")
    });
    for route in of_topics {
        other
            .send("PUT", &format!("{TOPICS}/t/subscription/1"), "")
            .await;
        let segments = route.path.split('/').map(|it| match it {
            "{topic-domain}" => "persistent",
            "{tenant}" => "public",
            "{namespace}" => "default",
            "{topic}" => "t",
            _ if it.starts_with('{') => "1",
            _ => it,
        });
        let reply = other
            .send(
                route.method.as_str(),
                &Vec::from_iter(segments).join("/"),
                "",
            )
            .await;
        let is_off = reply
            .body
            .to_string()
            .contains("transactionCoordinatorEnabled");
        assert!(
            reply.status != 307 && (reply.status < 500 || reply.status == 501 || is_off),
            "{} {}: {reply:?}",
            route.method,
            route.path
        );
    }
}
