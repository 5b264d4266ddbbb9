//! From the broker's settings to those of each room.

use crate::BrokerSettings;
use hulse_bookie::{BookieRequest, LocalEffect, LocalLedgerStore};
use hulse_events::Retention;
use hulse_model::ShardId;
use hulse_session::{Listeners, SessionSettings};
use hulse_shard::{Shard, ShardSettings};
use hulse_topic::{NameSource, TopicSettings};
use std::sync::Arc;
use std::time::Duration;

/// The bookie's name in the metadata of ledgers. It is the only one there is and has no address.
const BOOKIE_ID: &str = "hulse-standalone";

/// Pulsar's load manager that tells clients where a topic is when it unloads it.
const EXTENSIBLE_LOAD_MANAGER: &str =
    "org.apache.pulsar.broker.loadbalance.extensions.ExtensibleLoadManagerImpl";

/// For sessions that are reached so.
pub fn session_settings(settings: &BrokerSettings, listeners: Listeners) -> SessionSettings {
    SessionSettings {
        max_message_size: settings.message_size_max,
        keepalive_interval: settings.keep_alive_interval,
        liveness_probe_timeout: settings.liveness_timeout,
        pending_publishes_max: u64::from(settings.pending_publishes_max),
        passing_publishes_max: settings.passing_publishes_max as usize,
        consumer_metadata_bytes_max: settings.consumer_metadata_bytes_max,
        topics_pattern_length_max: settings.topics_pattern_length_max,
        topics_patterns_evaluated: settings.topics_patterns_evaluated,
        topic_watchers_offered: settings.topic_watchers_offered,
        assigned_addresses_told: settings.load_manager == EXTENSIBLE_LOAD_MANAGER
            && settings.unloads_in_phases,
        schema_updates_allowed: settings.schema_updates_allowed,
        schema_validation_enforced: settings.schema_validation_enforced,
        message_permits_enabled: settings.message_permits,
        listeners,
        ..SessionSettings::advertising(String::new(), None)
    }
}

/// For topics, where their namespace says nothing else.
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
        backlog_bytes: quota.of_bytes(),
        backlog_age: quota.of_age(),
        backlog_check_interval: match quota.is_checked {
            true => quota.check_interval,
            false => Duration::ZERO,
        },
        idle_before_sleep_after_writing: settings.ledgers.rollover_age_max,
        is_retained: retention.keeps_something(),
        keeps_its_filter: settings.topics.entry_filter.is_some()
            && !settings.policies_replace_filter,
        ..settings.topics.clone()
    }
}

/// Shard `number` of `settings.shards`, and what it asks of the bookie before anything else. `instance` is a number that
/// no earlier start had. `collects`: entries of ledgers that nobody knows may go.
pub fn shard(
    settings: &BrokerSettings,
    number: usize,
    instance: u64,
    collects: bool,
) -> (Shard, Vec<BookieRequest>) {
    let shards = u64::from(settings.shards.max(1));
    let prefix = format!("{}-{instance}", settings.cluster);
    let shard_settings = ShardSettings {
        place: (ShardId(number as u32), settings.shards.max(1) as usize),
        topic: Arc::new(topic_settings(settings)),
        names: Arc::new(NameSource::new(prefix, number as u64, shards)),
        log: hulse_topic_log::Settings {
            managed_ledger: hulse_managed_ledger::Settings {
                // What the log takes at most is a quarter of a segment.
                cursor_part_bytes_max: (settings.ledgers.cursor_part_bytes_max)
                    .min(settings.segment_bytes as usize / 8),
                ..settings.ledgers.clone()
            },
            cache_bytes: usize::try_from(settings.tail_cache_bytes / shards).unwrap_or(usize::MAX),
        },
    };
    let mut ledgers = LocalLedgerStore::new(BOOKIE_ID);
    let mut effects = Vec::new();
    if number == 0 && collects {
        // Entries of deleted ledgers are looked for once in the process.
        ledgers.start(&mut effects);
    }
    let requests = effects.into_iter().filter_map(|effect| match effect {
        LocalEffect::Bookie(request) => Some(request),
        // The collection begins at the bookie; it asks for keys when that has answered.
        LocalEffect::Metadata(_) | LocalEffect::Reply(_) => None,
    });
    (Shard::new(shard_settings, ledgers), requests.collect())
}
