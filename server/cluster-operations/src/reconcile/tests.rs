use super::*;
use hulse_auto_recovery::restore::{Loss, Lost};
use hulse_metadata_store::SharedStore;

/// A deleted ledger that was open looks empty. A repetition no longer reports it, since no topic lists it.
#[tokio::test]
async fn a_ledger_that_a_topic_gives_up_is_noted_for_a_repetition() {
    let keys = SharedStore::default();
    let mut list = LedgerList::default();
    list.add_newer(4);
    list.add_newer(5);
    keys.set("/managed-ledgers/t/n/persistent/t", Some(list.encode()));
    let (store, _) = Store::in_memory(&keys);
    let mut survey = Survey::default();
    survey.lost.push(Lost {
        ledger: 4,
        label: String::new(),
        loss: Loss::Deleted,
        entries: None,
    });
    let references = References::read(&store).await.unwrap();
    remove_lost([&store; 2], &survey, &references)
        .await
        .unwrap();
    let remaining = References::read(&store).await.unwrap();
    assert_eq!(remaining.ledgers(), [5].into());
    assert_eq!(note_droppable(&store, []).await.unwrap(), [4].into());
}
