//! Who watches which list of topics (WATCH_TOPIC_LIST, PIP-179).
//!
//! One set of names is kept for each watched namespace, however many watch it (see `known_topics.rs`). News is noted as
//! it is heard and told in batches, so that a burst of new topics costs one list for each batch and not one for each topic.

use crate::known_topics::KnownTopics;
use crate::pattern::TopicPattern;
use crate::topics::is_system_topic;
use hulse_events::{SessionLetter, ToSession};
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
    namespaces: BTreeMap<NamespaceName, Watched>,
    /// Where the watchers of each session are.
    places: BTreeMap<(SessionId, u64), NamespaceName>,
    /// Their patterns by text, each kept once, and how many watchers have it.
    patterns: BTreeMap<String, (TopicPattern, usize)>,
}

/// A namespace that somebody watches.
#[derive(Debug, Default)]
struct Watched {
    watchers: BTreeMap<(SessionId, u64), Watcher>,
    /// Its topics, as the watchers were told the last time; `None`: the list is being read.
    known: Option<KnownTopics>,
    /// What changed since then, or while it is read: whether the topic is there.
    untold: BTreeMap<String, bool>,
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
        let Some(pattern) = self.keep(pattern) else {
            return false;
        };
        let watcher = Watcher {
            pattern,
            request_id,
            has_list: false,
        };
        let watched = self.namespaces.entry(namespace.clone()).or_default();
        watched.watchers.insert((session, watcher_id), watcher);
        self.places.insert((session, watcher_id), namespace.clone());
        true
    }

    /// One more watcher has this pattern. `None`: there is no room for it.
    fn keep(&mut self, pattern: TopicPattern) -> Option<TopicPattern> {
        if let Some((kept, users)) = self.patterns.get_mut(pattern.text()) {
            *users += 1;
            return Some(kept.clone());
        }
        if self.patterns.len() >= PATTERNS_MAX {
            return None;
        }
        let text = pattern.text().to_owned();
        self.patterns.insert(text, (pattern.clone(), 1));
        Some(pattern)
    }

    /// One watcher less has it.
    fn let_go(&mut self, pattern: &TopicPattern) {
        if let Some((_, users)) = self.patterns.get_mut(pattern.text()) {
            *users -= 1;
            if *users == 0 {
                self.patterns.remove(pattern.text());
            }
        }
    }

    /// Whether the topics of a watched namespace have to be read still.
    #[must_use]
    pub fn wants_list(&self, namespace: &NamespaceName) -> bool {
        let watched = self.namespaces.get(namespace);
        watched.is_some_and(|watched| watched.known.is_none())
    }

    /// The topics of its namespace as they were at some moment after this watch began. If it has ended since, or begun anew,
    /// the list may be older than what was heard for those who watch now, and is of no use.
    pub fn listed(
        &mut self,
        session: SessionId,
        watcher_id: u64,
        request_id: RequestId,
        names: impl IntoIterator<Item = String>,
    ) {
        let whose = (session, watcher_id);
        let namespace = self.places.get(&whose);
        let watched = namespace.and_then(|namespace| self.namespaces.get_mut(namespace));
        let Some(watched) = watched.filter(|watched| {
            let watcher = watched.watchers.get(&whose);
            watcher.is_some_and(|watcher| watcher.request_id == request_id)
        }) else {
            return;
        };
        // Another list came first, and is kept up to date since.
        if watched.known.is_some() {
            return;
        }
        let mut known: BTreeSet<String> = names.into_iter().collect();
        for (name, is_there) in std::mem::take(&mut watched.untold) {
            match is_there {
                true => known.insert(name),
                false => known.remove(&name),
            };
        }
        watched.known = Some(KnownTopics::new(known));
    }

    /// The list with which a watch begins; what changes from here on is told. Whatever the others have to be told first
    /// goes into `letters`. `None`: the watch has ended, or begun anew, or its list was never read.
    pub fn first_list(
        &mut self,
        session: SessionId,
        watcher_id: u64,
        request_id: RequestId,
        letters: &mut Vec<ToSession>,
    ) -> Option<Vec<String>> {
        let namespace = self.places.get(&(session, watcher_id))?;
        let watched = self.namespaces.get_mut(namespace)?;
        watched.tell(letters);
        let watcher = watched.watchers.get_mut(&(session, watcher_id))?;
        if watcher.request_id != request_id {
            return None;
        }
        let known = watched.known.as_mut()?;
        if std::mem::replace(&mut watcher.has_list, true) {
            known.leave(&watcher.pattern);
        }
        Some(known.join(&watcher.pattern))
    }

    /// A watch ends; one that is not there has ended already.
    pub fn end(&mut self, session: SessionId, watcher_id: u64) {
        let Some(namespace) = self.places.remove(&(session, watcher_id)) else {
            return;
        };
        let Some(watched) = self.namespaces.get_mut(&namespace) else {
            return;
        };
        let watcher = watched.watchers.remove(&(session, watcher_id));
        if let (Some(known), Some(watcher)) = (&mut watched.known, &watcher)
            && watcher.has_list
        {
            known.leave(&watcher.pattern);
        }
        if watched.watchers.is_empty() {
            self.namespaces.remove(&namespace);
        }
        if let Some(watcher) = watcher {
            self.let_go(&watcher.pattern);
        }
    }

    /// The list for this request cannot be had, so its watch ends; one that has begun anew since goes on.
    pub fn failed(&mut self, session: SessionId, watcher_id: u64, request_id: RequestId) {
        let namespace = self.places.get(&(session, watcher_id));
        let watched = namespace.and_then(|namespace| self.namespaces.get(namespace));
        let watcher = watched.and_then(|watched| watched.watchers.get(&(session, watcher_id)));
        if watcher.is_some_and(|watcher| watcher.request_id == request_id) {
            self.end(session, watcher_id);
        }
    }

    /// All watches of a session end.
    pub fn session_gone(&mut self, session: SessionId) {
        let own = self.places.range((session, 0)..=(session, u64::MAX));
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
    pub fn heard(&mut self, topic: &TopicName, is_there: bool) {
        let Some(watched) = self.namespaces.get_mut(topic.namespace()) else {
            return;
        };
        if is_system_topic(topic.local()) {
            return;
        }
        let name = topic.as_str().to_owned();
        let known = watched.known.as_ref();
        if known.is_some_and(|known| known.contains(&name) == is_there) {
            // What came and went again meanwhile is no news to anybody.
            watched.untold.remove(&name);
        } else {
            watched.untold.insert(name, is_there);
        }
    }

    /// What the watchers have to be told since the last time.
    pub fn news(&mut self) -> Vec<ToSession> {
        let mut letters = Vec::new();
        for watched in self.namespaces.values_mut() {
            watched.tell(&mut letters);
        }
        letters
    }
}

impl Watched {
    fn tell(&mut self, letters: &mut Vec<ToSession>) {
        let Some(known) = self.known.as_mut().filter(|_| !self.untold.is_empty()) else {
            return;
        };
        let news = known.change(std::mem::take(&mut self.untold));
        for ((session, watcher_id), watcher) in &self.watchers {
            let news = news.get(watcher.pattern.text());
            let Some(news) = news.filter(|_| watcher.has_list) else {
                continue;
            };
            let letter = SessionLetter::TopicsChanged {
                watcher_id: *watcher_id,
                created: news.created.clone(),
                deleted: news.deleted.clone(),
                hash: news.hash.clone(),
            };
            letters.push(ToSession {
                session: *session,
                letter,
            });
        }
    }
}
