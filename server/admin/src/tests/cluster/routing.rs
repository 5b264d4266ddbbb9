use super::{Cluster, NAMESPACE, TOPICS, eventually};
use crate::tests::recovery::consumer;
use hulse_model::{Bundles, TopicName};
use serde_json::{Value, json};
use std::collections::BTreeSet;

fn owners(partitioned_stats: &Value) -> BTreeSet<&str> {
    let partitions = partitioned_stats["partitions"]
        .as_object()
        .unwrap()
        .values();
    partitions
        .map(|stats| stats["ownerBroker"].as_str().unwrap())
        .collect()
}

#[tokio::test]
async fn topic_requests_and_lookups_lead_to_the_owner() {
    let cluster = Cluster::start().await;
    let (owner, other) = cluster.owner_and_other("t");
    let reply = other
        .send("PUT", &format!("{TOPICS}/t?authoritative=true&a=b"), "")
        .await;
    let location = format!("http://{}{TOPICS}/t?a=b&authoritative=false", owner.id());
    assert_eq!((reply.status, reply.location), (307, Some(location)));
    other.ok("PUT", &format!("{TOPICS}/t"), "").await;
    for node in &cluster.nodes {
        let found = node
            .send("GET", "/lookup/v2/topic/persistent/public/default/t", "")
            .await;
        assert_eq!(
            found.body["httpUrl"],
            format!("http://{}", owner.id()),
            "{found:?}"
        );
        let owned = node
            .get(&format!(
                "/admin/v2/brokers/c/{}/ownedNamespaces",
                owner.id()
            ))
            .await;
        let bundle = Bundles::equal(4).bundle_of(&TopicName::parse("t").unwrap());
        assert_eq!(owned[bundle.to_string()]["is_active"], true);
        assert_eq!(owned.as_object().unwrap().len(), 2);
        assert_eq!(
            node.get("/admin/v2/brokers/leaderBroker").await["brokerId"],
            cluster.nodes[0].id()
        );
        assert_eq!(
            node.get(&format!("/admin/v2/brokers/health?brokerId={}", owner.id()))
                .await,
            "ok"
        );
        let missing = node
            .call("GET", "/admin/v2/persistent/public/none/t/stats", "")
            .await;
        assert_eq!(
            (missing.status, &missing.body["reason"]),
            (404, &json!("Namespace not found"))
        );
    }
    cluster.stop().await;
}

#[tokio::test]
async fn partitioned_calls_reach_every_broker() {
    let cluster = Cluster::start().await;
    let [first, second] = &cluster.nodes;
    let topic = format!("{TOPICS}/p");
    first.ok("PUT", &format!("{topic}/partitions"), "4").await;
    first
        .ok("PUT", &format!("{topic}/subscription/s"), "")
        .await;
    second
        .ok("POST", &format!("{topic}/partitions"), "12")
        .await;
    let stats = first.get(&format!("{topic}/partitioned-stats")).await;
    assert_eq!(owners(&stats), BTreeSet::from([first.id(), second.id()]));
    let subscribed = stats["partitions"].as_object().unwrap().values();
    assert_eq!(
        subscribed
            .filter(|stats| stats["subscriptions"]["s"].is_object())
            .count(),
        12
    );
    for (method, path) in [
        ("GET", "partitioned-internalStats"),
        ("GET", "internal-info"),
        ("GET", "subscription/s/properties"),
        ("POST", "subscription/s/skip_all"),
        ("POST", "subscription/s/resetcursor/0"),
        ("DELETE", "truncate"),
        ("PUT", "unload"),
    ] {
        second.ok(method, &format!("{topic}/{path}"), "").await;
    }
    let lag = second.get("/hulse/lag/persistent/public/default/p").await;
    assert_eq!(lag.as_array().unwrap().len(), 12);
    let why = second
        .get("/hulse/why/persistent/public/default/p?subscription=s")
        .await;
    assert_eq!(why.as_array().unwrap().len(), 12, "{why}");
    first
        .ok("POST", &format!("{NAMESPACE}/clearBacklog"), "")
        .await;
    first
        .ok("POST", &format!("{NAMESPACE}/unsubscribe/s"), "")
        .await;
    assert_eq!(
        second.get(&format!("{topic}/subscriptions")).await,
        json!([])
    );
    let terminated = first
        .ok("POST", &format!("{topic}/terminate/partitions"), "")
        .await;
    assert_eq!(terminated.as_object().unwrap().len(), 12);

    let (owner, other) = cluster.owner_and_other("p-partition-7");
    let _consumer = consumer(&owner.broker, "p-partition-7").await.unwrap();
    assert_eq!(
        other
            .send("DELETE", &format!("{topic}/partitions"), "")
            .await
            .status,
        412
    );
    assert_eq!(other.get(TOPICS).await.as_array().unwrap().len(), 12);
    other
        .ok("DELETE", &format!("{topic}/partitions?force=true"), "")
        .await;
    other.ok("DELETE", NAMESPACE, "").await;
    cluster.stop().await;
}

