import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.TreeSet;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import org.apache.pulsar.client.admin.PulsarAdmin;
import org.apache.pulsar.client.api.v5.Checkpoint;
import org.apache.pulsar.client.api.v5.Message;
import org.apache.pulsar.client.api.v5.MessageId;
import org.apache.pulsar.client.api.v5.Producer;
import org.apache.pulsar.client.api.v5.PulsarClient;
import org.apache.pulsar.client.api.v5.QueueConsumerBuilder;
import org.apache.pulsar.client.api.v5.StreamConsumer;
import org.apache.pulsar.client.api.v5.config.BackoffPolicy;
import org.apache.pulsar.client.api.v5.config.DeadLetterPolicy;
import org.apache.pulsar.client.api.v5.config.SubscriptionInitialPosition;
import org.apache.pulsar.client.api.v5.schema.Schema;

/** pulsar-client-v5 on regular topics. */
final class V5Api {
    private static final Duration WAIT = Duration.ofSeconds(30);
    private static final int KEYS = 20;

    private final String url;
    private final PulsarClient client;
    private final PulsarAdmin admin;

    V5Api(String url, PulsarAdmin admin) throws Exception {
        this.url = url;
        this.client = PulsarClient.builder().serviceUrl(url).build();
        this.admin = admin;
    }

    void queue(String topic) throws Exception {
        try (var consumer = queueOf(topic).subscribe(); var producer = producer(topic)) {
            publish(producer, 0, 100);
            expect(() -> consumer.receive(WAIT), consumer::acknowledge, 0, 100);
            Scenarios.eventually(() -> admin.topics().getStats(topic).getSubscriptions().get("s").getMsgBacklog(), 0L);
        }
    }

    /** A key stays on its partition when an application moves to the new API. */
    void routing(String topic) throws Exception {
        admin.topics().createPartitionedTopic(topic, 3);
        var schema = org.apache.pulsar.client.api.Schema.INT32;
        var hash = org.apache.pulsar.client.api.HashingScheme.Murmur3_32Hash;
        try (var old = org.apache.pulsar.client.api.PulsarClient.builder().serviceUrl(url).build();
                var consumer = old.newConsumer(schema).topic(topic).subscriptionName("s").subscribe();
                var oldProducer = old.newProducer(schema).topic(topic).hashingScheme(hash).create();
                var producer = producer(topic)) {
            for (int key = 0; key < KEYS; key++) {
                oldProducer.newMessage().key("k" + key).value(key).send();
                publish(producer, key, key + 1);
                Scenarios.equal(consumer.receive().getTopicName(), consumer.receive().getTopicName());
            }
        }
    }

    void checkpoint(String topic) throws Exception {
        admin.topics().createPartitionedTopic(topic, 3);
        queueOf(topic).subscribe().close();
        Checkpoint position = Checkpoint.earliest();
        for (int first : List.of(0, 100)) {
            var builder = client.newCheckpointConsumer(Schema.int32()).topic(topic).startPosition(position);
            try (var producer = producer(topic); var consumer = builder.create()) {
                publish(producer, first, first + 100);
                expect(() -> consumer.receive(WAIT), id -> {}, first, first + 100);
                position = Checkpoint.fromByteArray(consumer.checkpoint().toByteArray());
            }
        }
    }

    void deadLetter(String topic) throws Exception {
        var policy = DeadLetterPolicy.builder().maxRedeliverCount(1).deadLetterTopic(topic + "-dead").build();
        var delay = BackoffPolicy.exponential(Duration.ofMillis(100), Duration.ofSeconds(1));
        try (var consumer = queueOf(topic).deadLetterPolicy(policy).negativeAckRedeliveryBackoff(delay).subscribe();
                var dead = queueOf(topic + "-dead").subscribe();
                var producer = producer(topic)) {
            publish(producer, 0, 1);
            expect(() -> consumer.receive(WAIT), consumer::negativeAcknowledge, 0, 1);
            expect(() -> consumer.receive(WAIT), consumer::negativeAcknowledge, 0, 1);
            expect(() -> dead.receive(WAIT), dead::acknowledge, 0, 1);
        }
    }

    void stream(String topic) throws Exception {
        admin.topics().createPartitionedTopic(topic, 3);
        for (int first : List.of(0, 100)) {
            try (var consumer = streamOf(client, topic, "a"); var producer = producer(topic)) {
                admin.topics().unload(topic);
                publish(producer, first, first + 100);
                expect(() -> consumer.receive(WAIT), consumer::acknowledgeCumulative, first, first + 100);
                awaitNoBacklog(topic);
            }
        }
    }

