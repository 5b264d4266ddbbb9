//! Every policy of namespaces and topics.

use super::EmptyBody::{Keeps, Refused, Removes};
use super::Encoding::{self, Flag, Path, Query};
use super::Shape::{Choice, Fields, Fraction, Int, List, Long, Map, Quotas, Switch, Text};
use super::Source::{InCluster, Key, Number, OneOf};
use super::Unset::{Blank, EmptyMap, False, NoContent, NoContentOrList};
use super::{Field, Policy, field, policy, route};
use crate::enforced::values::*;
use std::time::Duration;

const DELETE: &[&str] = &["DELETE"];
const POST: &[&str] = &["POST"];
const POST_DELETE: &[&str] = &["POST", "DELETE"];
const PUT: &[&str] = &["PUT"];
const PUT_DELETE: &[&str] = &["PUT", "DELETE"];

const AUTO_TOPICS: &[Field] = &[
    field("allowAutoTopicCreation", "allow", Switch),
    field("defaultNumPartitions", "partitions", Int(0)),
    field("topicType", "type", Choice("non-partitioned|partitioned")),
];

/// In the order of their fields.
#[rustfmt::skip]
pub static POLICIES: &[Policy] = &[
    policy("allowed_clusters", "ALLOW_CLUSTERS", List(&Text))
        .namespace(route("allowedClusters", POST))
        .initial("[]"),
    policy("antiAffinityGroup", "ANTI_AFFINITY", Text)
        .namespace(route("antiAffinity", POST_DELETE).encoding(Encoding::Text)),
    policy("autoSubscriptionCreationOverride", "AUTO_SUBSCRIPTION_CREATION", Fields(&[
        field("allowAutoSubscriptionCreation", "allow", Switch).broker(Key("allowAutoSubscriptionCreation")),
    ]))
        .namespace(route("autoSubscriptionCreation", POST_DELETE))
        .topic(route("autoSubscriptionCreation", POST_DELETE), Removes, Blank)
        .enforce(|it, value| it.auto_subscriptions = value["allowAutoSubscriptionCreation"].as_bool()),
    policy("autoTopicCreationOverride", "AUTO_TOPIC_CREATION", Fields(AUTO_TOPICS))
        .checked_apart()
        .namespace(route("autoTopicCreation", POST_DELETE))
        .enforce(|it, value| it.auto_topics = auto_topics(value)),
    policy("backlog_quota_map", "BACKLOG", Quotas)
        .checked_apart()
        .namespace(route("backlogQuotaMap", POST_DELETE))
        .topic(route("backlogQuotaMap", POST_DELETE), Removes, EmptyMap)
        .enforce(|it, value| (it.backlog_bytes, it.backlog_age) = (size_quota(value), age_quota(value))),
    policy("clusterSubscribeRate", "RATE", Fields(&[
        field("subscribeThrottlingRatePerConsumer", "subscribes", Int(-1)).broker(Key("subscribeThrottlingRatePerConsumer")),
        field("ratePeriodInSecond", "period", Int(30)).broker(Key("subscribeRatePeriodPerConsumerInSecond")),
    ]))
        .by_cluster()
        .namespace(route("subscribeRate", POST_DELETE))
        .topic(route("subscribeRate", POST_DELETE), Keeps, Blank)
        .enforce(|it, value| it.subscribe_rate = subscribe_rate(value)),
    policy("compaction_threshold", "COMPACTION", Long(0))
        .namespace(route("compactionThreshold", PUT_DELETE))
        .topic(route("compactionThreshold", POST_DELETE).below_zero("Invalid value for compactionThreshold"), Refused, Blank)
        .broker(Key("brokerServiceCompactionThresholdInBytes"))
        .enforce(|it, value| it.compaction_threshold = limit(value)),
    policy("deduplicationEnabled", "DEDUPLICATION", Switch)
        .namespace(route("deduplication", POST_DELETE))
        .topic(route("deduplicationEnabled", POST_DELETE), Removes, Blank)
        .broker(Key("brokerDeduplicationEnabled"))
        .enforce(|it, value| it.deduplication = value.as_bool()),
    policy("deduplicationSnapshotIntervalSeconds", "DEDUPLICATION_SNAPSHOT", Int(0))
        .namespace(route("deduplicationSnapshotInterval", POST).below_zero("interval must be greater than or equal to 0"))
        .topic(route("deduplicationSnapshotInterval", POST_DELETE).below_zero("interval must be 0 or more"), Removes, Blank)
        .enforce(|it, value| it.deduplication_snapshot_interval = value.is_i64().then(|| duration(value, 1))),
    policy("delayed_delivery_policies", "DELAYED_DELIVERY", Fields(&[
        field("tickTime", "tick", Long(0)).broker(Key("delayedDeliveryTickTimeMillis")),
        field("active", "active", Switch).broker(Key("delayedDeliveryEnabled")),
        field("maxDeliveryDelayInMillis", "max-delay", Long(0)).broker(Key("delayedDeliveryMaxDelayInMillis")),
    ]))
        .namespace(route("delayedDelivery", POST_DELETE))
        .topic(route("delayedDelivery", POST_DELETE), Removes, Blank)
        .enforce(|it, value| it.delayed_delivery = delayed_delivery(value)),
    policy("dispatcherPauseOnAckStatePersistentEnabled", "DISPATCHER_PAUSE_ON_ACK_STATE_PERSISTENT", Switch)
        .topic(route("dispatcherPauseOnAckStatePersistent", POST_DELETE).encoding(Flag), Removes, False),
    policy("encryption_required", "ENCRYPTION", Switch)
        .namespace(route("encryptionRequired", POST))
        .initial("false")
        .enforce(|it, value| it.encryption_required = value.as_bool()),
    policy("entryFilters", "ENTRY_FILTERS", Fields(&[
        field("entryFilterNames", "names", Text).broker(Key("entryFilterNames")),
    ]))
        .namespace(route("entryFilters", POST_DELETE))
        .topic(route("entryFilters", POST_DELETE), Removes, Blank)
        .enforce(|it, value| it.entry_filter = entry_filter(value)),
    policy("inactive_topic_policies", "INACTIVE_TOPIC", Fields(&[
        field("inactiveTopicDeleteMode", "mode", Choice("delete_when_no_subscriptions|delete_when_subscriptions_caught_up")).broker(Key("brokerDeleteInactiveTopicsMode")),
        field("maxInactiveDurationSeconds", "after", Int(0)).broker(Key("brokerDeleteInactiveTopicsMaxInactiveDurationSeconds|brokerDeleteInactiveTopicsFrequencySeconds")),
        field("deleteWhileInactive", "delete", Switch).broker(Key("brokerDeleteInactiveTopicsEnabled")),
    ]))
        .namespace(route("inactiveTopicPolicies", POST_DELETE))
        .topic(route("inactiveTopicPolicies", POST_DELETE), Removes, Blank)
        .enforce(|it, value| it.inactive_topics = Some(inactive_topics(value).unwrap_or_default())),
    policy("is_allow_auto_update_schema", "SCHEMA_COMPATIBILITY_STRATEGY", Switch)
        .namespace(route("isAllowAutoUpdateSchema", POST))
        .initial("true")
        .enforce(|it, value| it.schema_updates_allowed = value.as_bool()),
    policy("max_consumers_per_subscription", "MAX_CONSUMERS", Int(0))
        .namespace(route("maxConsumersPerSubscription", POST_DELETE))
        .topic(route("maxConsumersPerSubscription", POST_DELETE).below_zero("Invalid value for maxConsumersPerSubscription"), Refused, NoContent)
        .enforce(|it, value| it.consumers_per_subscription_max = limit(value)),
    policy("max_consumers_per_topic", "MAX_CONSUMERS", Int(0))
        .namespace(route("maxConsumersPerTopic", POST_DELETE))
        .topic(route("maxConsumers", POST_DELETE), Refused, Blank)
        .broker(Key("maxConsumersPerTopic"))
        .enforce(|it, value| it.consumers_max = limit(value)),
    policy("max_message_size", "", Int(0))
        .topic(route("maxMessageSize", POST_DELETE).below_zero("topic-level maxMessageSize must be greater than or equal to 0 and must be smaller than that in the broker-level"), Refused, NoContent)
        .enforce(|it, value| it.message_size_max = limit(value)),
    policy("max_producers_per_topic", "MAX_PRODUCERS", Int(0))
        .namespace(route("maxProducersPerTopic", POST_DELETE))
        .topic(route("maxProducers", POST_DELETE), Refused, Blank)
        .broker(Key("maxProducersPerTopic"))
        .enforce(|it, value| it.producers_max = limit(value)),
    policy("max_subscriptions_per_topic", "MAX_SUBSCRIPTIONS", Int(0))
        .namespace(route("maxSubscriptionsPerTopic", POST_DELETE))
        .topic(route("maxSubscriptionsPerTopic", POST_DELETE), Refused, NoContent)
        .enforce(|it, value| it.subscriptions_max = limit(value)),
    policy("max_topics_per_namespace", "MAX_TOPICS", Int(0))
        .namespace(route("maxTopicsPerNamespace", POST_DELETE))
        .initial("0")
        .enforce(|it, value| it.topics_per_namespace_max = limit(value)),
    policy("max_unacked_messages_per_consumer", "MAX_UNACKED", Int(0))
        .namespace(route("maxUnackedMessagesPerConsumer", POST_DELETE))
        .topic(route("maxUnackedMessagesOnConsumer", POST_DELETE).below_zero("maxUnackedNum must be 0 or more"), Removes, Blank)
        .broker(Key("maxUnackedMessagesPerConsumer"))
        .enforce(|it, value| it.unacked_per_consumer_max = limit(value)),
    policy("max_unacked_messages_per_subscription", "MAX_UNACKED", Int(0))
        .namespace(route("maxUnackedMessagesPerSubscription", POST_DELETE))
        .topic(route("maxUnackedMessagesOnSubscription", POST_DELETE).below_zero("maxUnackedNum must be 0 or more"), Removes, Blank)
        .broker(Key("maxUnackedMessagesPerSubscription"))
        .enforce(|it, value| it.unacked_per_subscription_max = limit(value)),
    policy("message_ttl_in_seconds", "TTL", Int(0))
        .namespace(route("messageTTL", POST_DELETE).below_zero("Invalid value for message TTL, message TTL must >= 0"))
        .topic(route("messageTTL", POST_DELETE).encoding(Query).below_zero("Invalid value for message TTL"), Removes, Blank)
        .broker(Key("ttlDurationDefaultInSeconds"))
        .enforce(|it, value| it.message_ttl = limit(value).map(Duration::from_secs)),
    policy("offload_deletion_lag_ms", "OFFLOAD", Long(0))
        .checked_apart()
        .namespace(route("offloadDeletionLagMs", PUT_DELETE)),
    policy("offload_policies", "OFFLOAD", Map)
        .checked_apart()
        .namespace(route("offloadPolicies", POST))
        .topic(route("offloadPolicies", POST_DELETE), Refused, Blank),
    policy("offload_threshold", "OFFLOAD", Long(0))
        .checked_apart()
        .namespace(route("offloadThreshold", PUT))
        .initial("-1"),
    policy("offload_threshold_in_seconds", "OFFLOAD", Long(0))
        .checked_apart()
        .namespace(route("offloadThresholdInSeconds", PUT))
        .initial("-1"),
    policy("persistence", "PERSISTENCE", Fields(&[
        field("bookkeeperEnsemble", "ensemble", Int(2)).broker(InCluster("managedLedgerDefaultEnsembleSize", 1)),
        field("bookkeeperWriteQuorum", "write-quorum", Int(2)).broker(InCluster("managedLedgerDefaultWriteQuorum", 1)),
        field("bookkeeperAckQuorum", "ack-quorum", Int(2)).broker(InCluster("managedLedgerDefaultAckQuorum", 1)),
        field("managedLedgerMaxMarkDeleteRate", "mark-delete-rate", Fraction).broker(Key("managedLedgerDefaultMarkDeleteRateLimit")),
    ]))
        .namespace(route("persistence", POST_DELETE))
        .topic(route("persistence", POST_DELETE), Refused, Blank)
        .enforce(|it, value| it.persistence = quorum(value)),
    policy("publishMaxMessageRate", "RATE", Fields(&[
        field("publishThrottlingRateInMsg", "messages", Int(-1)),
        field("publishThrottlingRateInByte", "bytes", Long(-1)),
    ]))
        .by_cluster()
        .namespace(route("publishRate", POST_DELETE))
        .topic(route("publishRate", POST_DELETE), Keeps, NoContent)
        .enforce(|it, value| it.publish_rate = publish_rate(value)),
    policy("replication_clusters", "REPLICATION", List(&Text))
        .namespace(route("replication", POST))
        .topic(route("replication", POST_DELETE), Refused, Blank)
        .broker(OneOf("clusterName"))
        .enforced_apart(),
    policy("replicatorDispatchRate", "REPLICATION_RATE", Fields(&[
        field("dispatchThrottlingRateInMsg", "messages", Int(0)).broker(Key("dispatchThrottlingRatePerReplicatorInMsg")),
        field("dispatchThrottlingRateInByte", "bytes", Long(0)).broker(Key("dispatchThrottlingRatePerReplicatorInByte")),
        field("relativeToPublishRate", "relative", Switch).broker(Key("dispatchThrottlingRateRelativeToPublishRate")),
        field("ratePeriodInSecond", "period", Int(0)).broker(Number(1)),
    ]))
        .by_cluster()
        .namespace(route("replicatorDispatchRate", POST_DELETE))
        .topic(route("replicatorDispatchRate", POST_DELETE), Removes, Blank)
        .enforce(|it, value| it.replicator_rate = dispatch_rate(value)),
    policy("resource_group_name", "RESOURCEGROUP", Text)
        .checked_apart()
        .namespace(route("resourcegroup", DELETE).encoding(Path)),
    policy("retention_policies", "RETENTION", Fields(&[
        field("retentionTimeInMinutes", "time", Int(0)).broker(Key("defaultRetentionTimeInMinutes")),
        field("retentionSizeInMB", "size", Long(0)).broker(Key("defaultRetentionSizeInMB")),
    ]))
        .namespace(route("retention", POST_DELETE))
        .topic(route("retention", POST_DELETE), Keeps, Blank)
        .enforce(|it, value| it.retention = Some(retention(value).unwrap_or(KEEP_FOREVER))),
    policy("schema_auto_update_compatibility_strategy", "SCHEMA_COMPATIBILITY_STRATEGY", Choice("AutoUpdateDisabled|Backward|Forward|Full|AlwaysCompatible|BackwardTransitive|ForwardTransitive|FullTransitive"))
        .namespace(route("schemaAutoUpdateCompatibilityStrategy", PUT))
        .enforced_apart(),
    policy("schema_compatibility_strategy", "SCHEMA_COMPATIBILITY_STRATEGY", Choice("UNDEFINED|ALWAYS_INCOMPATIBLE|ALWAYS_COMPATIBLE|BACKWARD|FORWARD|FULL|BACKWARD_TRANSITIVE|FORWARD_TRANSITIVE|FULL_TRANSITIVE"))
        .namespace(route("schemaCompatibilityStrategy", PUT))
        .topic(route("schemaCompatibilityStrategy", PUT_DELETE), Removes, Blank)
        .broker(Key("schemaCompatibilityStrategy"))
        .initial(r#""UNDEFINED""#)
        .enforced_apart(),
    policy("schema_validation_enforced", "SCHEMA_COMPATIBILITY_STRATEGY", Switch)
        .namespace(route("schemaValidationEnforced", POST))
        .topic(route("schemaValidationEnforced", POST), Refused, False)
        .broker(Key("isSchemaValidationEnforced"))
        .initial("false")
        .enforce(|it, value| it.schema_validation_enforced = value.as_bool()),
    policy("shadow_topics", "SHADOW_TOPIC", List(&Text))
        .topic(route("shadowTopics", PUT_DELETE), Refused, Blank),
    policy("silenced_warnings", "", List(&Choice(hulse_warnings::Code::NAMES)))
        .namespace(route("silencedWarnings", POST_DELETE))
        .topic(route("silencedWarnings", POST_DELETE), Refused, NoContent)
        .enforce(|it, value| it.silenced_warnings = serde_json::from_value(value.clone()).ok()),
    policy("subscriptionDispatchRate", "RATE", Fields(&[
        field("dispatchThrottlingRateInMsg", "messages", Int(0)).broker(Key("dispatchThrottlingRatePerSubscriptionInMsg")),
        field("dispatchThrottlingRateInByte", "bytes", Long(0)).broker(Key("dispatchThrottlingRatePerSubscriptionInByte")),
        field("relativeToPublishRate", "relative", Switch).broker(Key("dispatchThrottlingRateRelativeToPublishRate")),
        field("ratePeriodInSecond", "period", Int(0)).broker(Number(1)),
    ]))
        .by_cluster()
        .namespace(route("subscriptionDispatchRate", POST_DELETE))
        .topic(route("subscriptionDispatchRate", POST_DELETE), Keeps, Blank)
        .enforce(|it, value| it.subscription_dispatch_rate = dispatch_rate(value)),
    policy("subscription_auth_mode", "SUBSCRIPTION_AUTH_MODE", Choice("None|Prefix"))
        .namespace(route("subscriptionAuthMode", POST))
        .initial(r#""None""#),
    policy("subscription_expiration_time_minutes", "SUBSCRIPTION_EXPIRATION_TIME", Int(0))
        .namespace(route("subscriptionExpirationTime", POST_DELETE).below_zero("Invalid value for subscription expiration time"))
        .topic(route("subscriptionExpirationTime", POST_DELETE).encoding(Query).below_zero("Invalid value for subscription expiration time"), Removes, Blank)
        .broker(Key("subscriptionExpirationTimeMinutes"))
        .enforce(|it, value| it.subscription_expiry = Some(duration(value, 60))),
    policy("subscription_types_enabled", "SUBSCRIPTION_AUTH_MODE", List(&Choice("Exclusive|Shared|Failover|Key_Shared")))
        .namespace(route("subscriptionTypesEnabled", POST_DELETE))
        .topic(route("subscriptionTypesEnabled", POST_DELETE), Refused, NoContentOrList)
        .enforce(|it, value| it.subscription_types = subscription_types(value)),
    policy("topicDispatchRate", "RATE", Fields(&[
        field("dispatchThrottlingRateInMsg", "messages", Int(0)).broker(Key("dispatchThrottlingRatePerTopicInMsg")),
        field("dispatchThrottlingRateInByte", "bytes", Long(0)).broker(Key("dispatchThrottlingRatePerTopicInByte")),
        field("relativeToPublishRate", "relative", Switch).broker(Key("dispatchThrottlingRateRelativeToPublishRate")),
        field("ratePeriodInSecond", "period", Int(0)).broker(Number(1)),
    ]))
        .by_cluster()
        .namespace(route("dispatchRate", POST_DELETE))
        .topic(route("dispatchRate", POST_DELETE), Keeps, Blank)
        .enforce(|it, value| it.dispatch_rate = dispatch_rate(value)),
];
