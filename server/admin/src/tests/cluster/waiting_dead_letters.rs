//! Dead letters that wait on another broker than their subscription.

use super::{Cluster, TOPICS, eventually};
use serde_json::json;

#[tokio::test]
async fn the_overview_and_the_lag_add_up_the_partitions_of_a_dead_letter_topic() {
    let cluster = Cluster::start().await;
    let (owner, other) = cluster.owner_and_other("t");
    owner
        .ok("PUT", &format!("{TOPICS}/t/subscription/s"), "")
        .await;
    // Both brokers get some of the partitions.
    owner
        .ok("PUT", &format!("{TOPICS}/t-s-DLQ/partitions"), "8")
        .await;
    let origin = json!({"REAL_TOPIC": "persistent://public/default/t", "REAL_SUBSCRIPTION": "s"});
    let message = json!({"payload": "", "properties": origin}).to_string();
    for index in 0..8 {
        let path = format!("/hulse/publish/persistent/public/default/t-s-DLQ-partition-{index}");
        owner.ok("POST", &path, &message).await;
    }
    for (node, scope) in [(owner, ""), (other, "/public/default")] {
        let path = format!("/hulse/overview{scope}?subscriptions=lag");
        eventually(async || node.get(&path).await["total"]["deadLetters"] == 8).await;
        let overview = node.get(&path).await;
        let row = &overview["subscriptions"]["rows"][0];
        assert_eq!(row["deadLetters"], 8, "{overview}");
        let brokers = overview["brokers"].as_array().unwrap();
        assert!(brokers.iter().all(|it| it["loadedTopics"] != 0));
    }
    let lag = other.get("/hulse/lag/persistent/public/default/t").await;
    assert_eq!(lag[0]["deadLetters"], 8, "{lag}");
    assert_eq!(lag[0]["deadLetterRate"], 0.0, "{lag}");
    cluster.stop().await;
}