#[tokio::test]
async fn partitioned_calls_succeed_while_bundles_move() {
    let cluster = Cluster::start().await;
    let [first, second] = &cluster.nodes;
    first
        .ok("PUT", &format!("{TOPICS}/p/partitions"), "8")
        .await;
    let moves = async {
        for _ in 0..6 {
            second.ok("PUT", &format!("{NAMESPACE}/unload"), "").await;
        }
    };
    let calls = async {
        loop {
            let stats = first.get(&format!("{TOPICS}/p/partitioned-stats")).await;
            assert_eq!(stats["partitions"].as_object().unwrap().len(), 8);
        }
    };
    tokio::select! { () = moves => {}, _ = calls => {} }
    for range in Bundles::equal(4).ranges() {
        let path = format!(
            "{NAMESPACE}/{range}/unload?destinationBroker=http://{}",
            second.id()
        );
        first.ok("PUT", &path, "").await;
    }
    let stats = first.get(&format!("{TOPICS}/p/partitioned-stats")).await;
    assert_eq!(owners(&stats), BTreeSet::from([second.id()]));
    cluster.stop().await;
}

/// The expected values come from Pulsar 4.0.8.
#[tokio::test]
async fn bundles_are_split_and_listed() {
    let cluster = Cluster::start().await;
    let [first, second] = &cluster.nodes;
    first
        .ok(
            "PUT",
            &format!("{NAMESPACE}/0xc0000000_0xffffffff/split"),
            "",
        )
        .await;
    let bundles = second.get(&format!("{NAMESPACE}/bundles")).await;
    assert_eq!(
        (&bundles["boundaries"][4], &bundles["numBundles"]),
        (&json!("0xdfffffff"), &json!(5))
    );
    for (path, status) in [
        ("0xc0000000_0xffffffff/split", 412),
        ("0xc0000000_0xffffffff/unload", 412),
        ("0x00000000_0x40000000/split?splitAlgorithmName=x", 412),
        (
            "0x00000000_0x40000000/split?splitAlgorithmName=specified_positions_divide",
            412,
        ),
        ("0x00000000_0x40000000/unload?destinationBroker=none:1", 409),
    ] {
        let reply = first.call("PUT", &format!("{NAMESPACE}/{path}"), "").await;
        assert_eq!(reply.status, status, "{path}: {reply:?}");
    }
    first.ok("PUT", &format!("{TOPICS}/my-topic"), "").await;
    second
        .ok("PUT", &format!("{NAMESPACE}/LARGEST/split?unload=true"), "")
        .await;
    let range = first
        .get("/lookup/v2/topic/persistent/public/default/my-topic/bundle")
        .await;
    assert_eq!(range, "0x20000000_0x40000000");
    let positions = first
        .get(&format!(
            "{NAMESPACE}/0x20000000_0x40000000/topicHashPositions"
        ))
        .await;
    let expected = json!({"persistent://public/default/my-topic": 0x2bad_45f7});
    assert_eq!(positions["topicHashPositions"], expected);
    cluster.stop().await;
}

