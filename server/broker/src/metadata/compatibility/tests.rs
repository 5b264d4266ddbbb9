use super::*;
use crate::metadata::test_store::TestStore;

const TOPIC: &str = "/managed-ledgers/t/n/persistent/orders";

const WITHOUT_INSTANCE: &str = r#"{"bookkeeperInstance":null,"format":1}"#;

fn initialized() -> (Arc<TestStore>, MetadataClient) {
    let (store, metadata) = TestStore::start();
    store.write("/admin/clusters/east", Some("{}"));
    store.write("/ledgers/INSTANCEID", Some("one"));
    (store, metadata)
}

async fn check(store: &Arc<TestStore>) -> String {
    check_as(store, "east").await
}

async fn check_as(store: &Arc<TestStore>, cluster: &str) -> String {
    let result = check_cluster(store.clone(), store.clone(), "/ledgers", cluster).await;
    result.map_or_else(|error| error.to_string(), |()| "ok".to_owned())
}

#[tokio::test]
async fn nothing_is_written_until_both_stores_are_initialized() {
    let keys = ["/admin/clusters/east", "/ledgers/INSTANCEID"];
    for order in [keys, [keys[1], keys[0]]] {
        let (store, metadata) = TestStore::start();
        store.write("/ledgers/LAYOUT", Some(""));
        for key in order {
            assert!(check(&store).await.contains("initialize-cluster-metadata"));
            assert_eq!(metadata.get(MARKER).await, Ok(None));
            store.write(key, Some("{}"));
        }
        assert_eq!(check(&store).await, "ok");
    }
}

#[tokio::test]
async fn a_marker_without_an_instance_gets_one_only_if_no_ledger_can_exist() {
    let (store, _) = initialized();
    store.write(MARKER, Some(WITHOUT_INSTANCE));
    for key in [TOPIC, "/schemas/t/n/orders", "/loadbalance/brokers/a:1"] {
        store.write(key, Some(r#"{"implementation":"hulse"}"#));
        assert!(
            check(&store).await.contains("set bookkeeperInstance"),
            "{key}"
        );
        store.write(key, None);
    }
    assert_eq!(
        tokio::join!(check(&store), check(&store)),
        ("ok".into(), "ok".into())
    );
    store.write("/ledgers/INSTANCEID", Some("two"));
    assert!(check(&store).await.contains(r#"instance "one""#));
}

#[tokio::test]
async fn bookies_that_never_had_an_instance_id_are_accepted() {
    let (store, _) = initialized();
    store.write("/ledgers/INSTANCEID", None);
    store.write("/ledgers/cookies/b:1", Some(""));
    store.write(MARKER, Some(WITHOUT_INSTANCE));
    store.write(TOPIC, Some(""));
    assert_eq!(check(&store).await, "ok");
}

#[tokio::test]
async fn of_two_clusters_on_one_store_only_the_first_starts() {
    for marker in [None, Some(r#"{"bookkeeperInstance":"one","format":1}"#)] {
        let (store, _) = initialized();
        store.write("/admin/clusters/west", Some("{}"));
        store.write(MARKER, marker);
        let (east, west) = tokio::join!(check(&store), check_as(&store, "west"));
        let mut results = [east, west];
        results.sort();
        assert_eq!(results[0], "ok");
        assert!(results[1].contains("belongs to the cluster"), "{results:?}");
    }
}

#[tokio::test]
async fn only_a_java_registration_is_refused() {
    let (store, _) = initialized();
    store.write(
        "/loadbalance/brokers/a:1",
        Some(r#"{"implementation":"hulse"}"#),
    );
    assert_eq!(check(&store).await, "ok");
    store.write(
        "/loadbalance/brokers/b:1",
        Some(r#"{"brokerVersionString":"4.0.8"}"#),
    );
    assert!(
        check(&store)
            .await
            .contains("registered at /loadbalance/brokers/b:1")
    );
}

#[tokio::test]
async fn topics_from_before_the_first_hulse_broker_are_refused() {
    let (store, metadata) = initialized();
    store.write(TOPIC, Some(""));
    assert!(check(&store).await.contains(TOPIC));
    assert_eq!(metadata.get(MARKER).await, Ok(None));
}

#[tokio::test]
async fn later_topics_are_refused_only_if_a_java_broker_served_the_namespace() {
    let (store, _) = initialized();
    assert_eq!(check(&store).await, "ok");
    store.write(TOPIC, Some(""));
    assert_eq!(check(&store).await, "ok");
    store.write(&format!("/managed-ledgers/t/n/{JAVA_CURSOR}"), Some(""));
    assert!(check(&store).await.contains("a Java broker has written"));
}

#[tokio::test]
async fn another_bookkeeper_instance_or_a_newer_format_is_refused() {
    let (store, _) = initialized();
    assert_eq!(check(&store).await, "ok");
    store.write("/ledgers/INSTANCEID", Some("two"));
    assert!(
        check(&store)
            .await
            .contains("check bookkeeperMetadataServiceUri")
    );
    store.write(MARKER, Some(r#"{"format":2,"bookkeeperInstance":"two"}"#));
    assert!(check(&store).await.contains("upgrade it"));
}

#[tokio::test]
async fn unreadable_metadata_is_refused() {
    let (store, _) = initialized();
    store.keys.fail_paths(&["/managed-ledgers"]);
    assert!(check(&store).await.contains("cannot read"));
}

#[tokio::test]
async fn a_broker_starts_only_after_a_complete_takeover_and_ends_the_time_for_an_undo() {
    let (store, metadata) = initialized();
    store.write(TOPIC, Some(""));
    store.write(&format!("/managed-ledgers/t/n/{JAVA_CURSOR}"), Some(""));
    for (phase, text) in [
        ("taking-over", "a takeover is unfinished"),
        ("handing-back", "a hand-back is unfinished"),
        ("handed-back", "run 'hulse takeover run' first"),
        ("of a later version", "unreadable"),
    ] {
        store.write(
            paths::TAKEOVER,
            Some(json!({"phase": phase}).to_string().leak()),
        );
        assert!(check(&store).await.contains(text), "{phase}");
        assert_eq!(metadata.get(MARKER).await, Ok(None));
    }
    store.write(
        paths::TAKEOVER,
        Some(r#"{"phase":"converted","journal":7}"#),
    );
    assert_eq!(
        tokio::join!(check(&store), check(&store)),
        ("ok".into(), "ok".into())
    );
    let (state, _) = metadata.get(paths::TAKEOVER).await.unwrap().unwrap();
    assert_eq!(parse(&state), json!({"phase": "held", "journal": 7}));
}
