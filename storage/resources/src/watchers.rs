//! Who watches which list of topics (WATCH_TOPIC_LIST, PIP-179).
//!
//! One set of names is kept for each watched namespace, however many watch it (see `known_topics.rs`). News is noted as
//! it is heard and told in batches, so that a burst of new topics costs one list for each batch and not one for each topic.

use crate::pattern::TopicPattern;
use crate::topic_index::TopicIndex;
use crate::topics::is_system_topic;
use hulse_events::{SessionEvent, ToSession};
use hulse_model::{NamespaceName, RequestId, SessionId, TopicName};
use std::collections::{BTreeMap, BTreeSet};

/// Below it lies what comes and goes with a topic.
pub const WATCHED_PREFIX: &str = "/managed-ledgers";

/// The topic that comes and goes with this key of the metadata store; `None` for all other keys.
#[must_use]
pub fn topic_of(path: &str) -> Option<TopicName> {
    crate::paths::topic_of_log(path)
}

/// Different patterns that are watched at one time, those of all clients together. Each takes some 20 kB, at most 60.
pub(crate) const PATTERNS_MAX: usize = 2000;

/// All watchers of persistent topics.
#[derive(Debug, Default)]
pub struct Watchers {
    namespaces: BTreeMap<NamespaceName, WatchedNamespace>,
    /// Where the watchers of each session are.
    namespace_by_watcher: BTreeMap<(SessionId, u64), NamespaceName>,
    /// Their patterns by text, each kept once, and how many watchers have it.
    patterns: BTreeMap<String, (TopicPattern, usize)>,
}

/// A namespace that somebody watches.
#[derive(Debug, Default)]
struct WatchedNamespace {
    watchers: BTreeMap<(SessionId, u64), Watcher>,
    /// Its topics, as the watchers were told the last time; `None`: the list is being read.
    topics: Option<TopicIndex>,
    /// What changed since then, or while it is read: whether the topic is there.
    pending_changes: BTreeMap<String, bool>,
}

#[derive(Debug)]
struct Watcher {
    pattern: TopicPattern,
    /// The request that began it: an answer to an earlier one of the same watcher begins nothing.
    request_id: RequestId,
    /// It has its list, so it may be told what changes.
    has_list: bool,
}

impl Watchers {
    /// A watch begins, or begins anew; news is collected for it from now on. Not if too many patterns are watched already: then
    /// this is false, and there is no such watch.
    pub fn begin(
        &mut self,
        session: SessionId,
        watcher_id: u64,
        request_id: RequestId,
        namespace: &NamespaceName,
        pattern: TopicPattern,
    ) -> bool {
        self.end(session, watcher_id);
        let Some(pattern) = self.acquire_pattern(pattern) else {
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

    /// One more watcher has this pattern. `None`: there is no room for it.
    fn acquire_pattern(&mut self, pattern: TopicPattern) -> Option<TopicPattern> {
        if let Some((shared, users)) = self.patterns.get_mut(pattern.text()) {
            *users += 1;
            return Some(shared.clone());
        }
        if self.patterns.len() >= PATTERNS_MAX {
            return None;
        }
        let text = pattern.text().to_owned();
        self.patterns.insert(text, (pattern.clone(), 1));
        Some(pattern)
    }

    /// One watcher less has it.
    fn release_pattern(&mut self, pattern: &TopicPattern) {
        if let Some((_, users)) = self.patterns.get_mut(pattern.text()) {
            *users -= 1;
            if *users == 0 {
                self.patterns.remove(pattern.text());
            }
        }
    }

    /// Whether the topics of a watched namespace have to be read still.
    #[must_use]
    pub fn needs_list(&self, namespace: &NamespaceName) -> bool {
        let watched = self.namespaces.get(namespace);
        watched.is_some_and(|watched| watched.topics.is_none())
    }

    /// The topics of its namespace as they were at some moment after this watch began. If it has ended since, or begun anew,
    /// the list may be older than what was heard for those who watch now, and is of no use.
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
        // Another list came first, and is kept up to date since.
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

    /// The list with which a watch begins; what changes from here on is told. Whatever the others have to be told first
    /// goes into `letters`. `None`: the watch has ended, or begun anew, or its list was never read.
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

    /// A watch ends; one that is not there has ended already.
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
            self.release_pattern(&watcher.pattern);
        }
    }

    /// The list for this request cannot be had, so its watch ends; one that has begun anew since goes on.
    pub fn on_list_failed(&mut self, session: SessionId, watcher_id: u64, request_id: RequestId) {
        let namespace = self.namespace_by_watcher.get(&(session, watcher_id));
        let watched = namespace.and_then(|namespace| self.namespaces.get(namespace));
        let watcher = watched.and_then(|watched| watched.watchers.get(&(session, watcher_id)));
        if watcher.is_some_and(|watcher| watcher.request_id == request_id) {
            self.end(session, watcher_id);
        }
    }

    /// All watches of a session end.
    pub fn remove_session(&mut self, session: SessionId) {
        let own = self
            .namespace_by_watcher
            .range((session, 0)..=(session, u64::MAX));
        let own: Vec<u64> = own.map(|((_, watcher_id), _)| *watcher_id).collect();
        for watcher_id in own {
            self.end(session, watcher_id);
        }
    }

    /// Whether anybody watches anything.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.namespaces.is_empty()
    }

    /// A topic is there, or is not.
    pub fn on_topic_changed(&mut self, topic: &TopicName, exists: bool) {
        let Some(watched) = self.namespaces.get_mut(topic.namespace()) else {
            return;
        };
        if is_system_topic(topic.local()) {
            return;
        }
        let name = topic.as_str().to_owned();
        let topics = watched.topics.as_ref();
        if topics.is_some_and(|topics| topics.contains(&name) == exists) {
            // What came and went again meanwhile is no news to anybody.
            watched.pending_changes.remove(&name);
        } else {
            watched.pending_changes.insert(name, exists);
        }
    }

    /// What the watchers have to be told since the last time.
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
