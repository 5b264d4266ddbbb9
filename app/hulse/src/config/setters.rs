//! Maps each supported key to its field in the broker settings. The key table defines the allowed
//! values.

use super::addresses;
use super::kind::TypedValue;
use super::table::Key;
use hulse_broker::BrokerSettings;
use hulse_entry_filter::Filter;
use hulse_events::{BacklogQuotaPolicy, InactiveTopicMode, SubscriptionType};
use std::path::PathBuf;
use std::time::Duration;

/// Stores a value in the settings. Returns `None` if the value is invalid.
pub(super) type Setter = fn(&mut BrokerSettings, TypedValue<'_>) -> Option<()>;

const MIB: u64 = 1024 * 1024;

/// The setter of every supported key.
pub fn all() -> impl Iterator<Item = &'static (&'static str, Setter)> {
    let tables = [
        // One table per feature.
        super::compaction::SETTERS,
        SETTERS,
        super::authentication::SETTERS,
        super::authorization::SETTERS,
        super::entry_metadata::SETTERS,
        super::http::SETTERS,
        super::offload::SETTERS,
        super::replication::SETTERS,
        super::replicated_subscriptions::SETTERS,
        super::tls::SETTERS,
        super::websocket::SETTERS,
    ];
    tables.into_iter().flatten()
}

