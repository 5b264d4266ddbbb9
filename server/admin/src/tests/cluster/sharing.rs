//! A cluster deletes nothing of another one that may have the same configuration store.

use super::*;
use hulse_metadata_store::{Expect, KeyKind, MetadataRequest};

const WEST: &str = "/admin/v2/namespaces/shop/west";
const WEST_TOPICS: &str = "/admin/v2/persistent/shop/west";

/// The namespace `shop/west` has the partitioned topic `orders`, and a grant on `plain`. Both topics have
/// their logs in the other cluster's store.
async fn with_namespace_of(policies: Value) -> Cluster {
    let mut settings = BrokerSettings {
        deletes_inactive_partitioned: true,
        allows_forced_namespace_deletion: true,
        ..BrokerSettings::default()
    };
    settings.topics.inactive_duration_min = Duration::from_millis(20);
    let cluster = Cluster::start_with([settings.clone(), settings], "").await;
    let node = &cluster.nodes[0];
    let record = r#"{"serviceUrl":"http://127.0.0.1:1"}"#;
    node.ok("PUT", "/admin/v2/clusters/west", record).await;
    let tenant = r#"{"allowedClusters":["c","west"]}"#;
    node.ok("PUT", "/admin/v2/tenants/shop", tenant).await;
    create_with_partitions(&cluster, "west", policies).await;
    cluster
}

async fn create_with_partitions(cluster: &Cluster, namespace: &str, mut policies: Value) {
    policies["inactive_topic_policies"] = json!({
        "inactiveTopicDeleteMode": "delete_when_no_subscriptions",
        "maxInactiveDurationSeconds": 0,
        "deleteWhileInactive": true,
    });
    let grants = json!({format!("persistent://shop/{namespace}/plain"): {"app": ["consume"]}});
    policies["auth_policies"] = json!({"destination_auth": grants});
    let store = cluster.stores.open().metadata;
    for (path, value) in [
        (format!("/admin/policies/shop/{namespace}"), policies),
        (
            format!("/admin/partitioned-topics/shop/{namespace}/persistent/orders"),
            json!({"partitions": 2}),
        ),
    ] {
        let (done, reply) = tokio::sync::oneshot::channel();
        let put = MetadataRequest::Put {
            op_id: 0,
            path,
            value: value.to_string().into(),
            expect: Expect::Absent,
            kind: KeyKind::Persistent,
        };
        store.submit(vec![put], Box::new(|replies| drop(done.send(replies))));
        reply.await.unwrap();
    }
}

/// A deletion begins by marking the topic's key.
async fn assert_orders_are_unchanged(cluster: &Cluster) {
    let path = "/admin/partitioned-topics/shop/west/persistent/orders";
    let stored = cluster.nodes[0].api.broker.metadata_value(path).await;
    assert_eq!(stored.unwrap().unwrap(), r#"{"partitions":2}"#);
}

fn only_west() -> Value {
    json!({"replication_clusters": ["west"]})
}

fn also_west() -> Value {
    json!({"replication_clusters": ["c"], "allowed_clusters": ["c", "west"]})
}

/// Apache Pulsar 4.0.8 redirects too.
#[tokio::test]
async fn the_deletion_of_another_clusters_namespace_is_redirected() {
    let cluster = with_namespace_of(only_west()).await;
    for query in ["", "?force=true"] {
        let path = format!("{WEST}{query}");
        let reply = cluster.nodes[0].send("DELETE", &path, "").await;
        let location = reply.location.unwrap_or_default();
        assert!(location.starts_with(&format!("http://127.0.0.1:1{path}")));
    }
    cluster.stop().await;
}

#[tokio::test]
async fn a_namespace_that_another_cluster_may_use_is_not_deleted() {
    let cluster = with_namespace_of(also_west()).await;
    let path = format!("{WEST}?force=true");
    assert_eq!(cluster.nodes[0].send("DELETE", &path, "").await.status, 412);
    cluster.stop().await;
}

#[tokio::test]
async fn deleting_another_clusters_topic_leaves_its_partitions_and_grants() {
    let cluster = with_namespace_of(only_west()).await;
    let node = &cluster.nodes[0];
    let before = node.get(WEST).await;
    for topic in ["orders/partitions", "orders/partitions?force=true", "plain"] {
        let path = format!("{WEST_TOPICS}/{topic}");
        assert_eq!(node.send("DELETE", &path, "").await.status, 412, "{topic}");
    }
    assert_eq!(node.get(WEST).await, before);
    assert_orders_are_unchanged(&cluster).await;
    cluster.stop().await;
}

#[tokio::test]
async fn only_a_clusters_own_partitioned_topics_are_deleted_as_inactive() {
    for policies in [only_west(), also_west()] {
        let cluster = with_namespace_of(policies).await;
        let node = &cluster.nodes[0];
        // When a topic that was created later has been deleted, the other has had its turn.
        for own in ["x", "y"] {
            create_with_partitions(&cluster, own, json!({"replication_clusters": ["c"]})).await;
            let path = format!("/admin/v2/persistent/shop/{own}/partitioned");
            eventually(async || node.get(&path).await == json!([])).await;
        }
        assert_orders_are_unchanged(&cluster).await;
        cluster.stop().await;
    }
}
