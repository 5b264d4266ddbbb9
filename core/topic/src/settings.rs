//! What an operator can choose for a topic, and where generated producer names come from.

use hulse_entry_filter::Filter;
use hulse_events::to_topic::UNWRITTEN_BYTES_MAX;
use hulse_events::{BacklogQuota, ClusterUrl, DelayedDelivery, Policies, Rate, SubscriptionType};
use serde::{Deserialize, Serialize};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The settings of all topics of a broker. The defaults are Pulsar's, except where the text says otherwise.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicSettings {
    /// `allowAutoTopicCreation`: a missing topic is made on use.
    pub auto_create_topics: bool,
    /// `allowAutoTopicCreationType` and `defaultNumPartitions`: how many partitions it is made with; 0: it has none.
    pub auto_partitions: u32,
    /// `enablePersistentTopics`: persistent topics are served.
    pub persistent_enabled: bool,
    /// `enableNonPersistentTopics`: non-persistent topics are served.
    pub non_persistent_enabled: bool,
    /// `allowAutoSubscriptionCreation`: a missing subscription is made by its first consumer.
    pub auto_create_subscriptions: bool,
    /// `maxProducersPerTopic`; 0: no limit.
    pub producers_max: usize,
    /// `maxConsumersPerTopic`; 0: no limit.
    pub consumers_max: usize,
    /// `maxConsumersPerSubscription`; 0: no limit.
    pub consumers_per_subscription_max: usize,
    /// `maxSubscriptionsPerTopic`; 0: no limit.
    pub subscriptions_max: usize,
    /// `maxUnackedMessagesPerConsumer` (Shared only); 0: no limit.
    pub unacked_per_consumer_max: u64,
    /// `maxUnackedMessagesPerSubscription` (Shared only); 0: no limit.
    pub unacked_per_subscription_max: u64,
    /// Bytes of entries that may be on their way to one consumer's socket at a time.
    pub unwritten_bytes_max: u64,
    /// `subscriptionTypesEnabled`: no other type may subscribe.
    pub subscription_types: Vec<SubscriptionType>,
    /// `maxPublishRatePerTopicInMessages`, `maxPublishRatePerTopicInBytes`.
    pub publish_rate: Rate,
    /// `dispatchThrottlingRatePerTopicInMsg`, `dispatchThrottlingRatePerTopicInByte`: all subscriptions together.
    pub dispatch_rate: Rate,
    /// `dispatchThrottlingRatePerSubscriptionInMsg`, `dispatchThrottlingRatePerSubscriptionInByte`.
    pub subscription_dispatch_rate: Rate,
    /// Rates of single subscriptions, by their names, in place of the one above.
    pub subscription_rate_overrides: Vec<(String, Rate)>,
    /// `dispatchThrottlingOnBatchMessageEnabled`: a batch counts as one message.
    pub throttle_by_entries: bool,
    /// `dispatchThrottlingForFilteredEntriesEnabled`: what no subscription wants of it counts, too.
    pub throttle_filtered_entries: bool,
    /// `entryFilterNames`, `entryFilters`: subscriptions get only messages that this chooses.
    pub entry_filter: Option<Filter>,
    /// `allowOverrideEntryFilters=false` beside `entryFilterNames`: policies cannot put another one in its place. Where the
    /// broker has none they can; Pulsar, whose filters are code, does not let them.
    pub entry_filter_locked: bool,
    /// `subscribeThrottlingRatePerConsumer`, `subscribeRatePeriodPerConsumerInSecond`.
    pub subscribe_rate: Rate,
    /// `delayedDeliveryEnabled`, `delayedDeliveryTickTimeMillis`, `delayedDeliveryMaxDelayInMillis`.
    pub delayed_delivery: DelayedDelivery,
    /// `isDelayedDeliveryDeliverAtTimeStrict`: no message comes before its time, not even by less than a tick.
    pub delayed_delivery_strict: bool,
    /// `ttlDurationDefaultInSeconds`: messages that are older are taken as acknowledged; zero: none are.
    pub message_ttl: Duration,
    /// `hulse.deadLettersKeptMinutes`: how long a topic for dead letters keeps them while nobody has subscribed; `None`: for
    /// ever, zero: no longer than any other topic.
    pub dead_letter_retention: Option<Duration>,
    /// `messageExpiryCheckIntervalInMinutes`: how often they are looked for.
    pub expiry_check_interval: Duration,
    /// `brokerDeduplicationEnabled` and what belongs to it.
    pub deduplication: DeduplicationSettings,
    /// `backlogQuotaDefaultLimitGB` (or `...Bytes`), `backlogQuotaDefaultRetentionPolicy`: what the durable subscription
    /// that is furthest behind may have before it, bytes.
    pub backlog_bytes: BacklogQuota,
    /// `backlogQuotaDefaultLimitSecond`: how old the first message may be that some durable subscription has not
    /// acknowledged, seconds.
    pub backlog_age: BacklogQuota,
    /// `backlogQuotaCheckIntervalInSeconds`; zero (`backlogQuotaCheckEnabled=false`): only newcomers are held to the quota.
    pub backlog_check_interval: Duration,
    /// The topics are in that cluster now. Only policies say so.
    pub migrated_to: Option<ClusterUrl>,
    /// `acknowledgmentAtBatchIndexLevelEnabled`: messages of a batch may be acked one by one. On here, as in Pulsar 4.2.
    pub batch_index_acks: bool,
    /// `autoSkipNonRecoverableData`: an entry that is damaged or gone is taken as acknowledged. Off, it stays
    /// unacknowledged.
    pub skip_unreadable_entries: bool,
    /// `dispatcherMaxReadBatchSize`: entries of one read, at least 1.
    pub read_entries_max: u32,
    /// `dispatcherMaxReadSizeBytes`: bytes of one read.
    pub read_bytes_max: usize,
    /// `dispatcherMaxRoundRobinBatchSize`: entries that one Shared consumer gets before the next has its turn.
    pub round_robin_entries_max: u32,
    /// How Key_Shared subscriptions share out keys.
    pub key_shared: KeySharedSettings,
    /// `activeConsumerFailoverDelayTimeMillis`: how long a new active Failover consumer waits for acks of the old one.
    pub failover_delay: Duration,
    /// How long an ack that nobody waits for may stay in memory only. Pulsar allows itself a minute; we do not.
    pub ack_save_delay: Duration,
    /// How long a topic without producers and consumers keeps its log open.
    pub idle_timeout: Duration,
    /// The same where somebody has published meanwhile and the entries stay: a log that was closed goes on in another ledger, and each
    /// is listed for as long as its entries. As long as a ledger may take entries, so that a topic has no more of them than one
    /// that never sleeps.
    pub idle_timeout_after_write: Duration,
    /// Sealed ledgers stay for a while, or for ever, though nobody needs them.
    pub has_retention: bool,
    /// The same where more than `crowd` topics are awake: each takes some kilobytes.
    pub idle_timeout_under_pressure: Duration,
    /// So many topics of a shard stay awake for as long as they like, and a tenth of them also after writing.
    pub loaded_topics_threshold: usize,
    /// Producers and consumers that may wait to be admitted (for the log, a probe, a new subscription); more are
    /// refused with ServiceNotReady.
    pub pending_admissions_max: usize,
    /// FindTopic questions that may wait for the log; more are refused with TooManyRequests.
    pub pending_lookups_max: usize,
    /// Messages that one subscription may set aside until the time they name; then it reads nothing new before one of
    /// them is due. As many take 12 MB. Pulsar knows no limit, and runs out of memory in the end.
    pub delayed_max: usize,
    /// `delayedDeliveryMinIndexCountPerBucket`: when so many delayed messages are in memory, they go into a bucket
    /// on disk.
    pub delayed_bucket_entries: usize,
    /// `delayedDeliveryMaxNumBuckets`: where a topic has more, small ones are put together.
    pub delayed_buckets_max: usize,
    /// Entries of one subscription that may rest after they were given back, wait to be moved to its dead-letter topic, or (as
    /// chunks) for the one consumer that has the others; with more it reads nothing new before one of them goes on.
    pub deferred_max: usize,
    /// Acks with a receipt that may wait for the disk, per subscription; more are refused with TooManyRequests
    /// (the ack itself counts).
    pub ack_waiters_max: usize,
}

