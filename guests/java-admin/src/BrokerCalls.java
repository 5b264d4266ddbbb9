import org.apache.pulsar.client.admin.Brokers;
import org.apache.pulsar.client.admin.Clusters;
import org.apache.pulsar.common.policies.data.BacklogQuota;
import org.apache.pulsar.common.policies.data.ClusterData;

/** Clusters, the broker's state and its dynamic configuration. */
final class BrokerCalls {
    private static final String SETTING = "dispatchThrottlingRatePerTopicInMsg";
    private static final String VALUE = "1000000";

    private BrokerCalls() {}

    static void run(Section s) throws Exception {
        Clusters clusters = s.admin.clusters();
        ClusterData data = ClusterData.builder().serviceUrl(s.admin.getServiceUrl()).build();
        s.run("create cluster", () -> clusters.createCluster(s.tenant, data));
        s.run("create cluster again", () -> clusters.createCluster(s.tenant, data));
        s.get("get cluster", () -> clusters.getCluster(s.tenant));
        s.get("list clusters", () -> Section.matching(clusters.getClusters(), s.tenant));
        s.get("peers", () -> clusters.getPeerClusterNames(s.tenant));
        s.get("failure domains", () -> clusters.getFailureDomains(s.tenant));
        s.run("delete cluster", () -> clusters.deleteCluster(s.tenant));
        s.run("delete missing cluster", () -> clusters.deleteCluster(s.tenant));
        s.run("update missing cluster", () -> clusters.updateCluster(s.tenant, data));

        Brokers brokers = s.admin.brokers();
        s.get("active brokers", brokers::getActiveBrokers);
        s.get("leader", brokers::getLeaderBroker);
        s.run("health", () -> brokers.healthcheck(null));
        s.get("broker-stats metrics", () -> Section.JSON.readTree(s.admin.brokerStats().getMetrics()).get(0).has("dimensions"));

        String topic = s.newTopic("t", 0, "s");
        s.publish(topic, 40);
        s.admin.namespaces().setBacklogQuota(s.namespace, BacklogQuota.builder().limitSize(500).limitTime(-1)
                .retentionPolicy(BacklogQuota.RetentionPolicy.consumer_backlog_eviction).build());
        s.topics.unload(topic);
        s.whileConnected(topic, "s", () -> Section.await(() -> {
            brokers.backlogQuotaCheck();
            return s.backlogs(topic).get("s") < 40;
        }));
        s.get("quota check evicts after a load", () -> s.topics.getStats(topic).getBacklogSize() <= 500);

        s.get("setting is dynamic", () -> brokers.getDynamicConfigurationNames().contains(SETTING));
        s.run("update an unknown setting", () -> brokers.updateDynamicConfiguration("noSuchSetting", "1"));
        s.run("update a static setting", () -> brokers.updateDynamicConfiguration("clusterName", "standalone"));
        s.run("delete an unknown setting", () -> brokers.deleteDynamicConfiguration("noSuchSetting"));
        try {
            s.run("update setting", () -> {
                brokers.updateDynamicConfiguration(SETTING, VALUE);
                Section.await(() -> VALUE.equals(brokers.getRuntimeConfigurations().get(SETTING)));
            });
            s.get("updated setting", () -> brokers.getAllDynamicConfigurations().get(SETTING));
            s.get("updated setting at runtime", () -> brokers.getRuntimeConfigurations().get(SETTING));
            s.get("updated setting applied", () -> s.admin.topicPolicies().getDispatchRate(topic, true));
        } finally {
            s.run("delete setting", () -> {
                brokers.deleteDynamicConfiguration(SETTING);
                Section.await(() -> !VALUE.equals(brokers.getRuntimeConfigurations().get(SETTING)));
            });
        }
        s.get("deleted setting at runtime", () -> brokers.getRuntimeConfigurations().get(SETTING));
    }
}
