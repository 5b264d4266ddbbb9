//! Requests to the shard itself: health, statistics and shutdown.

use crate::{BundleLoad, Shard, ShardOutputs, Work};
use hulse_managed_ledger::LogDetails;
use hulse_model::{Bundle, NamespaceName, Now, TopicName};
use hulse_schema_registry::NamespaceMetrics;
use hulse_topic::{Topic, TopicDetails, TopicStats};
use hulse_topic_log::Stats as TopicLogStats;
use hulse_topic_manager::{ManagerInput, PublishLatency, TopicStatsEntry};
use serde::{Deserialize, Serialize};

/// Topics, subscriptions, producers and consumers per statistics page. Each blocks the shard for 1
/// to 2 microseconds.
const STATS_PAGE_SIZE: usize = 400;

/// Topic names per page.
const NAMES_PAGE_SIZE: usize = 500;

/// A request to a shard. `id` is echoed in the response.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "fields are documented on their variant")]
pub enum ShardRequest {
    /// Checks that the shard is responsive. Response: `Pong`.
    Ping { id: u64 },
    /// A page of statistics for the loaded and unloaded topics after `last`. Response: `Stats`.
    Stats { id: u64, last: Option<TopicName> },
    /// A page of statistics for `topics`, omitting those that have none. The caller continues after
    /// the last topic returned. Response: `Stats`.
    StatsOf { id: u64, topics: Vec<TopicName> },
    /// A page of the names after `last` of topics that have statistics. Response: `KnownTopics`.
    KnownTopics { id: u64, last: Option<TopicName> },
    /// The publish latency of all topics. Response: `PublishLatency`.
    PublishLatency { id: u64 },
    /// The schema registry's metrics. Response: `SchemaMetrics`.
    SchemaMetrics { id: u64 },
    /// The names of all loaded topics. Response: `LoadedTopics`.
    LoadedTopics { id: u64 },
    /// The topics whose last load has failed. Response: `Unloadable`.
    Unloadable { id: u64 },
    /// Detailed statistics of one topic. Response: `Topic`.
    Topic { id: u64, topic: TopicName },
    /// The namespace's non-persistent topics that have producers or consumers. Response:
    /// `NonPersistentTopics`.
    NonPersistentTopics { id: u64, namespace: NamespaceName },
    /// The total of delivered but unacknowledged messages. Response: `Unacked`.
    Unacked { id: u64 },
    /// Enforces backlog quotas now. Response: `Pong`, once the check has started.
    CheckBacklogs { id: u64 },
    /// Gives up a bundle exactly as it was acquired; topics that another lease covers stay loaded.
    /// Response: `Pong`, once its topics are closed and their clients told to reconnect. With
    /// `save`, pending publishes complete and all state is stored first, for at most
    /// [`crate::RELEASE_TIMEOUT`]. Without, the response is immediate and storage is not used.
    ReleaseBundle { id: u64, bundle: Bundle, save: bool },
    /// The load of each owned bundle. Response: `BundleLoad`.
    BundleLoad { id: u64 },
    /// [`Shard::leftover_state`]. Response: `LeftoverState`.
    LeftoverState { id: u64 },
    /// Disconnects clients and persists all state. No response; poll [`Shard::is_idle`].
    Shutdown,
}

/// A shard's response.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "fields are documented on their variant")]
pub enum ShardResponse {
    /// Response to `Ping`, `CheckBacklogs` and `ReleaseBundle`.
    Pong { id: u64 },
    /// Response to `Stats` (in name order) and `StatsOf`. `logs` is set only on the last page of
    /// `Stats`.
    Stats {
        id: u64,
        topics: Vec<TopicStatsEntry>,
        logs: Option<TopicLogStats>,
    },
    /// Response to `KnownTopics`, sorted. Empty after the last page.
    KnownTopics { id: u64, topics: Vec<TopicName> },
    /// Response to `PublishLatency`.
    PublishLatency { id: u64, latency: PublishLatency },
    /// Response to `SchemaMetrics`.
    SchemaMetrics {
        id: u64,
        namespaces: Vec<(NamespaceName, NamespaceMetrics)>,
    },
    /// Response to `LoadedTopics`, sorted.
    LoadedTopics { id: u64, topics: Vec<TopicName> },
    /// Response to `Unloadable`, with the reasons.
    Unloadable {
        id: u64,
        topics: Vec<(TopicName, String)>,
    },
    /// Response to `Topic`; `None` if the topic is not loaded.
    Topic {
        id: u64,
        stats: Option<Box<DetailedTopicStats>>,
    },
    /// Response to `NonPersistentTopics`, sorted.
    NonPersistentTopics { id: u64, topics: Vec<String> },
    /// Response to `Unacked`.
    Unacked { id: u64, messages: u64 },
    /// Response to `LeftoverState`.
    LeftoverState {
        id: u64,
        state: Option<(&'static str, usize)>,
    },
    /// Response to `BundleLoad`.
    BundleLoad { id: u64, bundles: Vec<BundleLoad> },
}

/// Detailed statistics of a loaded topic. Brokers exchange them as JSON, so a field that is added
/// after a release needs a serde default.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DetailedTopicStats {
    /// The topic's counters.
    pub stats: TopicStats,
    /// The topic's internal state.
    pub details: TopicDetails,
    /// The state of its log.
    pub log: LogDetails,
}

impl Shard {
    /// Whether no unsaved state is in memory. After `Shutdown`, the process can then exit.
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
            ShardRequest::LeftoverState { id } => {
                let state = self.leftover_state();
                (outputs.responses).push(ShardResponse::LeftoverState { id, state });
            }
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
                let topics = page.collect();
                outputs
                    .responses
                    .push(ShardResponse::KnownTopics { id, topics });
            }
            ShardRequest::PublishLatency { id } => {
                let latency = self.manager.publish_latency(now);
                outputs
                    .responses
                    .push(ShardResponse::PublishLatency { id, latency });
            }
            ShardRequest::SchemaMetrics { id } => {
                let namespaces = self.schemas.metrics(now);
                outputs
                    .responses
                    .push(ShardResponse::SchemaMetrics { id, namespaces });
            }
            ShardRequest::LoadedTopics { id } => {
                let names = self.manager.topics().map(|topic| topic.name().clone());
                let mut topics: Vec<TopicName> = names.collect();
                topics.sort_unstable();
                outputs
                    .responses
                    .push(ShardResponse::LoadedTopics { id, topics });
            }
            ShardRequest::Unloadable { id } => {
                let all = self.manager.unloadable();
                let topics =
                    Vec::from_iter(all.map(|(topic, reason)| (topic.clone(), reason.clone())));
                outputs
                    .responses
                    .push(ShardResponse::Unloadable { id, topics });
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
            ShardRequest::ReleaseBundle { id, bundle, save } => {
                self.release_bundle(now, id, bundle, save, outputs)
            }
            ShardRequest::BundleLoad { id } => {
                self.count_unloaded_traffic();
                let bundles = self.bundle_load(now);
                let response = ShardResponse::BundleLoad { id, bundles };
                outputs.responses.push(response);
            }
            ShardRequest::Shutdown => {
                self.replication = None;
                self.work.push_back(Work::Manager(ManagerInput::Shutdown));
            }
        }
    }
}

/// Takes one page, and returns whether it is the last.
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
