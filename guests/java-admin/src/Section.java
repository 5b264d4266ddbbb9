import com.fasterxml.jackson.databind.ObjectMapper;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;
import org.apache.pulsar.client.admin.PulsarAdmin;
import org.apache.pulsar.client.admin.PulsarAdminException;
import org.apache.pulsar.client.admin.Topics;
import org.apache.pulsar.client.api.Consumer;
import org.apache.pulsar.client.api.ConsumerBuilder;
import org.apache.pulsar.client.api.MessageId;
import org.apache.pulsar.client.api.MessageIdAdv;
import org.apache.pulsar.client.api.Producer;
import org.apache.pulsar.client.api.ProducerBuilder;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.common.util.ObjectMapperFactory;

/** A group of calls with its own namespace. Prints the result of each call. */
final class Section {
    /** A call that returns no value. */
    interface Action {
        void run() throws Exception;
    }

    static final ObjectMapper JSON = ObjectMapperFactory.create();

    /** How long to poll for an effect that a broker applies after it has answered. */
    private static final long EFFECT_TIMEOUT_SECONDS = 5;

    final PulsarAdmin admin;
    final Topics topics;
    final PulsarClient client;
    final String tenant;
    final String namespace;
    private final String name;

    Section(PulsarAdmin admin, PulsarClient client, String tenant, String name) throws PulsarAdminException {
        this.admin = admin;
        this.topics = admin.topics();
        this.client = client;
        this.tenant = tenant;
        this.name = name;
        this.namespace = tenant + "/" + name;
        admin.namespaces().createNamespace(namespace);
    }

    /** Prints the value that a call returns, or its error. */
    void get(String call, Callable<?> body) throws Exception {
        String line = "java " + name + ": " + call + "\t" + JSON.writeValueAsString(result(body)) + "\n";
        System.out.writeBytes(line.replace(tenant, "TENANT").getBytes(StandardCharsets.UTF_8));
    }

    /** Prints "ok", or the error of a call. */
    void run(String call, Action body) throws Exception {
        get(call, () -> outcome(body));
    }

    /** Prints the outcome of a call and the subscriptions' backlogs after it. */
    void change(String call, String topic, Action body) throws Exception {
        get(call, () -> Map.of("result", outcome(body), "backlogs", result(() -> backlogs(topic))));
    }

    /** Polls until the condition holds or the time is up. The calls that follow show which it was. */
    static void await(Callable<Boolean> condition) throws Exception {
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(EFFECT_TIMEOUT_SECONDS);
        while (!Boolean.TRUE.equals(result(condition)) && System.nanoTime() < deadline) {
            Thread.sleep(20);
        }
    }

    static Object outcome(Action body) {
        return result(() -> {
            body.run();
            return "ok";
        });
    }

    /** Returns the value, or a description of the error. The binary protocol's error texts are not compared. */
    static Object result(Callable<?> body) {
        try {
            Object value = body.call();
            return value == null ? JSON.nullNode() : value;
        } catch (PulsarAdminException error) {
            return Map.of("exception", error.getClass().getSimpleName(), "status", error.getStatusCode(),
                    "reason", String.valueOf(error.getHttpError()));
        } catch (Exception error) {
            return Map.of("exception", error.getClass().getSimpleName());
        }
    }

    /** The full name of a persistent topic in the section's namespace. */
    String topic(String local) {
        return "persistent://" + namespace + "/" + local;
    }

    /** Creates a topic, which is not partitioned if {@code partitions} is 0, with the given subscriptions. */
    String newTopic(String local, int partitions, String... subscriptions) throws PulsarAdminException {
        create(topic(local), partitions);
        for (String subscription : subscriptions) {
            topics.createSubscription(topic(local), subscription, MessageId.earliest);
        }
        return topic(local);
    }

    void create(String topic, int partitions) throws PulsarAdminException {
        if (partitions == 0) {
            topics.createNonPartitionedTopic(topic);
        } else {
            topics.createPartitionedTopic(topic, partitions);
        }
    }

    /** The producer's name is fixed because it counts towards the size of an entry. */
    ProducerBuilder<byte[]> producer(String topic) {
        return client.newProducer().topic(topic).producerName("p").enableBatching(false);
    }

    ConsumerBuilder<byte[]> consumer(String topic, String subscription) {
        return client.newConsumer().topic(topic).subscriptionName(subscription).consumerName("c")
                .isAckReceiptEnabled(true).acknowledgmentGroupTime(0, TimeUnit.SECONDS);
    }

    /** Publishes unbatched messages of equal size, so that Pulsar's estimates of backlog sizes are exact. */
    List<MessageIdAdv> publish(String topic, int count) throws Exception {
        List<MessageIdAdv> ids = new ArrayList<>();
        try (Producer<byte[]> producer = producer(topic).create()) {
            for (int i = 0; i < count; i++) {
                ids.add((MessageIdAdv) producer.send(("m" + i % 10).getBytes(StandardCharsets.UTF_8)));
            }
        }
        return ids;
    }

    /** Runs {@code body} while a consumer is connected. */
    void whileConnected(String topic, String subscription, Action body) throws Exception {
        Consumer<byte[]> consumer = consumer(topic, subscription).receiverQueueSize(0).subscribe();
        try {
            body.run();
        } finally {
            consumer.close();
        }
    }

    Map<String, Long> backlogs(String topic) throws PulsarAdminException {
        Map<String, Long> backlogs = new TreeMap<>();
        topics.getStats(topic, true).getSubscriptions().forEach((key, s) -> backlogs.put(key, s.getMsgBacklog()));
        return backlogs;
    }

    /** Keeps the names that contain {@code part}, without the system topics that Pulsar creates in the background. */
    static List<String> matching(List<String> names, String part) {
        return names.stream().filter(one -> one.contains(part) && !one.contains("/__")).toList();
    }

    /** A message id without the number of its ledger. */
    static Object id(MessageId id) {
        MessageIdAdv parts = (MessageIdAdv) id;
        return Map.of("hasLedger", parts.getLedgerId() >= 0, "entry", parts.getEntryId(),
                "partition", parts.getPartitionIndex(), "batchIndex", parts.getBatchIndex());
    }
}
