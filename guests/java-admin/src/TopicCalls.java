import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import org.apache.pulsar.client.admin.Topics;
import org.apache.pulsar.client.api.MessageId;
import org.apache.pulsar.common.policies.data.AuthAction;

/** Creates, changes and deletes topics of each domain and shape. */
final class TopicCalls {
    private static final List<String> DOMAINS = List.of("persistent", "non-persistent");

    private TopicCalls() {}

    static void lifecycle(Section s) throws Exception {
        Topics t = s.topics;
        for (String domain : DOMAINS) {
            for (int partitions : new int[] {0, 2}) {
                String shape = partitions == 0 ? "plain" : "partitioned";
                String kind = domain + " " + shape + " ";
                String topic = domain + "://" + s.namespace + "/" + domain + "-" + shape;
                s.run(kind + "create", () -> s.create(topic, partitions));
                s.get(kind + "metadata", () -> t.getPartitionedTopicMetadata(topic));
                s.get(kind + "list partitioned", () -> Section.matching(t.getPartitionedTopicList(s.namespace), topic));
                s.get(kind + "bundle", () -> s.admin.lookups().getBundleRange(topic));
                s.run(kind + "update properties", () -> t.updateProperties(topic, Map.of("k", "v", "a b", "ü")));
                s.run(kind + "remove property", () -> t.removeProperties(topic, "k"));
                s.get(kind + "properties", () -> t.getProperties(topic));
                s.run(kind + "grant", () -> t.grantPermission(topic, "app", Set.of(AuthAction.produce)));
                s.get(kind + "permissions", () -> t.getPermissions(topic));
                s.run(kind + "revoke", () -> t.revokePermissions(topic, "app"));
                s.run(kind + "revoke again", () -> t.revokePermissions(topic, "app"));
                s.run(kind + "create subscription", () -> t.createSubscription(topic, "s", MessageId.latest));
                s.get(kind + "subscriptions", () -> t.getSubscriptions(topic));
                s.get(kind + "last message id", () -> Section.id(t.getLastMessageId(topic)));
                s.run(kind + "fewer partitions", () -> t.updatePartitionedTopic(topic, 1));
                s.run(kind + "more partitions", () -> t.updatePartitionedTopic(topic, 3));
                s.run(kind + "createMissedPartitions", () -> t.createMissedPartitions(topic));
                s.run(kind + "truncate", () -> t.truncate(topic));
                s.run(kind + "trim", () -> t.trimTopic(topic));
                s.get(kind + "terminate", () -> Section.id(t.terminateTopic(topic)));
                s.run(kind + "delete as the other shape", () -> delete(s, topic, partitions == 0));
                s.run(kind + "delete", () -> delete(s, topic, partitions > 0));
                s.run(kind + "delete again", () -> delete(s, topic, partitions > 0));
            }
        }
        for (String name : List.of("a+b", "a b", "100%", "a%2Fb", "größe-日本", "a:b=c")) {
            String topic = s.topic("n-" + name);
            s.run("name " + name + " create", () -> s.create(topic, 0));
            s.get("name " + name + " publish", () -> {
                s.publish(topic, 1);
                return t.getStats(topic).getMsgInCounter();
            });
            s.get("name " + name + " list", () -> Section.matching(t.getList(s.namespace), "/n-"));
            s.run("name " + name + " delete", () -> t.delete(topic));
        }
        s.run("create with properties", () -> t.createPartitionedTopic(s.topic("p"), 1, Map.of("k", "v")));
        s.get("metadata with properties", () -> t.getPartitionedTopicMetadata(s.topic("p")));
        s.get("lookup", () -> s.admin.lookups().lookupTopic(s.topic("p-partition-0")));
        s.get("lookup partitioned", () -> s.admin.lookups().lookupPartitionedTopic(s.topic("p")));
        s.run("create with 0 partitions", () -> t.createPartitionedTopic(s.topic("zero"), 0));
        s.run("create in a missing namespace", () -> s.create(s.tenant + "/nowhere/t", 0));
        s.run("create partitioned in a missing namespace", () -> s.create(s.tenant + "/nowhere/t", 2));
    }

    private static void delete(Section s, String topic, boolean partitioned) throws Exception {
        if (partitioned) {
            s.topics.deletePartitionedTopic(topic);
        } else {
            s.topics.delete(topic);
        }
    }

