//! Changes to the subscriptions of a topic while partitions are added to it.

use super::{Cluster, Node, TOPICS, eventually};
use hulse_events::{AdminOp, Control};
use hulse_model::bundle::topic_hash;
use hulse_model::{Bundles, TopicName};
use hulse_resources::topics;
use serde_json::{Value, json};

const PARTITIONS: u32 = 24;
const CONTROL: &str = "/hulse/control/persistent/public/default";

/// A topic with two partitions and the subscriptions `s` and `z`, which are copied in this order.
async fn create(node: &Node, topic: &str) {
    node.ok("PUT", &format!("{TOPICS}/{topic}/partitions"), "2")
        .await;
    for name in ["s", "z"] {
        node.ok("PUT", &format!("{TOPICS}/{topic}/subscription/{name}"), "")
            .await;
    }
}

/// The statistics of a partition's subscriptions, or null if it does not exist.
async fn subscriptions(node: &Node, topic: &str, partition: u32) -> Value {
    let path = format!("{TOPICS}/{topic}-partition-{partition}/stats");
    node.call("GET", &path, "").await.body["subscriptions"].clone()
}

/// Sends a request as soon as an expansion has begun to copy the subscriptions. Returns those of
/// each partition when both have ended.
async fn during_expansion(cluster: &Cluster, topic: &str, request: [&str; 3]) -> Vec<Value> {
    let [expanding, other] = &cluster.nodes;
    let (path, count) = (
        format!("{TOPICS}/{topic}/partitions"),
        PARTITIONS.to_string(),
    );
    let change = async {
        eventually(async || subscriptions(other, topic, 2).await["s"].is_object()).await;
        let [method, path, body] = request;
        other.ok(method, path, body).await;
    };
    tokio::join!(expanding.ok("POST", &path, &count), change);
    let mut all = Vec::new();
    for partition in 0..PARTITIONS {
        all.push(subscriptions(other, topic, partition).await);
    }
    all
}

#[tokio::test]
async fn a_subscription_that_is_created_or_deleted_meanwhile_is_so_on_all_partitions() {
    let cluster = Cluster::start().await;
    create(&cluster.nodes[0], "created").await;
    let path = format!("{TOPICS}/created/subscription/new");
    for found in during_expansion(&cluster, "created", ["PUT", &path, ""]).await {
        assert!(found["new"].is_object(), "{found}");
    }
    create(&cluster.nodes[0], "deleted").await;
    let path = format!("{TOPICS}/deleted/subscription/z");
    for found in during_expansion(&cluster, "deleted", ["DELETE", &path, ""]).await {
        assert!(found["s"].is_object() && found["z"].is_null(), "{found}");
    }
    cluster.stop().await;
}

#[tokio::test]
async fn a_subscription_that_the_namespace_loses_meanwhile_stays_on_no_partition() {
    let cluster = Cluster::start().await;
    create(&cluster.nodes[0], "p").await;
    let path = "/admin/v2/namespaces/public/default/unsubscribe/z";
    for found in during_expansion(&cluster, "p", ["POST", path, ""]).await {
        assert!(found["s"].is_object() && found["z"].is_null(), "{found}");
    }
    cluster.stop().await;
}

#[tokio::test]
async fn a_subscription_that_a_bundle_loses_meanwhile_stays_only_in_the_other_bundles() {
    let cluster = Cluster::start().await;
    create(&cluster.nodes[0], "p").await;
    // The second node owns this bundle.
    let range = Bundles::equal(4).ranges().nth(1).unwrap();
    let path = format!("/admin/v2/namespaces/public/default/{range}/unsubscribe/z");
    let found = during_expansion(&cluster, "p", ["POST", &path, ""]).await;
    let topic = TopicName::parse("p").unwrap();
    let is_in_bundle = |partition: TopicName| range.contains(topic_hash(partition.as_str()));
    let expected = Vec::from_iter(topic.partitions(PARTITIONS).map(is_in_bundle));
    assert!(expected[2..].contains(&true));
    let is_deleted = Vec::from_iter(found.iter().map(|all| all["z"].is_null()));
    assert_eq!(is_deleted, expected);
    cluster.stop().await;
}

