use super::{Cluster, NAMESPACE, TOPICS, eventually};
use crate::tests::recovery::consumer;
use hulse_broker::BrokerSettings;
use hulse_broker::dynamic_configuration::{Accepted, Parser};
use serde_json::json;

const CONFIGURATION: &str = "/admin/v2/brokers/configuration";

/// The statuses and the reason come from Pulsar 4.0.8.
#[tokio::test]
async fn the_topic_limit_applies_to_admin_and_automatic_creation() {
    const REASON: &str = "Exceed maximum number of topics in namespace.";
    let cluster = Cluster::start().await;
    let (owner, other) = cluster.owner_and_other("c");
    owner
        .ok("POST", &format!("{NAMESPACE}/maxTopicsPerNamespace"), "2")
        .await;
    other.ok("PUT", &format!("{TOPICS}/a"), "").await;
    let reply = other
        .call("PUT", &format!("{TOPICS}/p/partitions"), "2")
        .await;
    assert_eq!((reply.status, &reply.body["reason"]), (412, &json!(REASON)));
    consumer(&cluster.owner_and_other("b").0.broker, "b")
        .await
        .unwrap();
    let reply = other.call("PUT", &format!("{TOPICS}/c"), "").await;
    assert_eq!((reply.status, &reply.body["reason"]), (409, &json!(REASON)));
    // A client's lookup makes the topic's shard read the namespace's current policies.
    owner
        .get("/lookup/v2/topic/persistent/public/default/c")
        .await;
    assert_eq!(consumer(&owner.broker, "c").await.unwrap_err(), REASON);
    consumer(&cluster.owner_and_other("a").0.broker, "a")
        .await
        .unwrap();
    owner
        .ok("DELETE", &format!("{NAMESPACE}/maxTopicsPerNamespace"), "")
        .await;
    consumer(&owner.broker, "c").await.unwrap();
    cluster.stop().await;
}

#[tokio::test]
async fn dynamic_configuration_acts_on_every_broker() {
    const RATE: &str = "dispatchThrottlingRatePerTopicInMsg";
    let dynamic = Parser {
        keys: "allowAutoTopicCreation\ndispatchThrottlingRatePerTopicInMsg\nsubscribeThrottlingRatePerConsumer",
        set: |BrokerSettings { topics, .. }, key, value| {
            match key {
                "allowAutoTopicCreation" => topics.auto_create_topics = value == "true",
                RATE => topics.dispatch_rate.messages = value.parse().unwrap(),
                _ => topics.subscribe_rate.messages = value.parse().unwrap(),
            }
            Ok(Accepted {
                shown: value.to_owned(),
                has_effect: true,
            })
        },
    };
    let settings = BrokerSettings {
        dynamic,
        ..BrokerSettings::default()
    };
    let cluster = Cluster::start_with([settings.clone(), settings], "").await;
    let (owner, other) = cluster.owner_and_other("t");
    // A namespace with policies of its own inherits the others.
    other
        .ok("POST", &format!("{NAMESPACE}/maxProducersPerTopic"), "5")
        .await;
    other
        .ok(
            "POST",
            &format!("{CONFIGURATION}/allowAutoTopicCreation/false"),
            "",
        )
        .await;
    let lookup = "/lookup/v2/topic/persistent/public/default/t";
    eventually(async || owner.call("GET", lookup, "").await.status == 404).await;
    assert!(consumer(&owner.broker, "t").await.is_err());
    other
        .ok(
            "DELETE",
            &format!("{CONFIGURATION}/allowAutoTopicCreation"),
            "",
        )
        .await;
    eventually(async || consumer(&owner.broker, "t").await.is_ok()).await;

    // A loaded topic follows too.
    owner
        .ok(
            "POST",
            &format!("{CONFIGURATION}/subscribeThrottlingRatePerConsumer/1"),
            "",
        )
        .await;
    eventually(async || consumer(&owner.broker, "t").await.is_err()).await;
    owner
        .ok(
            "DELETE",
            &format!("{CONFIGURATION}/subscribeThrottlingRatePerConsumer"),
            "",
        )
        .await;

    other
        .ok("POST", &format!("{CONFIGURATION}/{RATE}/7"), "")
        .await;
    assert_eq!(
        owner.get(&format!("{CONFIGURATION}/values")).await,
        json!({RATE: "7"})
    );
    assert_eq!(
        owner.get(&format!("{CONFIGURATION}/runtime")).await[RATE],
        "7"
    );
    let applied = owner
        .get(&format!("{TOPICS}/t/dispatchRate?applied=true"))
        .await;
    assert_eq!(applied["dispatchThrottlingRateInMsg"], 7);
    cluster.stop().await;
}

#[tokio::test]
async fn forced_deletion_reaches_the_topics_of_every_broker() {
    let settings = BrokerSettings {
        allows_forced_namespace_deletion: true,
        ..BrokerSettings::default()
    };
    let cluster = Cluster::start_with([settings.clone(), settings], "").await;
    let (owner, other) = cluster.owner_and_other("t");
    let _consumer = consumer(&owner.broker, "t").await.unwrap();
    other
        .ok("PUT", &format!("{TOPICS}/p/partitions"), "8")
        .await;
    other
        .ok("DELETE", &format!("{NAMESPACE}?force=true"), "")
        .await;
    assert_eq!(owner.call("GET", NAMESPACE, "").await.status, 404);
    cluster.stop().await;
}
