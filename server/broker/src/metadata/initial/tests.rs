use crate::metadata::initial::{ClusterUrls, initialize};
use crate::metadata::test_store::TestStore;
use hulse_metadata_store::{MetadataClient, MetadataReply, MetadataRequest};
use serde_json::Value;

fn urls() -> ClusterUrls {
    let plain = |url: &str| crate::addresses::Urls {
        plain: Some(url.to_owned()),
        tls: None,
    };
    ClusterUrls {
        web: plain("http://h:8080"),
        binary: plain("pulsar://h:6650"),
    }
}

/// A key's value and version.
async fn value(metadata: &MetadataClient, path: &str) -> (Value, i64) {
    let get = MetadataRequest::Get {
        op_id: 0,
        path: path.to_owned(),
    };
    match metadata.execute(vec![get]).await.unwrap().remove(0) {
        MetadataReply::Got {
            result: Ok(Some((bytes, stat))),
            ..
        } => (serde_json::from_slice(&bytes).unwrap(), stat.version),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_fresh_store_gets_pulsars_keys() {
    let (_, metadata) = TestStore::start();
    initialize(&metadata, "c", &urls()).await.unwrap();
    let (cluster, _) = value(&metadata, "/admin/clusters/c").await;
    assert_eq!(cluster["brokerServiceUrl"], "pulsar://h:6650");
    for tenant in ["public", "pulsar"] {
        let (tenant, _) = value(&metadata, &format!("/admin/policies/{tenant}")).await;
        assert_eq!(tenant["allowedClusters"][0], "c");
    }
    for namespace in ["public/default", "pulsar/system"] {
        let (policies, _) = value(&metadata, &format!("/admin/policies/{namespace}")).await;
        assert_eq!(policies["replication_clusters"][0], "c");
        let boundaries = policies["bundles"]["boundaries"].as_array().unwrap();
        assert_eq!(boundaries.len(), 5);
        assert_eq!(
            (&boundaries[0], &boundaries[4]),
            (&"0x00000000".into(), &"0xffffffff".into())
        );
    }
}

#[tokio::test]
async fn existing_keys_are_not_overwritten() {
    let (store, metadata) = TestStore::start();
    store.write("/admin/policies/public", Some(r#"{"adminRoles":["me"]}"#));
    for _ in 0..2 {
        initialize(&metadata, "c", &urls()).await.unwrap();
        let (tenant, version) = value(&metadata, "/admin/policies/public").await;
        assert_eq!((tenant["adminRoles"][0].as_str(), version), (Some("me"), 0));
        assert_eq!(
            value(&metadata, "/admin/policies/public/default").await.1,
            0
        );
    }
}
