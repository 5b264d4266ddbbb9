//! Namespace and topic policies, which override the broker's settings.

use crate::offload::OffloadPolicy;
use crate::replication::Remotes;
use crate::{CompatibilityStrategy, SubscriptionType};
use hulse_entry_filter::Filter;
use hulse_model::ledger::Quorum;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The namespace or topic policies that topics enforce. `None` inherits from the namespace, then
/// from the broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policies {
    /// `autoTopicCreationOverride`.
    pub auto_topics: Option<AutoTopics>,
    /// `autoSubscriptionCreationOverride`: whether subscribing creates a missing subscription.
    pub auto_subscriptions: Option<bool>,
    /// `max_topics_per_namespace`; 0: no limit.
    pub topics_per_namespace_max: Option<usize>,
    /// `max_producers_per_topic`; 0: no limit.
    pub producers_max: Option<usize>,
    /// `max_consumers_per_topic`; 0: no limit.
    pub consumers_max: Option<usize>,
    /// `max_consumers_per_subscription`; 0: no limit.
    pub consumers_per_subscription_max: Option<usize>,
    /// `max_subscriptions_per_topic`; 0: no limit.
    pub subscriptions_max: Option<usize>,
    /// `max_unacked_messages_per_consumer`; 0: no limit.
    pub unacked_per_consumer_max: Option<u64>,
    /// `max_unacked_messages_per_subscription`; 0: no limit.
    pub unacked_per_subscription_max: Option<u64>,
    /// `subscription_types_enabled`: no other type may subscribe.
    pub subscription_types: Option<Vec<SubscriptionType>>,
    /// `publishMaxMessageRate`, per topic.
    pub publish_rate: Option<Rate>,
    /// `topicDispatchRate`, across all subscriptions of a topic.
    pub dispatch_rate: Option<Rate>,
    /// `subscriptionDispatchRate`, per subscription.
    pub subscription_dispatch_rate: Option<Rate>,
    /// Overrides of `subscription_dispatch_rate`, by subscription name. Topic level only.
    pub subscription_rate_overrides: Vec<(String, Rate)>,
    /// `entryFilters`: subscriptions receive only matching messages.
    pub entry_filter: Option<Filter>,
    /// `clusterSubscribeRate`: how often one consumer may subscribe to a topic; only `messages` counts.
    pub subscribe_rate: Option<Rate>,
    /// `delayed_delivery_policies`.
    pub delayed_delivery: Option<DelayedDelivery>,
    /// `message_ttl_in_seconds`; zero: messages do not expire.
    pub message_ttl: Option<Duration>,
    /// `inactive_topic_policies`.
    pub inactive_topics: Option<InactiveTopicPolicy>,
    /// `subscription_expiration_time_minutes`; zero: subscriptions do not expire.
    pub subscription_expiry: Option<Duration>,
    /// `max_message_size`; 0: only the broker's limit applies. Topic level only.
    pub message_size_max: Option<usize>,
    /// `encryption_required`.
    pub encryption_required: Option<bool>,
    /// `schema_validation_enforced`.
    pub schema_validation_enforced: Option<bool>,
    /// `is_allow_auto_update_schema`.
    pub schema_updates_allowed: Option<bool>,
    /// `schema_compatibility_strategy`, or else `schema_auto_update_compatibility_strategy`.
    pub schema_strategy: Option<CompatibilityStrategy>,
    /// `deduplicationEnabled`.
    pub deduplication: Option<bool>,
    /// `deduplicationSnapshotIntervalSeconds`; zero disables time-based snapshots.
    pub deduplication_snapshot_interval: Option<Duration>,
    /// `compaction_threshold`, in bytes; 0: the topic is compacted only on request.
    pub compaction_threshold: Option<u64>,
    /// `backlog_quota_map`, `destination_storage`: the limit is in bytes.
    pub backlog_bytes: Option<BacklogQuota>,
    /// `backlog_quota_map`, `message_age`: the limit is in seconds.
    pub backlog_age: Option<BacklogQuota>,
    /// `retention_policies`.
    pub retention: Option<Retention>,
    /// `persistence`: the replication of new ledgers.
    pub persistence: Option<Quorum>,
    /// `offload_policies`, with the separate thresholds and deletion lag.
    pub offload: Option<Box<OffloadPolicy>>,
    /// `replication_clusters`, without this cluster.
    pub replication: Option<Remotes>,
    /// `replicatorDispatchRate`, per replicator.
    pub replicator_rate: Option<Rate>,
    /// `silenced_warnings`: the names of codes. The broker applies it, not the topic.
    pub silenced_warnings: Option<Vec<String>>,
    /// The migration target, if the namespace or cluster is marked `migrated`.
    pub migrated_to: Option<ClusterUrl>,
    /// The topic keeps all data until a takeover or a restore is finished. That
    /// suspends any TTL and subscription expiry, also those in here.
    pub is_held: bool,
    /// That is because of a restore.
    pub is_restored: bool,
}

