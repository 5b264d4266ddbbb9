package main

import "github.com/apache/pulsar-client-go/pulsaradmin/pkg/utils"

// policy reads a policy, sets it, and reads it again.
func policy[N, T, V any](s section, name string, target N, get func(N) (V, error), set func(N, T) error, value T) {
	s.get(name+" unset", result(get(target)))
	s.do(name+" set", set(target, value))
	s.get(name+" get", result(get(target)))
}

// applied binds `applied=true` to a getter.
func applied[V any](get func(utils.TopicName, bool) (V, error)) func(utils.TopicName) (V, error) {
	return func(topic utils.TopicName) (V, error) { return get(topic, true) }
}

func policyCalls(s section) {
	n, name := s.admin.Namespaces(), *must(utils.GetNamespaceName(s.namespace))
	t, topic := s.admin.Topics(), s.newTopic("t", 0)
	// A subscription keeps the topic from being deleted as inactive.
	check(s.admin.Subscriptions().Create(topic, "s", utils.Earliest))
	mode := utils.DeleteWhenNoSubscriptions
	inactive := utils.NewInactiveTopicPolicies(&mode, 3600, true)
	rate := utils.DispatchRate{DispatchThrottlingRateInMsg: 1000, DispatchThrottlingRateInByte: 1 << 20, RatePeriodInSecond: 1}
	subscribeRate := utils.SubscribeRate{SubscribeThrottlingRatePerConsumer: 100, RatePeriodInSecond: 30}
	partitions := 2

	policy(s, "namespace messageTTL", s.namespace, n.GetNamespaceMessageTTL, n.SetNamespaceMessageTTL, 3600)
	policy(s, "namespace retention", s.namespace, n.GetRetention, n.SetRetention, utils.NewRetentionPolicies(60, -1))
	policy(s, "namespace persistence", s.namespace, n.GetPersistence, n.SetPersistence, utils.NewPersistencePolicies(1, 1, 1, 0))
	policy(s, "namespace antiAffinity", s.namespace, n.GetNamespaceAntiAffinityGroup, n.SetNamespaceAntiAffinityGroup, "g")
	policy(s, "namespace maxProducers", name, n.GetMaxProducersPerTopic, n.SetMaxProducersPerTopic, 50)
	policy(s, "namespace maxConsumers", name, n.GetMaxConsumersPerTopic, n.SetMaxConsumersPerTopic, 50)
	policy(s, "namespace maxTopics", name, n.GetMaxTopicsPerNamespace, n.SetMaxTopicsPerNamespace, 50)
	policy(s, "namespace dispatchRate", name, n.GetDispatchRate, n.SetDispatchRate, rate)
	policy(s, "namespace subscriptionDispatchRate", name, n.GetSubscriptionDispatchRate, n.SetSubscriptionDispatchRate, rate)
	policy(s, "namespace subscribeRate", name, n.GetSubscribeRate, n.SetSubscribeRate, subscribeRate)
	policy(s, "namespace publishRate", name, n.GetPublishRate, n.SetPublishRate, *utils.NewPublishRate())
	policy(s, "namespace inactiveTopicPolicies", name, n.GetInactiveTopicPolicies, n.SetInactiveTopicPolicies, inactive)
	policy(s, "namespace subscriptionExpirationTime", name, n.GetSubscriptionExpirationTime, n.SetSubscriptionExpirationTime, 60)
	policy(s, "namespace compactionThreshold", name, n.GetCompactionThreshold, n.SetCompactionThreshold, 1<<30)
	policy(s, "namespace offloadThreshold", name, n.GetOffloadThreshold, n.SetOffloadThreshold, 1<<30)
	policy(s, "namespace offloadDeleteLag", name, n.GetOffloadDeleteLag, n.SetOffloadDeleteLag, 60000)
	policy(s, "namespace schemaValidationEnforced", name, n.GetSchemaValidationEnforced, n.SetSchemaValidationEnforced, true)
	policy(s, "namespace schemaCompatibilityStrategy", name, n.GetSchemaCompatibilityStrategy, n.SetSchemaCompatibilityStrategy, utils.SchemaCompatibilityStrategyBackward)
	policy(s, "namespace isAllowAutoUpdateSchema", name, n.GetIsAllowAutoUpdateSchema, n.SetIsAllowAutoUpdateSchema, true)
	policy(s, "namespace properties", name, n.GetProperties, n.UpdateProperties, map[string]string{"k": "v"})
	s.do("namespace subscriptionExpirationTime negative", n.SetSubscriptionExpirationTime(name, -60))
	s.do("namespace messageTTL negative", n.SetNamespaceMessageTTL(s.namespace, -60))
	s.do("namespace backlogQuota set", n.SetBacklogQuota(s.namespace, utils.NewBacklogQuota(1<<20, -1, utils.ProducerException), utils.DestinationStorage))
	s.get("namespace backlogQuota get", result(n.GetBacklogQuotaMap(s.namespace)))

	policy(s, "topic messageTTL", topic, t.GetMessageTTL, t.SetMessageTTL, 600)
	policy(s, "topic maxProducers", topic, t.GetMaxProducers, t.SetMaxProducers, 5)
	policy(s, "topic maxMessageSize", topic, t.GetMaxMessageSize, t.SetMaxMessageSize, 1000)
	policy(s, "topic deduplication", topic, t.GetDeduplicationStatus, t.SetDeduplicationStatus, true)
	policy(s, "topic delayedDelivery", topic, t.GetDelayedDelivery, t.SetDelayedDelivery, *utils.NewDelayedDeliveryData(1500, true))
	policy(s, "topic dispatchRate", topic, t.GetDispatchRate, t.SetDispatchRate, utils.DispatchRateData{DispatchThrottlingRateInMsg: 10, RatePeriodInSecond: 1})
	policy(s, "topic persistence", topic, t.GetPersistence, t.SetPersistence, utils.PersistenceData{BookkeeperEnsemble: 1, BookkeeperWriteQuorum: 1, BookkeeperAckQuorum: 1})
	policy(s, "topic subscribeRate", topic, t.GetSubscribeRate, t.SetSubscribeRate, subscribeRate)
	policy(s, "topic replication", topic, t.GetReplicationClusters, t.SetReplicationClusters, []string{"standalone"})
	policy(s, "topic schemaValidationEnforced", topic, t.GetSchemaValidationEnforced, t.SetSchemaValidationEnforced, true)
	policy(s, "topic autoSubscriptionCreation", topic, t.GetAutoSubscriptionCreation, t.SetAutoSubscriptionCreation, *utils.NewAutoSubscriptionCreationOverride())
	policy(s, "topic retention", topic, applied(t.GetRetention), t.SetRetention, utils.NewRetentionPolicies(30, -1))
	policy(s, "topic compactionThreshold", topic, applied(t.GetCompactionThreshold), t.SetCompactionThreshold, 1<<29)
	policy(s, "topic inactiveTopicPolicies", topic, applied(t.GetInactiveTopicPolicies), t.SetInactiveTopicPolicies, inactive)
	policy(s, "topic schemaCompatibilityStrategy", topic, applied(t.GetSchemaCompatibilityStrategyApplied), t.SetSchemaCompatibilityStrategy, utils.SchemaCompatibilityStrategyForward)
	s.get("topic backlogQuota applied", result(t.GetBacklogQuotaMap(topic, true)))

	policy(s, "namespace autoTopicCreation", name, n.GetTopicAutoCreation, n.SetTopicAutoCreation, utils.TopicAutoCreationConfig{Allow: true, Type: utils.Partitioned, Partitions: &partitions})
	s.get("all namespace policies", result(n.GetPolicies(s.namespace)))
}
