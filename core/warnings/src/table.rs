//! Every warning. `cargo xtask generate` makes `docs/reference/warnings.md` from this table.
//!
//! To find where a warning is raised, search for its `Code`. Its name must stay once it is released.

use crate::Language::{self, *};
use std::time::Duration;

/// One row of the table. The texts are Markdown that also reads well in a terminal.
#[derive(Clone, Copy, Debug)]
pub struct Definition {
    /// What the broker has seen. Only the manual shows it.
    pub condition: &'static str,
    /// One sentence on what will go wrong.
    pub effect: &'static str,
    /// What to do.
    pub advice: &'static str,
    /// The setting that does so in each language.
    pub settings: &'static [(Language, &'static str)],
}

macro_rules! table {
    ($first:ident $first_name:literal $first_row:tt $($code:ident $name:literal $row:tt)*) => {
        /// Identifies a warning.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[expect(missing_docs, reason = "each has its definition")]
        pub enum Code { $first, $($code),* }

        impl Code {
            /// In the order of the table.
            pub const ALL: &[Code] = &[Code::$first, $(Code::$code),*];

            /// All names, with bars between them.
            pub const NAMES: &str = concat!($first_name $(, "|", $name)*);

            /// The name that users see.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self { Code::$first => $first_name, $(Code::$code => $name),* }
            }

            /// Its row.
            #[must_use]
            pub fn definition(self) -> Definition {
                match self { Code::$first => Definition $first_row, $(Code::$code => Definition $row),* }
            }
        }
    };
}

impl Code {
    /// How long a warning must go without being withdrawn before it is shown.
    pub(crate) fn delay(self) -> Duration {
        match self {
            // Until its first ack, a consumer with batch index acks looks the same.
            Code::EndlessBatch => Duration::from_secs(30),
            _ => Duration::ZERO,
        }
    }
}