#[tokio::test]
async fn a_setting_that_is_changed_meanwhile_holds_on_all_partitions() {
    let cluster = Cluster::start().await;
    create(&cluster.nodes[0], "paused").await;
    let path = format!("{CONTROL}/paused/subscription/z/pause");
    for found in during_expansion(&cluster, "paused", ["POST", &path, ""]).await {
        assert_eq!(found["z"]["paused"], true);
    }
    create(&cluster.nodes[0], "labelled").await;
    let path = format!("{TOPICS}/labelled/subscription/z/properties");
    for found in during_expansion(&cluster, "labelled", ["PUT", &path, r#"{"a":"b"}"#]).await {
        assert_eq!(found["z"]["subscriptionProperties"], json!({"a": "b"}));
    }
    cluster.stop().await;
}

/// A consumer subscribes to each partition that it knows of, without a request for the whole topic.
#[tokio::test]
async fn a_subscription_that_the_first_partition_gets_meanwhile_is_copied_to_the_new_ones() {
    let cluster = Cluster::start().await;
    let [expanding, other] = &cluster.nodes;
    // An attempt counts only if the old count still held after the subscription was created.
    for attempt in 0..20 {
        let topic = format!("p{attempt}");
        create(other, &topic).await;
        let count = format!("{TOPICS}/{topic}/partitions");
        let subscribe = async {
            eventually(async || subscriptions(other, &topic, 2).await["s"].is_object()).await;
            let path = format!("{TOPICS}/{topic}-partition-0/subscription/new");
            other.ok("PUT", &path, "").await;
            other.get(&count).await["partitions"] == 2
        };
        let (_, was_in_time) = tokio::join!(expanding.ok("POST", &count, "100"), subscribe);
        if was_in_time {
            assert!(subscriptions(other, &topic, 99).await["new"].is_object());
            assert!(subscriptions(other, &topic, 1).await["new"].is_null());
            return cluster.stop().await;
        }
    }
    panic!("each expansion ended before the subscription was created");
}

#[tokio::test]
async fn a_change_is_repeated_after_an_expansion_that_began_later() {
    let cluster = Cluster::start().await;
    let (node, topic) = (&cluster.nodes[0], TopicName::parse("p").unwrap());
    create(node, "p").await;
    let change = node.api.broker.begin_subscription_change(&topic).await;
    node.ok("POST", &format!("{TOPICS}/p/partitions"), "3")
        .await;
    let pause = AdminOp::Control {
        subscription: "s".to_owned(),
        control: Control::Pause(true),
    };
    change.unwrap().finish(pause).await.unwrap();
    assert_eq!(subscriptions(node, "p", 2).await["s"]["paused"], true);
    cluster.stop().await;
}

#[tokio::test]
async fn a_change_reaches_what_an_interrupted_expansion_has_copied() {
    let cluster = Cluster::start().await;
    let (node, topic) = (&cluster.nodes[0], TopicName::parse("p").unwrap());
    create(node, "p").await;
    let prepare =
        (node.api.broker).change_metadata(|view| topics::prepare_partitions(view, &topic, 4, 0));
    prepare.await.unwrap();
    let copy = format!("{TOPICS}/p-partition-2/subscription/z");
    node.call("PUT", &copy, "").await;
    assert!(subscriptions(node, "p", 2).await["z"].is_object());
    let replicated = format!("{TOPICS}/p/subscription/z/replicatedSubscriptionStatus");
    node.ok("POST", &replicated, "true").await;
    assert_eq!(subscriptions(node, "p", 2).await["z"]["replicated"], true);
    node.ok("DELETE", &format!("{TOPICS}/p/subscription/z"), "")
        .await;
    assert!(subscriptions(node, "p", 2).await["z"].is_null());
    node.ok("PUT", &format!("{TOPICS}/p/subscription/new"), "")
        .await;
    assert!(subscriptions(node, "p", 3).await["new"].is_object());
    node.ok("PUT", &format!("{TOPICS}/p/compaction"), "").await;
    eventually(async || subscriptions(node, "p", 3).await["__compaction"].is_object()).await;
    cluster.stop().await;
}
