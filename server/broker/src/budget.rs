//! The memory that queues and caches may take, added up. Each of them has a limit, and a full one pushes back. And the files
//! that the log keeps open.

use crate::connection::CONNECTION_READ_BYTES_MAX;
use crate::http::{BODIES_BYTES_MAX, MESSAGES_BYTES_MAX};
use crate::listener::FileBudget;
use crate::memory_manager::{INBOUND_BYTES_MAX, OUTBOUND_BYTES_MAX};
use crate::server::METADATA_CACHE_BYTES;
use crate::settings::BrokerSettings;
use crate::threads::shard_inbox::{COMMAND_BYTES_MAX, READ_BYTES_MAX};
use hulse_shard::DEAD_LETTER_BYTES_MAX;

/// One of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    /// What it holds.
    pub description: &'static str,
    /// The most it holds, bytes.
    pub bytes: u64,
    /// The key that changes it, if one does.
    pub key: Option<&'static str>,
}

/// What is there without any message, and what the allocator holds beside what is in use: seen in `hulse bench`. A topic
/// takes some 1.5 kB, a connection some 10.
const BASELINE_BYTES: u64 = 80 * 1024 * 1024;

/// Old segments of the log that stay open for whoever reads them, of all the files that this process may open now. The log may
/// have any number more.
#[must_use]
pub fn open_segments_max() -> usize {
    FileBudget::new(hulse_os_io::limits::open_files()).for_segments()
}

/// What all clients together may fill, and the program itself.
#[must_use]
pub fn budgets(settings: &BrokerSettings) -> Vec<Budget> {
    let budget = |description, bytes, key| Budget {
        description,
        bytes,
        key,
    };
    vec![
        budget(
            "entries just written, for those who read along",
            settings.tail_cache_bytes,
            Some("managedLedgerCacheSizeMB"),
        ),
        budget(
            "large messages that are being read",
            u64::from(INBOUND_BYTES_MAX),
            None,
        ),
        budget(
            match settings.publish_buffer_bytes {
                0 => "messages without a receipt: no limit is set",
                _ => "messages without a receipt, wherever they wait",
            },
            settings.publish_buffer_bytes,
            Some("maxMessagePublishBufferSizeInMB"),
        ),
        budget(
            "entries and answers that clients have not read",
            OUTBOUND_BYTES_MAX,
            None,
        ),
        budget(
            "requests in front of the desks",
            u64::from(COMMAND_BYTES_MAX) * u64::from(settings.shards),
            Some("hulse.shards"),
        ),
        budget(
            "old entries in front of the desks",
            READ_BYTES_MAX as u64 * u64::from(settings.shards),
            Some("hulse.shards"),
        ),
        budget(
            "pieces of the disk that are being written or read",
            hulse_os_io::LARGE_PAGES_BYTES_MAX as u64,
            None,
        ),
        budget(
            "dead letters on their way",
            DEAD_LETTER_BYTES_MAX as u64 * u64::from(settings.shards),
            Some("hulse.shards"),
        ),
        budget("bodies of HTTP requests", BODIES_BYTES_MAX, None),
        budget("messages shown over HTTP", MESSAGES_BYTES_MAX, None),
        budget("pages of the metadata", METADATA_CACHE_BYTES as u64, None),
        budget(
            "the program, some thousands of topics and connections (an estimate)",
            BASELINE_BYTES,
            None,
        ),
    ]
}

/// What a topic remembers of one message that was delivered, or waits for its time, with what a tree takes beside it, bytes.
const TRACKED_MESSAGE_BYTES: u64 = 48;

/// What it remembers of a producer's name, bytes.
const PRODUCER_NAME_BYTES: u64 = 150;

/// What single topics, subscriptions and connections may remember of messages and clients: estimates, and no part of [`budgets`], since
/// there may be any number of them.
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
                0 => "messages of a subscription without an ack: no limit is set",
                _ => {
                    "messages of a subscription without an ack; of all together maxUnackedMessagesPerBroker"
                }
            },
            unacked,
            TRACKED_MESSAGE_BYTES,
            "maxUnackedMessagesPerSubscription",
        ),
        budget(
            "messages of a topic that wait for their time and are in no bucket yet",
            topics.delayed_max as u64,
            TRACKED_MESSAGE_BYTES,
            "delayedDeliveryMinIndexCountPerBucket",
        ),
        budget(
            "names of a topic's producers, with deduplication",
            topics.deduplication.producers_max as u64,
            PRODUCER_NAME_BYTES,
            "brokerDeduplicationMaxNumberOfProducers",
        ),
        budget(
            "messages of a Key_Shared subscription that wait for their consumers",
            match topics.key_shared.look_ahead_per_subscription_max {
                0 => unacked,
                max => max as u64,
            },
            TRACKED_MESSAGE_BYTES,
            "keySharedLookAheadMsgInReplayThresholdPerSubscription",
        ),
        budget(
            "entries that a subscription has read and nobody takes yet",
            topics.read_bytes_max as u64,
            1,
            "dispatcherMaxReadSizeBytes",
        ),
        Budget {
            description: "what a busy connection reads at once",
            bytes: CONNECTION_READ_BYTES_MAX as u64,
            key: None,
        },
    ]
}