/// How a topic notices what its producers send again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeduplicationSettings {
    /// `brokerDeduplicationEnabled`: whether it does.
    pub is_enabled: bool,
    /// `brokerDeduplicationEntriesInterval`: sequence ids are written down after so many entries, at least 1.
    pub snapshot_entries: u64,
    /// `brokerDeduplicationSnapshotIntervalSeconds`: and after this time; zero: not for their age.
    pub snapshot_interval: Duration,
    /// `brokerDeduplicationProducerInactivityTimeoutMinutes`: who has been away for longer is forgotten.
    pub inactivity_timeout: Duration,
    /// `brokerDeduplicationMaxNumberOfProducers`: of more, those are forgotten who left longest ago.
    pub producers_max: usize,
}

impl Default for DeduplicationSettings {
    fn default() -> DeduplicationSettings {
        DeduplicationSettings {
            is_enabled: false,
            snapshot_entries: 1000,
            snapshot_interval: Duration::from_secs(120),
            inactivity_timeout: Duration::from_secs(360 * 60),
            producers_max: 10_000,
        }
    }
}

/// How Key_Shared subscriptions share out keys. What is under way goes on as it began.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeySharedSettings {
    /// `subscriptionKeySharedEnable`: Key_Shared subscriptions are served, if their type is enabled, too.
    pub is_enabled: bool,
    /// `subscriptionKeySharedUseConsistentHashing`; otherwise each newcomer is given half of the widest range.
    pub use_consistent_hashing: bool,
    /// `subscriptionKeySharedConsistentHashingReplicaPoints`: points of each consumer on the ring.
    pub replica_points: u32,
    /// `keySharedLookAheadMsgInReplayThresholdPerConsumer`: entries for each consumer that may wait before nothing new is
    /// read; 0: only the next one counts.
    pub look_ahead_per_consumer_max: usize,
    /// `keySharedLookAheadMsgInReplayThresholdPerSubscription`: the same for all together; both 0: the limits of
    /// unacknowledged messages count.
    pub look_ahead_per_subscription_max: usize,
    /// Entries that wait for their consumers with all that is known of them. Beyond, those behind others of their key are packed.
    pub unpacked_max: usize,
}

