//! What each policy does, in words. `hulse_resources::enforced` is the code that they describe.

/// The label of a field, or "" for a single value; what 0 means in it; and what a negative number
/// means. An empty meaning stands for the number itself.
type Special = [&'static str; 3];

#[derive(Clone, Copy)]
pub struct Meaning {
    pub name: &'static str,
    pub description: &'static str,
    pub special: &'static [Special],
    /// What it means that no level has a value.
    pub absent: &'static str,
    /// The broker's settings that Pulsar's `?applied=true` leaves out, in the order of the fields.
    pub keys: &'static [&'static str],
}

pub const fn policy(name: &'static str, description: &'static str) -> Meaning {
    Meaning {
        name,
        description,
        special: &[],
        absent: "none",
        keys: &[],
    }
}

impl Meaning {
    const fn special(self, special: &'static [Special]) -> Meaning {
        Meaning { special, ..self }
    }

    const fn absent(self, absent: &'static str) -> Meaning {
        Meaning { absent, ..self }
    }

    const fn keys(self, keys: &'static [&'static str]) -> Meaning {
        Meaning { keys, ..self }
    }
}

const fn limit(label: &'static str) -> Special {
    [label, "unlimited", "unlimited"]
}

const LIMIT: &[Special] = &[limit("")];
const OFF: &[Special] = &[["", "off", "off"]];
const RATE: &[Special] = &[limit("messages"), limit("bytes"), ["period", "1s", "1s"]];
const THRESHOLD: &[Special] = &[["", "at once", "off"]];