    /** Creates a topic over one that exists. */
    static void conflicts(Section s) throws Exception {
        for (String domain : DOMAINS) {
            String prefix = domain + "://" + s.namespace + "/" + domain;
            s.create(prefix + "-plain", 0);
            s.create(prefix + "-partitioned", 2);
            for (String existing : List.of("plain", "partitioned", "partitioned-partition-0", "partitioned-partition-5")) {
                s.run(domain + " plain over " + existing, () -> s.create(prefix + "-" + existing, 0));
                s.run(domain + " partitioned over " + existing, () -> s.create(prefix + "-" + existing, 3));
            }
            s.run(domain + " partition without its topic", () -> s.create(prefix + "-alone-partition-0", 0));
            String orphan = prefix + "-orphan";
            s.run(domain + " producer on a partition without its topic", () -> s.publish(orphan + "-partition-3", 1));
            s.run(domain + " partitioned over a leftover partition", () -> s.create(orphan, 2));
        }
        s.run("non-persistent over persistent", () -> s.create("non-" + s.topic("persistent-plain"), 0));
        s.run("non-persistent partitioned over persistent", () -> s.create("non-" + s.topic("persistent-partitioned"), 2));
        s.run("persistent over non-persistent", () -> s.create(s.topic("non-persistent-plain"), 0));
        s.run("persistent partitioned over non-persistent", () -> s.create(s.topic("non-persistent-partitioned"), 2));
    }

    /** Calls on a topic or subscription that does not exist. */
    static void missing(Section s) throws Exception {
        Topics t = s.topics;
        String topic = s.topic("missing");
        s.get("topic metadata", () -> t.getPartitionedTopicMetadata(topic));
        s.get("topic stats", () -> t.getStats(topic));
        s.get("topic internalStats", () -> t.getInternalStats(topic));
        s.get("topic internal-info", () -> t.getInternalInfo(topic));
        s.get("topic partitioned stats", () -> t.getPartitionedStats(topic, true));
        s.get("topic partitioned internalStats", () -> t.getPartitionedInternalStats(topic));
        s.get("topic subscriptions", () -> t.getSubscriptions(topic));
        s.get("topic properties", () -> t.getProperties(topic));
        s.get("topic permissions", () -> t.getPermissions(topic));
        s.get("topic get policy", () -> s.admin.topicPolicies().getMessageTTL(topic));
        s.run("topic set policy", () -> s.admin.topicPolicies().setMessageTTL(topic, 5));
        s.run("topic last message id", () -> t.getLastMessageId(topic));
        s.run("topic examine", () -> t.examineMessage(topic, "latest", 1));
        s.run("topic unload", () -> t.unload(topic));
        s.run("topic terminate", () -> t.terminateTopic(topic));
        s.run("topic truncate", () -> t.truncate(topic));
        s.run("topic update partitions", () -> t.updatePartitionedTopic(topic, 3));
        s.run("topic createMissedPartitions", () -> t.createMissedPartitions(topic));
        for (Map.Entry<String, String> target : List.of(Map.entry("topic ", topic),
                Map.entry("subscription ", s.newTopic("plain", 0, "other")),
                Map.entry("partitioned subscription ", s.newTopic("partitioned", 2, "other")))) {
            String kind = target.getKey();
            String name = target.getValue();
            s.run(kind + "delete subscription", () -> t.deleteSubscription(name, "s"));
            s.run(kind + "skip", () -> t.skipMessages(name, "s", 1));
            s.run(kind + "skip all", () -> t.skipAllMessages(name, "s"));
            s.run(kind + "expire", () -> t.expireMessages(name, "s", 1));
            s.run(kind + "reset to a time", () -> t.resetCursor(name, "s", 1));
            s.get(kind + "subscription properties", () -> t.getSubscriptionProperties(name, "s"));
            s.run(kind + "update subscription properties", () -> t.updateSubscriptionProperties(name, "s", Map.of()));
            s.get(kind + "replicated status", () -> t.getReplicatedSubscriptionStatus(name, "s"));
            s.get(kind + "analyzeBacklog", () -> t.analyzeSubscriptionBacklog(name, "s", Optional.empty()));
            s.run(kind + "reset to an id", () -> t.resetCursor(name, "s", MessageId.earliest));
            s.get(kind + "peek", () -> t.peekMessages(name, "peeked", 1).size());
            s.get(kind + "subscriptions afterwards", () -> t.getSubscriptions(name));
        }
    }
}