impl Default for KeySharedSettings {
    fn default() -> KeySharedSettings {
        KeySharedSettings {
            is_enabled: true,
            use_consistent_hashing: true,
            replica_points: 100,
            look_ahead_per_consumer_max: 2000,
            look_ahead_per_subscription_max: 20_000,
            unpacked_max: if cfg!(test) { 8 } else { 500 },
        }
    }
}

impl Default for TopicSettings {
    fn default() -> TopicSettings {
        TopicSettings {
            auto_create_topics: true,
            auto_partitions: 0,
            persistent_enabled: true,
            non_persistent_enabled: true,
            auto_create_subscriptions: true,
            producers_max: 0,
            consumers_max: 0,
            consumers_per_subscription_max: 0,
            subscriptions_max: 0,
            unacked_per_consumer_max: 50_000,
            unacked_per_subscription_max: 200_000,
            unwritten_bytes_max: UNWRITTEN_BYTES_MAX,
            subscription_types: SubscriptionType::ALL.to_vec(),
            publish_rate: Rate::UNLIMITED,
            dispatch_rate: Rate::UNLIMITED,
            subscription_dispatch_rate: Rate::UNLIMITED,
            subscription_rate_overrides: Vec::new(),
            throttle_by_entries: false,
            throttle_filtered_entries: false,
            entry_filter: None,
            entry_filter_locked: false,
            subscribe_rate: Rate {
                period: Duration::from_secs(30),
                ..Rate::UNLIMITED
            },
            delayed_delivery: DelayedDelivery {
                is_active: true,
                tick: Duration::from_secs(1),
                delay_max: Duration::ZERO,
            },
            delayed_delivery_strict: false,
            message_ttl: Duration::ZERO,
            dead_letter_retention: Some(Duration::from_secs(30 * 24 * 3600)),
            expiry_check_interval: Duration::from_secs(300),
            deduplication: DeduplicationSettings::default(),
            backlog_bytes: BacklogQuota::UNLIMITED,
            backlog_age: BacklogQuota::UNLIMITED,
            backlog_check_interval: Duration::from_secs(60),
            migrated_to: None,
            batch_index_acks: true,
            skip_unreadable_entries: false,
            read_entries_max: 100,
            read_bytes_max: 5 * 1024 * 1024,
            round_robin_entries_max: 20,
            key_shared: KeySharedSettings::default(),
            failover_delay: Duration::from_millis(1000),
            ack_save_delay: Duration::from_millis(500),
            idle_timeout: Duration::from_secs(60),
            idle_timeout_after_write: Duration::from_secs(60),
            has_retention: false,
            idle_timeout_under_pressure: Duration::from_secs(1),
            loaded_topics_threshold: 10_000,
            pending_admissions_max: 10_000,
            pending_lookups_max: 50_000,
            delayed_max: 500_000,
            delayed_bucket_entries: 50_000,
            delayed_buckets_max: 50,
            deferred_max: 10_000,
            ack_waiters_max: 100_000,
        }
    }
}

