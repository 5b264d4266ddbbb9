//! Derives session, topic and shard settings from the broker settings.

use crate::BrokerSettings;
use crate::server::Storage;
use hulse_events::Retention;
use hulse_managed_ledger::offload::OffloadSettings;
use hulse_model::ShardId;
use hulse_offload::Offloader;
use hulse_session::{Listeners, SessionSettings};
use hulse_shard::{Shard, ShardSettings};
use hulse_topic::{ProducerNameGenerator, TopicSettings};
use std::sync::Arc;
use std::time::Duration;

/// The Pulsar load manager that sends clients the new broker address on unload.
const EXTENSIBLE_LOAD_MANAGER: &str =
    "org.apache.pulsar.broker.loadbalance.extensions.ExtensibleLoadManagerImpl";

/// The settings for sessions that advertise these listeners.
pub fn session_settings(settings: &BrokerSettings, listeners: Listeners) -> SessionSettings {
    let authentication = &settings.authentication;
    SessionSettings {
        authentication: authentication
            .enabled
            .then_some(hulse_session::AuthenticationPolicy {
                refresh_check_interval: authentication.refresh_check_interval,
                authenticate_original: authentication.authenticate_original,
            }),
        max_message_size: settings.message_size_max,
        keepalive_interval: settings.keep_alive_interval,
        liveness_probe_timeout: settings.liveness_timeout,
        pending_publishes_max: u64::from(settings.pending_publishes_max),
        non_persistent_publishes_max: settings.non_persistent_publishes_max as usize,
        consumer_metadata_bytes_max: settings.consumer_metadata_bytes_max,
        topics_pattern_length_max: settings.topics_pattern_length_max,
        pattern_evaluation_enabled: settings.topics_patterns_evaluated,
        scalable_topics_enabled: settings.scalable_topics_enabled,
        exposes_entry_metadata: settings.exposes_entry_metadata,
        topic_watchers_enabled: settings.topic_watchers_enabled,
        send_assigned_broker_url: settings.load_manager == EXTENSIBLE_LOAD_MANAGER
            && settings.multi_phase_unload,
        schema_validation_enforced: settings.schema_validation_enforced,
        aggregates_by_producer_name: settings.aggregates_by_producer_name,
        transactions_enabled: settings.topics.transactions.is_enabled,
        message_permits_enabled: settings.message_permits,
        listeners,
        ..SessionSettings::with_service_urls(String::new(), None)
    }
}

/// The topic defaults, which policies can override.
pub fn topic_settings(settings: &BrokerSettings) -> TopicSettings {
    let quota = &settings.backlog_quota;
    let retention = Retention {
        age: settings.ledgers.retention_age,
        bytes: settings.ledgers.retention_bytes,
    };
    TopicSettings {
        auto_partitions: match settings.auto_topics_are_partitioned {
            true => settings.auto_partitions,
            false => 0,
        },
        broker_message_size_max: settings.message_size_max,
        backlog_bytes: quota.size_quota(),
        backlog_age: quota.age_quota(),
        backlog_check_interval: match quota.check_enabled {
            true => quota.check_interval,
            false => Duration::ZERO,
        },
        idle_timeout_after_write: settings.ledgers.rollover_age_max,
        has_retention: retention.is_enabled(),
        retention_age: retention.age,
        entry_filter_locked: settings.topics.entry_filter.is_some()
            && !settings.allow_filter_override,
        replicated_subscriptions: hulse_topic::ReplicatedSubscriptionSettings {
            cluster: settings.cluster.clone(),
            ..settings.topics.replicated_subscriptions.clone()
        },
        ..settings.topics.clone()
    }
}

/// Creates the driver of the object stores.
pub(crate) fn new_offloader(settings: &BrokerSettings, storage: &Storage) -> Arc<Offloader> {
    let own = hulse_offload::Settings {
        keeps_objects: storage.is_metadata_stale,
        ..settings.offloader.clone()
    };
    let locations = Arc::clone(&settings.ledgers.offload);
    Arc::new(Offloader::new(own, locations, Arc::clone(&storage.ledgers)))
}

/// A shard's part of the entry cache.
pub(crate) fn cache_bytes(settings: &BrokerSettings) -> usize {
    let bytes = settings.tail_cache_bytes / u64::from(settings.shards.max(1));
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

/// Creates shard `index`. `instance` must be unique to this start.
pub fn new_shard(
    settings: &BrokerSettings,
    index: usize,
    instance: u64,
    requires_leases: bool,
) -> Shard {
    let shards = u64::from(settings.shards.max(1));
    let prefix = format!("{}-{instance}", settings.cluster);
    let shard_settings = ShardSettings {
        shard_index: (ShardId(index as u32), settings.shards.max(1) as usize),
        topic: Arc::new(topic_settings(settings)),
        names: Arc::new(ProducerNameGenerator::new(prefix, index as u64, shards)),
        log: hulse_topic_log::Settings {
            managed_ledger: hulse_managed_ledger::Settings {
                // The log limits a record to a quarter of a segment.
                cursor_part_bytes_max: (settings.ledgers.cursor_part_bytes_max)
                    .min(settings.segment_bytes as usize / 8),
                entry_metadata: settings.entry_metadata,
                skip_missing_entries: settings.topics.skip_unreadable_entries,
                offload: Arc::new(OffloadSettings {
                    cluster: settings.cluster.clone(),
                    ..OffloadSettings::clone(&settings.ledgers.offload)
                }),
                ..settings.ledgers.clone()
            },
            cache_bytes: cache_bytes(settings),
        },
        requires_leases,
        cluster: settings.cluster.clone(),
        topic_policies_enabled: settings.topic_policies_enabled,
    };
    Shard::new(shard_settings)
}
