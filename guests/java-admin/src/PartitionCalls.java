import java.util.Map;
import java.util.TreeMap;
import org.apache.pulsar.client.admin.Topics;
import org.apache.pulsar.client.api.MessageId;

/** Calls on a partitioned topic with which only some partitions can comply. */
final class PartitionCalls {
    private interface Call {
        void run(String topic) throws Exception;
    }

    private static final int PARTITIONS = 3;

    private PartitionCalls() {}

    static void run(Section s) throws Exception {
        Topics t = s.topics;
        Call withoutSubscription = topic -> t.deleteSubscription(middle(topic), "s");
        Call withoutPartition = topic -> t.delete(middle(topic));
        for (Map.Entry<String, Call> state : new TreeMap<>(Map.of(
                "no-subscription", withoutSubscription, "no-partition", withoutPartition)).entrySet()) {
            String topic = prepare(s, state.getKey());
            state.getValue().run(topic);
            String kind = state.getKey() + " ";
            s.get(kind + "subscriptions", () -> t.getSubscriptions(topic));
            s.get(kind + "stats", () -> t.getPartitionedStats(topic, true).getPartitions().keySet());
            s.get(kind + "internalStats", () -> t.getPartitionedInternalStats(topic).partitions.keySet());
            s.run(kind + "update properties", () -> t.updateSubscriptionProperties(topic, "s", Map.of("k", "v")));
            s.get(kind + "properties", () -> t.getSubscriptionProperties(topic, "s"));
            s.get(kind + "replicated status", () -> t.getReplicatedSubscriptionStatus(topic, "s"));
            step(s, kind + "expire", topic, x -> t.expireMessages(x, "s", 3600));
            step(s, kind + "skip all", topic, x -> t.skipAllMessages(x, "s"));
            step(s, kind + "reset to a time", topic, x -> {
                try {
                    t.resetCursor(x, "s", 1);
                } finally {
                    // Pulsar answers at the first failure, while the other partitions are still being reset.
                    Section.await(() -> s.backlogs(x + "-partition-0").get("s") > 0
                            && s.backlogs(x + "-partition-2").get("s") > 0);
                }
            });
            step(s, kind + "delete subscription", topic, x -> t.deleteSubscription(x, "s"));
            s.run(kind + "unload", () -> t.unload(topic));
            step(s, kind + "createMissedPartitions", topic, t::createMissedPartitions);
            step(s, kind + "delete", topic, t::deletePartitionedTopic);
        }

        String some = s.newTopic("one-subscription", PARTITIONS);
        t.createSubscription(middle(some), "s", MessageId.earliest);
        step(s, "one-subscription create subscription", some, x -> t.createSubscription(x, "s", MessageId.earliest));
        step(s, "one-subscription create subscription again", some, x -> t.createSubscription(x, "s", MessageId.earliest));
        s.run("more partitions", () -> t.updatePartitionedTopic(some, PARTITIONS + 1));
        s.get("subscriptions of a new partition", () -> t.getSubscriptions(some + "-partition-" + PARTITIONS));

        String busy = prepare(s, "one-consumer");
        s.whileConnected(middle(busy), "s", () -> {
            step(s, "one-consumer delete subscription", busy, x -> t.deleteSubscription(x, "s"));
            step(s, "one-consumer delete", busy, t::deletePartitionedTopic);
            s.get("one-consumer metadata", () -> t.getPartitionedTopicMetadata(busy));
        });

        String terminated = prepare(s, "one-terminated");
        t.terminateTopic(middle(terminated));
        s.get("one-terminated terminate", () -> {
            Map<Integer, Object> ids = new TreeMap<>();
            t.terminatePartitionedTopic(terminated).forEach((partition, id) -> ids.put(partition, Section.id(id)));
            return ids;
        });
    }

    /** Creates a topic with subscription {@code s} and two messages in each partition. */
    private static String prepare(Section s, String name) throws Exception {
        String topic = s.newTopic(name, PARTITIONS, "s");
        for (int i = 0; i < PARTITIONS; i++) {
            s.publish(topic + "-partition-" + i, 2);
        }
        return topic;
    }

    private static String middle(String topic) {
        return topic + "-partition-1";
    }

    /** Prints the outcome of a call and the backlogs of each partition after it. */
    private static void step(Section s, String name, String topic, Call call) throws Exception {
        Map<String, Object> fields = new TreeMap<>(Map.of("result", Section.outcome(() -> call.run(topic))));
        for (int i = 0; i < PARTITIONS; i++) {
            String partition = topic + "-partition-" + i;
            boolean exists = s.topics.getList(s.namespace).contains(partition);
            fields.put("partition" + i, exists ? Section.result(() -> s.backlogs(partition)) : "missing");
        }
        s.get(name, () -> fields);
    }
}
