use super::{Cluster, NAMESPACE, Node, TOPICS, eventually};
use crate::workflows::LeasedTopic;
use hulse_broker::BrokerSettings;
use hulse_events::SchemaRequest;
use hulse_metadata_store::{Expect, MetadataRequest};
use hulse_model::{TopicName, paths};
use hulse_resources::{leases, topic_state, topics};
use serde_json::json;

const SCHEMA: &str = "/admin/v2/schemas/public/default/p/schema";

async fn create(node: &Node) {
    node.ok("PUT", &format!("{TOPICS}/p/partitions"), "4").await;
    node.ok("POST", SCHEMA, r#"{"type":"STRING","schema":""}"#)
        .await;
    node.ok("POST", &format!("{TOPICS}/p/maxConsumers"), "3")
        .await;
}

async fn assert_intact(node: &Node) {
    assert_eq!(node.get(TOPICS).await.as_array().unwrap().len(), 4);
    assert_eq!(
        node.get(&format!("{TOPICS}/p/partitions")).await["partitions"],
        4
    );
    assert_eq!(node.get(SCHEMA).await["type"], "STRING");
    assert_eq!(node.get(&format!("{TOPICS}/p/maxConsumers")).await, 3);
}

/// Runs a deletion up to the marker, where its broker pauses.
async fn begin_deletion(cluster: &Cluster, topic: &TopicName) -> (LeasedTopic, String) {
    let broker = &cluster.nodes[0].api.broker;
    let leased = LeasedTopic::acquire(broker, topic).await.unwrap();
    let begin =
        broker.change_metadata(|view| topic_state::begin_deletion(view, topic, false, false));
    begin.await.unwrap();
    let decide = broker.change_metadata(|view| topic_state::decide_deletion(view, topic));
    decide.await.unwrap();
    let mark = broker.change_metadata(|view| topics::mark_partitioned_deleted(view, topic, true));
    mark.await.unwrap();
    (leased, stored_below(cluster, paths::TOPIC_LEASES).remove(0))
}

fn stored_below(cluster: &Cluster, prefix: &str) -> Vec<String> {
    let mut paths = cluster.stores.paths();
    paths.retain(|path| path.starts_with(prefix));
    paths
}

/// Removes a lease as the end of its session does.
fn remove(cluster: &Cluster, path: String) {
    let (op_id, expect) = (0, Expect::Anything);
    let delete = vec![MetadataRequest::Delete {
        op_id,
        path,
        expect,
    }];
    cluster
        .stores
        .open()
        .metadata
        .submit(delete, Box::new(drop));
}

/// Removes a topic's lease, and waits for the recovery.
async fn expire(cluster: &Cluster, path: String) {
    remove(cluster, path);
    let is_empty = |prefix| stored_below(cluster, prefix).is_empty();
    eventually(async || is_empty(paths::DELETIONS) && is_empty(paths::TOPIC_LEASES)).await;
}

#[tokio::test]
async fn a_deletion_is_resumed_only_when_its_lease_is_gone() {
    let cluster = Cluster::start().await;
    let other = &cluster.nodes[1];
    create(other).await;
    let (_paused, lease) = begin_deletion(&cluster, &TopicName::parse("p").unwrap()).await;
    other.api.workflows.resume_interrupted().await;
    for (method, body) in [("DELETE", ""), ("POST", "5")] {
        let reply = other
            .call(method, &format!("{TOPICS}/p/partitions"), body)
            .await;
        assert_eq!(reply.status, 503, "{reply:?}");
    }
    assert_eq!(other.get(TOPICS).await.as_array().unwrap().len(), 4);
    expire(&cluster, lease).await;
    assert_eq!(other.get(TOPICS).await, json!([]));
    for prefix in [
        "/schemas",
        "/admin/partitioned-topics",
        paths::TOPIC_POLICIES,
    ] {
        assert_eq!(stored_below(&cluster, prefix), [""; 0]);
    }
    cluster.stop().await;
}

#[tokio::test]
async fn a_stale_deletion_cannot_touch_the_recreated_topic() {
    let cluster = Cluster::start().await;
    let (broker, other) = (&cluster.nodes[0].api.broker, &cluster.nodes[1]);
    let topic = TopicName::parse("p").unwrap();
    create(other).await;
    let (stale, lease) = begin_deletion(&cluster, &topic).await;
    expire(&cluster, lease.clone()).await;
    create(other).await;
    // The paused broker continues at any of its steps.
    assert!(stale.delete_on_request(true, true).await.is_err());
    assert!(stale.expand(5, 0).await.is_err());
    for partition in topic.partitions(4) {
        assert!(broker.delete_topic(&partition, true, &lease).await.is_err());
    }
    assert!(stale.clean_up(Default::default()).await.is_err());
    let absent = Vec::new();
    broker
        .schema(&topic, SchemaRequest::Purge { lease, absent })
        .await
        .unwrap();
    assert_intact(other).await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_namespace_deletion_that_has_lost_its_lease_deletes_nothing() {
    let settings = BrokerSettings {
        allows_forced_namespace_deletion: true,
        ..BrokerSettings::default()
    };
    let cluster = Cluster::start_with([settings.clone(), settings], "").await;
    let [stale, other] = &cluster.nodes;
    create(other).await;
    let topic = TopicName::parse("p").unwrap();
    let obstacle = LeasedTopic::acquire(&other.api.broker, &topic).await;
    let (forced, parent) = (
        format!("{NAMESPACE}?force=true"),
        paths::namespace_leases(topic.namespace()),
    );
    let expire = async {
        eventually(async || !stored_below(&cluster, &parent).is_empty()).await;
        remove(&cluster, stored_below(&cluster, &parent).remove(0));
        eventually(async || stored_below(&cluster, &parent).is_empty()).await;
        obstacle.unwrap().release().await;
    };
    let (reply, ()) = tokio::join!(stale.call("DELETE", &forced, ""), expire);
    assert_eq!(reply.status, 503, "{reply:?}");
    assert_intact(other).await;

    // Only one deletion runs at a time.
    let lease = format!("{parent}/other");
    let acquire = stale
        .api
        .broker
        .change_metadata(|view| leases::acquire(view, &lease));
    assert!(acquire.await.unwrap());
    assert_eq!(other.call("DELETE", &forced, "").await.status, 503);
    remove(&cluster, lease);
    eventually(async || other.call("DELETE", &forced, "").await.status == 204).await;
    cluster.stop().await;
}
