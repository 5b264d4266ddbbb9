//! Where those who watch lists of topics meet the metadata store, which is where topics come and go.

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

/// All watchers of this process, and a bell for whoever tells them their news.
#[derive(Default)]
pub struct TopicWatchManager {
    watchers: Mutex<Watchers>,
    /// Topics that came (true) or went, in order, which the watchers do not know yet. The store's thread has a lock of its own
    /// for them: it shall not wait while many watchers are told something.
    pending_changes: Mutex<Vec<(TopicName, bool)>>,
    /// Whether there is any watcher: looked at for each turn of the metadata store.
    has_watchers: AtomicBool,
    changed: Notify,
}

impl TopicWatchManager {
    /// Changes the watchers.
    pub fn update<T>(&self, update: impl FnOnce(&mut Watchers) -> T) -> T {
        let mut watchers = self.lock();
        let outcome = update(&mut watchers);
        self.has_watchers
            .store(!watchers.is_empty(), Ordering::Release);
        outcome
    }

    /// The watch ends.
    pub fn close_watcher(&self, session: SessionId, watcher_id: u64) {
        self.update(|watchers| watchers.end(session, watcher_id));
    }

    /// All watches of the session end.
    pub fn remove_session(&self, session: SessionId) {
        self.update(|watchers| watchers.remove_session(session));
    }

    /// Whether the list of a namespace has to be read for its watchers.
    pub fn needs_listing(&self, namespace: &NamespaceName) -> bool {
        self.lock().needs_list(namespace)
    }

    /// Answers a request with which a watch begins. `otherwise` answers one that was overtaken.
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
        // Under the lock, so that no news comes before the list that it is about.
        registry.dispatch(events.into_iter());
    }

    /// Tells the watchers their news whenever there is any, as long as the process lives.
    pub async fn run(self: Arc<Self>, registry: Arc<SessionRegistry>) {
        loop {
            self.changed.notified().await;
            let mut watchers = self.lock();
            let events = watchers.take_updates();
            registry.dispatch(events.into_iter());
        }
    }

    /// Before a turn of the store: whether it has to say what changes.
    pub fn sync_store_watch(&self, store: &mut EmbeddedStore, is_watching: &mut bool) {
        let has_watchers = self.has_watchers.load(Ordering::Acquire);
        if has_watchers && !*is_watching {
            *is_watching = store.watch(WATCHED_PREFIX).is_ok();
        } else if !has_watchers && *is_watching {
            store.unwatch(WATCHED_PREFIX);
            *is_watching = false;
        }
    }

    /// After a turn of the store, before its replies are handed back: what they say of topics that come and go.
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
            ticket: 0,
            path: path.clone(),
        });
        let found = store.turn(now, requests.collect());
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

    /// The watchers, who know all that was heard until now.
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