const SETTERS: &[(&str, Setter)] = &[
    ("brokerServicePort", |s, v| {
        set(&mut s.binary_port, number(v))
    }),
    ("webServicePort", |s, v| set(&mut s.web_port, number(v))),
    ("bindAddress", |s, v| set(&mut s.bind_address, host(v))),
    ("advertisedAddress", |s, v| {
        set(&mut s.advertised_address, host(v))
    }),
    ("advertisedListeners", |s, v| {
        set(
            &mut s.advertised_listeners,
            text(v).and_then(addresses::parse_advertised),
        )
    }),
    ("internalListenerName", |s, v| {
        let named = text(v).map(|name| (!name.is_empty()).then(|| name.to_owned()));
        set(&mut s.internal_listener, named)
    }),
    ("bindAddresses", |s, v| {
        set(
            &mut s.bind_addresses,
            text(v).and_then(addresses::parse_bind_addresses),
        )
    }),
    ("acknowledgmentAtBatchIndexLevelEnabled", |s, v| {
        set(&mut s.topics.batch_index_acks, boolean(v))
    }),
    ("autoSkipNonRecoverableData", |s, v| {
        set(&mut s.topics.skip_unreadable_entries, boolean(v))
    }),
    ("scalableTopicsEnabled", |s, v| {
        set(&mut s.scalable_topics_enabled, boolean(v))
    }),
    ("clusterName", |s, v| set(&mut s.cluster, name(v))),
    ("defaultNumberOfNamespaceBundles", |s, v| {
        set(&mut s.namespace_bundles, number(v))
    }),
    ("brokerShutdownTimeoutMs", |s, v| {
        set(&mut s.shutdown_timeout, millis(v))
    }),
    ("maxPendingPublishRequestsPerConnection", |s, v| {
        set(&mut s.pending_publishes_max, number(v))
    }),
    ("maxConcurrentNonPersistentMessagePerConnection", |s, v| {
        set(&mut s.non_persistent_publishes_max, number(v))
    }),
    ("enablePersistentTopics", |s, v| {
        set(&mut s.topics.persistent_enabled, boolean(v))
    }),
    ("enableNonPersistentTopics", |s, v| {
        set(&mut s.topics.non_persistent_enabled, boolean(v))
    }),
    ("activeConsumerFailoverDelayTimeMillis", |s, v| {
        set(&mut s.topics.failover_delay, millis(v))
    }),
    ("activeConsumerFailoverConsistentHashing", |s, v| {
        set(&mut s.topics.failover_consistent_hashing, boolean(v))
    }),
    ("aggregatePublisherStatsByProducerName", |s, v| {
        set(&mut s.aggregates_by_producer_name, boolean(v))
    }),
    ("forceDeleteNamespaceAllowed", |s, v| {
        set(&mut s.allows_forced_namespace_deletion, boolean(v))
    }),
    ("forceDeleteTenantAllowed", |s, v| {
        set(&mut s.allows_forced_tenant_deletion, boolean(v))
    }),
    (
        "brokerDeleteInactivePartitionedTopicMetadataEnabled",
        |s, v| set(&mut s.deletes_inactive_partitioned, boolean(v)),
    ),
    ("hulse.maxWatchedTopicPatterns", |s, v| {
        set(&mut s.watched_patterns_max, number(v))
    }),
    ("brokerMaxConnections", |s, v| {
        set(&mut s.connections_max, number(v))
    }),
    ("brokerMaxConnectionsPerIp", |s, v| {
        set(&mut s.connections_per_address_max, number(v))
    }),
    ("maxUnackedMessagesPerConsumer", |s, v| {
        set(&mut s.topics.unacked_per_consumer_max, limit(v))
    }),
    ("maxUnackedMessagesPerSubscription", |s, v| {
        set(&mut s.topics.unacked_per_subscription_max, limit(v))
    }),
    ("maxUnackedMessagesPerBroker", |s, v| {
        set(&mut s.unacked_max.0, limit(v))
    }),
    (
        "maxUnackedMessagesPerSubscriptionOnBrokerBlocked",
        |s, v| set(&mut s.unacked_max.1, decimal(v)),
    ),
    ("dispatcherMaxReadBatchSize", |s, v| {
        set(&mut s.topics.read_entries_max, number(v))
    }),
    ("dispatcherMaxReadSizeBytes", |s, v| {
        set(&mut s.topics.read_bytes_max, number(v))
    }),
    ("dispatcherMaxRoundRobinBatchSize", |s, v| {
        set(&mut s.topics.round_robin_entries_max, number(v))
    }),
    ("subscriptionKeySharedEnable", |s, v| {
        set(&mut s.topics.key_shared.is_enabled, boolean(v))
    }),
    ("subscriptionKeySharedUseConsistentHashing", |s, v| {
        set(&mut s.topics.key_shared.use_consistent_hashing, boolean(v))
    }),
    (
        "subscriptionKeySharedConsistentHashingReplicaPoints",
        |s, v| set(&mut s.topics.key_shared.replica_points, number(v)),
    ),
    (
        "keySharedLookAheadMsgInReplayThresholdPerConsumer",
        |s, v| {
            set(
                &mut s.topics.key_shared.look_ahead_per_consumer_max,
                limit(v),
            )
        },
    ),
    (
        "keySharedLookAheadMsgInReplayThresholdPerSubscription",
        |s, v| {
            set(
                &mut s.topics.key_shared.look_ahead_per_subscription_max,
                limit(v),
            )
        },
    ),
    ("maxNumPartitionsPerPartitionedTopic", |s, v| {
        set(&mut s.partitions_per_topic_max, number(v))
    }),
    ("enableBrokerSideSubscriptionPatternEvaluation", |s, v| {
        set(&mut s.topics_patterns_evaluated, boolean(v))
    }),
    ("enableBrokerTopicListWatcher", |s, v| {
        set(&mut s.topic_watchers_enabled, boolean(v))
    }),
    ("subscriptionPatternMaxLength", |s, v| {
        set(&mut s.topics_pattern_length_max, number(v))
    }),
    ("loadManagerClassName", |s, v| {
        set(&mut s.load_manager, text(v).map(str::to_owned))
    }),
    ("loadBalancerMultiPhaseBundleUnload", |s, v| {
        set(&mut s.multi_phase_unload, boolean(v))
    }),
    ("maxConsumerMetadataSize", |s, v| {
        set(&mut s.consumer_metadata_bytes_max, number(v))
    }),
    ("maxProducersPerTopic", |s, v| {
        set(&mut s.topics.producers_max, limit(v))
    }),
    ("maxConsumersPerTopic", |s, v| {
        set(&mut s.topics.consumers_max, limit(v))
    }),
    ("transactionCoordinatorEnabled", |s, v| {
        set(&mut s.topics.transactions.is_enabled, boolean(v))
    }),
    ("maxActiveTransactionsPerCoordinator", |s, v| {
        set(&mut s.topics.transactions.open_max, limit(v))
    }),
    ("transactionBufferSnapshotMinTimeInMillis", |s, v| {
        set(&mut s.topics.transactions.snapshot_interval, millis(v))
    }),
    ("hulse.maxPendingAcksPerSubscription", |s, v| {
        set(&mut s.topics.transactions.pending_acks_max, number(v))
    }),
    ("maxSubscriptionsPerTopic", |s, v| {
        set(&mut s.topics.subscriptions_max, limit(v))
    }),
    ("maxConsumersPerSubscription", |s, v| {
        set(&mut s.topics.consumers_per_subscription_max, limit(v))
    }),
    ("maxMessageSize", |s, v| {
        set(&mut s.message_size_max, number(v))
    }),
    ("maxMessagePublishBufferSizeInMB", |s, v| {
        let bytes = match v {
            TypedValue::Integer(..=0) => Some(0),
            _ => megabytes(v),
        };
        set(&mut s.publish_buffer_bytes, bytes)
    }),
    ("managedLedgerCacheSizeMB", |s, v| {
        set(&mut s.tail_cache_bytes, megabytes(v))
    }),
    ("isAllowAutoUpdateSchemaEnabled", |s, v| {
        set(&mut s.topics.schema_updates_allowed, boolean(v))
    }),
    ("schemaCompatibilityStrategy", |s, v| {
        set(&mut s.topics.schema_strategy, schema_strategy(v))
    }),
    ("systemTopicSchemaCompatibilityStrategy", |s, v| {
        set(&mut s.topics.system_schema_strategy, schema_strategy(v))
    }),
    ("isSchemaValidationEnforced", |s, v| {
        set(&mut s.schema_validation_enforced, boolean(v))
    }),
    ("statusFilePath", |s, v| {
        set(&mut s.status_file, text(v).map(PathBuf::from))
    }),
    ("topicLevelPoliciesEnabled", |s, v| {
        set(&mut s.topic_policies_enabled, boolean(v))
    }),
    ("allowAutoTopicCreation", |s, v| {
        set(&mut s.topics.auto_create_topics, boolean(v))
    }),
    ("allowAutoTopicCreationType", |s, v| {
        set(&mut s.auto_topics_are_partitioned, partitioned(v))
    }),
    ("maxTopicsPerNamespace", |s, v| {
        set(&mut s.topics.topics_per_namespace_max, limit(v))
    }),
    ("defaultNumPartitions", |s, v| {
        set(&mut s.auto_partitions, number(v))
    }),
    ("maxConcurrentLookupRequest", |s, v| {
        set(&mut s.topics.pending_lookups_max, number(v))
    }),
    ("subscriptionTypesEnabled", |s, v| {
        set(&mut s.topics.subscription_types, subscription_types(v))
    }),
    ("maxPublishRatePerTopicInMessages", |s, v| {
        set(&mut s.topics.publish_rate.messages, limit(v))
    }),
    ("maxPublishRatePerTopicInBytes", |s, v| {
        set(&mut s.topics.publish_rate.bytes, limit(v))
    }),
    ("dispatchThrottlingRatePerTopicInMsg", |s, v| {
        set(&mut s.topics.dispatch_rate.messages, limit(v))
    }),
    ("dispatchThrottlingRatePerTopicInByte", |s, v| {
        set(&mut s.topics.dispatch_rate.bytes, limit(v))
    }),
    ("dispatchThrottlingRatePerSubscriptionInMsg", |s, v| {
        set(&mut s.topics.subscription_dispatch_rate.messages, limit(v))
    }),
    ("dispatchThrottlingRatePerSubscriptionInByte", |s, v| {
        set(&mut s.topics.subscription_dispatch_rate.bytes, limit(v))
    }),
    ("dispatchThrottlingOnBatchMessageEnabled", |s, v| {
        set(&mut s.topics.throttle_by_entries, boolean(v))
    }),
    ("dispatchThrottlingForFilteredEntriesEnabled", |s, v| {
        set(&mut s.topics.throttle_filtered_entries, boolean(v))
    }),
    ("entryFilterNames", |s, v| {
        set(&mut s.topics.entry_filter, entry_filter(v))
    }),
    ("allowOverrideEntryFilters", |s, v| {
        set(&mut s.allow_filter_override, boolean(v))
    }),
    ("subscribeThrottlingRatePerConsumer", |s, v| {
        set(&mut s.topics.subscribe_rate.messages, limit(v))
    }),
    ("subscribeRatePeriodPerConsumerInSecond", |s, v| {
        set(&mut s.topics.subscribe_rate.period, seconds(v))
    }),
    ("delayedDeliveryEnabled", |s, v| {
        set(&mut s.topics.delayed_delivery.is_active, boolean(v))
    }),
    ("delayedDeliveryTickTimeMillis", |s, v| {
        set(&mut s.topics.delayed_delivery.tick, millis(v))
    }),
    ("isDelayedDeliveryDeliverAtTimeStrict", |s, v| {
        set(&mut s.topics.delayed_delivery_strict, boolean(v))
    }),
    ("delayedDeliveryMaxDelayInMillis", |s, v| {
        set(&mut s.topics.delayed_delivery.delay_max, millis(v))
    }),
    ("delayedDeliveryMinIndexCountPerBucket", |s, v| {
        // Each bucket is a ledger. Entries not yet in a bucket stay in memory, which holds two
        // buckets of the maximum size.
        let max = s.topics.delayed_max / 2;
        let entries = limit(v).map(|entries: usize| entries.clamp(1000, max));
        set(&mut s.topics.delayed_bucket_entries, entries)
    }),
    ("delayedDeliveryMaxNumBuckets", |s, v| {
        let max = limit(v).filter(|max| *max > 0);
        set(&mut s.topics.delayed_buckets_max, max.or(Some(50)))
    }),
    ("ttlDurationDefaultInSeconds", |s, v| {
        set(&mut s.topics.message_ttl, limit(v).map(Duration::from_secs))
    }),
    ("hulse.chunkedMessageTimeoutSeconds", |s, v| {
        set(&mut s.topics.chunked_message_timeout, seconds(v))
    }),
    ("messageExpiryCheckIntervalInMinutes", |s, v| {
        set(&mut s.topics.expiry_check_interval, minutes(v))
    }),
    ("brokerDeleteInactiveTopicsEnabled", |s, v| {
        set(&mut s.topics.inactive_topics.is_enabled, boolean(v))
    }),
    ("brokerDeleteInactiveTopicsFrequencySeconds", |s, v| {
        set(&mut s.topics.inactive_duration_min, seconds(v))
    }),
    ("brokerDeleteInactiveTopicsMode", |s, v| {
        set(&mut s.topics.inactive_topics.mode, inactive_mode(v))
    }),
    (
        "brokerDeleteInactiveTopicsMaxInactiveDurationSeconds",
        |s, v| {
            set(
                &mut s.topics.inactive_topics.duration_max,
                or_zero(v, seconds),
            )
        },
    ),
    ("subscriptionExpirationTimeMinutes", |s, v| {
        set(&mut s.topics.subscription_expiry, or_zero(v, minutes))
    }),
    ("subscriptionExpiryCheckIntervalInMinutes", |s, v| {
        set(&mut s.topics.subscription_expiry_grace, or_zero(v, minutes))
    }),
    ("subscriptionBacklogScanMaxEntries", |s, v| {
        set(&mut s.topics.backlog_scan_entries_max, limit(v))
    }),
    ("encryptionRequireOnProducer", |s, v| {
        set(&mut s.topics.producer_encryption_required, boolean(v))
    }),
    ("brokerDeduplicationEnabled", |s, v| {
        set(&mut s.topics.deduplication.is_enabled, boolean(v))
    }),
    ("brokerDeduplicationEntriesInterval", |s, v| {
        set(&mut s.topics.deduplication.snapshot_entries, number(v))
    }),
    ("brokerDeduplicationSnapshotIntervalSeconds", |s, v| {
        set(&mut s.topics.deduplication.snapshot_interval, seconds(v))
    }),
    (
        "brokerDeduplicationProducerInactivityTimeoutMinutes",
        |s, v| set(&mut s.topics.deduplication.inactivity_timeout, minutes(v)),
    ),
    ("brokerDeduplicationMaxNumberOfProducers", |s, v| {
        set(&mut s.topics.deduplication.producers_max, number(v))
    }),
    ("backlogQuotaCheckEnabled", |s, v| {
        set(&mut s.backlog_quota.check_enabled, boolean(v))
    }),
    ("backlogQuotaCheckIntervalInSeconds", |s, v| {
        set(&mut s.backlog_quota.check_interval, seconds(v))
    }),
    ("backlogQuotaDefaultLimitGB", |s, v| {
        set(&mut s.backlog_quota.gigabytes, decimal(v))
    }),
    ("backlogQuotaDefaultLimitBytes", |s, v| {
        set(&mut s.backlog_quota.bytes, number(v))
    }),
    ("backlogQuotaDefaultLimitSecond", |s, v| {
        set(&mut s.backlog_quota.seconds, number(v))
    }),
    ("backlogQuotaDefaultRetentionPolicy", |s, v| {
        set(&mut s.backlog_quota.policy, quota_policy(v))
    }),
    ("allowAutoSubscriptionCreation", |s, v| {
        set(&mut s.topics.auto_create_subscriptions, boolean(v))
    }),
    ("managedLedgerMaxEntriesPerLedger", |s, v| {
        set(&mut s.ledgers.ledger_entries_max, number(v))
    }),
    ("managedLedgerInactiveLedgerRolloverTimeSeconds", |s, v| {
        let timeout = seconds(v).map(|it| (!it.is_zero()).then_some(it));
        set(&mut s.ledgers.inactive_timeout, timeout)
    }),
    ("managedLedgerMinLedgerRolloverTimeMinutes", |s, v| {
        set(&mut s.ledgers.rollover_age_min, minutes(v))
    }),
    ("managedLedgerMaxLedgerRolloverTimeMinutes", |s, v| {
        set(&mut s.ledgers.rollover_age_max, minutes(v))
    }),
    ("managedLedgerMaxSizePerLedgerMbytes", |s, v| {
        set(&mut s.ledgers.ledger_bytes_max, megabytes(v))
    }),
    ("managedLedgerCursorMaxEntriesPerLedger", |s, v| {
        set(&mut s.ledgers.cursor_ledger_entries_max, number(v))
    }),
    ("defaultRetentionTimeInMinutes", |s, v| {
        set(&mut s.ledgers.retention_age, or_unlimited(v, minutes))
    }),
    ("defaultRetentionSizeInMB", |s, v| {
        set(&mut s.ledgers.retention_bytes, or_unlimited(v, megabytes))
    }),
    ("keepAliveIntervalSeconds", |s, v| {
        set(&mut s.keep_alive_interval, seconds(v))
    }),
    ("connectionLivenessCheckTimeoutMillis", |s, v| {
        set(&mut s.liveness_timeout, millis(v))
    }),
    ("hulse.dataDirectory", |s, v| {
        set(&mut s.data_directory, path(v))
    }),
    ("journalMaxGroupWaitMSec", |s, v| {
        set(&mut s.journal_group_wait, millis(v))
    }),
    ("exposeTopicLevelMetricsInPrometheus", |s, v| {
        set(&mut s.metrics.per_topic, boolean(v))
    }),
    ("exposeProducerLevelMetricsInPrometheus", |s, v| {
        set(&mut s.metrics.per_producer, boolean(v))
    }),
    ("exposeConsumerLevelMetricsInPrometheus", |s, v| {
        set(&mut s.metrics.per_consumer, boolean(v))
    }),
    ("exposeManagedCursorMetricsInPrometheus", |s, v| {
        set(&mut s.metrics.per_cursor, boolean(v))
    }),
    ("splitTopicAndPartitionLabelInPrometheus", |s, v| {
        set(&mut s.metrics.has_partition_label, boolean(v))
    }),
    ("hulse.shards", |s, v| set(&mut s.shards, number(v))),
    ("hulse.socketThreads", |s, v| {
        set(&mut s.socket_threads, number(v))
    }),
    ("hulse.largeMessageMemoryMb", |s, v| {
        set(
            &mut s.inbound_bytes,
            number(v).map(|megabytes: u32| megabytes << 20),
        )
    }),
    ("hulse.readerThreads", |s, v| {
        set(&mut s.reader_threads, number(v))
    }),
    ("hulse.diskSpaceMb", |s, v| {
        set(&mut s.disk_bytes_max, megabytes(v))
    }),
    ("hulse.diskReservePercent", |s, v| {
        set(&mut s.disk_reserve_percent, number(v))
    }),
    ("hulse.rewritingRateMb", |s, v| {
        set(&mut s.compaction_bytes_per_second, megabytes(v))
    }),
    ("hulse.segmentSizeMb", |s, v| {
        set(&mut s.segment_bytes, megabytes(v))
    }),
    ("hulse.deadLettersKeptMinutes", |s, v| {
        set(
            &mut s.topics.dead_letter_retention,
            or_unlimited(v, minutes),
        )
    }),
    ("hulse.messagePermits", |s, v| {
        set(&mut s.message_permits, boolean(v))
    }),
];