    /** The second consumer takes half of the partitions, and dies without acknowledging. */
    void streamGroup(String topic) throws Exception {
        admin.topics().createPartitionedTopic(topic, 4);
        PulsarClient other = PulsarClient.builder().serviceUrl(url).build();
        try (var first = streamOf(client, topic, "a"); var producer = producer(topic)) {
            var second = streamOf(other, topic, "b");
            Scenarios.eventually(() -> consumerNames(topic), List.of('a', 'a', 'b', 'b'));
            publish(producer, 0, 100);
            Objects.requireNonNull(second.receive(WAIT));
            other.shutdown();
            expect(() -> first.receive(WAIT), first::acknowledgeCumulative, 0, 100);
            awaitNoBacklog(topic);
        }
    }

    void addedPartitions(String topic) throws Exception {
        admin.topics().createPartitionedTopic(topic, 2);
        try (var stream = streamOf(client, topic, "a"); var queue = queueOf(topic).subscriptionName("q").subscribe()) {
            admin.topics().updatePartitionedTopic(topic, 5);
            try (var producer = producer(topic)) {
                publish(producer, 0, 100);
            }
            Scenarios.equal(admin.topics().getStats(topic + "-partition-4").getMsgInCounter() > 0, true);
            expect(() -> stream.receive(WAIT), stream::acknowledgeCumulative, 0, 100);
            expect(() -> queue.receive(WAIT), queue::acknowledge, 0, 100);
        }
    }

    void recreated(String topic) throws Exception {
        admin.topics().createPartitionedTopic(topic, 2);
        try (var stream = streamOf(client, topic, "a")) {
            for (int first : List.of(0, 100)) {
                try (var producer = producer(topic)) {
                    publish(producer, first, first + 100);
                }
                expect(() -> stream.receive(WAIT), stream::acknowledgeCumulative, first, first + 100);
                admin.topics().deletePartitionedTopic(topic, true);
                admin.topics().createPartitionedTopic(topic, 2);
            }
        }
    }

    void refusals(String topic) {
        String scalable = topic.replace("persistent://", "topic://");
        Scenarios.fails(() -> producer(scalable), "topic://");
        Scenarios.fails(() -> streamOf(client, scalable, "a"), "topic://");
        Scenarios.fails(client.newCheckpointConsumer(Schema.int32()).topic(topic).consumerGroup("g")::create, "group");
    }

    private Producer<Integer> producer(String topic) throws Exception {
        return client.newProducer(Schema.int32()).topic(topic).create();
    }

    private QueueConsumerBuilder<Integer> queueOf(String topic) {
        return client.newQueueConsumer(Schema.int32()).topic(topic).subscriptionName("s");
    }

    private static StreamConsumer<Integer> streamOf(PulsarClient client, String topic, String name) throws Exception {
        return client.newStreamConsumer(Schema.int32()).topic(topic).subscriptionName("s").consumerName(name)
                .subscriptionInitialPosition(SubscriptionInitialPosition.EARLIEST).subscribe();
    }

    private List<Character> consumerNames(String topic) throws Exception {
        return admin.topics().getPartitionedStats(topic, true).getPartitions().values().stream()
                .flatMap(partition -> partition.getSubscriptions().get("s").getConsumers().stream())
                .map(consumer -> consumer.getConsumerName().charAt(0)).sorted().toList();
    }

    private void awaitNoBacklog(String topic) throws Exception {
        Scenarios.eventually(
                () -> admin.topics().getPartitionedStats(topic, false).getSubscriptions().get("s").getMsgBacklog(), 0L);
    }

    private static void publish(Producer<Integer> producer, int from, int to) {
        List<CompletableFuture<MessageId>> receipts = new ArrayList<>();
        for (int value = from; value < to; value++) {
            receipts.add(producer.async().newMessage().key("k" + value % KEYS).value(value).send());
        }
        receipts.forEach(CompletableFuture::join);
    }

    /** Receives exactly these values, in order for each key. */
    private static void expect(Callable<Message<Integer>> receive, Consumer<MessageId> answer, int from, int to)
            throws Exception {
        TreeSet<Integer> values = new TreeSet<>();
        Map<String, Integer> last = new HashMap<>();
        while (values.size() < to - from) {
            Message<Integer> message = Objects.requireNonNull(receive.call(), "only received " + values);
            Integer before = last.put(message.key().orElseThrow(), message.value());
            Scenarios.equal(message.value(), before == null ? from + message.value() % KEYS : before + KEYS);
            values.add(message.value());
            answer.accept(message.id());
        }
    }
}