impl TopicSettings {
    /// The settings of the topics of a namespace, or of one topic: what its policies say, or else what these say.
    #[must_use]
    pub fn with_policies(&self, policies: &Policies) -> TopicSettings {
        let mut settings = self.clone();
        if let Some(topics) = policies.auto_topics {
            settings.auto_create_topics = topics.allowed;
            settings.auto_partitions = topics.partitions;
        }
        apply_override(
            &mut settings.auto_create_subscriptions,
            &policies.auto_subscriptions,
        );
        apply_override(&mut settings.producers_max, &policies.producers_max);
        apply_override(&mut settings.consumers_max, &policies.consumers_max);
        apply_override(
            &mut settings.consumers_per_subscription_max,
            &policies.consumers_per_subscription_max,
        );
        apply_override(&mut settings.subscriptions_max, &policies.subscriptions_max);
        apply_override(
            &mut settings.unacked_per_consumer_max,
            &policies.unacked_per_consumer_max,
        );
        apply_override(
            &mut settings.unacked_per_subscription_max,
            &policies.unacked_per_subscription_max,
        );
        apply_override(
            &mut settings.subscription_types,
            &policies.subscription_types,
        );
        apply_override(&mut settings.publish_rate, &policies.publish_rate);
        apply_override(&mut settings.dispatch_rate, &policies.dispatch_rate);
        apply_override(
            &mut settings.subscription_dispatch_rate,
            &policies.subscription_dispatch_rate,
        );
        if !policies.subscription_rate_overrides.is_empty() {
            settings
                .subscription_rate_overrides
                .clone_from(&policies.subscription_rate_overrides);
        }
        if policies.entry_filter.is_some() && !self.entry_filter_locked {
            settings.entry_filter.clone_from(&policies.entry_filter);
        }
        apply_override(&mut settings.subscribe_rate, &policies.subscribe_rate);
        apply_override(&mut settings.delayed_delivery, &policies.delayed_delivery);
        apply_override(&mut settings.message_ttl, &policies.message_ttl);
        apply_override(
            &mut settings.deduplication.is_enabled,
            &policies.deduplication,
        );
        apply_override(
            &mut settings.deduplication.snapshot_interval,
            &policies.deduplication_snapshot_interval,
        );
        if let Some(retention) = policies.retention {
            settings.has_retention = retention.is_enabled();
        }
        apply_override(&mut settings.backlog_bytes, &policies.backlog_bytes);
        apply_override(&mut settings.backlog_age, &policies.backlog_age);
        if policies.migrated_to.is_some() {
            settings.migrated_to.clone_from(&policies.migrated_to);
        }
        settings
    }

    /// How fast one subscription may deliver.
    pub(crate) fn dispatch_rate_of(&self, subscription: &str) -> Rate {
        let mut own = self.subscription_rate_overrides.iter();
        let own = own.find(|(name, _)| name == subscription);
        own.map_or(self.subscription_dispatch_rate, |(_, rate)| *rate)
    }
}

fn apply_override<T: Clone>(target: &mut T, value: &Option<T>) {
    if let Some(value) = value {
        target.clone_from(value);
    }
}

/// Makes producer names `<cluster>-<instance>-<counter>` that no other producer of the cluster has.
///
/// A shard has one, shared by its topics: the counter then depends on that shard's inputs alone, so that a replay
/// gives the same names.
#[derive(Debug)]
pub struct ProducerNameGenerator {
    prefix: String,
    next: AtomicU64,
    step: u64,
    topics: AtomicU64,
}

impl ProducerNameGenerator {
    /// `prefix`: `<cluster>-<instance>`, where the instance is unique to this start of the process. Shard `first` of
    /// `step` shards counts `first`, `first + step`, ...
    #[must_use]
    pub fn new(prefix: impl Into<String>, first: u64, step: u64) -> ProducerNameGenerator {
        // Invariant: a counter that stands still would give every producer the same name.
        assert!(step > 0, "a name source counts in steps of at least 1");
        ProducerNameGenerator {
            prefix: prefix.into(),
            next: AtomicU64::new(first),
            step,
            topics: AtomicU64::new(0),
        }
    }

    /// Where a topic that is loaded begins to count its tickets: far from where any topic before it did, so that a
    /// late answer to a topic that lost its log is never taken for one to the topic of that name loaded next.
    pub(crate) fn next_op_id_base(&self) -> u64 {
        self.topics.fetch_add(1, Ordering::Relaxed) << 40
    }

    /// A name that this source has not given before.
    pub fn next_name(&self) -> String {
        let counter = self.next.fetch_add(self.step, Ordering::Relaxed);
        format!("{}-{counter}", self.prefix)
    }
}