/// Stores the value of a supported key. Returns `None` if the value is invalid.
pub fn apply(key: &str, value: TypedValue<'_>, settings: &mut BrokerSettings) -> Option<()> {
    let (_, apply) = all().find(|(name, _)| *name == key)?;
    apply(settings, value)
}

/// Describes the valid values, to follow "expected ".
pub fn expected(key: &Key, given: &str) -> String {
    match key.name {
        "entryFilterNames" => {
            let error = Filter::from_filter_names(given).err();
            let error = error.map_or(String::new(), |error| format!(": {error}"));
            format!("{}{error}", key.expected())
        }
        _ => key.expected(),
    }
}

pub(super) fn set<T>(target: &mut T, value: Option<T>) -> Option<()> {
    *target = value?;
    Some(())
}

pub(super) fn boolean(value: TypedValue<'_>) -> Option<bool> {
    match value {
        TypedValue::Bool(on) => Some(on),
        _ => None,
    }
}

pub(super) fn number<T: TryFrom<i64>>(value: TypedValue<'_>) -> Option<T> {
    match value {
        TypedValue::Integer(number) => T::try_from(number).ok(),
        _ => None,
    }
}

pub(super) fn text(value: TypedValue<'_>) -> Option<&str> {
    match value {
        TypedValue::Text(text) => Some(text),
        _ => None,
    }
}

