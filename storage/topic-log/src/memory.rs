//! In-memory topic logs that guarantee only what the interface requires, for testing its callers.
//!
//! [`MemoryLogs::reliable`] replies to everything in the next step. [`MemoryLogs::with_faults`]
//! delays replies and reorders them across topics, reports `NotStored` for appends that reappear
//! after a crash, loses cursor records, rolls ledgers over and fences logs. Append replies stay in
//! order within a topic. [`MemoryLogs::crash`] simulates a power failure: unconfirmed writes may or
//! may not survive. All choices come from the given RNG, so a seed reproduces a run.

mod compaction;
mod faults;
mod requests;
mod stored_log;

pub use faults::Faults;
use hulse_events::log::TopicExistence;
use hulse_events::{LogError, LogReply, LogRequest};
use hulse_io::Rng;
use hulse_model::{NamespaceName, Position, TopicName};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use stored_log::StoredLog;

/// In-memory topic logs.
#[derive(Debug, Default)]
pub struct MemoryLogs {
    faults: Faults,
    namespaces: BTreeSet<String>,
    partitioned: BTreeMap<String, u32>,
    logs: BTreeMap<TopicName, StoredLog>,
    open: BTreeSet<TopicName>,
    requests: BTreeMap<TopicName, VecDeque<LogRequest>>,
    replies: BTreeMap<TopicName, VecDeque<LogReply>>,
    last_ledger: i64,
}

impl MemoryLogs {
    /// Logs that reply to everything in the next step, in order.
    #[must_use]
    pub fn reliable() -> MemoryLogs {
        MemoryLogs::default()
    }

    /// Logs that inject these faults.
    #[must_use]
    pub fn with_faults(faults: Faults) -> MemoryLogs {
        MemoryLogs {
            faults: Faults {
                delay: faults.delay.min(900),
                ..faults
            },
            ..MemoryLogs::default()
        }
    }

    /// Creates a namespace.
    pub fn create_namespace(&mut self, namespace: &NamespaceName) {
        self.namespaces.insert(namespace.to_string());
    }

    /// Creates the metadata of a partitioned topic.
    pub fn create_partitioned(&mut self, topic: &TopicName, partitions: u32) {
        self.partitioned.insert(topic.to_string(), partitions);
    }

    /// Makes an entry unreadable.
    pub fn damage(&mut self, topic: &TopicName, position: Position) {
        self.logs
            .entry(topic.clone())
            .or_default()
            .damaged
            .insert(position);
    }

    /// Queues a request. A later [`step`](MemoryLogs::step) returns the reply.
    pub fn submit(&mut self, topic: &TopicName, request: LogRequest) {
        self.requests
            .entry(topic.clone())
            .or_default()
            .push_back(request);
    }

