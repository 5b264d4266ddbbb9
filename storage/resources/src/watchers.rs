//! Topic list watchers (WATCH_TOPIC_LIST, PIP-179).
//!
//! Each watched namespace has one set of names, shared by all its watchers (see `topic_index.rs`).
//! Changes are sent in batches, so a burst of new topics costs one update per batch instead of one
//! per topic.

mod patterns;

use crate::pattern::TopicPattern;
use crate::topic_index::TopicIndex;
use crate::topics::{is_coordinator, is_system_topic};
use hulse_events::{SessionEvent, ToSession};
use hulse_model::{NamespaceName, RequestId, SessionId, TopicName};
use patterns::Patterns;
use std::collections::{BTreeMap, BTreeSet};

/// All watchers of persistent topics.
#[derive(Debug)]
pub struct Watchers {
    namespaces: BTreeMap<NamespaceName, WatchedNamespace>,
    /// The namespace of each watcher, by session and watcher id.
    namespace_by_watcher: BTreeMap<(SessionId, u64), NamespaceName>,
    patterns: Patterns,
}

#[derive(Debug, Default)]
struct WatchedNamespace {
    watchers: BTreeMap<(SessionId, u64), Watcher>,
    /// The topics as last reported to the watchers, or `None` while the list is being read.
    topics: Option<TopicIndex>,
    /// Changes since the last report or during the read: whether each topic now exists.
    pending_changes: BTreeMap<String, bool>,
}

#[derive(Debug)]
struct Watcher {
    pattern: TopicPattern,
    /// The request that started the watch. Results for the watcher's earlier requests are ignored.
    request_id: RequestId,
    /// The watcher has its initial list and can receive updates.
    has_list: bool,
}

impl Watchers {
    /// Allows this many distinct patterns, each of which takes about 20 kB and at most 60 kB.
    #[must_use]
    pub fn new(patterns_max: usize) -> Watchers {
        Watchers {
            namespaces: BTreeMap::new(),
            namespace_by_watcher: BTreeMap::new(),
            patterns: Patterns::new(patterns_max),
        }
    }

    /// Starts or restarts a watch and begins collecting changes for it. Returns `false`, leaving no
    /// watch, if the tenant has its share of patterns already.
    pub fn begin(
        &mut self,
        session: SessionId,
        watcher_id: u64,
        request_id: RequestId,
        namespace: &NamespaceName,
        pattern: TopicPattern,
    ) -> bool {
        self.end(session, watcher_id);
        let Some(pattern) = self.patterns.acquire(namespace.tenant(), pattern) else {
            return false;
        };
        let watcher = Watcher {
            pattern,
            request_id,
            has_list: false,
        };
        let watched = self.namespaces.entry(namespace.clone()).or_default();
        watched.watchers.insert((session, watcher_id), watcher);
        self.namespace_by_watcher
            .insert((session, watcher_id), namespace.clone());
        true
    }

    /// Whether the topics of a watched namespace still have to be read.
    #[must_use]
    pub fn needs_list(&self, namespace: &NamespaceName) -> bool {
        let watched = self.namespaces.get(namespace);
        watched.is_some_and(|watched| watched.topics.is_none())
    }

    /// Supplies the namespace's topics, as read after this watch started. Ignored if the watch has
    /// since ended or restarted, because the list may then predate the changes collected for
    /// current watchers.
    pub fn on_listed(
        &mut self,
        session: SessionId,
        watcher_id: u64,
        request_id: RequestId,
        names: impl IntoIterator<Item = String>,
    ) {
        let key = (session, watcher_id);
        let namespace = self.namespace_by_watcher.get(&key);
        let watched = namespace.and_then(|namespace| self.namespaces.get_mut(namespace));
        let Some(watched) = watched.filter(|watched| {
            let watcher = watched.watchers.get(&key);
            watcher.is_some_and(|watcher| watcher.request_id == request_id)
        }) else {
            return;
        };
        // Another list arrived first and has been kept up to date.
        if watched.topics.is_some() {
            return;
        }
        let mut topics: BTreeSet<String> = names.into_iter().collect();
        for (name, exists) in std::mem::take(&mut watched.pending_changes) {
            match exists {
                true => topics.insert(name),
                false => topics.remove(&name),
            };
        }
        watched.topics = Some(TopicIndex::new(topics));
    }