pub(super) fn decimal(value: TypedValue<'_>) -> Option<f64> {
    match value {
        TypedValue::Decimal(number) => Some(number),
        _ => None,
    }
}

fn partitioned(value: TypedValue<'_>) -> Option<bool> {
    Some(text(value)?.eq_ignore_ascii_case("partitioned"))
}

fn quota_policy(value: TypedValue<'_>) -> Option<BacklogQuotaPolicy> {
    let name = text(value)?.to_ascii_lowercase();
    BacklogQuotaPolicy::from_name(&name)
}

/// `UNDEFINED` means `FULL`.
fn schema_strategy(value: TypedValue<'_>) -> Option<hulse_events::CompatibilityStrategy> {
    text(value).map(|name| hulse_events::CompatibilityStrategy::from_name(name).unwrap_or_default())
}

fn inactive_mode(value: TypedValue<'_>) -> Option<InactiveTopicMode> {
    InactiveTopicMode::from_name(&text(value)?.to_ascii_lowercase())
}

/// An empty list enables all types, as in Pulsar.
fn subscription_types(value: TypedValue<'_>) -> Option<Vec<SubscriptionType>> {
    let names = text(value)?.split(',').map(str::trim);
    let names = names.filter(|name| !name.is_empty());
    let types: Option<Vec<SubscriptionType>> = names.map(SubscriptionType::from_name).collect();
    let types = types?;
    Some(match types.is_empty() {
        true => SubscriptionType::ALL.to_vec(),
        false => types,
    })
}

