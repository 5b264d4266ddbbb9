//! What a namespace decides for its topics, or one topic for itself, in place of the broker's settings.

use crate::SubscriptionType;
use hulse_entry_filter::Filter;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The policies of a namespace or of one topic, as far as topics live by them. `None`: as the next above says, in the end
/// the broker's settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policies {
    /// `autoTopicCreationOverride`: what is made when a topic is missing.
    pub auto_topics: Option<AutoTopics>,
    /// `autoSubscriptionCreationOverride`: a missing subscription is made by its first consumer.
    pub auto_subscriptions: Option<bool>,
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
    /// `publishMaxMessageRate`, of each topic.
    pub publish_rate: Option<Rate>,
    /// `topicDispatchRate`, of all subscriptions of a topic together.
    pub dispatch_rate: Option<Rate>,
    /// `subscriptionDispatchRate`, of each subscription.
    pub subscription_dispatch_rate: Option<Rate>,
    /// Rates of single subscriptions, by their names, in place of the one above. Only topics have them.
    pub subscription_rate_overrides: Vec<(String, Rate)>,
    /// `entryFilters`: subscriptions get only messages that this chooses.
    pub entry_filter: Option<Filter>,
    /// `clusterSubscribeRate`: how often one consumer may subscribe to a topic; only `messages` counts.
    pub subscribe_rate: Option<Rate>,
    /// `delayed_delivery_policies`.
    pub delayed_delivery: Option<DelayedDelivery>,
    /// `message_ttl_in_seconds`; zero: messages do not expire.
    pub message_ttl: Option<Duration>,
    /// `deduplicationEnabled`.
    pub deduplication: Option<bool>,
    /// `deduplicationSnapshotIntervalSeconds`; zero: sequence ids are not written down for their age.
    pub deduplication_snapshot_interval: Option<Duration>,
    /// `backlog_quota_map`, `destination_storage`: the limit is in bytes.
    pub backlog_bytes: Option<BacklogQuota>,
    /// `backlog_quota_map`, `message_age`: the limit is in seconds.
    pub backlog_age: Option<BacklogQuota>,
    /// `retention_policies`.
    pub retention: Option<Retention>,
    /// Its topics are in that cluster now: `migrated` of the namespace or of the whole cluster.
    pub migrated_to: Option<ClusterUrl>,
}

/// Where clients reach the brokers of a cluster; at least one of the two is there.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterUrl {
    /// `brokerServiceUrl`.
    pub broker: Option<String>,
    /// `brokerServiceUrlTls`.
    pub broker_tls: Option<String>,
}

/// What is made when a topic is missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AutoTopics {
    /// Whether anything is.
    pub allowed: bool,
    /// Its number of partitions; 0: a topic without partitions.
    pub partitions: u32,
}

/// So much in each period; 0: no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rate {
    /// Messages.
    pub messages: u64,
    /// Bytes.
    pub bytes: u64,
    /// How long a period is.
    pub period: Duration,
}

impl Rate {
    /// As much as there is.
    pub const UNLIMITED: Rate = Rate {
        messages: 0,
        bytes: 0,
        period: Duration::from_secs(1),
    };
}

/// What becomes of messages that name the time of their delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DelayedDelivery {
    /// Whether Shared subscriptions wait for it.
    pub is_active: bool,
    /// They may come so much earlier.
    pub tick: Duration,
    /// Messages that are to wait longer are refused; zero: none are.
    pub delay_max: Duration,
}

/// How much may wait to be acknowledged, and what happens beyond that.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BacklogQuota {
    /// The limit, which is exceeded when it is reached; `None`: there is none.
    pub limit: Option<u64>,
    /// What happens then.
    pub policy: BacklogQuotaPolicy,
}

impl BacklogQuota {
    /// Anything may wait.
    pub const UNLIMITED: BacklogQuota = BacklogQuota {
        limit: None,
        policy: BacklogQuotaPolicy::ProducerRequestHold,
    };
}

/// What happens beyond a backlog quota (Pulsar's `RetentionPolicy` of a `BacklogQuota`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BacklogQuotaPolicy {
    /// Producers are sent away with an error after which clients try again.
    ProducerRequestHold,
    /// Producers are sent away with an error that clients give to their user.
    ProducerException,
    /// The oldest entries are taken as acknowledged.
    ConsumerBacklogEviction,
}

/// What is kept of ledgers in which everything is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    /// How long after they were sealed; `None`: for ever.
    pub age: Option<Duration>,
    /// While the topic has no more bytes than this; `None`: any number.
    pub bytes: Option<u64>,
}

impl Retention {
    /// Whether anything stays that nobody needs: none of the two limits is zero.
    #[must_use]
    pub fn is_enabled(self) -> bool {
        self.age != Some(Duration::ZERO) && self.bytes != Some(0)
    }
}

impl BacklogQuotaPolicy {
    /// By Pulsar's name, such as `producer_request_hold`.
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
