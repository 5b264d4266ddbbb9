package main

import (
	"slices"
	"strings"

	"github.com/apache/pulsar-client-go/pulsaradmin/pkg/utils"
)

func tenantCalls(s section) {
	tenants, namespaces := s.admin.Tenants(), s.admin.Namespaces()
	other := utils.TenantData{Name: s.tenant + "-b", AllowedClusters: []string{"standalone"}}
	s.do("create", tenants.Create(other))
	s.do("create again", tenants.Create(other))
	s.do("create without clusters", tenants.Create(utils.TenantData{Name: s.tenant + "-c"}))
	s.get("get", result(tenants.Get(other.Name)))
	other.AdminRoles = []string{"ops"}
	s.do("update", tenants.Update(other))
	s.get("get updated", result(tenants.Get(other.Name)))
	s.get("get missing", result(tenants.Get(s.tenant+"-x")))
	name := other.Name + "/n"
	s.do("create namespace", namespaces.CreateNamespace(name))
	s.do("create namespace again", namespaces.CreateNamespace(name))
	s.get("namespace policies", result(namespaces.GetPolicies(name)))
	s.do("create namespace with policies", namespaces.CreateNsWithPolices(name+"2", *utils.NewDefaultPolicies()))
	s.get("given namespace policies", result(namespaces.GetPolicies(name+"2")))
	s.get("list namespaces", result(namespaces.GetNamespaces(other.Name)))
	s.do("delete with namespaces", tenants.Delete(other.Name))
	s.do("delete namespace", namespaces.DeleteNamespace(name))
	s.do("delete second namespace", namespaces.DeleteNamespace(name+"2"))
	s.do("delete missing namespace", namespaces.DeleteNamespace(name))
	s.do("delete", tenants.Delete(other.Name))
	s.do("delete missing", tenants.Delete(other.Name))
}

func topicCalls(s section) {
	topics := s.admin.Topics()
	for _, domain := range []string{"persistent", "non-persistent"} {
		for partitions, shape := range []string{"plain", "partitioned"} {
			kind := domain + " " + shape
			topic := *must(utils.GetTopicName(domain + "://" + s.namespace + "/" + shape))
			s.do(kind+" create", topics.Create(topic, 2*partitions))
			s.do(kind+" create again", topics.Create(topic, 2*partitions))
			s.get(kind+" metadata", result(topics.GetMetadata(topic)))
			s.do(kind+" update", topics.Update(topic, 3))
			s.get(kind+" bundle", result(topics.GetBundleRange(topic)))
			s.do(kind+" delete", topics.Delete(topic, false, partitions == 0))
			s.do(kind+" delete again", topics.Delete(topic, false, partitions == 0))
		}
	}
	plain, partitioned := s.topic("a"), s.newTopic("p", 2)
	s.do("create with properties", topics.CreateWithProperties(plain, 0, map[string]string{"k": "v"}))
	s.do("update properties", topics.UpdateProperties(plain, map[string]string{"a b": "ü"}))
	s.do("remove property", topics.RemoveProperty(plain, "k"))
	s.get("properties", result(topics.GetProperties(plain)))
	withPartitions, without, err := topics.List(*must(utils.GetNamespaceName(s.namespace)))
	s.get("list", result([][]string{userTopics(withPartitions), userTopics(without)}, err))
	s.get("lookup", result(topics.Lookup(plain)))
	s.get("last message id of an empty topic", result(topics.GetLastMessageID(plain)))
	s.get("stats", result(topics.GetStats(plain)))
	s.get("internalStats", result(topics.GetInternalStats(plain)))
	s.get("internal-info", result(topics.GetInternalInfo(plain)))
	s.get("partitioned stats", result(topics.GetPartitionedStats(partitioned, true)))
	s.get("stats of a partitioned topic", result(topics.GetStats(partitioned)))
	s.get("stats of a missing topic", result(topics.GetStats(s.topic("missing"))))
	s.get("compaction status", result(topics.CompactStatus(plain)))
	s.do("grant", topics.GrantPermission(plain, "app", []utils.AuthAction{"produce"}))
	s.get("permissions", result(topics.GetPermissions(plain)))
	s.do("revoke", topics.RevokePermission(plain, "app"))
	s.do("unload", topics.Unload(partitioned))
	s.get("terminate", result(topics.Terminate(plain)))
}

// userTopics drops the system topics, which Pulsar creates in the background.
func userTopics(names []string) []string {
	return slices.DeleteFunc(names, func(name string) bool { return strings.Contains(name, "/__") })
}

func brokerCalls(s section) {
	brokers := s.admin.Brokers()
	s.do("health", brokers.HealthCheck())
	s.do("health V2", brokers.HealthCheckWithTopicVersion(utils.TopicVersionV2))
	s.get("active brokers", result(brokers.GetActiveBrokers("standalone")))
	s.get("leader", result(brokers.GetLeaderBroker()))
	s.do("update an unknown setting", brokers.UpdateDynamicConfiguration("noSuchSetting", "1"))
	metrics, err := s.admin.BrokerStats().GetMetrics()
	s.get("broker-stats metrics", result(len(metrics) > 0, err))
	s.get("missing cluster", result(s.admin.Clusters().Get("missing")))
}