    /// Whether no request or reply is queued.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.requests.is_empty() && self.replies.is_empty()
    }

    /// Executes requests and returns replies, subject to injected delays.
    pub fn step(&mut self, rng: &mut dyn Rng) -> Vec<(TopicName, LogReply)> {
        for topic in shuffled(self.requests.keys().cloned().collect(), rng) {
            while !rng.chance(self.faults.delay, 1000) {
                let Some(request) = self.next_request(&topic) else {
                    break;
                };
                self.execute(&topic, request, rng);
            }
        }
        let mut delivered = Vec::new();
        for topic in shuffled(self.replies.keys().cloned().collect(), rng) {
            let Some(mut waiting) = self.replies.remove(&topic) else {
                continue;
            };
            while !waiting.is_empty() && !rng.chance(self.faults.delay, 1000) {
                delivered.extend(waiting.pop_front().map(|reply| (topic.clone(), reply)));
            }
            if !waiting.is_empty() {
                self.replies.insert(topic, waiting);
            }
        }
        delivered
    }

    /// Simulates a power failure. Queued replies are lost, and a random prefix of the unconfirmed
    /// appends and cursor records survives.
    pub fn crash(&mut self, rng: &mut dyn Rng) {
        for (topic, requests) in std::mem::take(&mut self.requests) {
            let Some(log) = self.logs.get_mut(&topic) else {
                continue;
            };
            if !self.open.contains(&topic) {
                continue;
            }
            for request in requests {
                match request {
                    LogRequest::Append { body, .. } => log.unconfirmed.push(body),
                    LogRequest::SaveCursor { name, record, .. } => {
                        log.maybe_save(name, record, rng)
                    }
                    _ => {}
                }
            }
        }
        for log in self.logs.values_mut() {
            log.recover_unconfirmed(&mut self.last_ledger, rng);
            log.needs_snapshot.clear();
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

    fn push_reply(&mut self, topic: &TopicName, reply: LogReply) {
        self.replies
            .entry(topic.clone())
            .or_default()
            .push_back(reply);
    }

    fn execute(&mut self, topic: &TopicName, request: LogRequest, rng: &mut dyn Rng) {
        match request {
            LogRequest::Find { op_id } | LogRequest::FindAndCount { op_id } => {
                let exists = self.logs.contains_key(topic);
                let counts = !exists && matches!(request, LogRequest::FindAndCount { .. });
                let is_counted =
                    |name: &&TopicName| counts && name.namespace() == topic.namespace();
                let existence = TopicExistence {
                    exists,
                    namespace_topics: self.logs.keys().filter(is_counted).count(),
                    namespace_exists: self.namespaces.contains(topic.namespace().as_str()),
                    // For a partition, the count of its partitioned topic.
                    partitions: self.partitioned.get(topic.base()).copied(),
                };
                self.push_reply(
                    topic,
                    LogReply::Found {
                        op_id,
                        result: Ok(existence),
                    },
                );
            }
            LogRequest::Open { create } => {
                let reply = self.open(topic, create);
                self.push_reply(topic, reply);
            }
            LogRequest::DeleteUnopened if !self.open.contains(topic) => {
                let gone = self.logs.remove(topic).map(|_| ());
                let result = gone.ok_or_else(|| LogError::NoSuchTopic(topic.to_string()));
                self.push_reply(topic, LogReply::Deleted { result });
            }
            LogRequest::DeleteUnopened => {
                let result = Err(LogError::Io(format!("the log of {topic} is open")));
                self.push_reply(topic, LogReply::Deleted { result });
            }
            request if !self.open.contains(topic) => {
                let error = LogError::Io(format!("the log of {topic} is not open"));
                self.fail(topic, request, &error);
            }
            request if rng.chance(self.faults.lost, 1000) => self.fence(topic, request),
            request => self.execute_on_open_log(topic, request, rng),
        }
    }

    fn open(&mut self, topic: &TopicName, create: bool) -> LogReply {
        let failed = |error| LogReply::OpenFailed { error };
        if self.open.contains(topic) {
            return failed(LogError::Io(format!("the log of {topic} is already open")));
        }
        if !self.logs.contains_key(topic) {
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
        let log = self.logs.entry(topic.clone()).or_default();
        log.ledger = None;
        let cursors = log.cursors.values().cloned().collect();
        LogReply::Opened {
            entry_ranges: log.entry_ranges(),
            bytes: log.bytes(),
            messages: Vec::new(),
            delayed: Vec::new(),
            sealed: Vec::new(),
            cursors,
            buckets: log.buckets(),
            compacted: log.compaction.open().map(Box::new),
            properties: log.properties.clone().into_iter().collect(),
            terminated: log.terminated,
        }
    }

    fn fail_queued_appends(&mut self, topic: &TopicName, error: &LogError) {
        let waiting = self.requests.remove(topic).unwrap_or_default();
        let mut left = VecDeque::new();
        for request in waiting {
            match request {
                LogRequest::Append { op_id, body, .. } => {
                    if let Some(log) = self.logs.get_mut(topic) {
                        log.unconfirmed.push(body);
                    }
                    self.push_reply(
                        topic,
                        LogReply::NotStored {
                            op_id,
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

    /// Simulates a takeover by another owner: all pending requests fail.
    fn fence(&mut self, topic: &TopicName, request: LogRequest) {
        let error = LogError::Fenced(topic.to_string());
        self.open.remove(topic);
        if let Some(log) = self.logs.get_mut(topic) {
            log.unconfirmed.clear();
            log.needs_snapshot.clear();
        }
        let waiting = self.requests.remove(topic).unwrap_or_default();
        for request in std::iter::once(request).chain(waiting) {
            // `Lost` also serves as the reply to `Close` and `Delete`.
            if !matches!(request, LogRequest::Close | LogRequest::Delete) {
                self.fail(topic, request, &error);
            }
        }
        self.push_reply(topic, LogReply::Lost { error });
    }

    fn fail(&mut self, topic: &TopicName, request: LogRequest, error: &LogError) {
        if let Some(reply) = crate::error_reply::for_request(request, error) {
            self.push_reply(topic, reply);
        }
    }
}

fn shuffled(mut topics: Vec<TopicName>, rng: &mut dyn Rng) -> Vec<TopicName> {
    for at in (1..topics.len()).rev() {
        topics.swap(at, rng.below(at as u64 + 1) as usize);
    }
    topics
}
