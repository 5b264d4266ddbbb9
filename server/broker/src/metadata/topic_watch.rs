//! Connects topic list watchers to topic creations and deletions in the metadata store.
//!
//! A watch in the store reports every write of a ledger list or a cursor, by any broker. So a namespace
//! is watched only once a client has asked for it.

use super::change_feed::{ChangeFeed, Changes};
use crate::registry::SessionRegistry;
use hulse_events::{BrokerError, SessionEvent, ToSession};
use hulse_metadata_store::{MetadataClient, SessionState, Watcher};
use hulse_model::{NamespaceName, SessionId, paths};
use hulse_resources::Watchers;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The store's watches never end. After this many, one more covers all namespaces.
const NAMESPACE_WATCHES_MAX: usize = 100;

/// All topic list watchers of this broker.
pub struct TopicWatchManager {
    metadata: MetadataClient,
    /// The namespaces for which a watch was set in the store.
    followed: Mutex<BTreeSet<NamespaceName>>,
    watchers: Mutex<Watchers>,
    /// Lets the store's thread drop notifications without taking the lock.
    has_watchers: AtomicBool,
    /// Changed managed ledger nodes. A topic exists if its node does.
    feed: ChangeFeed,
}

impl Watcher for TopicWatchManager {
    fn on_change(&self, path: &str) {
        // A read in flight may be applied to a watcher that arrives later, so it must not go stale.
        let is_needed = self.has_watchers.load(Ordering::Acquire) || !self.feed.is_settled();
        if is_needed && paths::topic_of_log(path).is_some() {
            self.feed.on_change(path);
        }
    }

    fn on_session(&self, state: SessionState) {
        self.feed.on_session(state);
    }
}

impl TopicWatchManager {
    /// Starts the task that sends updates to the watchers' sessions.
    pub fn start(
        metadata: &MetadataClient,
        registry: Arc<SessionRegistry>,
        patterns_max: usize,
    ) -> Arc<TopicWatchManager> {
        let manager = Arc::new(TopicWatchManager {
            metadata: metadata.clone(),
            followed: Mutex::default(),
            watchers: Mutex::new(Watchers::new(patterns_max)),
            has_watchers: AtomicBool::new(false),
            feed: ChangeFeed::default(),
        });
        tokio::spawn(Arc::clone(&manager).run(registry));
        manager
    }

    /// Follows the changes of a namespace from now on. Call before its topics are listed for a watcher.
    pub fn follow(self: &Arc<Self>, namespace: &NamespaceName) {
        let mut followed = self.followed.lock().unwrap_or_else(PoisonError::into_inner);
        if followed.len() > NAMESPACE_WATCHES_MAX || followed.contains(namespace) {
            return;
        }
        let prefix = match followed.len() {
            NAMESPACE_WATCHES_MAX => paths::MANAGED_LEDGERS.to_owned(),
            _ => paths::logs_of(namespace),
        };
        // Only an invalid path is refused, and its listing fails too.
        if self.metadata.watch(&prefix, self.clone()).is_ok() {
            followed.insert(namespace.clone());
        }
    }

    /// Waits until the watched lists contain all confirmed creations and deletions.
    pub async fn settled(&self) {
        self.feed.settled().await;
    }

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

    async fn run(self: Arc<Self>, registry: Arc<SessionRegistry>) {
        let mut failed = Changes::default();
        loop {
            let (changes, count) = self.feed.next(failed).await;
            failed = self.read_changes(changes).await;
            self.update(|watchers| registry.dispatch(watchers.take_updates().into_iter()));
            self.feed.mark_handled(count);
        }
    }

    /// Applies the changes to the watched lists. Returns those that could not be read.
    async fn read_changes(&self, mut changes: Changes) -> Changes {
        let (metadata, mut failed) = (&self.metadata, Changes::default());
        if changes.reload {
            let namespaces = self.lock().namespaces();
            for namespace in namespaces {
                match metadata.descendants(&paths::logs_of(&namespace), 1).await {
                    Ok(listed) => changes.paths.extend(listed),
                    Err(_) => failed.reload = true,
                }
                let known = self.lock().known_topics(&namespace);
                changes.paths.extend(known.iter().map(paths::log));
            }
        }
        // In a cluster, every rollover on any broker is reported. A watcher that arrives later lists
        // its namespace itself.
        let watched = self.lock().namespaces();
        let is_watched = |path: &String| {
            paths::topic_of_log(path).is_some_and(|topic| watched.contains(topic.namespace()))
        };
        let changed: Vec<String> = changes.paths.into_iter().filter(is_watched).collect();
        let nodes = metadata.get_each(&changed).await;
        let mut watchers = self.lock();
        for (path, node) in changed.into_iter().zip(nodes) {
            match (paths::topic_of_log(&path), node) {
                (Some(topic), Ok(node)) => watchers.on_topic_changed(&topic, node.is_some()),
                (Some(_), Err(_)) => _ = failed.paths.insert(path),
                (None, _) => {}
            }
        }
        failed
    }

    fn lock(&self) -> MutexGuard<'_, Watchers> {
        // Nothing that can panic runs under this lock.
        self.watchers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests;