    /// Returns a watch's initial list; later changes are sent as updates. Pending updates for other
    /// watchers are first added to `events`. `None` if the watch has ended or restarted, or the
    /// list was never read.
    pub fn initial_list(
        &mut self,
        session: SessionId,
        watcher_id: u64,
        request_id: RequestId,
        events: &mut Vec<ToSession>,
    ) -> Option<Vec<String>> {
        let namespace = self.namespace_by_watcher.get(&(session, watcher_id))?;
        let watched = self.namespaces.get_mut(namespace)?;
        watched.flush(events);
        let watcher = watched.watchers.get_mut(&(session, watcher_id))?;
        if watcher.request_id != request_id {
            return None;
        }
        let topics = watched.topics.as_mut()?;
        if std::mem::replace(&mut watcher.has_list, true) {
            topics.unwatch(&watcher.pattern);
        }
        Some(topics.watch(&watcher.pattern))
    }

    /// Ends a watch, if it exists.
    pub fn end(&mut self, session: SessionId, watcher_id: u64) {
        let Some(namespace) = self.namespace_by_watcher.remove(&(session, watcher_id)) else {
            return;
        };
        let Some(watched) = self.namespaces.get_mut(&namespace) else {
            return;
        };
        let watcher = watched.watchers.remove(&(session, watcher_id));
        if let (Some(topics), Some(watcher)) = (&mut watched.topics, &watcher)
            && watcher.has_list
        {
            topics.unwatch(&watcher.pattern);
        }
        if watched.watchers.is_empty() {
            self.namespaces.remove(&namespace);
        }
        if let Some(watcher) = watcher {
            self.patterns.release(namespace.tenant(), &watcher.pattern);
        }
    }

    /// Ends the watch whose list could not be read, unless it has since restarted.
    pub fn on_list_failed(&mut self, session: SessionId, watcher_id: u64, request_id: RequestId) {
        let namespace = self.namespace_by_watcher.get(&(session, watcher_id));
        let watched = namespace.and_then(|namespace| self.namespaces.get(namespace));
        let watcher = watched.and_then(|watched| watched.watchers.get(&(session, watcher_id)));
        if watcher.is_some_and(|watcher| watcher.request_id == request_id) {
            self.end(session, watcher_id);
        }
    }

    /// Ends all watches of a session.
    pub fn remove_session(&mut self, session: SessionId) {
        let own = self
            .namespace_by_watcher
            .range((session, 0)..=(session, u64::MAX));
        let own: Vec<u64> = own.map(|((_, watcher_id), _)| *watcher_id).collect();
        for watcher_id in own {
            self.end(session, watcher_id);
        }
    }

    /// Whether there are no watchers.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.namespaces.is_empty()
    }

    /// The namespaces that have watchers.
    #[must_use]
    pub fn namespaces(&self) -> Vec<NamespaceName> {
        self.namespaces.keys().cloned().collect()
    }

    /// The topics of a namespace as last reported to its watchers.
    #[must_use]
    pub fn known_topics(&self, namespace: &NamespaceName) -> Vec<TopicName> {
        let watched = self.namespaces.get(namespace);
        let index = watched.and_then(|watched| watched.topics.as_ref());
        let names = index.into_iter().flat_map(TopicIndex::names);
        names
            .filter_map(|name| TopicName::parse(name).ok())
            .collect()
    }

    /// Records that a topic was created or deleted.
    pub fn on_topic_changed(&mut self, topic: &TopicName, exists: bool) {
        let Some(watched) = self.namespaces.get_mut(topic.namespace()) else {
            return;
        };
        if is_system_topic(topic.local()) || is_coordinator(topic.as_str()) {
            return;
        }
        let name = topic.as_str().to_owned();
        let topics = watched.topics.as_ref();
        if topics.is_some_and(|topics| topics.contains(&name) == exists) {
            // Changes that cancel out are not reported.
            watched.pending_changes.remove(&name);
        } else {
            watched.pending_changes.insert(name, exists);
        }
    }

    /// Returns the watchers' updates since the last call.
    pub fn take_updates(&mut self) -> Vec<ToSession> {
        let mut events = Vec::new();
        for watched in self.namespaces.values_mut() {
            watched.flush(&mut events);
        }
        events
    }
}

impl WatchedNamespace {
    fn flush(&mut self, events: &mut Vec<ToSession>) {
        let Some(topics) = self
            .topics
            .as_mut()
            .filter(|_| !self.pending_changes.is_empty())
        else {
            return;
        };
        let updates = topics.apply(std::mem::take(&mut self.pending_changes));
        for ((session, watcher_id), watcher) in &self.watchers {
            let updates = updates.get(watcher.pattern.text());
            let Some(updates) = updates.filter(|_| watcher.has_list) else {
                continue;
            };
            let event = SessionEvent::TopicsChanged {
                watcher_id: *watcher_id,
                created: updates.created.clone(),
                deleted: updates.deleted.clone(),
                hash: updates.hash.clone(),
            };
            events.push(ToSession {
                session: *session,
                event,
            });
        }
    }
}

#[cfg(test)]
mod tests;