/// The groups with their policies, the most used first.
#[rustfmt::skip]
pub static GROUPS: &[(&str, &[Meaning])] = &[
    ("Retention and backlog", &[
        policy("retention", "How long acknowledged messages are kept, and up to what size of each topic or partition. Keeping any needs both a time and a size.")
            .special(&[["time", "keep nothing", "unlimited"], ["size", "keep nothing", "unlimited"]]),
        policy("message-ttl", "The age at which the broker acknowledges a message that no consumer has acknowledged.")
            .special(OFF),
        policy("backlog-quota", "The size of the slowest subscription's backlog at which producers wait, producers fail, or the oldest messages are dropped.")
            .special(&[["size", "", "unlimited"]]),
        policy("backlog-quota-age", "The age of the oldest unacknowledged message at which producers wait, producers fail, or the oldest messages are dropped.")
            .special(&[limit("age")]),
        policy("compaction-threshold", "How much new data starts a compaction, which keeps the latest message of each key. If it is off, a topic is compacted only on request.")
            .special(OFF),
    ]),
    ("Creation and deletion", &[
        policy("auto-topic-creation", "Whether a missing topic is created on first use. The number of partitions applies only to the type partitioned.")
            .keys(&["allowAutoTopicCreation", "defaultNumPartitions", "allowAutoTopicCreationType"]),
        policy("auto-subscription-creation", "Whether a missing subscription is created when a consumer subscribes."),
        policy("inactive-topic-policies", "Whether a topic without clients is deleted, after how long, and whether it must have no subscriptions or only no backlog."),
        policy("subscription-expiration-time", "How long a subscription may have no consumer before it is deleted with its backlog.")
            .special(OFF),
    ]),
    ("Delivery", &[
        policy("deduplication", "Whether the broker drops a message whose sequence id it has already stored from that producer."),
        policy("deduplication-snapshot-interval", "How often the producers' sequence ids are saved. They are also saved after a number of entries.")
            .special(OFF).keys(&["brokerDeduplicationSnapshotIntervalSeconds"]),
        policy("delayed-delivery", "Whether Shared subscriptions wait for a message's delivery time. It may come one tick early, and a delay beyond the maximum is refused.")
            .special(&[["max-delay", "unlimited", ""]]),
        policy("entry-filters", "Subscriptions receive only the messages that match this filter, which is 'hulse:' followed by an expression. If the broker has a filter of its own, this has no effect without allowOverrideEntryFilters."),
        policy("subscription-types-enabled", "The subscription types that consumers may use.")
            .absent("all").keys(&["subscriptionTypesEnabled"]),
        policy("silenced-warnings", "The codes of the warnings that the broker does not raise. A topic's list replaces its namespace's."),
    ]),
    ("Limits", &[
        policy("max-topics-per-namespace", "How many persistent topics the namespace may have. Each partition counts.")
            .special(LIMIT).keys(&["maxTopicsPerNamespace"]),
        policy("max-producers-per-topic", "How many producers may connect to a topic or partition.")
            .special(LIMIT),
        policy("max-subscriptions-per-topic", "How many subscriptions a topic may have.")
            .special(LIMIT).keys(&["maxSubscriptionsPerTopic"]),
        policy("max-consumers-per-topic", "How many consumers may connect to a topic or partition, over all its subscriptions.")
            .special(LIMIT),
        policy("max-consumers-per-subscription", "How many consumers may connect to one subscription.")
            .special(LIMIT).keys(&["maxConsumersPerSubscription"]),
        policy("max-unacked-messages-per-consumer", "The number of unacknowledged messages at which a Shared or Key_Shared consumer receives no more.")
            .special(LIMIT),
        policy("max-unacked-messages-per-subscription", "The number of unacknowledged messages at which a Shared or Key_Shared subscription delivers no more.")
            .special(LIMIT),
        policy("max-message-size", "The size of the largest message or batch that the topic accepts.")
            .special(&[["", "the broker's limit", ""]]).keys(&["maxMessageSize"]),
    ]),
    ("Rates", &[
        policy("publish-rate", "How much a topic or partition accepts per second. Faster producers are slowed down.")
            .special(&[limit("messages"), limit("bytes")]).keys(&["maxPublishRatePerTopicInMessages", "maxPublishRatePerTopicInBytes"]),
        policy("dispatch-rate", "How much a topic or partition delivers per period, to all its subscriptions together.")
            .special(RATE),
        policy("subscription-dispatch-rate", "How much a topic or partition delivers per period to each subscription.")
            .special(RATE),
        policy("replicator-dispatch-rate", "How much a topic or partition sends per period to each other cluster.")
            .special(RATE),
        policy("subscribe-rate", "How often one consumer may subscribe to a topic per period.")
            .special(&[limit("subscribes"), ["period", "30s", "30s"]]),
    ]),
    ("Schemas", &[
        policy("schema-compatibility-strategy", "How a new version of a schema must fit the earlier ones."),
        policy("schema-auto-update-compatibility-strategy", "The older form of schema-compatibility-strategy. It applies if neither the topic nor the namespace sets that, and overrides the broker's."),
        policy("is-allow-auto-update-schema", "Whether producers and consumers may register a new schema.")
            .keys(&["isAllowAutoUpdateSchemaEnabled"]),
        policy("schema-validation-enforced", "Whether a topic with a schema refuses producers without one."),
    ]),
    ("Security", &[
        policy("encryption-required", "Whether producers must encrypt their messages."),
        policy("subscription-auth-mode", "With Prefix, the name of a subscription must start with the consumer's role. It has no effect while authorization is off."),
    ]),
    ("Replication and placement", &[
        policy("replication", "The clusters to which messages are copied, including this one."),
        policy("allowed-clusters", "The clusters that replication may be set to. It does not keep clients from using a cluster.")
            .absent("those of the tenant"),
        policy("persistence", "Over how many bookies a new ledger is spread, how many store each entry, and how many must confirm it. It has no effect on a standalone broker, and the mark-delete rate never has one."),
        policy("anti-affinity", "Namespaces with the same group name are spread over different brokers. It has no effect on a standalone broker."),
    ]),
    ("Tiered storage", &[
        policy("offload-policies", "The bucket, credentials and thresholds for offloading, each of which overrides that of the next level. No offload policy has an effect until the broker is configured for tiered storage.")
            .absent("the broker's settings"),
        policy("offload-threshold", "The size of a topic beyond which its oldest closed ledgers are offloaded.")
            .special(THRESHOLD).keys(&["managedLedgerOffloadAutoTriggerSizeThresholdBytes"]),
        policy("offload-threshold-in-seconds", "The age at which a closed ledger is offloaded.")
            .special(THRESHOLD).keys(&["managedLedgerOffloadThresholdInSeconds"]),
        policy("offload-deletion-lag-ms", "How long after a ledger is offloaded its local copy is deleted.")
            .special(&[["", "at once", "never"]]).keys(&["managedLedgerOffloadDeletionLagMs"]),
    ]),
    ("Without effect", &[
        policy("dispatcher-pause-on-ack-state-persistent", "In Pulsar, delivery pauses while a subscription has too many ack holes. Hulse stores this policy, but it has no effect.")
            .absent("off"),
        policy("resourcegroup", "In Pulsar, the namespaces of a resource group share rate limits. Hulse refuses to set one, and a stored one has no effect."),
        policy("shadow-topics", "In Pulsar, these topics are read-only views of this one. Hulse has no shadow topics and refuses to set them."),
    ]),
];
