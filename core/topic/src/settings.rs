//! Topic settings and the generator of producer names.

use crate::ReplicatedSubscriptionSettings;
use crate::ReplicatorSettings;
use hulse_compaction::CompactionSettings;
use hulse_entry_filter::Filter;
use hulse_events::replication::remote_of_cursor;
use hulse_events::to_topic::UNWRITTEN_BYTES_MAX;
use hulse_events::{
    BacklogQuota, BacklogQuotaPolicy, ClusterUrl, CompatibilityStrategy, DelayedDelivery,
    InactiveTopicPolicy, Policies, Rate, SubscriptionType,
};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The broker-wide topic settings. Defaults match Pulsar's unless noted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicSettings {
    /// `allowAutoTopicCreation`: create a missing topic on first use.
    pub auto_create_topics: bool,
    /// `allowAutoTopicCreationType` and `defaultNumPartitions`: partitions of an auto-created
    /// topic; 0 means non-partitioned.
    pub auto_partitions: u32,
    /// `enablePersistentTopics`: persistent topics are served.
    pub persistent_enabled: bool,
    /// `enableNonPersistentTopics`: non-persistent topics are served.
    pub non_persistent_enabled: bool,
    /// `allowAutoSubscriptionCreation`: the first consumer creates a missing subscription.
    pub auto_create_subscriptions: bool,
    /// `maxTopicsPerNamespace`: persistent topics and partitions; 0: no limit.
    pub topics_per_namespace_max: usize,
    /// `maxProducersPerTopic`; 0: no limit.
    pub producers_max: usize,
    /// `maxConsumersPerTopic`; 0: no limit.
    pub consumers_max: usize,
    /// `maxConsumersPerSubscription`; 0: no limit.
    pub consumers_per_subscription_max: usize,
    /// `maxSubscriptionsPerTopic`; 0: no limit.
    pub subscriptions_max: usize,
    /// `maxUnackedMessagesPerConsumer` (Shared and Key_Shared); 0: no limit.
    pub unacked_per_consumer_max: u64,
    /// `maxUnackedMessagesPerSubscription` (Shared and Key_Shared); 0: no limit.
    pub unacked_per_subscription_max: u64,
    /// Maximum bytes dispatched to one consumer but not yet written to its socket.
    pub unwritten_bytes_max: u64,
    /// `subscriptionTypesEnabled`: no other type may subscribe.
    pub subscription_types: Vec<SubscriptionType>,
    /// `maxPublishRatePerTopicInMessages`, `maxPublishRatePerTopicInBytes`.
    pub publish_rate: Rate,
    /// `dispatchThrottlingRatePerTopicInMsg`, `dispatchThrottlingRatePerTopicInByte`: all
    /// subscriptions together.
    pub dispatch_rate: Rate,
    /// `dispatchThrottlingRatePerSubscriptionInMsg`, `dispatchThrottlingRatePerSubscriptionInByte`.
    pub subscription_dispatch_rate: Rate,
    /// Overrides of `subscription_dispatch_rate`, by subscription name.
    pub subscription_rate_overrides: Vec<(String, Rate)>,
    /// `dispatchThrottlingOnBatchMessageEnabled`: a batch counts as one message.
    pub throttle_by_entries: bool,
    /// `dispatchThrottlingForFilteredEntriesEnabled`: filtered messages count toward the dispatch
    /// rate.
    pub throttle_filtered_entries: bool,
    /// `entryFilterNames`, `entryFilters`: subscriptions receive only messages that pass this
    /// filter.
    pub entry_filter: Option<Filter>,
    /// `allowOverrideEntryFilters=false` together with `entryFilterNames`: policies cannot replace
    /// the filter. If the broker has none, policies may set one; Pulsar, whose filters are code,
    /// forbids that too.
    pub entry_filter_locked: bool,
    /// `subscribeThrottlingRatePerConsumer`, `subscribeRatePeriodPerConsumerInSecond`.
    pub subscribe_rate: Rate,
    /// `delayedDeliveryEnabled`, `delayedDeliveryTickTimeMillis`,
    /// `delayedDeliveryMaxDelayInMillis`.
    pub delayed_delivery: DelayedDelivery,
    /// `isDelayedDeliveryDeliverAtTimeStrict`: never deliver early, not even by less than a tick.
    pub delayed_delivery_strict: bool,
    /// `ttlDurationDefaultInSeconds`: older messages are acknowledged automatically; zero disables
    /// this.
    pub message_ttl: Duration,
    /// `hulse.deadLettersKeptMinutes`: how long a dead-letter topic without subscriptions retains
    /// messages. `None` means forever, zero no longer than any other topic.
    pub dead_letter_retention: Option<Duration>,
    /// `hulse.chunkedMessageTimeoutSeconds`: how long a chunked message waits for its next chunk.
    pub chunked_message_timeout: Duration,
    /// The index of chunked messages has at least this many of the latest chunks.
    pub chunks_kept: usize,
    /// `messageExpiryCheckIntervalInMinutes`: interval of the TTL check.
    pub expiry_check_interval: Duration,
    /// `brokerDeleteInactiveTopicsEnabled`, `...Mode` and `...MaxInactiveDurationSeconds`. Unlike
    /// in Pulsar, disabled by default.
    pub inactive_topics: InactiveTopicPolicy,
    /// `brokerDeleteInactiveTopicsFrequencySeconds`: no topic is deleted after a shorter
    /// inactivity, so that its clients have time to connect.
    pub inactive_duration_min: Duration,
    /// `subscriptionExpirationTimeMinutes`: a subscription without consumers is deleted after this
    /// time; zero disables this.
    pub subscription_expiry: Duration,
    /// `subscriptionExpiryCheckIntervalInMinutes`: how long consumers have to return to a
    /// subscription that expired before this broker first loaded it. Zero disables expiry.
    pub subscription_expiry_grace: Duration,
    /// The largest entry that is not a chunk; 0: only the broker's limit applies. Set only by
    /// policies.
    pub message_size_max: usize,
    /// The broker's `maxMessageSize`. Connections check it, and the topic does for writers inside the broker.
    pub broker_message_size_max: u32,
    /// `encryptionRequireOnProducer`: producers must declare that they encrypt.
    pub producer_encryption_required: bool,
    /// Producers must declare that they encrypt, and every message must be encrypted. Set only by
    /// policies.
    pub encryption_required: bool,
    /// Producers without a schema are rejected if the topic has one. Set only by policies; sessions
    /// apply the broker's setting.
    pub schema_validation_enforced: bool,
    /// `isAllowAutoUpdateSchemaEnabled`: clients may register a schema.
    pub schema_updates_allowed: bool,
    /// `schemaCompatibilityStrategy`.
    pub schema_strategy: CompatibilityStrategy,
    /// `systemTopicSchemaCompatibilityStrategy`: replaces `schema_strategy` for system topics.
    pub system_schema_strategy: CompatibilityStrategy,
    /// `subscriptionBacklogScanMaxEntries`: the most entries that a backlog analysis reads.
    pub backlog_scan_entries_max: u64,
    /// `brokerDeduplicationEnabled` and related settings.
    pub deduplication: DeduplicationSettings,
    /// `brokerServiceCompactionThresholdInBytes` and related settings.
    pub compaction: CompactionSettings,
    /// Transactions.
    pub transactions: crate::TransactionSettings,
    /// `backlogQuotaDefaultLimitGB` (or `...Bytes`), `backlogQuotaDefaultRetentionPolicy`: maximum
    /// backlog of the slowest durable subscription, in bytes.
    pub backlog_bytes: BacklogQuota,
    /// `backlogQuotaDefaultLimitSecond`: maximum age of the oldest unacknowledged message of any
    /// durable subscription, in seconds.
    pub backlog_age: BacklogQuota,
    /// `backlogQuotaCheckIntervalInSeconds`. If zero (`backlogQuotaCheckEnabled=false`), the quota
    /// applies only to new producers.
    pub backlog_check_interval: Duration,
    /// Geo-replication and the edge link.
    pub replicators: ReplicatorSettings,
    /// `enableReplicatedSubscriptions` and related settings.
    pub replicated_subscriptions: ReplicatedSubscriptionSettings,
    /// The cluster that the topic has migrated to. Set only by policies.
    pub migrated_to: Option<ClusterUrl>,
    /// The topic keeps all data until a takeover or a restore is finished.
    pub is_held: bool,
    /// That is because of a restore, so its cursors may be older than what consumers remember.
    pub is_restored: bool,
    /// `acknowledgmentAtBatchIndexLevelEnabled`: messages of a batch can be acked individually.
    /// Enabled by default, as in Pulsar 4.2.
    pub batch_index_acks: bool,
    /// `autoSkipNonRecoverableData`: acknowledge damaged or missing entries automatically.
    /// Otherwise they stay unacknowledged.
    pub skip_unreadable_entries: bool,
    /// `dispatcherMaxReadBatchSize`: entries per read, at least 1.
    pub read_entries_max: u32,
    /// `dispatcherMaxReadSizeBytes`: bytes per read.
    pub read_bytes_max: usize,
    /// `dispatcherMaxRoundRobinBatchSize`: consecutive entries sent to one Shared consumer.
    pub round_robin_entries_max: u32,
    /// Settings for Key_Shared subscriptions.
    pub key_shared: KeySharedSettings,
    /// `activeConsumerFailoverDelayTimeMillis`: how long a new active Failover consumer waits for
    /// acks of the old one.
    pub failover_delay: Duration,
    /// `activeConsumerFailoverConsistentHashing`: a partition chooses its active consumer by hash, as
    /// a non-partitioned topic does, instead of by its index.
    pub failover_consistent_hashing: bool,
    /// How long an ack without a receipt may stay unpersisted. Much shorter than Pulsar's one
    /// minute.
    pub ack_save_delay: Duration,
    /// How long a topic without producers and consumers keeps its log open.
    pub idle_timeout: Duration,
    /// The idle timeout if entries were published since loading and will be retained. Reopening
    /// starts a new ledger, which stays listed as long as its entries. Set to the maximum ledger
    /// age, so that unloading creates no more ledgers than staying loaded.
    pub idle_timeout_after_write: Duration,
    /// A retention policy keeps sealed ledgers after they are consumed.
    pub has_retention: bool,
    /// The time limit of the retention policy; `None` means forever.
    pub retention_age: Option<Duration>,
    /// The idle timeout while more than `loaded_topics_threshold` topics are loaded. Each takes a
    /// few kilobytes.
    pub idle_timeout_under_pressure: Duration,
    /// Up to this many loaded topics per shard use `idle_timeout`. Writes extend the timeout only
    /// up to a tenth of this number.
    pub loaded_topics_threshold: usize,
    /// Maximum producers and consumers waiting for admission (for the log, a probe or a new
    /// subscription). More are rejected with ServiceNotReady.
    pub pending_admissions_max: usize,
    /// Maximum lookups waiting for metadata. More are rejected with TooManyRequests.
    pub pending_lookups_max: usize,
    /// Maximum delayed messages that one subscription tracks in memory. At the limit, reading
    /// pauses until one is due. The default takes 12 MB. Pulsar has no limit and can run out of
    /// memory.
    pub delayed_max: usize,
    /// `delayedDeliveryMinIndexCountPerBucket`: number of in-memory delayed messages that triggers
    /// a bucket write.
    pub delayed_bucket_entries: usize,
    /// `delayedDeliveryMaxNumBuckets`: above this, small buckets are merged.
    pub delayed_buckets_max: usize,
    /// Maximum entries per subscription that are in backoff, being dead-lettered or parked as
    /// chunks. At the limit, reading pauses.
    pub deferred_max: usize,
    /// Maximum ack receipts waiting for storage, per subscription. More get TooManyRequests,
    /// although the ack is applied.
    pub ack_waiters_max: usize,
}

