import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import org.apache.pulsar.client.admin.Namespaces;
import org.apache.pulsar.client.admin.TopicPolicies;
import org.apache.pulsar.client.api.SubscriptionType;
import org.apache.pulsar.common.policies.data.AutoSubscriptionCreationOverride;
import org.apache.pulsar.common.policies.data.AutoTopicCreationOverride;
import org.apache.pulsar.common.policies.data.BacklogQuota;
import org.apache.pulsar.common.policies.data.BacklogQuota.BacklogQuotaType;
import org.apache.pulsar.common.policies.data.DelayedDeliveryPolicies;
import org.apache.pulsar.common.policies.data.DispatchRate;
import org.apache.pulsar.common.policies.data.InactiveTopicDeleteMode;
import org.apache.pulsar.common.policies.data.InactiveTopicPolicies;
import org.apache.pulsar.common.policies.data.OffloadPolicies;
import org.apache.pulsar.common.policies.data.PersistencePolicies;
import org.apache.pulsar.common.policies.data.PublishRate;
import org.apache.pulsar.common.policies.data.RetentionPolicies;
import org.apache.pulsar.common.policies.data.SchemaCompatibilityStrategy;
import org.apache.pulsar.common.policies.data.SubscribeRate;
import org.apache.pulsar.common.policies.data.SubscriptionAuthMode;

/** Sets, reads and removes each policy on a namespace and on a topic. */
final class PolicyCalls {
    private interface Get {
        Object get(String target) throws Exception;
    }

    private interface GetApplied {
        Object get(String target, boolean applied) throws Exception;
    }

    private interface Put<T> {
        void put(String target, T value) throws Exception;
    }

    private interface Remove {
        void remove(String target) throws Exception;
    }

    /** The calls of one policy at one level. */
    private record Level<T>(GetApplied get, Put<T> put, Remove remove) {}

    private PolicyCalls() {}

    private static <T> Level<T> level(Get get, Put<T> put, Remove remove) {
        return new Level<>((target, applied) -> get.get(target), put, remove);
    }

    private static <T> Level<T> applied(GetApplied get, Put<T> put, Remove remove) {
        return new Level<>(get, put, remove);
    }

    /** {@code values} holds the namespace's value, the topic's value, and then invalid values. */
    private static <T> void both(Section s, String name, List<T> values, Level<T> namespace, Level<T> topic)
            throws Exception {
        String t = s.topic("t");
        Put<Section.Action> step = (verb, action) -> s.get(name + " " + verb, () -> Map.of(
                "result", Section.outcome(action),
                "namespace", Section.result(() -> namespace.get.get(s.namespace, false)),
                "topic", Section.result(() -> topic.get.get(t, false)),
                "applied", Section.result(() -> topic.get.get(t, true))));
        step.put("unset", () -> {});
        step.put("set on the namespace", () -> namespace.put.put(s.namespace, values.get(0)));
        step.put("set on the topic", () -> topic.put.put(t, values.get(1)));
        for (int i = 2; i < values.size(); i++) {
            T invalid = values.get(i);
            s.run(name + " invalid value " + (i - 1) + " on the namespace", () -> namespace.put.put(s.namespace, invalid));
            s.run(name + " invalid value " + (i - 1) + " on the topic", () -> topic.put.put(t, invalid));
        }
        step.put("remove", () -> {
            topic.remove.remove(t);
            namespace.remove.remove(s.namespace);
        });
    }

    /** Sets each value in turn, then removes the policy. */
    private static <T> void one(Section s, String name, String target, List<T> values, Level<T> level)
            throws Exception {
        Put<Section.Action> step = (verb, action) -> s.get(name + " " + verb, () -> Map.of(
                "result", Section.outcome(action), "value", Section.result(() -> level.get.get(target, false))));
        step.put("unset", () -> {});
        for (int i = 0; i < values.size(); i++) {
            T value = values.get(i);
            step.put("set value " + (i + 1), () -> level.put.put(target, value));
        }
        if (level.remove != null) {
            step.put("remove", () -> level.remove.remove(target));
        }
    }