/// A cluster's service URLs. At least one is set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterUrl {
    /// `brokerServiceUrl`.
    pub broker: Option<String>,
    /// `brokerServiceUrlTls`.
    pub broker_tls: Option<String>,
}

/// The automatic topic creation policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AutoTopics {
    /// Whether missing topics are created.
    pub allowed: bool,
    /// The partition count of new topics; 0: non-partitioned.
    pub partitions: u32,
}

/// A rate limit. 0 means unlimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rate {
    /// Messages per period.
    pub messages: u64,
    /// Bytes per period.
    pub bytes: u64,
    /// The length of a period.
    pub period: Duration,
}

impl Rate {
    /// No limit.
    pub const UNLIMITED: Rate = Rate {
        messages: 0,
        bytes: 0,
        period: Duration::from_secs(1),
    };
}

/// The delayed delivery policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DelayedDelivery {
    /// Whether Shared subscriptions honor delivery times.
    pub is_active: bool,
    /// Messages may be delivered up to this much early.
    pub tick: Duration,
    /// Messages with a longer delay are rejected; zero: no limit.
    pub delay_max: Duration,
}

/// When a topic without clients is deleted. By default it never is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InactiveTopicPolicy {
    /// Whether inactive topics are deleted.
    pub is_enabled: bool,
    /// Which topics count as inactive.
    pub mode: InactiveTopicMode,
    /// How long a topic may stay inactive.
    pub duration_max: Duration,
}

/// Pulsar's `InactiveTopicDeleteMode`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum InactiveTopicMode {
    /// The topic has no subscription.
    #[default]
    NoSubscriptions,
    /// No subscription has a backlog.
    SubscriptionsCaughtUp,
}

impl InactiveTopicMode {
    /// Parses Pulsar's name, such as `delete_when_no_subscriptions`.
    #[must_use]
    pub fn from_name(name: &str) -> Option<InactiveTopicMode> {
        match name {
            "delete_when_no_subscriptions" => Some(InactiveTopicMode::NoSubscriptions),
            "delete_when_subscriptions_caught_up" => Some(InactiveTopicMode::SubscriptionsCaughtUp),
            _ => None,
        }
    }
}

/// A backlog limit and how it is enforced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BacklogQuota {
    /// Reaching the limit counts as exceeding it. `None`: no limit.
    pub limit: Option<u64>,
    /// The action when the limit is exceeded.
    pub policy: BacklogQuotaPolicy,
}

impl BacklogQuota {
    /// No limit.
    pub const UNLIMITED: BacklogQuota = BacklogQuota {
        limit: None,
        policy: BacklogQuotaPolicy::ProducerRequestHold,
    };
}

/// The action when a backlog quota is exceeded (Pulsar's `BacklogQuota.RetentionPolicy`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BacklogQuotaPolicy {
    /// Producers are disconnected with a retryable error.
    ProducerRequestHold,
    /// Producers are disconnected with an error that is reported to the application.
    ProducerException,
    /// The oldest entries are acknowledged.
    ConsumerBacklogEviction,
}

/// The retention policy for fully acknowledged ledgers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// How long to retain a ledger after it is sealed; `None`: forever.
    pub age: Option<Duration>,
    /// Retain only while the topic is within this size; `None`: no limit.
    pub bytes: Option<u64>,
}

impl Retention {
    /// Whether acknowledged data is retained: neither limit is zero.
    #[must_use]
    pub fn is_enabled(self) -> bool {
        self.age != Some(Duration::ZERO) && self.bytes != Some(0)
    }
}

impl BacklogQuotaPolicy {
    /// Parses Pulsar's name, such as `producer_request_hold`.
    #[must_use]
    pub fn from_name(name: &str) -> Option<BacklogQuotaPolicy> {
        Some(match name {
            "producer_request_hold" => BacklogQuotaPolicy::ProducerRequestHold,
            "producer_exception" => BacklogQuotaPolicy::ProducerException,
            "consumer_backlog_eviction" => BacklogQuotaPolicy::ConsumerBacklogEviction,
            _ => return None,
        })
    }
}