/// A limit where 0 or a negative number means unlimited, as in Pulsar.
pub(super) fn limit<T: TryFrom<i64>>(value: TypedValue<'_>) -> Option<T> {
    let number: i64 = number(value)?;
    T::try_from(number.max(0)).ok()
}

/// A duration where a negative number means zero.
fn or_zero(
    value: TypedValue<'_>,
    unit: fn(TypedValue<'_>) -> Option<Duration>,
) -> Option<Duration> {
    unit(TypedValue::Integer(limit(value)?))
}

/// A retention limit; `Some(None)` means unlimited.
fn or_unlimited<T>(
    value: TypedValue<'_>,
    unit: fn(TypedValue<'_>) -> Option<T>,
) -> Option<Option<T>> {
    if value == TypedValue::Integer(-1) {
        Some(None)
    } else {
        unit(value).map(Some)
    }
}

/// `Some(None)` means no filter.
fn entry_filter(value: TypedValue<'_>) -> Option<Option<Filter>> {
    let names = text(value)?;
    match names.is_empty() {
        true => Some(None),
        false => Filter::from_filter_names(names).ok().map(Some),
    }
}

fn megabytes(value: TypedValue<'_>) -> Option<u64> {
    number::<u64>(value)?.checked_mul(MIB)
}

pub(super) fn minutes(value: TypedValue<'_>) -> Option<Duration> {
    let seconds = number::<u64>(value)?.checked_mul(60)?;
    Some(Duration::from_secs(seconds))
}

pub(super) fn seconds(value: TypedValue<'_>) -> Option<Duration> {
    number(value).map(Duration::from_secs)
}

/// Negative values become zero, since Pulsar treats both as disabled.
pub(super) fn millis(value: TypedValue<'_>) -> Option<Duration> {
    limit(value).map(Duration::from_millis)
}

fn path(value: TypedValue<'_>) -> Option<PathBuf> {
    text(value).map(PathBuf::from)
}

fn host(value: TypedValue<'_>) -> Option<String> {
    text(value).and_then(addresses::host)
}

fn name(value: TypedValue<'_>) -> Option<String> {
    let text = text(value)?;
    let is_valid = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '=' | ':' | '.' | '_');
    (!text.is_empty() && text.chars().all(is_valid)).then(|| text.to_owned())
}
