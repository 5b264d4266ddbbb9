//! The creation of the transaction coordinators' topic.

use super::{Cluster, Node};
use hulse_broker::{BrokerSettings, NewCluster, initialize_cluster};
use serde_json::json;

#[tokio::test]
async fn a_broker_creates_their_namespace_and_initializing_again_only_adds_some() {
    let cluster = Cluster::start().await;
    for path in [
        "/admin/v2/namespaces/pulsar/system",
        "/admin/v2/tenants/pulsar",
    ] {
        cluster.nodes[0].ok("DELETE", path, "").await;
    }
    let mut settings = BrokerSettings::default();
    settings.topics.transactions.is_enabled = true;
    let node = Node::start(&cluster.stores, settings, "").await;
    let stats = node
        .get("/admin/v3/transactions/coordinatorStats?coordinatorId=15")
        .await;
    assert_eq!(stats["state"], "Ready");
    for (wanted, expected) in [(4, 16), (20, 20)] {
        let again = NewCluster {
            name: "c".to_owned(),
            data: json!({}),
            bundles: None,
            coordinators: Some(wanted),
            bookkeeper_instance: None,
        };
        initialize_cluster(cluster.stores.open().metadata, &again)
            .await
            .unwrap();
        let path = "/admin/v2/persistent/pulsar/system/transaction_coordinator_assign/partitions";
        assert_eq!(node.get(path).await["partitions"], expected);
    }
    tokio::join!(node.broker.stop(), cluster.stop());
}