/// Settings for message deduplication.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeduplicationSettings {
    /// `brokerDeduplicationEnabled`.
    pub is_enabled: bool,
    /// `brokerDeduplicationEntriesInterval`: entries between snapshots, at least 1.
    pub snapshot_entries: u64,
    /// `brokerDeduplicationSnapshotIntervalSeconds`: maximum time between snapshots; zero disables
    /// the timer.
    pub snapshot_interval: Duration,
    /// `brokerDeduplicationProducerInactivityTimeoutMinutes`: producers disconnected for longer are
    /// purged.
    pub inactivity_timeout: Duration,
    /// `brokerDeduplicationMaxNumberOfProducers`: above this, the longest disconnected producers
    /// are purged.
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

/// Settings for Key_Shared subscriptions. A subscription with connected consumers keeps its
/// selector when they change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeySharedSettings {
    /// `subscriptionKeySharedEnable`. The type must also be in `subscriptionTypesEnabled`.
    pub is_enabled: bool,
    /// `subscriptionKeySharedUseConsistentHashing`. Otherwise each new consumer gets half of the
    /// widest range.
    pub use_consistent_hashing: bool,
    /// `subscriptionKeySharedConsistentHashingReplicaPoints`: points of each consumer on the ring.
    pub replica_points: u32,
    /// `keySharedLookAheadMsgInReplayThresholdPerConsumer`: waiting entries per consumer at which
    /// reading pauses. If 0, only the subscription limit applies.
    pub look_ahead_per_consumer_max: usize,
    /// `keySharedLookAheadMsgInReplayThresholdPerSubscription`: the same limit per subscription. If
    /// both are 0, the unacked message limits apply.
    pub look_ahead_per_subscription_max: usize,
    /// Number of waiting entries that are fully indexed. Beyond it, entries that follow others with
    /// the same hash are packed.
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
            topics_per_namespace_max: 0,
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
            chunked_message_timeout: Duration::from_secs(300),
            chunks_kept: 10_000,
            expiry_check_interval: Duration::from_secs(300),
            inactive_topics: InactiveTopicPolicy::default(),
            inactive_duration_min: Duration::from_secs(60),
            subscription_expiry: Duration::ZERO,
            subscription_expiry_grace: Duration::from_secs(300),
            message_size_max: 0,
            broker_message_size_max: hulse_pulsar_wire::frame::DEFAULT_MAX_MESSAGE_SIZE,
            producer_encryption_required: false,
            encryption_required: false,
            schema_validation_enforced: false,
            schema_updates_allowed: true,
            schema_strategy: CompatibilityStrategy::Full,
            system_schema_strategy: CompatibilityStrategy::AlwaysCompatible,
            backlog_scan_entries_max: 10_000,
            deduplication: DeduplicationSettings::default(),
            compaction: CompactionSettings::default(),
            transactions: crate::TransactionSettings::default(),
            backlog_bytes: BacklogQuota::UNLIMITED,
            backlog_age: BacklogQuota::UNLIMITED,
            backlog_check_interval: Duration::from_secs(60),
            replicators: ReplicatorSettings::default(),
            replicated_subscriptions: ReplicatedSubscriptionSettings::default(),
            migrated_to: None,
            is_held: false,
            is_restored: false,
            batch_index_acks: true,
            skip_unreadable_entries: false,
            read_entries_max: 100,
            read_bytes_max: 5 * 1024 * 1024,
            round_robin_entries_max: 20,
            key_shared: KeySharedSettings::default(),
            failover_delay: Duration::from_millis(1000),
            failover_consistent_hashing: false,
            ack_save_delay: Duration::from_millis(500),
            idle_timeout: Duration::from_secs(60),
            idle_timeout_after_write: Duration::from_secs(60),
            has_retention: false,
            retention_age: Some(Duration::ZERO),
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
    /// Returns these settings overridden by namespace or topic policies.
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
        apply_override(
            &mut settings.topics_per_namespace_max,
            &policies.topics_per_namespace_max,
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
        apply_override(&mut settings.inactive_topics, &policies.inactive_topics);
        apply_override(
            &mut settings.subscription_expiry,
            &policies.subscription_expiry,
        );
        apply_override(&mut settings.message_size_max, &policies.message_size_max);
        apply_override(
            &mut settings.encryption_required,
            &policies.encryption_required,
        );
        apply_override(
            &mut settings.schema_validation_enforced,
            &policies.schema_validation_enforced,
        );
        apply_override(
            &mut settings.schema_updates_allowed,
            &policies.schema_updates_allowed,
        );
        apply_override(&mut settings.schema_strategy, &policies.schema_strategy);
        apply_override(
            &mut settings.deduplication.is_enabled,
            &policies.deduplication,
        );
        apply_override(
            &mut settings.deduplication.snapshot_interval,
            &policies.deduplication_snapshot_interval,
        );
        apply_override(
            &mut settings.compaction.threshold_bytes,
            &policies.compaction_threshold,
        );
        if let Some(retention) = policies.retention {
            settings.has_retention = retention.is_enabled();
            settings.retention_age = retention.age;
        }
        apply_override(&mut settings.backlog_bytes, &policies.backlog_bytes);
        apply_override(&mut settings.backlog_age, &policies.backlog_age);
        apply_override(&mut settings.replicators.remotes, &policies.replication);
        apply_override(&mut settings.replicators.rate, &policies.replicator_rate);
        if policies.migrated_to.is_some() {
            settings.migrated_to.clone_from(&policies.migrated_to);
        }
        if policies.is_held {
            settings.is_held = true;
            settings.suspend_expiry();
        }
        settings.is_restored = policies.is_restored;
        // The restore may have lost a replicator's cursor, whose backlog must still be sent.
        settings.replicators.starts_at_earliest |= policies.is_restored;
        settings
    }

    /// Stops all that removes a backlog. A quota that relied on that would block the producers for good.
    fn suspend_expiry(&mut self) {
        let mut has_removal = !std::mem::take(&mut self.message_ttl).is_zero();
        has_removal |= !std::mem::take(&mut self.subscription_expiry).is_zero();
        let quotas = [&mut self.backlog_bytes, &mut self.backlog_age];
        has_removal |= quotas.iter().any(|quota| {
            quota.limit.is_some() && quota.policy == BacklogQuotaPolicy::ConsumerBacklogEviction
        });
        if has_removal {
            for quota in quotas {
                *quota = BacklogQuota::UNLIMITED;
            }
        }
    }

    /// Whether a topic or its subscriptions are deleted after a time without clients.
    #[must_use]
    pub fn limits_inactivity(&self) -> bool {
        self.inactive_topics.is_enabled || !self.subscription_expiry.is_zero()
    }

    /// The dispatch rate limit of one subscription.
    pub(crate) fn dispatch_rate_of(&self, subscription: &str) -> Rate {
        if remote_of_cursor(subscription).is_some() {
            return self.replicators.rate;
        }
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

/// Generates cluster-unique producer names of the form `<cluster>-<instance>-<counter>`.
///
/// The topics of a shard share one generator. The counter then depends only on that shard's inputs,
/// so a replay yields the same names.
#[derive(Debug)]
pub struct ProducerNameGenerator {
    prefix: String,
    next: AtomicU64,
    step: u64,
    topics: AtomicU64,
}

impl ProducerNameGenerator {
    /// `prefix`: `<cluster>-<instance>`, where the instance is unique to this start of the process.
    /// Shard `first` of `step` shards counts `first`, `first + step`, ...
    #[must_use]
    pub fn new(prefix: impl Into<String>, first: u64, step: u64) -> ProducerNameGenerator {
        // Invariant: the counter advances, or all producers would get the same name.
        assert!(step > 0, "the producer name step must be at least 1");
        ProducerNameGenerator {
            prefix: prefix.into(),
            next: AtomicU64::new(first),
            step,
            topics: AtomicU64::new(0),
        }
    }

    /// The first operation id for a newly loaded topic. Ranges are far apart, so that a late reply
    /// to a topic that lost its log is never matched by its reloaded successor.
    pub(crate) fn next_op_id_base(&self) -> u64 {
        self.topics.fetch_add(1, Ordering::Relaxed) << 40
    }

    /// Whether a name has the form that this cluster's brokers generate.
    pub(crate) fn may_have_generated(&self, name: &str) -> bool {
        let cluster = self
            .prefix
            .rsplit_once('-')
            .map_or("", |(cluster, _)| cluster);
        let mut parts = name.rsplitn(3, '-');
        let has_counter = parts.next().is_some_and(|it| it.parse::<u64>().is_ok());
        has_counter && parts.nth(1) == Some(cluster)
    }

    /// Returns a name that this generator has not returned before.
    pub fn next_name(&self) -> String {
        let counter = self.next.fetch_add(self.step, Ordering::Relaxed);
        format!("{}-{counter}", self.prefix)
    }
}
