use crate::BrokerSettings;
use crate::metadata::change_feed::ChangeFeed;
use crate::metadata::policy_notifier::PolicyNotifier;
use crate::metadata::test_store::TestStore;
use crate::metadata::topic_watch::TopicWatchManager;
use crate::resources_client::ResourcesClient;
use crate::threads::shard_inbox::ShardInbox;
use hulse_events::Policies;
use hulse_metadata_store::MetadataReply;
use hulse_resources::enforced::keep_all_data;
use hulse_shard::ShardInput;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const NAMESPACE: &str = "/admin/policies/t/n";
const TOPIC: &str = "/hulse/topic-policies/t/n/persistent/x";
const TTL_7: &str = r#"{"message_ttl_in_seconds":7}"#;

fn ttl(seconds: u64) -> Policies {
    Policies {
        message_ttl: Some(Duration::from_secs(seconds)),
        ..Policies::default()
    }
}

async fn start(
    metadata: &hulse_metadata_store::MetadataClient,
) -> (Arc<ChangeFeed>, Arc<ShardInbox>) {
    let inbox = Arc::new(ShardInbox::default());
    let settings = BrokerSettings::default();
    let feed = PolicyNotifier::start(
        metadata,
        &settings,
        vec![Arc::clone(&inbox)],
        Arc::default(),
    );
    (feed.await.unwrap(), inbox)
}

/// The latest queued policies by namespace or topic.
fn queued(inbox: &ShardInbox) -> BTreeMap<String, Policies> {
    let mut inputs = Vec::new();
    inbox.take(&mut inputs, false);
    let entry = |input| match input {
        ShardInput::PoliciesChanged {
            namespace,
            policies,
        } => (namespace.to_string(), *policies),
        ShardInput::TopicPoliciesChanged { topic, policies } => (topic, *policies),
        other => panic!("{other:?}"),
    };
    inputs.into_iter().map(entry).collect()
}

#[tokio::test]
async fn stored_policies_are_queued_before_start_returns() {
    let (store, metadata) = TestStore::start();
    store.write(NAMESPACE, Some(TTL_7));
    store.write(TOPIC, Some("{}"));
    let (_, inbox) = start(&metadata).await;
    let queued = queued(&inbox);
    assert_eq!(queued["t/n"], ttl(7));
    assert_eq!(queued["persistent://t/n/x"], Policies::default());
}

#[tokio::test]
async fn a_change_is_queued_before_its_writer_returns() {
    let (store, metadata) = TestStore::start();
    store.write(NAMESPACE, Some(TTL_7));
    let (feed, inbox) = start(&metadata).await;
    queued(&inbox);
    let watchers = TopicWatchManager::start(&metadata, Arc::default(), 10);
    let resources = ResourcesClient::new(metadata, feed, watchers);
    let delete = hulse_metadata_store::MetadataRequest::Delete {
        op_id: 0,
        path: NAMESPACE.to_owned(),
        expect: hulse_metadata_store::Expect::Anything,
    };
    resources.execute(vec![delete]).await.unwrap();
    assert_eq!(queued(&inbox)["t/n"], Policies::default());
}

#[tokio::test]
async fn changes_missed_without_a_session_are_reloaded() {
    let (store, metadata) = TestStore::start();
    store.write(NAMESPACE, Some(TTL_7));
    let (feed, inbox) = start(&metadata).await;
    queued(&inbox);
    store.keys.notify(&MetadataReply::SessionLost);
    store.write_unnoticed(NAMESPACE, None);
    store.write_unnoticed("/admin/policies/t/other", Some(TTL_7));
    store.keys.notify(&MetadataReply::SessionEstablished);
    feed.settled().await;
    let queued = queued(&inbox);
    assert_eq!(queued["t/n"], Policies::default());
    assert_eq!(queued["t/other"], ttl(7));
}

#[tokio::test(start_paused = true)]
async fn unreadable_policies_keep_all_data_until_they_are_read() {
    let (store, metadata) = TestStore::start();
    store.write(NAMESPACE, Some(TTL_7));
    store.write(TOPIC, Some("{\"local\":"));
    store.keys.fail_paths(&[NAMESPACE]);
    let (_, inbox) = start(&metadata).await;
    let first = queued(&inbox);
    assert_eq!(first["t/n"], keep_all_data());
    assert_eq!(first["persistent://t/n/x"], keep_all_data());
    store.keys.fail_paths(&[]);
    // The clock is paused, so this only runs the retry timer.
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(queued(&inbox)["t/n"], ttl(7));
}

#[tokio::test]
async fn a_failed_listing_stops_the_start() {
    let (store, metadata) = TestStore::start();
    store.write(NAMESPACE, Some(TTL_7));
    store.keys.fail_paths(&["/admin/policies/t"]);
    let started = PolicyNotifier::start(
        &metadata,
        &BrokerSettings::default(),
        Vec::new(),
        Arc::default(),
    )
    .await;
    assert!(started.is_err());
}
