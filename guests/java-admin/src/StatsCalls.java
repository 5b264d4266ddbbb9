import java.net.http.HttpResponse;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.regex.Pattern;
import org.apache.pulsar.client.admin.GetStatsOptions;
import org.apache.pulsar.client.admin.Topics;
import org.apache.pulsar.client.api.Consumer;
import org.apache.pulsar.client.api.MessageId;
import org.apache.pulsar.client.api.MessageIdAdv;
import org.apache.pulsar.client.api.Producer;
import org.apache.pulsar.client.api.SubscriptionType;

/** Statistics and metrics of topics in several states. */
final class StatsCalls {
    private static final Pattern LABEL = Pattern.compile("(\\w+)=\"");

    private StatsCalls() {}

    static void run(Section s) throws Exception {
        Topics t = s.topics;
        String empty = s.newTopic("empty", 0);
        all(s, "empty", empty);
        s.get("empty internalStats with metadata", () -> t.getInternalStats(empty, true).ledgers.size());
        s.get("empty internal-info", () -> Section.JSON.readTree(t.getInternalInfo(empty)));

        String idle = s.newTopic("idle", 0, "s");
        s.publish(idle, 10);
        all(s, "idle", idle);
        s.get("idle internal-info", () -> Section.JSON.readTree(t.getInternalInfo(idle)));

        String expired = s.newTopic("expired", 0, "s");
        List<MessageIdAdv> ids = s.publish(expired, 12);
        s.run("expire up to an id", () -> t.expireMessages(expired, "s", ids.get(9), false));
        Section.await(() -> t.getStats(expired).getSubscriptions().get("s").getTotalMsgExpired() > 0);
        s.get("expired stats", () -> t.getStats(expired, true));

        for (SubscriptionType type : SubscriptionType.values()) {
            String topic = s.newTopic(type.name(), 0, "s");
            s.publish(topic, 5);
            try (Consumer<byte[]> consumer = s.consumer(topic, "s").subscriptionType(type).property("k", "v").subscribe();
                    Producer<byte[]> producer = s.producer(topic).property("k", "v").create()) {
                producer.send(new byte[2]);
                MessageId[] received = new MessageId[6];
                for (int i = 0; i < received.length; i++) {
                    received[i] = consumer.receive().getMessageId();
                }
                consumer.acknowledge(received[0]);
                consumer.acknowledge(received[2]);
                s.get(type + " stats", () -> t.getStats(topic, true, true, true));
                if (type == SubscriptionType.Shared) {
                    s.get("stats without clients", () -> t.getStats(topic,
                            GetStatsOptions.builder().excludePublishers(true).excludeConsumers(true).build()));
                    s.get("metric labels", () -> metricLabels(s, topic));
                }
            }
        }

        String partitioned = s.newTopic("partitioned", 2, "s");
        s.publish(partitioned + "-partition-0", 3);
        s.get("partitioned stats", () -> t.getPartitionedStats(partitioned, false));
        s.get("partitioned stats per partition", () -> t.getPartitionedStats(partitioned, true).getPartitions().keySet());
        s.get("partitioned internalStats", () -> t.getPartitionedInternalStats(partitioned).partitions.keySet());
        s.get("partitioned internal-info", () -> Section.JSON.readTree(t.getInternalInfo(partitioned)).get("partitions").size());

        String nonPersistent = "non-" + s.topic("non-persistent");
        s.create(nonPersistent, 0);
        try (Consumer<byte[]> consumer = s.consumer(nonPersistent, "s").subscribe()) {
            Section.await(() -> t.getStats(nonPersistent).getSubscriptions().get("s").getConsumers().get(0)
                    .getAvailablePermits() > 0);
            s.publish(nonPersistent, 1);
            consumer.receive();
            Section.await(() -> t.getStats(nonPersistent).getMsgOutCounter() > 0);
            all(s, "non-persistent", nonPersistent);
        }
    }

    private static void all(Section s, String name, String topic) throws Exception {
        s.get(name + " stats", () -> s.topics.getStats(topic));
        s.get(name + " internalStats", () -> s.topics.getInternalStats(topic));
    }

    /** The label names of each Prometheus metric of a topic. */
    private static Map<String, Set<String>> metricLabels(Section s, String topic) throws Exception {
        HttpResponse<String> response = HttpCalls.send(HttpCalls.request(s, "GET", "/metrics/", ""));
        Map<String, Set<String>> labels = new TreeMap<>();
        for (String line : response.body().lines().filter(one -> one.contains("topic=\"" + topic + "\"")).toList()) {
            Set<String> names = labels.computeIfAbsent(line.substring(0, line.indexOf('{')), key -> new TreeSet<>());
            LABEL.matcher(line).results().forEach(match -> names.add(match.group(1)));
        }
        return labels;
    }
}
