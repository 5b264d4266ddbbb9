use super::*;
use hulse_auto_recovery::Store;
use hulse_managed_ledger::formats::label::cluster_tag;
use hulse_metadata_store::SharedStore;

#[tokio::test]
async fn only_the_clusters_own_ledgers_show_a_newer_topic() {
    let keys = SharedStore::default();
    keys.set(paths::CLUSTER_MARKER, Some(r#"{"cluster":"east"}"#.into()));
    let list = LedgerList {
        created_ms: 1000,
        ..LedgerList::default()
    };
    keys.set("/managed-ledgers/t/n/persistent/old", Some(list.encode()));
    let (store, _) = Store::in_memory(&keys);
    let references = References::read(&store).await.unwrap();
    for (log, created_ms, cluster, expected) in [
        ("t/n/persistent/new", 2000, "east", true),
        ("t/other/persistent/new", 2000, "east", true),
        ("t/n/persistent/new", 2000, "west", false),
        ("t/n/persistent/old", 2000, "east", true),
        ("t/n/persistent/old", 2000, "west", false),
        ("t/n/persistent/old", 1000, "east", false),
        ("t/n/persistent/old", 999, "east", false),
    ] {
        let tag = cluster_tag(cluster);
        let text = format!("managed-ledger {log}, birth {created_ms}/1///{tag:x}");
        let label = Label::parse(&text).unwrap();
        let is_found = is_candidate(&store, &references, 7, &label);
        assert_eq!(is_found, expected, "{text}");
    }
}
