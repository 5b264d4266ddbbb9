//! A [`MetadataStore`] for tests that behaves like a remote one: it replies from a task, later.

use super::MetadataClient;
use bytes::Bytes;
use hulse_metadata_store::{
    MemoryStore, MetadataError, MetadataReply, MetadataRequest, MetadataStore, OnReplies, Watcher,
    WatcherList,
};
use hulse_sim_io::SimRng;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use tokio::sync::mpsc;

pub struct TestStore {
    state: Mutex<State>,
    batches: mpsc::Sender<(Vec<MetadataRequest>, OnReplies)>,
}

struct State {
    store: MemoryStore,
    watchers: WatcherList,
    unreadable: BTreeSet<String>,
}

impl TestStore {
    pub fn start() -> (Arc<TestStore>, MetadataClient) {
        let mut store = MemoryStore::reliable();
        store.watch("/").unwrap();
        let (batches, mut queued) = mpsc::channel(10_000);
        let store = Arc::new(TestStore {
            state: Mutex::new(State {
                store,
                watchers: WatcherList::default(),
                unreadable: BTreeSet::new(),
            }),
            batches,
        });
        let own = Arc::clone(&store);
        tokio::spawn(async move {
            while let Some((requests, on_replies)) = queued.recv().await {
                on_replies(requests.into_iter().map(|one| own.apply(one)).collect());
            }
        });
        (Arc::clone(&store), MetadataClient::new(store))
    }

    fn apply(&self, request: MetadataRequest) -> MetadataReply {
        let mut state = self.state.lock().unwrap();
        if state.unreadable.contains(request.path()) {
            return request.failed(MetadataError::Timeout(request.path().to_owned()));
        }
        state.store.submit(vec![request]);
        let mut replies = state.store.step(&mut SimRng::new(1));
        replies
            .iter()
            .for_each(|reply| state.watchers.notify(reply));
        replies.remove(0)
    }

    /// Writes or deletes a key as another broker would.
    pub fn write(&self, path: &str, value: Option<&'static str>) {
        self.write_unnoticed(path, value);
        let path = path.to_owned();
        self.notify(&MetadataReply::Changed { path });
    }

    /// Like `write`, while this broker has no session.
    pub fn write_unnoticed(&self, path: &str, value: Option<&'static str>) {
        let store = &mut self.state.lock().unwrap().store;
        store
            .write_externally(path, value.map(Bytes::from))
            .unwrap();
        store.step(&mut SimRng::new(1));
    }

    pub fn notify(&self, notification: &MetadataReply) {
        self.state.lock().unwrap().watchers.notify(notification);
    }

    /// Requests for these paths time out.
    pub fn set_unreadable(&self, paths: &[&str]) {
        let paths = paths.iter().map(|path| (*path).to_owned());
        self.state.lock().unwrap().unreadable = paths.collect();
    }
}

impl MetadataStore for TestStore {
    fn submit(&self, requests: Vec<MetadataRequest>, on_replies: OnReplies) {
        assert!(self.batches.try_send((requests, on_replies)).is_ok());
    }

    fn watch(&self, prefix: &str, watcher: Arc<dyn Watcher>) -> Result<(), MetadataError> {
        self.state.lock().unwrap().watchers.add(prefix, watcher)
    }
}
