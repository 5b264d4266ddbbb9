//! Questions about a shard itself: what people and dashboards want to know, and the farewell.

use crate::{Shard, ShardOutputs, Work};
use hulse_managed_ledger::LogDetails;
use hulse_model::{NamespaceName, Now, TopicName};
use hulse_topic::{Topic, TopicDetails, TopicStats};
use hulse_topic_log::Stats as TopicLogStats;
use hulse_topic_manager::{ManagerInput, TopicStatsEntry};

/// Topics, subscriptions, producers and consumers that are described in one turn: nobody is served meanwhile, and each takes
/// a microsecond or two.
const STATS_PAGE_SIZE: usize = 400;

/// Names that are told in one turn.
const NAMES_PAGE_SIZE: usize = 4000;

/// A question. `id` is echoed.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "each variant's text explains its fields")]
pub enum ShardRequest {
    /// Are you taking turns? Answer: `Here`.
    Ping { id: u64 },
    /// The figures of some topics, awake or asleep: the first ones whose names come after `last`. Answer: `Figures`.
    Stats { id: u64, last: Option<TopicName> },
    /// The same of these topics, as far as one turn goes: who asks goes on after the last one told. Those of which there is
    /// nothing to say are left out. Answer: `Figures`.
    StatsOf { id: u64, topics: Vec<TopicName> },
    /// The names of the topics that `Figures` tells of: the first ones after `last`. Answer: `Known`.
    KnownTopics { id: u64, last: Option<TopicName> },
    /// The names of all topics in memory. Answer: `Awake`.
    LoadedTopics { id: u64 },
    /// The figures of one topic. Answer: `Topic`.
    Topic { id: u64, topic: TopicName },
    /// The names of the namespace's non-persistent topics that have producers or consumers. Answer: `Passing`.
    NonPersistentTopics { id: u64, namespace: NamespaceName },
    /// How many messages do consumers hold unacknowledged? Answer: `Unacked`.
    Unacked { id: u64 },
    /// Hold all topics to their backlog quotas now. Answer: `Here`, when that was begun.
    CheckBacklogs { id: u64 },
    /// The process is about to end: tell everyone, save everything. No answer; [`Shard::is_idle`] tells when.
    Shutdown,
}

/// An answer.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "each variant's text explains its fields")]
pub enum ShardResponse {
    /// To `Ping` and `CheckBacklogs`.
    Pong { id: u64 },
    /// To `Figures`, in the order of their names. With the last ones come those of the logs; without them there may be more
    /// topics.
    Stats {
        id: u64,
        topics: Vec<TopicStatsEntry>,
        logs: Option<TopicLogStats>,
    },
    /// To `Known`, sorted. None: there are no more.
    KnownTopics { id: u64, topics: Vec<TopicName> },
    /// To `Awake`, sorted.
    LoadedTopics { id: u64, topics: Vec<TopicName> },
    /// To `Topic`; `None` if it is not in memory.
    Topic {
        id: u64,
        stats: Option<Box<DetailedTopicStats>>,
    },
    /// To `Passing`, sorted.
    NonPersistentTopics { id: u64, topics: Vec<String> },
    /// To `Unacked`.
    Unacked { id: u64, messages: u64 },
}

/// One topic's figures, seen closely.
#[derive(Clone, Debug)]
pub struct DetailedTopicStats {
    /// What its own room counts.
    pub stats: TopicStats,
    /// More of that.
    pub details: TopicDetails,
    /// What its log knows.
    pub log: LogDetails,
}

impl Shard {
    /// True when nothing is in memory that is not saved: after `Shutdown`, the time to go.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.manager.is_idle() && self.schemas.is_idle()
    }

    pub(crate) fn handle_request(
        &mut self,
        now: Now,
        request: ShardRequest,
        outputs: &mut ShardOutputs,
    ) {
        match request {
            ShardRequest::Ping { id } => outputs.responses.push(ShardResponse::Pong { id }),
            ShardRequest::Stats { id, last } => {
                let (topics, is_last) = take_page(self.manager.stats(now, last.as_ref()));
                let logs = is_last.then(|| self.logs.stats());
                let response = ShardResponse::Stats { id, topics, logs };
                outputs.responses.push(response);
            }
            ShardRequest::StatsOf { id, topics } => {
                let all = topics
                    .iter()
                    .filter_map(|one| self.manager.stats_of(now, one));
                let (topics, _) = take_page(all);
                let logs = None;
                let response = ShardResponse::Stats { id, topics, logs };
                outputs.responses.push(response);
            }
            ShardRequest::KnownTopics { id, last } => {
                let page = self
                    .manager
                    .known_topics(last.as_ref())
                    .take(NAMES_PAGE_SIZE);
                let topics = page.cloned().collect();
                outputs
                    .responses
                    .push(ShardResponse::KnownTopics { id, topics });
            }
            ShardRequest::LoadedTopics { id } => {
                let names = self.manager.topics().map(|topic| topic.name().clone());
                let mut topics: Vec<TopicName> = names.collect();
                topics.sort_unstable();
                outputs
                    .responses
                    .push(ShardResponse::LoadedTopics { id, topics });
            }
            ShardRequest::Topic { id, topic } => {
                let stats = self.manager.topic(&topic).map(|found| {
                    Box::new(DetailedTopicStats {
                        stats: found.stats_at(now),
                        details: found.details(),
                        log: self.logs.details(&topic).unwrap_or_default(),
                    })
                });
                outputs.responses.push(ShardResponse::Topic { id, stats });
            }
            ShardRequest::NonPersistentTopics { id, namespace } => {
                let active = self
                    .manager
                    .topics()
                    .filter(|topic| topic.is_live_non_persistent());
                let active = active.filter(|topic| topic.name().namespace() == &namespace);
                let mut topics: Vec<String> =
                    active.map(|topic| topic.name().to_string()).collect();
                topics.sort();
                outputs
                    .responses
                    .push(ShardResponse::NonPersistentTopics { id, topics });
            }
            ShardRequest::Unacked { id } => {
                let messages = self.manager.topics().map(Topic::unacked).sum();
                outputs
                    .responses
                    .push(ShardResponse::Unacked { id, messages });
            }
            ShardRequest::CheckBacklogs { id } => {
                self.work
                    .push_back(Work::Manager(ManagerInput::CheckBacklogQuotas));
                outputs.responses.push(ShardResponse::Pong { id });
            }
            ShardRequest::Shutdown => self.work.push_back(Work::Manager(ManagerInput::Shutdown)),
        }
    }
}

/// As many as others can wait for, and whether none come after them.
fn take_page(all: impl Iterator<Item = TopicStatsEntry>) -> (Vec<TopicStatsEntry>, bool) {
    let (mut topics, mut item_count) = (Vec::new(), 0);
    for entry in all {
        let subscriptions = &entry.stats.subscriptions;
        let consumers = subscriptions.iter().map(|one| one.consumers.len());
        item_count += 1 + subscriptions.len() + consumers.sum::<usize>();
        item_count += entry.stats.producers.len();
        topics.push(entry);
        if item_count >= STATS_PAGE_SIZE {
            return (topics, false);
        }
    }
    (topics, true)
}
