use super::*;
use crate::metadata::test_store::TestStore;
use serde_json::json;

fn cluster(name: &str) -> NewCluster {
    NewCluster {
        name: name.to_owned(),
        data: json!({"serviceUrl": "http://h:8080"}),
        bundles: Some(3),
        coordinators: None,
        bookkeeper_instance: Some(format!("instance of {name}")),
    }
}

#[tokio::test]
async fn concurrent_runs_complete_one_that_stopped_before_the_instance_id() {
    let (store, metadata) = TestStore::start();
    store.write("/ledgers/LAYOUT", Some(LAYOUT));
    let run = async |name| {
        initialize_cluster(store.clone(), &cluster(name))
            .await
            .unwrap()
    };
    tokio::join!(run("a"), run("b"), run("c"), run("a"));
    assert!(metadata.get("/ledgers/INSTANCEID").await.unwrap().is_some());
    let (tenant, _) = metadata
        .get("/admin/policies/public")
        .await
        .unwrap()
        .unwrap();
    let tenant: Value = serde_json::from_slice(&tenant).unwrap();
    assert_eq!(tenant["allowedClusters"].as_array().unwrap().len(), 3);
}

#[tokio::test]
async fn neither_existing_cookies_nor_another_clusters_store_are_disturbed() {
    let (store, metadata) = TestStore::start();
    store.write("/ledgers/cookies/b:1", Some(""));
    store.write("/hulse/cluster", Some(r#"{"format":1,"cluster":"a"}"#));
    initialize_cluster(store.clone(), &cluster("a"))
        .await
        .unwrap();
    assert_eq!(metadata.get("/ledgers/INSTANCEID").await, Ok(None));
    let error = initialize_cluster(store.clone(), &cluster("b")).await;
    assert!(matches!(error, Err(IncompatibleCluster::OtherCluster(_))));
    assert_eq!(metadata.get("/admin/clusters/b").await, Ok(None));
}

#[tokio::test]
async fn a_second_cluster_joins_the_default_namespaces_and_keeps_bookkeepers_instance() {
    let (store, metadata) = TestStore::start();
    for name in ["a", "b", "a"] {
        initialize_cluster(store.clone(), &cluster(name))
            .await
            .unwrap();
    }
    let get = async |path| metadata.get(path).await.unwrap().unwrap().0;
    let json = async |path| serde_json::from_slice::<Value>(&get(path).await).unwrap();
    assert_eq!(get("/ledgers/INSTANCEID").await, "instance of a");
    assert_eq!(
        json("/admin/policies/public").await["allowedClusters"],
        json!(["a", "b"])
    );
    let policies = json("/admin/policies/public/default").await;
    assert_eq!(policies["replication_clusters"], json!(["a", "b"]));
    assert_eq!(policies["bundles"]["numBundles"], 3);
    assert_eq!(
        json("/admin/policies/pulsar/system").await["bundles"]["numBundles"],
        16
    );
}
