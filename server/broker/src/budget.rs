//! The memory that queues and caches may take, added up. Each of them has a limit, and a full one pushes back. And the files
//! that the log keeps open.

use crate::connection::CONNECTION_READ_BYTES_MAX;
use crate::http::{BODIES_BYTES_MAX, MESSAGES_BYTES_MAX};
use crate::listener::Files;
use crate::memory_room::{ARRIVING_BYTES_MAX, LEAVING_BYTES_MAX};
use crate::running::METADATA_CACHE_BYTES;
use crate::settings::BrokerSettings;
use crate::threads::desk_inbox::{LETTER_BYTES_MAX, READ_BYTES_MAX};
use hulse_shard::DEAD_LETTER_BYTES_MAX;

/// One of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    /// What it holds.
    pub what: &'static str,
    /// The most it holds, bytes.
    pub bytes: u64,
    /// The key that changes it, if one does.
    pub key: Option<&'static str>,
}

/// What is there without any message, and what the allocator holds beside what is in use: seen in `hulse bench`. A topic
/// takes some 1.5 kB, a connection some 10.
const PROGRAM_BYTES: u64 = 80 * 1024 * 1024;

/// Old segments of the log that stay open for whoever reads them, of all the files that this process may open now. The log may
/// have any number more.
#[must_use]
pub fn segment_files() -> usize {
    Files::new(hulse_os_io::limits::open_files()).for_segments()
}

/// What all clients together may fill, and the program itself.
#[must_use]
pub fn budgets(settings: &BrokerSettings) -> Vec<Budget> {
    let budget = |what, bytes, key| Budget { what, bytes, key };
    vec![
        budget(
            "entries just written, for those who read along",
            settings.tail_cache_bytes,
            Some("managedLedgerCacheSizeMB"),
        ),
        budget(
            "large messages that are being read",
            u64::from(ARRIVING_BYTES_MAX),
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
            LEAVING_BYTES_MAX,
            None,
        ),
        budget(
            "requests in front of the desks",
            u64::from(LETTER_BYTES_MAX) * u64::from(settings.shards),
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
            PROGRAM_BYTES,
            None,
        ),
    ]
}

/// What a topic remembers of one message that was delivered, or waits for its time, with what a tree takes beside it, bytes.
const REMEMBERED_BYTES: u64 = 48;

/// What it remembers of a producer's name, bytes.
const NAME_BYTES: u64 = 150;

/// What single topics, subscriptions and connections may remember of messages and clients: estimates, and no part of [`budgets`], since
/// there may be any number of them.
#[must_use]
pub fn budgets_of_each(settings: &BrokerSettings) -> Vec<Budget> {
    let topics = &settings.topics;
    let budget = |what, count: u64, bytes, key| Budget {
        what,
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
            REMEMBERED_BYTES,
            "maxUnackedMessagesPerSubscription",
        ),
        budget(
            "messages of a topic that wait for their time and are in no bucket yet",
            topics.delayed_max as u64,
            REMEMBERED_BYTES,
            "delayedDeliveryMinIndexCountPerBucket",
        ),
        budget(
            "names of a topic's producers, with deduplication",
            topics.deduplication.producers_max as u64,
            NAME_BYTES,
            "brokerDeduplicationMaxNumberOfProducers",
        ),
        budget(
            "messages of a Key_Shared subscription that wait for their consumers",
            match topics.keys.ahead_per_subscription_max {
                0 => unacked,
                most => most as u64,
            },
            REMEMBERED_BYTES,
            "keySharedLookAheadMsgInReplayThresholdPerSubscription",
        ),
        budget(
            "entries that a subscription has read and nobody takes yet",
            topics.read_bytes_max as u64,
            1,
            "dispatcherMaxReadSizeBytes",
        ),
        Budget {
            what: "what a busy connection reads at once",
            bytes: CONNECTION_READ_BYTES_MAX as u64,
            key: None,
        },
    ]
}
