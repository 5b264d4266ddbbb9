//! Memory budgets of queues and caches, and the entry log's open file budget. Every queue is
//! bounded and applies backpressure when full.

use crate::connection::CONNECTION_READ_BYTES_MAX;
use crate::embedded::METADATA_CACHE_BYTES;
use crate::listener::FileBudget;
use crate::memory_manager::OUTBOUND_BYTES_MAX;
use crate::settings::BrokerSettings;
use crate::threads::shard_inbox::READ_BYTES_MAX;
use crate::threads::shard_share::COMMAND_BYTES_MAX;
use hulse_shard::DEAD_LETTER_BYTES_MAX;

/// The memory limit of one queue or cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    /// What the memory is used for.
    pub description: &'static str,
    /// The limit in bytes.
    pub bytes: u64,
    /// The configuration key that controls the limit, if any.
    pub key: Option<&'static str>,
}

/// Idle memory use plus allocator overhead, as measured by `hulse bench`. A topic takes about 1.5
/// kB and a connection about 10 kB.
const BASELINE_BYTES: u64 = 80 * 1024 * 1024;

/// How many sealed segments are kept open for reading, given the current open file limit. This does
/// not limit the number of segments on disk.
#[must_use]
pub fn open_segments_max() -> usize {
    FileBudget::new(hulse_os_io::limits::open_files()).for_segments()
}

/// The broker-wide budgets, including those of the `http` server and the process baseline.
#[must_use]
pub fn budgets(settings: &BrokerSettings, http: impl IntoIterator<Item = Budget>) -> Vec<Budget> {
    let budget = |description, bytes, key| Budget {
        description,
        bytes,
        key,
    };
    let mut all = vec![
        budget(
            "cache of recent entries for tailing reads",
            settings.tail_cache_bytes,
            Some("managedLedgerCacheSizeMB"),
        ),
        budget(
            "large messages being received",
            u64::from(settings.inbound_bytes),
            Some("hulse.largeMessageMemoryMb"),
        ),
        budget(
            match settings.publish_buffer_bytes {
                0 => "pending publishes (no limit set)",
                _ => "pending publishes",
            },
            settings.publish_buffer_bytes,
            Some("maxMessagePublishBufferSizeInMB"),
        ),
        budget(
            "entries and responses waiting to be sent to clients",
            OUTBOUND_BYTES_MAX,
            None,
        ),
        budget(
            "commands queued for shards",
            u64::from(COMMAND_BYTES_MAX) * u64::from(settings.shards),
            Some("hulse.shards"),
        ),
        budget(
            "backlog entries queued for shards",
            READ_BYTES_MAX as u64 * u64::from(settings.shards),
            Some("hulse.shards"),
        ),
        budget(
            "disk I/O buffers",
            hulse_os_io::BUFFER_POOL_BYTES_MAX as u64,
            None,
        ),
        budget(
            "dead letters in flight",
            DEAD_LETTER_BYTES_MAX as u64 * u64::from(settings.shards),
            Some("hulse.shards"),
        ),
    ];
    all.extend(http);
    all.extend(settings.websocket.is_enabled.then_some(budget(
        "messages of WebSocket clients",
        settings.websocket.memory_bytes,
        Some("webSocketPulsarClientMemoryLimitInMB"),
    )));
    all.extend([
        budget(
            "metadata store page cache",
            METADATA_CACHE_BYTES as u64,
            None,
        ),
        budget(
            "process baseline with a few thousand topics and connections (estimate)",
            BASELINE_BYTES,
            None,
        ),
    ]);
    all
}

/// Memory needed to track one unacknowledged or delayed message, including tree overhead.
const TRACKED_MESSAGE_BYTES: u64 = 48;

/// Memory needed to track one producer name.
const PRODUCER_NAME_BYTES: u64 = 150;

/// Estimated budgets per topic, subscription and connection. They are not part of [`budgets`]
/// because the number of those is unbounded.
#[must_use]
pub fn per_entity_budgets(settings: &BrokerSettings) -> Vec<Budget> {
    let topics = &settings.topics;
    let budget = |description, count: u64, bytes, key| Budget {
        description,
        bytes: count.saturating_mul(bytes),
        key: Some(key),
    };
    let unacked = topics.unacked_per_subscription_max;
    vec![
        budget(
            match unacked {
                0 => "unacknowledged messages per subscription (no limit set)",
                _ => {
                    "unacknowledged messages per subscription; maxUnackedMessagesPerBroker limits the total"
                }
            },
            unacked,
            TRACKED_MESSAGE_BYTES,
            "maxUnackedMessagesPerSubscription",
        ),
        budget(
            "delayed messages not yet in a bucket, per topic",
            topics.delayed_max as u64,
            TRACKED_MESSAGE_BYTES,
            "delayedDeliveryMinIndexCountPerBucket",
        ),
        budget(
            "producer names for deduplication, per topic",
            topics.deduplication.producers_max as u64,
            PRODUCER_NAME_BYTES,
            "brokerDeduplicationMaxNumberOfProducers",
        ),
        budget(
            "messages waiting for their consumer, per Key_Shared subscription",
            match topics.key_shared.look_ahead_per_subscription_max {
                0 => unacked,
                max => max as u64,
            },
            TRACKED_MESSAGE_BYTES,
            "keySharedLookAheadMsgInReplayThresholdPerSubscription",
        ),
        budget(
            "entries read but not yet dispatched, per subscription",
            topics.read_bytes_max as u64,
            1,
            "dispatcherMaxReadSizeBytes",
        ),
        Budget {
            description: "read buffer per busy connection",
            bytes: CONNECTION_READ_BYTES_MAX as u64,
            key: None,
        },
    ]
}
