//! Topic logs in memory, for tests of those who use the seam: they keep its promises and not one more.
//!
//! [`MemoryLogs::well_behaved`] answers everything in the next turn. [`MemoryLogs::adversary`] is late,
//! out of order across topics, says `NotStored` of appends that a crash then brings back, loses cursor
//! records, changes ledgers, and tells a topic that its log is lost. Within one topic answers to appends
//! keep their order. [`MemoryLogs::crash`] is a power cut: what was not answered may be there or not.
//! What it does is decided by the dice it is handed, so a seed repeats it.

mod answering;
mod kept;
mod trouble;

use hulse_events::log::TopicFacts;
use hulse_events::{LogError, LogReply, LogRequest};
use hulse_io::Dice;
use hulse_model::{NamespaceName, Position, TopicName};
use kept::Kept;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
pub use trouble::Trouble;

/// The logs.
#[derive(Debug, Default)]
pub struct MemoryLogs {
    trouble: Trouble,
    namespaces: BTreeSet<String>,
    partitioned: BTreeMap<String, u32>,
    kept: BTreeMap<TopicName, Kept>,
    open: BTreeSet<TopicName>,
    requests: BTreeMap<TopicName, VecDeque<LogRequest>>,
    replies: BTreeMap<TopicName, VecDeque<LogReply>>,
    last_ledger: i64,
}

impl MemoryLogs {
    /// Answers everything in the next turn, in order.
    #[must_use]
    pub fn well_behaved() -> MemoryLogs {
        MemoryLogs::default()
    }

    /// Makes trouble.
    #[must_use]
    pub fn adversary(trouble: Trouble) -> MemoryLogs {
        MemoryLogs {
            trouble: Trouble {
                delay: trouble.delay.min(900),
                ..trouble
            },
            ..MemoryLogs::default()
        }
    }

    /// From now on this namespace exists.
    pub fn create_namespace(&mut self, namespace: &NamespaceName) {
        self.namespaces.insert(namespace.to_string());
    }

    /// From now on this topic has so many partitions.
    pub fn create_partitioned(&mut self, topic: &TopicName, partitions: u32) {
        self.partitioned.insert(topic.to_string(), partitions);
    }

    /// From now on this entry cannot be read.
    pub fn damage(&mut self, topic: &TopicName, position: Position) {
        self.kept
            .entry(topic.clone())
            .or_default()
            .damaged
            .insert(position);
    }

    /// Takes a request; it is answered in some later [`turn`](MemoryLogs::turn).
    pub fn submit(&mut self, topic: &TopicName, request: LogRequest) {
        self.requests
            .entry(topic.clone())
            .or_default()
            .push_back(request);
    }

    /// Nothing waits in it.
    #[must_use]
    pub fn is_quiet(&self) -> bool {
        self.requests.is_empty() && self.replies.is_empty()
    }

    /// Carries out what its mood lets it, and answers.
    pub fn turn(&mut self, dice: &mut dyn Dice) -> Vec<(TopicName, LogReply)> {
        for topic in shuffled(self.requests.keys().cloned().collect(), dice) {
            while !dice.chance(self.trouble.delay, 1000) {
                let Some(request) = self.next_request(&topic) else {
                    break;
                };
                self.carry_out(&topic, request, dice);
            }
        }
        let mut told = Vec::new();
        for topic in shuffled(self.replies.keys().cloned().collect(), dice) {
            let Some(mut waiting) = self.replies.remove(&topic) else {
                continue;
            };
            while !waiting.is_empty() && !dice.chance(self.trouble.delay, 1000) {
                told.extend(waiting.pop_front().map(|reply| (topic.clone(), reply)));
            }
            if !waiting.is_empty() {
                self.replies.insert(topic, waiting);
            }
        }
        told
    }

    /// The power is cut: answers under way are gone, and of the appends and cursor records that were not
    /// answered some happened, the earlier ones first.
    pub fn crash(&mut self, dice: &mut dyn Dice) {
        for (topic, requests) in std::mem::take(&mut self.requests) {
            let Some(kept) = self.kept.get_mut(&topic) else {
                continue;
            };
            if !self.open.contains(&topic) {
                continue;
            }
            for request in requests {
                match request {
                    LogRequest::Append { body, .. } => kept.ghosts.push(body),
                    LogRequest::SaveCursor { name, record, .. } => {
                        kept.may_save(name, record, dice)
                    }
                    _ => {}
                }
            }
        }
        for kept in self.kept.values_mut() {
            kept.bring_back_ghosts(&mut self.last_ledger, dice);
            kept.broken.clear();
        }
        self.open.clear();
        self.replies.clear();
    }

    fn next_request(&mut self, topic: &TopicName) -> Option<LogRequest> {
        let waiting = self.requests.get_mut(topic)?;
        let request = waiting.pop_front();
        if waiting.is_empty() {
            self.requests.remove(topic);
        }
        request
    }

