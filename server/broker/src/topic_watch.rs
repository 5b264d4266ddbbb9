//! Connects topic list watchers to topic creations and deletions in the metadata store.

use crate::registry::SessionRegistry;
use hulse_events::{BrokerError, SessionEvent, ToSession};
use hulse_metadata_store::embedded::EmbeddedStore;
use hulse_metadata_store::{MetadataReply, MetadataRequest};
use hulse_model::{NamespaceName, SessionId, TopicName, WallTime};
use hulse_resources::Watchers;
use hulse_resources::watchers::{WATCHED_PREFIX, topic_of};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;

/// All topic list watchers of this broker.
#[derive(Default)]
pub struct TopicWatchManager {
    watchers: Mutex<Watchers>,
    /// Topics created (true) or deleted, in order, not yet applied to the watchers. A separate lock
    /// keeps the metadata thread from blocking while many watchers are notified.
    pending_changes: Mutex<Vec<(TopicName, bool)>>,
    /// Checked on every iteration of the metadata thread.
    has_watchers: AtomicBool,
    changed: Notify,
}

impl TopicWatchManager {
    /// Modifies the watchers under the lock.
    pub fn update<T>(&self, update: impl FnOnce(&mut Watchers) -> T) -> T {
        let mut watchers = self.lock();
        let outcome = update(&mut watchers);
        self.has_watchers
            .store(!watchers.is_empty(), Ordering::Release);
        outcome
    }

    /// Removes one watcher.
    pub fn close_watcher(&self, session: SessionId, watcher_id: u64) {
        self.update(|watchers| watchers.end(session, watcher_id));
    }

    /// Removes all watchers of a session.
    pub fn remove_session(&self, session: SessionId) {
        self.update(|watchers| watchers.remove_session(session));
    }

    /// Whether the list of a namespace has to be read for its watchers.
    pub fn needs_listing(&self, namespace: &NamespaceName) -> bool {
        self.lock().needs_list(namespace)
    }

    /// Responds to a watch request. `fallback` is sent if the request has been superseded.
    pub fn send_initial_list(
        &self,
        registry: &SessionRegistry,
        watcher_key: (SessionId, u64),
        request_id: u64,
        fallback: Result<Vec<String>, BrokerError>,
    ) {
        let (session, watcher_id) = watcher_key;
        let mut events = Vec::new();
        let mut watchers = self.lock();
        let list = watchers.initial_list(session, watcher_id, request_id, &mut events);
        let event = SessionEvent::TopicsListed {
            request_id,
            is_filtered: true,
            result: list.map_or(fallback, Ok),
        };
        events.push(ToSession { session, event });
        // Dispatch under the lock so that no update precedes the initial list.
        registry.dispatch(events.into_iter());
    }

    /// Sends updates to watchers for the life of the process.
    pub async fn run(self: Arc<Self>, registry: Arc<SessionRegistry>) {
        loop {
            self.changed.notified().await;
            let mut watchers = self.lock();
            let events = watchers.take_updates();
            registry.dispatch(events.into_iter());
        }
    }

    /// Watches the store only while there are watchers. Call before each batch of store requests.
    pub fn sync_store_watch(&self, store: &mut EmbeddedStore, is_watching: &mut bool) {
        let has_watchers = self.has_watchers.load(Ordering::Acquire);
        if has_watchers && !*is_watching {
            *is_watching = store.watch(WATCHED_PREFIX).is_ok();
        } else if !has_watchers && *is_watching {
            store.unwatch(WATCHED_PREFIX);
            *is_watching = false;
        }
    }

    /// Records topic creations and deletions. Call after each batch of store requests, before
    /// sending its replies.
    pub fn handle_changes(
        &self,
        store: &mut EmbeddedStore,
        now: WallTime,
        changed: impl Iterator<Item = MetadataReply>,
    ) {
        let topics = changed.filter_map(|reply| match reply {
            MetadataReply::Changed { path } => topic_of(&path).map(|topic| (path, topic)),
            _ => None,
        });
        let topics: Vec<_> = topics.collect();
        if topics.is_empty() {
            return;
        }
        let requests = topics.iter().map(|(path, _)| MetadataRequest::Get {
            op_id: 0,
            path: path.clone(),
        });
        let found = store.step(now, requests.collect());
        let changes = topics.into_iter().zip(found);
        let changes = changes.filter_map(|((_, topic), reply)| match reply {
            MetadataReply::Got {
                result: Ok(node), ..
            } => Some((topic, node.is_some())),
            _ => None,
        });
        lock(&self.pending_changes).extend(changes);
        self.changed.notify_one();
    }

    /// Locks the watchers and applies pending changes.
    fn lock(&self) -> MutexGuard<'_, Watchers> {
        let mut watchers = lock(&self.watchers);
        let pending_changes = std::mem::take(&mut *lock(&self.pending_changes));
        for (topic, exists) in pending_changes {
            watchers.on_topic_changed(&topic, exists);
        }
        watchers
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // Nothing that can panic runs under these locks.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
