//! A session of a [`SharedStore`] that behaves like a remote one: it replies from a task, later.

use bytes::Bytes;
use hulse_metadata_store::{
    MetadataClient, MetadataError, MetadataRequest, MetadataStore, OnReplies, SharedStore, Watcher,
};
use std::sync::Arc;
use tokio::sync::mpsc;

pub struct TestStore {
    pub keys: SharedStore,
    session: Arc<dyn MetadataStore>,
    batches: mpsc::Sender<(Vec<MetadataRequest>, OnReplies)>,
}

impl TestStore {
    pub fn start() -> (Arc<TestStore>, MetadataClient) {
        let keys = SharedStore::default();
        let (session, _) = keys.connect();
        let (batches, mut queued) = mpsc::channel(10_000);
        let store = Arc::new(TestStore {
            keys,
            session: Arc::clone(&session),
            batches,
        });
        tokio::spawn(async move {
            while let Some((requests, on_replies)) = queued.recv().await {
                session.submit(requests, on_replies);
            }
        });
        (Arc::clone(&store), MetadataClient::new(store))
    }

    /// Writes or deletes a key as another broker would.
    pub fn write(&self, path: &str, value: Option<&'static str>) {
        self.keys.set(path, value.map(Bytes::from));
    }

    /// Like `write`, while this broker has no session.
    pub fn write_unnoticed(&self, path: &str, value: Option<&'static str>) {
        self.keys.set_unnoticed(path, value.map(Bytes::from));
    }
}

impl MetadataStore for TestStore {
    fn submit(&self, requests: Vec<MetadataRequest>, on_replies: OnReplies) {
        assert!(self.batches.try_send((requests, on_replies)).is_ok());
    }

    fn watch(&self, prefix: &str, watcher: Arc<dyn Watcher>) -> Result<(), MetadataError> {
        self.session.watch(prefix, watcher)
    }
}