    fn say(&mut self, topic: &TopicName, reply: LogReply) {
        self.replies
            .entry(topic.clone())
            .or_default()
            .push_back(reply);
    }

    fn carry_out(&mut self, topic: &TopicName, request: LogRequest, dice: &mut dyn Dice) {
        match request {
            LogRequest::Find { ticket } => {
                let facts = TopicFacts {
                    exists: self.kept.contains_key(topic),
                    namespace_exists: self.namespaces.contains(topic.namespace().as_str()),
                    // Of a partition: how many its topic has.
                    partitions: self.partitioned.get(topic.base()).copied(),
                };
                self.say(
                    topic,
                    LogReply::Found {
                        ticket,
                        result: Ok(facts),
                    },
                );
            }
            LogRequest::Open { create } => {
                let reply = self.open(topic, create);
                self.say(topic, reply);
            }
            LogRequest::Raze if !self.open.contains(topic) => {
                let gone = self.kept.remove(topic).map(|_| ());
                let result = gone.ok_or_else(|| LogError::NoSuchTopic(topic.to_string()));
                self.say(topic, LogReply::Deleted { result });
            }
            LogRequest::Raze => {
                let result = Err(LogError::Io(format!("the log of {topic} is open")));
                self.say(topic, LogReply::Deleted { result });
            }
            request if !self.open.contains(topic) => {
                let error = LogError::Io(format!("the log of {topic} is not open"));
                self.fail(topic, request, &error);
            }
            request if dice.chance(self.trouble.lost, 1000) => self.lose(topic, request),
            request => self.carry_out_open(topic, request, dice),
        }
    }

    fn open(&mut self, topic: &TopicName, create: bool) -> LogReply {
        let failed = |error| LogReply::OpenFailed { error };
        if self.open.contains(topic) {
            return failed(LogError::Io(format!("the log of {topic} is open already")));
        }
        if !self.kept.contains_key(topic) {
            if !create {
                return failed(LogError::NoSuchTopic(topic.to_string()));
            }
            if !self.namespaces.contains(topic.namespace().as_str()) {
                return failed(LogError::NoSuchNamespace(topic.namespace().to_string()));
            }
            if topic.partition().is_none() && self.partitioned.contains_key(topic.as_str()) {
                return failed(LogError::IsPartitioned(topic.to_string()));
            }
        }
        self.open.insert(topic.clone());
        let kept = self.kept.entry(topic.clone()).or_default();
        kept.ledger = None;
        let cursors = kept.cursors.values().cloned().collect();
        LogReply::Opened {
            extent: kept.extent(),
            bytes: kept.bytes(),
            messages: Vec::new(),
            delayed: Vec::new(),
            sealed: Vec::new(),
            cursors,
            buckets: kept.buckets(),
            properties: kept.properties.clone().into_iter().collect(),
            terminated: kept.terminated,
        }
    }

    fn fail_appends_behind(&mut self, topic: &TopicName, error: &LogError) {
        let waiting = self.requests.remove(topic).unwrap_or_default();
        let mut left = VecDeque::new();
        for request in waiting {
            match request {
                LogRequest::Append { ticket, body, .. } => {
                    if let Some(kept) = self.kept.get_mut(topic) {
                        kept.ghosts.push(body);
                    }
                    self.say(
                        topic,
                        LogReply::NotStored {
                            ticket,
                            error: error.clone(),
                        },
                    );
                }
                other => left.push_back(other),
            }
        }
        if !left.is_empty() {
            self.requests.insert(topic.clone(), left);
        }
    }

    /// Another owner took the log: everything that waits fails.
    fn lose(&mut self, topic: &TopicName, request: LogRequest) {
        let error = LogError::Fenced(topic.to_string());
        self.open.remove(topic);
        if let Some(kept) = self.kept.get_mut(topic) {
            kept.ghosts.clear();
            kept.broken.clear();
        }
        let waiting = self.requests.remove(topic).unwrap_or_default();
        for request in std::iter::once(request).chain(waiting) {
            // `Lost` is the answer to `Close`, too.
            if !matches!(request, LogRequest::Close | LogRequest::Delete) {
                self.fail(topic, request, &error);
            }
        }
        self.say(topic, LogReply::Lost { error });
    }

    fn fail(&mut self, topic: &TopicName, request: LogRequest, error: &LogError) {
        if let Some(reply) = crate::refusal::of(request, error) {
            self.say(topic, reply);
        }
    }
}

fn shuffled(mut topics: Vec<TopicName>, dice: &mut dyn Dice) -> Vec<TopicName> {
    for at in (1..topics.len()).rev() {
        topics.swap(at, dice.below(at as u64 + 1) as usize);
    }
    topics
}
