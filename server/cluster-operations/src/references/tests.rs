use super::*;
use hulse_metadata_store::SharedStore;
use hulse_model::metadata::Stat;

#[test]
fn a_compaction_that_ran_during_the_backup_is_kept() {
    let mut list = LedgerList::default();
    for (key, value) in [
        ("hulse.compacted", "4:1:1:0:1:3:0"),
        ("hulse.dropped", "5"),
        ("hulse.compacting", "6"),
    ] {
        list.properties.push((key.to_owned(), value.to_owned()));
    }
    let topic = Reference::parse(Kind::Topic, "t", &list.encode()).unwrap();
    let kept = (3..8).filter(|ledger| topic.is_followed_by(*ledger)[1]);
    assert_eq!(Vec::from_iter(kept), [6, 7]);
}

#[test]
fn a_ledger_that_was_deleted_as_empty_before_the_backup_is_not_kept() {
    let list = LedgerList {
        empty_ledgers: vec![5],
        ..LedgerList::default()
    };
    let topic = Reference::parse(Kind::Topic, "t", &list.encode()).unwrap();
    assert_eq!(
        [5, 6].map(|ledger| topic.is_followed_by(ledger)[0]),
        [false, true]
    );
}

#[test]
fn only_a_coordinator_is_continued_by_a_later_topic_of_its_name() {
    let list = LedgerList {
        created_ms: 1,
        ..LedgerList::default()
    };
    let is_continued = |log: &str| {
        let path = format!("{MANAGED_LEDGERS}/{log}");
        let topic = Reference::parse(Kind::Topic, &path, &list.encode()).unwrap();
        topic.is_log_of(2, true)
    };
    assert!(is_continued(
        "pulsar/system/persistent/transaction_coordinator_assign-partition-0"
    ));
    assert!(!is_continued("public/default/persistent/orders"));
}

/// It had its id, and no metadata yet, so its id does not tell it from a deleted ledger.
#[tokio::test]
async fn a_compacted_ledger_that_was_being_created_during_the_backup_is_kept() {
    for (has_view, is_list_written_since, is_kept) in [
        (true, true, true),
        (false, false, true),
        (false, true, false),
    ] {
        let mut list = LedgerList {
            created_ms: 1,
            ..LedgerList::default()
        };
        if has_view {
            let view = ("hulse.compacted".to_owned(), "4:1:1:0:1:3:0".to_owned());
            list.properties.push(view);
        }
        let (keys, path) = (SharedStore::default(), "/managed-ledgers/t/n/persistent/t");
        keys.set(path, Some(list.encode()));
        let (store, _) = Store::in_memory(&keys);
        let (_, Stat { version, .. }) = store.get(path).await.unwrap().unwrap();
        if is_list_written_since {
            keys.set(path, Some(list.encode()));
        }
        let label = format!("compactedTopic persistent://t/n/t, birth 1/{version}");
        let references = References::read(&store).await.unwrap();
        let continued = references.continued_by(&store, 6, &Label::parse(&label).unwrap(), false);
        assert_eq!(continued.is_some(), is_kept, "{has_view}");
    }
}

#[tokio::test]
async fn an_index_of_chunks_that_is_newer_than_the_backup_is_kept() {
    let list = LedgerList {
        created_ms: 1,
        ..LedgerList::default()
    };
    let (keys, path) = (SharedStore::default(), "/managed-ledgers/t/n/persistent/t");
    keys.set(path, Some(list.encode()));
    let (store, _) = Store::in_memory(&keys);
    let references = References::read(&store).await.unwrap();
    let label = Label::parse("managed-ledger t/n/persistent/t, cursor __hulse_chunks, birth 1/0");
    assert_eq!(
        references.continued_by(&store, 6, &label.unwrap(), true),
        Some(format!("{path}/__hulse_chunks"))
    );
}