    static void bothLevels(Section s) throws Exception {
        Namespaces n = s.admin.namespaces();
        TopicPolicies t = s.admin.topicPolicies();
        String topic = s.newTopic("t", 0, "s");
        List<Integer> counts = List.of(2000, 1000, -5);
        List<DispatchRate> rates = List.of(rate(2000), rate(1000));
        both(s, "messageTTL", counts,
                level(n::getNamespaceMessageTTL, n::setNamespaceMessageTTL, n::removeNamespaceMessageTTL),
                applied(t::getMessageTTL, t::setMessageTTL, t::removeMessageTTL));
        both(s, "maxProducers", counts,
                level(n::getMaxProducersPerTopic, n::setMaxProducersPerTopic, n::removeMaxProducersPerTopic),
                applied(t::getMaxProducers, t::setMaxProducers, t::removeMaxProducers));
        both(s, "maxConsumers", counts,
                level(n::getMaxConsumersPerTopic, n::setMaxConsumersPerTopic, n::removeMaxConsumersPerTopic),
                applied(t::getMaxConsumers, t::setMaxConsumers, t::removeMaxConsumers));
        both(s, "maxConsumersPerSubscription", counts,
                level(n::getMaxConsumersPerSubscription, n::setMaxConsumersPerSubscription,
                        n::removeMaxConsumersPerSubscription),
                level(t::getMaxConsumersPerSubscription, t::setMaxConsumersPerSubscription,
                        t::removeMaxConsumersPerSubscription));
        both(s, "maxSubscriptionsPerTopic", counts,
                level(n::getMaxSubscriptionsPerTopic, n::setMaxSubscriptionsPerTopic, n::removeMaxSubscriptionsPerTopic),
                level(t::getMaxSubscriptionsPerTopic, t::setMaxSubscriptionsPerTopic, t::removeMaxSubscriptionsPerTopic));
        both(s, "maxUnackedMessagesOnConsumer", counts,
                level(n::getMaxUnackedMessagesPerConsumer, n::setMaxUnackedMessagesPerConsumer,
                        n::removeMaxUnackedMessagesPerConsumer),
                applied(t::getMaxUnackedMessagesOnConsumer, t::setMaxUnackedMessagesOnConsumer,
                        t::removeMaxUnackedMessagesOnConsumer));
        both(s, "maxUnackedMessagesOnSubscription", counts,
                level(n::getMaxUnackedMessagesPerSubscription, n::setMaxUnackedMessagesPerSubscription,
                        n::removeMaxUnackedMessagesPerSubscription),
                applied(t::getMaxUnackedMessagesOnSubscription, t::setMaxUnackedMessagesOnSubscription,
                        t::removeMaxUnackedMessagesOnSubscription));
        both(s, "deduplicationSnapshotInterval", counts,
                level(n::getDeduplicationSnapshotInterval, n::setDeduplicationSnapshotInterval,
                        n::removeDeduplicationSnapshotInterval),
                level(t::getDeduplicationSnapshotInterval, t::setDeduplicationSnapshotInterval,
                        t::removeDeduplicationSnapshotInterval));
        both(s, "deduplication", List.of(true, false),
                level(n::getDeduplicationStatus, n::setDeduplicationStatus, n::removeDeduplicationStatus),
                applied(t::getDeduplicationStatus, t::setDeduplicationStatus, t::removeDeduplicationStatus));
        both(s, "retention", List.of(new RetentionPolicies(60, -1), new RetentionPolicies(-1, 20_000),
                        new RetentionPolicies(0, 5), new RetentionPolicies(-2, -2)),
                level(n::getRetention, n::setRetention, n::removeRetention),
                applied(t::getRetention, t::setRetention, t::removeRetention));
        for (BacklogQuotaType type : BacklogQuotaType.values()) {
            both(s, "backlogQuota " + type, List.of(quota(2_000_000), quota(1_000_000)),
                    level(n::getBacklogQuotaMap, (x, v) -> n.setBacklogQuota(x, v, type), x -> n.removeBacklogQuota(x, type)),
                    applied(t::getBacklogQuotaMap, (x, v) -> t.setBacklogQuota(x, v, type), x -> t.removeBacklogQuota(x, type)));
        }
        both(s, "dispatchRate", rates,
                level(n::getDispatchRate, n::setDispatchRate, n::removeDispatchRate),
                applied(t::getDispatchRate, t::setDispatchRate, t::removeDispatchRate));
        both(s, "subscriptionDispatchRate", rates,
                level(n::getSubscriptionDispatchRate, n::setSubscriptionDispatchRate, n::removeSubscriptionDispatchRate),
                applied(t::getSubscriptionDispatchRate, t::setSubscriptionDispatchRate, t::removeSubscriptionDispatchRate));
        both(s, "replicatorDispatchRate", rates,
                level(n::getReplicatorDispatchRate, n::setReplicatorDispatchRate, n::removeReplicatorDispatchRate),
                applied(t::getReplicatorDispatchRate, t::setReplicatorDispatchRate, t::removeReplicatorDispatchRate));
        both(s, "publishRate", List.of(new PublishRate(2000, -1), new PublishRate(-1, 1_000_000)),
                level(n::getPublishRate, n::setPublishRate, n::removePublishRate),
                level(t::getPublishRate, t::setPublishRate, t::removePublishRate));
        both(s, "subscribeRate", List.of(new SubscribeRate(200, 30), new SubscribeRate(100, 10)),
                level(n::getSubscribeRate, n::setSubscribeRate, n::removeSubscribeRate),
                applied(t::getSubscribeRate, t::setSubscribeRate, t::removeSubscribeRate));
        both(s, "delayedDelivery", List.of(DelayedDeliveryPolicies.builder().active(true).tickTime(500).build(),
                        DelayedDeliveryPolicies.builder().tickTime(200).maxDeliveryDelayInMillis(9000).build()),
                level(n::getDelayedDelivery, n::setDelayedDeliveryMessages, n::removeDelayedDeliveryMessages),
                applied(t::getDelayedDeliveryPolicy, t::setDelayedDeliveryPolicy, t::removeDelayedDeliveryPolicy));
        both(s, "inactiveTopicPolicies", List.of(
                        new InactiveTopicPolicies(InactiveTopicDeleteMode.delete_when_no_subscriptions, 7200, true),
                        new InactiveTopicPolicies(InactiveTopicDeleteMode.delete_when_subscriptions_caught_up, 3600, false)),
                level(n::getInactiveTopicPolicies, n::setInactiveTopicPolicies, n::removeInactiveTopicPolicies),
                applied(t::getInactiveTopicPolicies, t::setInactiveTopicPolicies, t::removeInactiveTopicPolicies));
        both(s, "persistence", List.of(new PersistencePolicies(1, 1, 1, 2), new PersistencePolicies(1, 1, 1, 3),
                        new PersistencePolicies(1, 2, 3, 0), new PersistencePolicies(99, 1, 1, 0)),
                level(n::getPersistence, n::setPersistence, n::removePersistence),
                applied(t::getPersistence, t::setPersistence, t::removePersistence));
        both(s, "compactionThreshold", List.of(2_000_000L, 1_000_000L, -5L),
                level(n::getCompactionThreshold, n::setCompactionThreshold, n::removeCompactionThreshold),
                applied(t::getCompactionThreshold, t::setCompactionThreshold, t::removeCompactionThreshold));
        both(s, "subscriptionTypesEnabled", List.of(Set.of(SubscriptionType.Exclusive), Set.of(SubscriptionType.Shared)),
                level(n::getSubscriptionTypesEnabled, n::setSubscriptionTypesEnabled, n::removeSubscriptionTypesEnabled),
                level(t::getSubscriptionTypesEnabled, t::setSubscriptionTypesEnabled, t::removeSubscriptionTypesEnabled));
        both(s, "autoSubscriptionCreation", List.of(autoSubscription(true), autoSubscription(false)),
                level(n::getAutoSubscriptionCreation, n::setAutoSubscriptionCreation, n::removeAutoSubscriptionCreation),
                applied(t::getAutoSubscriptionCreation, t::setAutoSubscriptionCreation, t::removeAutoSubscriptionCreation));
        both(s, "schemaCompatibilityStrategy",
                List.of(SchemaCompatibilityStrategy.BACKWARD, SchemaCompatibilityStrategy.FORWARD),
                level(n::getSchemaCompatibilityStrategy, n::setSchemaCompatibilityStrategy,
                        x -> n.setSchemaCompatibilityStrategy(x, SchemaCompatibilityStrategy.UNDEFINED)),
                applied(t::getSchemaCompatibilityStrategy, t::setSchemaCompatibilityStrategy,
                        t::removeSchemaCompatibilityStrategy));
        both(s, "schemaValidationEnforced", List.of(true, false),
                level(n::getSchemaValidationEnforced, n::setSchemaValidationEnforced,
                        x -> n.setSchemaValidationEnforced(x, false)),
                applied(s.topics::getSchemaValidationEnforced, s.topics::setSchemaValidationEnforced, x -> {}));
        one(s, "maxMessageSize", topic, List.of(1000, -5, 100_000_000),
                level(t::getMaxMessageSize, t::setMaxMessageSize, t::removeMaxMessageSize));
        one(s, "replication", topic, List.of(List.of("standalone"), List.of("no-such-cluster")),
                applied(s.topics::getReplicationClusters, s.topics::setReplicationClusters,
                        s.topics::removeReplicationClusters));
        s.get("replication applied", () -> s.topics.getReplicationClusters(topic, true));
        s.get("entryFilters applied", () -> t.getEntryFiltersPerTopic(topic, true));
        s.run("retention below the backlog quota", () -> {
            t.setBacklogQuota(topic, quota(5_000_000));
            t.setRetention(topic, new RetentionPolicies(10, 1));
        });
        s.run("delete all policies of the topic", () -> t.deleteTopicPolicies(topic));
        // Last, because Pulsar cannot load a topic whose offloader is not installed.
        both(s, "offloadPolicies", List.of(offload("first"), offload("second")),
                level(n::getOffloadPolicies, n::setOffloadPolicies, n::removeOffloadPolicies),
                applied(t::getOffloadPolicies, t::setOffloadPolicies, t::removeOffloadPolicies));
    }