table! {
    LateSubscription "late-subscription" {
        condition: "A subscription is created at the latest position, after messages that were stored since the topic was loaded, and that no other subscription gets or has given up. A seek withdraws the warning.",
        effect: "The subscription began after messages were published, and does not get those.",
        advice: "To get those that are still stored, run `hulse subscriptions reset --to earliest`. Next time, subscribe before you publish, or start at the earliest position.",
        settings: &[
            (Java, "subscriptionInitialPosition(SubscriptionInitialPosition.Earliest)"),
            (Python, "initial_position=pulsar.InitialPosition.Earliest"),
            (Node, "subscriptionInitialPosition: 'Earliest'"),
            (Cpp, "setSubscriptionInitialPosition(InitialPositionEarliest)"),
            (Go, "SubscriptionInitialPosition: pulsar.SubscriptionPositionEarliest"),
            (PulsarRs, "ConsumerOptions::with_initial_position(InitialPosition::Earliest)"),
            (PulsarFlex, "readFromBeginning: true"),
            (HulseClient, "initial_position(InitialPosition::Earliest)"),
            (CommandLine, "--position earliest"),
            (WebSocket, "subscriptionInitialPosition=Earliest"),
        ],
    }
    MixedKeyBatch "mixed-key-batch" {
        condition: "A sampled batch on a Key_Shared subscription has a message whose key is not the batch's.",
        effect: "A batch has several keys and goes to one consumer, so a key's messages can be processed out of order.",
        advice: "Have the producer batch by key, or turn batching off, which Go needs with ordering keys.",
        settings: &[
            (Java, "batcherBuilder(BatcherBuilder.KEY_BASED)"),
            (Python, "batching_type=pulsar.BatchingType.KeyBased"),
            (Node, "batchingType: 'KeyBasedBatching'"),
            (Cpp, "setBatchingType(ProducerConfiguration::KeyBasedBatching)"),
            (Go, "BatcherBuilderType: pulsar.KeyBasedBatchBuilder"),
        ],
    }
    UnretainedMessages "unretained-messages" {
        condition: "A sampled send goes to a topic without a subscription, retention or compaction, while no reader is connected. Any of the three withdraws the warning.",
        effect: "The topic has no subscription and no retention, so its messages will be deleted.",
        advice: "Run `hulse subscriptions create --position earliest`, or set the policy `retention`.",
        settings: &[],
    }
    IgnoredDelay "ignored-delay" {
        condition: "An Exclusive or Failover subscription delivers a message more than half a second before its time.",
        effect: "Delayed messages arrive at once, because this type of subscription ignores delays.",
        advice: "Use a Shared or Key_Shared subscription.",
        settings: &[
            (Java, "subscriptionType(SubscriptionType.Shared)"),
            (Python, "consumer_type=pulsar.ConsumerType.Shared"),
            (Node, "subscriptionType: 'Shared'"),
            (Cpp, "setConsumerType(ConsumerShared)"),
            (Go, "Type: pulsar.Shared"),
            (PulsarRs, "with_subscription_type(SubType::Shared)"),
            (PulsarFlex, "subType: Consumer.SUB_TYPES.SHARED"),
            (HulseClient, "subscription_type(SubscriptionType::Shared)"),
            (CommandLine, "--type shared"),
            (WebSocket, "subscriptionType=Shared"),
        ],
    }
    ExpiredMessages "expired-messages" {
        condition: "The TTL takes unacknowledged messages. The count is in entries.",
        effect: "The TTL deletes messages that the subscription has not acknowledged.",
        advice: "Drain the backlog sooner, or raise the policy `message-ttl`.",
        settings: &[],
    }
    EvictedMessages "evicted-messages" {
        condition: "A quota with `consumer_backlog_eviction` takes unacknowledged messages. The count is in entries.",
        effect: "The backlog quota deletes messages that the subscription has not acknowledged.",
        advice: "Drain the backlog sooner, raise the quota, or give it the action `producer_request_hold`.",
        settings: &[],
    }
    DeletedBacklog "deleted-backlog" {
        condition: "A subscription expires, or a replicator's cluster is removed, while it has a backlog. The count is in entries.",
        effect: "A policy has deleted the subscription or replicator, so it will never get the messages of its backlog.",
        advice: "Raise the policy `subscription-expiration-time`, or wait for an empty backlog before you remove a cluster.",
        settings: &[],
    }
    ExpiredDelivery "expired-delivery" {
        condition: "A durable subscription delivers an entry whose publish time is older than the TTL.",
        effect: "Consumers get messages that are older than the TTL, because delivery does not wait for expiry.",
        advice: "If that matters, check each message's publish time.",
        settings: &[],
    }
    LateReplication "late-replication" {
        condition: "A replicator starts at the latest position, after stored messages.",
        effect: "Replication began after messages were published, so the other cluster will never get those.",
        advice: "Set `replicationStartAt=earliest` before you add a cluster.",
        settings: &[],
    }
    EndlessBatch "endless-batch" {
        condition: "Python, Node.js or C++ has had a partly hidden batch for 30 seconds. An ack of that batch, any batch index ack or cumulative ack, or a disconnect withdraws the warning.",
        effect: "Part of a batch is filtered or acknowledged, and without batch index acks the library never acknowledges the rest.",
        advice: "Enable batch index acks.",
        settings: &[
            (Python, "batch_index_ack_enabled=True"),
            (Node, "batchIndexAckEnabled: true"),
            (Cpp, "setBatchIndexAckEnabled(true)"),
        ],
    }
    FalseDuplicate "false-duplicate" {
        condition: "Deduplication drops a send whose sequence id its producer has recently left out, or has just used for another payload.",
        effect: "New messages are confirmed and dropped as duplicates, because their sequence ids do not rise.",
        advice: "Leave the ids to the library, or begin at 1 and give each new message a higher id than the last, also after a restart.",
        settings: &[],
    }
    UnnamedProducer "unnamed-producer" {
        condition: "Under deduplication, a producer without a name begins with a sequence id of its application.",
        effect: "The producer sets sequence ids but no name, so what it sends again after a restart is stored twice.",
        advice: "Give the producer a name that stays the same.",
        settings: &[
            (Java, "producerName(NAME)"),
            (Python, "producer_name=NAME"),
            (Node, "producerName: NAME"),
            (Cpp, "setProducerName(NAME)"),
            (Go, "Name: NAME"),
            (HulseClient, "name(NAME)"),
            (WebSocket, "producerName=NAME"),
        ],
    }
    ForgottenProducer "forgotten-producer" {
        condition: "Deduplication forgets a named producer because the topic has too many.",
        effect: "The topic has forgotten a producer's sequence id, so what that sends again is stored twice.",
        advice: "Use fewer names, or raise `brokerDeduplicationMaxNumberOfProducers`.",
        settings: &[],
    }
    MovedKeys "moved-keys" {
        condition: "Partitions are added while a subscription's first unacknowledged entry has a key.",
        effect: "Keys have moved to new partitions, so their new messages can overtake those in the backlog.",
        advice: "Pause the producers until the backlog is drained.",
        settings: &[],
    }
    LateCompaction "late-compaction" {
        condition: "Compaction begins on a topic that has deleted messages since it was loaded.",
        effect: "Messages were deleted before compaction began, so the compacted topic can lack keys.",
        advice: "Publish those keys again. For new topics, set the policy `compaction-threshold` first.",
        settings: &[],
    }
    KeylessCompaction "keyless-compaction" {
        condition: "A compaction removes messages without a key. The count is in messages.",
        effect: "Readers of the compacted topic miss the messages that have no key.",
        advice: "Give every message a key, or set `topicCompactionRetainNullKey=true`.",
        settings: &[],
    }
    GoTransactionBatch "go-transaction-batch" {
        condition: "A Go producer with batching sends in a transaction.",
        effect: "Go's batches keep an earlier transaction's id, so messages are sent in the wrong transaction.",
        advice: "Turn batching off.",
        settings: &[(Go, "DisableBatching: true")],
    }
    GoTransactionAck "go-transaction-ack" {
        condition: "A Go consumer without batch index acks acknowledges a sampled batch in a transaction.",
        effect: "Go acknowledges a whole batch in the transaction of its last message, so an abort can lose or repeat the others.",
        advice: "Enable batch index acks, or do not batch the input.",
        settings: &[(Go, "EnableBatchIndexAcknowledgment: true")],
    }
    MixedTransactionProducer "mixed-transaction-producer" {
        condition: "A Java producer sends batches, and sends both in and outside of transactions.",
        effect: "Java can put a plain message into a transaction's batch, where an abort loses it.",
        advice: "Use a second producer for the plain messages, or turn batching off.",
        settings: &[(Java, "enableBatching(false)")],
    }
    CumulativeTransactionAck "cumulative-transaction-ack" {
        condition: "A library other than `hulse-client` sends a cumulative ack in a transaction.",
        effect: "After a reconnect or an abort, a cumulative ack in a transaction can commit the same input twice.",
        advice: "Acknowledge each message.",
        settings: &[(Java, "acknowledgeAsync(id, transaction)")],
    }
    LateCommit "late-commit" {
        condition: "A commit arrives after its transaction has timed out. The warning is on the coordinator's topic, in `pulsar/system`.",
        effect: "A transaction timed out before its commit, so its messages are lost unless the application sends them again.",
        advice: "Raise the transaction's timeout above the longest outage. In Flink, that is `pulsar.sink.transactionTimeoutMillis`.",
        settings: &[],
    }
    UnsupportedChunks "unsupported-chunks" {
        condition: "The `pulsar` crate or pulsar-flex is sent a chunk.",
        effect: "The library does not join chunks, so the application gets each as a message.",
        advice: "Turn chunking off in the producers, or consume with another library.",
        settings: &[],
    }
    UnsupportedPartialBatch "unsupported-partial-batch" {
        condition: "The `pulsar` crate or pulsar-flex is sent a partly hidden batch.",
        effect: "The library also shows the filtered, skipped and acknowledged messages of a batch.",
        advice: "Turn batching off in the producers, or check again in the consumer.",
        settings: &[],
    }
    IncompatibleCompression "incompatible-compression" {
        condition: "A sampled send of the `pulsar` crate has Snappy, or that crate is sent Java's zlib.",
        effect: "Other libraries discard the `pulsar` crate's Snappy, and it cannot read Java's zlib.",
        advice: "Compress with LZ4 or ZSTD.",
        settings: &[],
    }
    DiscardedMessage "discarded-message" {
        condition: "An ack says that the library could not decompress, decrypt or unpack an entry.",
        effect: "The library acknowledges messages that it cannot read, so the application never gets them.",
        advice: "Correct the codec or the key, and seek back.",
        settings: &[],
    }
    ConsumerOfDeletedTopic "consumer-of-deleted-topic" {
        condition: "A topic is deleted under a Java consumer that has no pattern, while auto-creation is off.",
        effect: "The consumer has given up, and gets nothing even if the topic is created again.",
        advice: "Create the topic, and restart the consumer.",
        settings: &[],
    }
    SkippedAfterDelivery "skipped-after-delivery" {
        condition: "An operator skips a message that a consumer has.",
        effect: "The consumer already has a skipped message, and can still process it.",
        advice: "Close the consumer before you skip.",
        settings: &[],
    }
    DeadLetterSchema "dead-letter-schema" {
        condition: "A topic whose name ends in `-DLQ` or `-RETRY` refuses a producer's schema.",
        effect: "The topic refuses the schema of a failed message, so the library cannot move that message here.",
        advice: "Set this topic's policy `schema-compatibility-strategy` to `ALWAYS_COMPATIBLE`.",
        settings: &[],
    }
    StaleSubscriptionPosition "stale-subscription-position" {
        condition: "A snapshot for replicated subscriptions times out. The next complete one withdraws the warning.",
        effect: "Subscriptions' positions are not replicated, so a consumer that changes clusters will get many repeats.",
        advice: "Check that the named cluster replicates this topic back, and has `enableReplicatedSubscriptions=true`.",
        settings: &[],
    }
    LongNames "long-names" {
        condition: "In a cluster, a subscription is created whose name, with its topic's, exceeds 415 bytes.",
        effect: "The names are too long for a ledger's label, so a restore of the metadata can lose what is newer than its backup.",
        advice: "Use shorter names, or back up often.",
        settings: &[],
    }
    OversizedMessage "oversized-message" {
        condition: "A WebSocket of a single topic is closed because a message exceeds its memory.",
        effect: "A message is too large for a WebSocket, which will never receive it.",
        advice: "Raise `webSocketPulsarClientMemoryLimitInMB` to twice the message's size, or use another client.",
        settings: &[],
    }
}
