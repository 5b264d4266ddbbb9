use crate::metadata::test_store::TestStore;
use crate::metadata::topic_watch::{NAMESPACE_WATCHES_MAX, TopicWatchManager};
use crate::registry::{Mailbox, SessionRegistry};
use hulse_events::SessionEvent;
use hulse_metadata_store::MetadataReply;
use hulse_model::NamespaceName;
use hulse_resources::pattern::TopicPattern;
use std::sync::Arc;

const OLD: &str = "/managed-ledgers/t/n/persistent/old";
const NEW: &str = "/managed-ledgers/t/n/persistent/new";

/// A store with the topic `old`, and the mailbox of a session that watches its namespace.
async fn watch() -> (Arc<TestStore>, Mailbox) {
    let (store, metadata) = TestStore::start();
    store.write(OLD, Some(""));
    let registry = Arc::new(SessionRegistry::default());
    let (session, mut mailbox) = registry.register_internal();
    let manager = TopicWatchManager::start(&metadata, Arc::clone(&registry), 10);
    let namespace = NamespaceName::parse("t/n").unwrap();
    manager.follow(&namespace);
    manager.update(|watchers| {
        watchers.begin(session, 1, 1, &namespace, TopicPattern::any());
        watchers.on_listed(session, 1, 1, ["persistent://t/n/old".to_owned()]);
    });
    manager.send_initial_list(&registry, (session, 1), 1, Ok(Vec::new()));
    mailbox.recv().await.unwrap();
    (store, mailbox)
}

async fn assert_old_was_replaced_by_new(mailbox: &mut Mailbox) {
    let events = mailbox.recv().await.unwrap().events;
    let [
        SessionEvent::TopicsChanged {
            created, deleted, ..
        },
    ] = &events[..]
    else {
        panic!("{events:?}");
    };
    assert_eq!(created, &["persistent://t/n/new"]);
    assert_eq!(deleted, &["persistent://t/n/old"]);
}

#[tokio::test]
async fn changes_by_another_broker_are_reported() {
    let (store, mut mailbox) = watch().await;
    store.write(NEW, Some(""));
    store.write(OLD, None);
    assert_old_was_replaced_by_new(&mut mailbox).await;
}

#[tokio::test]
async fn changes_missed_without_a_session_are_reported() {
    let (store, mut mailbox) = watch().await;
    store.write_unnoticed(NEW, Some(""));
    store.write_unnoticed(OLD, None);
    store.keys.notify(&MetadataReply::SessionEstablished);
    assert_old_was_replaced_by_new(&mut mailbox).await;
}

#[tokio::test(start_paused = true)]
async fn failed_reads_are_repeated() {
    let (store, mut mailbox) = watch().await;
    store.keys.fail_paths(&[NEW, OLD]);
    store.write(NEW, Some(""));
    store.write(OLD, None);
    // The clock is paused, so this only runs a few retries.
    tokio::time::sleep(std::time::Duration::from_millis(3500)).await;
    assert!(mailbox.is_empty());
    store.keys.fail_paths(&[]);
    assert_old_was_replaced_by_new(&mut mailbox).await;
}

#[tokio::test]
async fn the_store_reports_only_followed_namespaces_until_those_are_too_many() {
    let (store, metadata) = TestStore::start();
    let manager = TopicWatchManager::start(&metadata, Arc::default(), 10);
    manager
        .has_watchers
        .store(true, std::sync::atomic::Ordering::Release);
    for index in 0..=NAMESPACE_WATCHES_MAX {
        store.write(NEW, Some(""));
        assert!(manager.feed.is_settled(), "after {index} namespaces");
        let namespace = NamespaceName::parse(&format!("t/other-{index}")).unwrap();
        manager.follow(&namespace);
        manager.follow(&namespace);
    }
    store.write(NEW, Some(""));
    assert!(!manager.feed.is_settled());
}