#[tokio::test]
async fn non_persistent_topics_are_known_on_every_broker() {
    const PATH: &str = "/admin/v2/non-persistent/public/default";
    const LIVE: &str = "non-persistent://public/default/live";
    let cluster = Cluster::start().await;
    let (owner, other) = cluster.owner_and_other(LIVE);
    let live = consumer(&owner.broker, LIVE).await.unwrap();
    assert_eq!(other.get(PATH).await, json!([LIVE]));
    assert_eq!(
        other
            .send("GET", &format!("{PATH}/live/partitions"), "")
            .await
            .status,
        200
    );
    assert_eq!(
        other
            .call("PUT", &format!("{PATH}/live/partitions"), "2")
            .await
            .status,
        409
    );
    assert_eq!(other.call("DELETE", NAMESPACE, "").await.status, 409);
    drop(live);
    other
        .ok("DELETE", &format!("{PATH}/live?force=true"), "")
        .await;
    eventually(async || other.get(PATH).await == json!([])).await;

    let off = r#"{"allowAutoTopicCreation":false}"#;
    other
        .ok("POST", &format!("{NAMESPACE}/autoTopicCreation"), off)
        .await;
    other.ok("PUT", &format!("{PATH}/live"), "").await;
    other.ok("PUT", &format!("{NAMESPACE}/unload"), "").await;
    assert_eq!(
        other.call("PUT", &format!("{PATH}/live"), "").await.status,
        409
    );
    assert_eq!(other.call("DELETE", NAMESPACE, "").await.status, 409);
    assert_eq!(owner.get(PATH).await, json!([LIVE]));
    assert_eq!(
        owner.get(&format!("{PATH}/live/stats")).await["ownerBroker"],
        other.id()
    );
    let _consumer = consumer(&other.broker, LIVE).await.unwrap();
    owner
        .ok("DELETE", &format!("{PATH}/live?force=true"), "")
        .await;
    assert_eq!(owner.get(PATH).await, json!([]));

    owner.ok("PUT", &format!("{PATH}/p/partitions"), "2").await;
    assert_eq!(
        owner
            .call("PUT", &format!("{PATH}/p-partition-0"), "")
            .await
            .status,
        409
    );
    cluster.stop().await;
}

#[tokio::test]
async fn a_peer_clusters_namespace_is_redirected_to_it() {
    let cluster = Cluster::start().await;
    let node = &cluster.nodes[0];
    node.ok(
        "PUT",
        "/admin/v2/clusters/peer",
        r#"{"serviceUrl":"http://peer.invalid/"}"#,
    )
    .await;
    node.ok(
        "POST",
        "/admin/v2/clusters/c",
        r#"{"peerClusterNames":["peer"]}"#,
    )
    .await;
    node.ok(
        "PUT",
        "/admin/v2/tenants/t",
        r#"{"allowedClusters":["c","peer"]}"#,
    )
    .await;
    node.ok(
        "PUT",
        "/admin/v2/namespaces/t/n",
        r#"{"replication_clusters":["peer"]}"#,
    )
    .await;
    for (method, path) in [
        ("GET", "/lookup/v2/topic/persistent/t/n/x"),
        ("PUT", "/admin/v2/persistent/t/n/x"),
        ("PUT", "/admin/v2/persistent/t/n/x/partitions"),
        ("GET", "/admin/v2/brokers/peer"),
    ] {
        let location = Some(format!("http://peer.invalid{path}?authoritative=false"));
        eventually(async || node.send(method, path, "").await.location == location).await;
    }
    let both = node
        .send(
            "POST",
            "/admin/v2/namespaces/t/n/replication",
            r#"["c","peer"]"#,
        )
        .await;
    assert_eq!(both.status, 409, "{both:?}");
    cluster.stop().await;
}