    static void namespaceOnly(Section s) throws Exception {
        Namespaces n = s.admin.namespaces();
        String ns = s.namespace;
        one(s, "subscriptionExpirationTime", ns, List.of(60, -60),
                level(n::getSubscriptionExpirationTime, n::setSubscriptionExpirationTime,
                        n::removeSubscriptionExpirationTime));
        one(s, "maxTopicsPerNamespace", ns, List.of(10, -5),
                level(n::getMaxTopicsPerNamespace, n::setMaxTopicsPerNamespace, n::removeMaxTopicsPerNamespace));
        one(s, "autoTopicCreation", ns, List.of(autoTopic("partitioned", 3), autoTopic("partitioned", 0),
                        autoTopic("non-partitioned", 3), autoTopic("other", null)),
                level(n::getAutoTopicCreation, n::setAutoTopicCreation, n::removeAutoTopicCreation));
        one(s, "antiAffinity", ns, List.of("group", ""),
                level(n::getNamespaceAntiAffinityGroup, n::setNamespaceAntiAffinityGroup,
                        n::deleteNamespaceAntiAffinityGroup));
        one(s, "replication", ns, List.of(Set.of("standalone"), Set.of("no-such-cluster"), Set.<String>of()),
                level(n::getNamespaceReplicationClusters, n::setNamespaceReplicationClusters, null));
        one(s, "allowedClusters", ns, List.of(Set.of("standalone"), Set.of("no-such-cluster")),
                level(n::getNamespaceAllowedClusters, n::setNamespaceAllowedClusters, null));
        one(s, "encryptionRequired", ns, List.of(true),
                level(n::getEncryptionRequiredStatus, n::setEncryptionRequiredStatus, null));
        one(s, "isAllowAutoUpdateSchema", ns, List.of(false),
                level(n::getIsAllowAutoUpdateSchema, n::setIsAllowAutoUpdateSchema, null));
        one(s, "subscriptionAuthMode", ns, List.of(SubscriptionAuthMode.Prefix),
                level(n::getSubscriptionAuthMode, n::setSubscriptionAuthMode, null));
        one(s, "offloadThreshold", ns, List.of(1000L), level(n::getOffloadThreshold, n::setOffloadThreshold, null));
        one(s, "offloadThresholdInSeconds", ns, List.of(1000L),
                level(n::getOffloadThresholdInSeconds, n::setOffloadThresholdInSeconds, null));
        one(s, "offloadDeletionLag", ns, List.of(60L),
                level(n::getOffloadDeleteLagMs, (x, v) -> n.setOffloadDeleteLag(x, v, TimeUnit.SECONDS),
                        n::clearOffloadDeleteLag));
        s.get("all", () -> n.getPolicies(ns));
    }

    static DispatchRate rate(int messages) {
        return DispatchRate.builder().dispatchThrottlingRateInMsg(messages).ratePeriodInSecond(1).build();
    }

    private static BacklogQuota quota(int limit) {
        return BacklogQuota.builder().limitSize(limit).limitTime(limit)
                .retentionPolicy(BacklogQuota.RetentionPolicy.producer_exception).build();
    }

    private static AutoSubscriptionCreationOverride autoSubscription(boolean allowed) {
        return AutoSubscriptionCreationOverride.builder().allowAutoSubscriptionCreation(allowed).build();
    }

    private static AutoTopicCreationOverride autoTopic(String type, Integer partitions) {
        return AutoTopicCreationOverride.builder().allowAutoTopicCreation(true).topicType(type)
                .defaultNumPartitions(partitions).build();
    }

    private static OffloadPolicies offload(String bucket) {
        return OffloadPolicies.builder().managedLedgerOffloadDriver("filesystem").managedLedgerOffloadBucket(bucket)
                .fileSystemURI("file:///" + bucket).build();
    }
}
