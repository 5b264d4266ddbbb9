use super::*;
use hulse_auto_recovery::Store;
use hulse_bookkeeper_wire::{DigestType, metadata};
use hulse_managed_ledger::formats::cursor_node::CursorNode;
use hulse_managed_ledger::formats::ledger_list::{LedgerList, ListedLedger};
use hulse_metadata_store::SharedStore;
use hulse_model::WallTime;
use hulse_model::ledger::Quorum;
use hulse_model::paths::ledgers::ledger_path;

const TOPIC: &str = "/managed-ledgers/t/n/persistent/topic";

/// A topic with the ledgers 5 and, for its cursor, 6. Nothing lists the other five.
fn cluster() -> SharedStore {
    let keys = SharedStore::default();
    let list = LedgerList {
        ledgers: vec![ListedLedger::open(5)],
        created_ms: 1000,
        ..LedgerList::default()
    };
    keys.set(TOPIC, Some(list.encode()));
    let cursor = CursorNode::InLedger {
        ledger: 6,
        fallback: None,
        previous: Vec::new(),
    };
    keys.set(&format!("{TOPIC}/sub"), Some(cursor.encode(WallTime(0))));
    for (id, label) in [
        (1, "t/n/persistent/topic, birth 1000/1"),
        (2, "t/n/persistent/topic, cursor sub, birth 1000/1"),
        (3, "t/n/persistent/topic, cursor sub, birth 999/1"),
        (4, "t/n/persistent/elsewhere, birth 1000/1"),
        (5, "t/n/persistent/topic, birth 1000/1"),
        (6, "t/n/persistent/topic, cursor sub, birth 1000/1"),
        (7, "t/n/persistent/topic, birth 1000/2"),
    ] {
        let quorum = Quorum {
            ensemble: 1,
            write: 1,
            ack: 1,
        };
        let mut ledger = metadata::open_ledger(
            quorum,
            vec!["b0".to_owned()],
            DigestType::Crc32c,
            b"",
            Vec::new(),
        );
        ledger.custom_metadata = metadata::custom_of_label(&format!("managed-ledger {label}"));
        keys.set(&ledger_path(id), Some(metadata::encode(&ledger)));
    }
    keys
}

/// The ledgers that are left after each of two scans.
async fn left(keys: &SharedStore) -> Vec<Vec<i64>> {
    let (store, mut suspects, mut left) = (Store::in_memory(keys).0, Vec::new(), Vec::new());
    for _ in 0..2 {
        suspects = collect([&store, &store], &Settings::default(), &suspects)
            .await
            .unwrap();
        left.push(ledger::ids(&store).await.unwrap());
    }
    left
}

#[tokio::test]
async fn only_the_clusters_own_dead_ledgers_go_and_only_at_the_second_scan() {
    assert_eq!(
        left(&cluster()).await,
        [vec![1, 2, 3, 4, 5, 6, 7], vec![3, 4, 5, 6, 7]]
    );
}

#[tokio::test]
async fn a_ledger_of_entries_stays_while_a_bookie_does_not_answer() {
    let keys = cluster();
    keys.set("/ledgers/cookies/b0", Some("".into()));
    assert_eq!(left(&keys).await[1], [1, 3, 4, 5, 6, 7]);
}

#[tokio::test]
async fn nothing_goes_while_the_references_are_in_doubt() {
    let unreadable_cursor = format!("{TOPIC}/other");
    for (path, value) in [
        (unreadable_cursor.as_str(), "\u{7f}"),
        ("/ledgers/underreplication/restore", "evidence"),
        ("/hulse/takeover", r#"{"journal": 9}"#),
    ] {
        let keys = cluster();
        keys.set(path, Some(value.into()));
        assert_eq!(left(&keys).await[1].len(), 7, "{path}");
    }
}
