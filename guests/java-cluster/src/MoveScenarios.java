import java.util.ArrayList;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.pulsar.client.api.Consumer;
import org.apache.pulsar.client.api.ConsumerBuilder;
import org.apache.pulsar.client.api.Message;
import org.apache.pulsar.client.api.Producer;
import org.apache.pulsar.client.api.ProducerAccessMode;
import org.apache.pulsar.client.api.ProducerBuilder;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.client.api.PulsarClientException;
import org.apache.pulsar.client.api.Schema;
import org.apache.pulsar.client.api.SubscriptionInitialPosition;
import org.apache.pulsar.client.api.SubscriptionType;
import org.apache.pulsar.client.api.schema.GenericRecord;

/**
 * {@code MoveScenarios SERVICE_URL}: state that must survive the move of a topic to another broker.
 *
 * <p>{@code prepare NAMESPACE DEAD_LETTER_NAMESPACE} builds the state, and {@code verify} checks it. The first namespace
 * has deduplication on. Each scenario is a method that prepares and returns its check.
 */
public final class MoveScenarios {
    private static final int DELAY_MS = 4000;
    private static final int KEYS = 10;

    private final PulsarClient client;
    private final String namespace;
    private final Map<String, Check> checks = new LinkedHashMap<>();

    private interface Check {
        void run() throws Exception;
    }

    /** A value with a schema. */
    public static final class Order {
        public int number;

        public Order() {}
    }

    public static void main(String[] arguments) throws Exception {
        MoveScenarios[] current = new MoveScenarios[1];
        Commands.serve(words -> {
            if (words[0].equals("verify")) {
                return current[0].verify();
            }
            current[0] = new MoveScenarios(arguments[0], words[1], words[2]);
            return "prepared";
        });
    }

    private MoveScenarios(String url, String namespace, String deadLetterNamespace) throws Exception {
        this.namespace = namespace;
        client = PulsarClient.builder().serviceUrl(url).maxBackoffInterval(500, TimeUnit.MILLISECONDS).build();
        prepare("ack holes", this::ackHoles);
        prepare("deduplication", this::deduplication);
        prepare("exclusive producers", this::exclusiveProducer);
        prepare("schemas", this::schemas);
        prepare("patterns", this::pattern);
        prepare("dead letters", () -> deadLetters("persistent://" + deadLetterNamespace + "/dead"));
        prepare("Key_Shared order", this::keySharedOrder);
        prepare("delays", this::delays);
    }

    /** A failure is reported with the checks, so that the other scenarios still run. */
    private void prepare(String name, Callable<Check> scenario) {
        try {
            checks.put(name, scenario.call());
        } catch (Exception | AssertionError e) {
            checks.put(name, () -> {
                throw new AssertionError("before the move: " + e, e);
            });
        }
    }

    private String verify() {
        List<String> failures = new ArrayList<>();
        checks.forEach((name, check) -> {
            try {
                check.run();
            } catch (Exception | AssertionError e) {
                failures.add(name + ": " + e);
            }
        });
        client.closeAsync();
        if (!failures.isEmpty()) {
            throw new AssertionError(String.join("; ", failures));
        }
        return String.join(", ", checks.keySet());
    }

    private String topic(String name) {
        return "persistent://" + namespace + "/" + name;
    }

    private ProducerBuilder<byte[]> producer(String name) {
        return client.newProducer().topic(topic(name)).enableBatching(false);
    }

    private ConsumerBuilder<byte[]> consumer(String name, SubscriptionType type) {
        return Guest.consumer(client, topic(name), type).subscriptionInitialPosition(SubscriptionInitialPosition.Earliest);
    }

    private static void expect(Consumer<byte[]> consumer, List<String> texts) throws Exception {
        Guest.equal(Guest.texts(Guest.receiveAll(consumer, texts.size(), true)), texts, "messages");
    }

    /** Leaves 20 messages unacknowledged, half of them in a batch. */
    private Check ackHoles() throws Exception {
        ConsumerBuilder<byte[]> builder = consumer("holes", SubscriptionType.Shared).isAckReceiptEnabled(true)
                .enableBatchIndexAcknowledgment(true).acknowledgmentGroupTime(0, TimeUnit.SECONDS);
        List<String> left = new ArrayList<>();
        try (Consumer<byte[]> consumer = builder.subscribe();
                Producer<byte[]> batching = producer("holes").enableBatching(true)
                        .batchingMaxPublishDelay(1, TimeUnit.MINUTES).create()) {
            Guest.publish(client, topic("holes"), 20);
            Guest.numbered(20, 40).forEach(text -> batching.sendAsync(Guest.bytes(text)));
            batching.flush();
            List<Message<byte[]>> messages = Guest.receiveAll(consumer, 40, false);
            for (int i = 0; i < 40; i += 2) {
                consumer.acknowledge(messages.get(i));
                left.add("m" + (i + 1));
            }
        }
        return () -> {
            producer("holes").create().send(Guest.bytes("end"));
            left.add("end");
            expect(builder.subscribe(), left);
        };
    }

    private Check deduplication() throws Exception {
        ProducerBuilder<byte[]> builder = producer("deduplicated").producerName("p");
        consumer("deduplicated", SubscriptionType.Exclusive).subscribe().close();
        try (Producer<byte[]> producer = builder.create()) {
            for (int i = 0; i < 10; i++) {
                producer.newMessage().sequenceId(i).value(Guest.bytes("m" + i)).send();
            }
        }
        return () -> {
            Producer<byte[]> producer = builder.create();
            Guest.equal(producer.getLastSequenceId(), 9L, "the last sequence id");
            for (int i = 8; i < 12; i++) {
                producer.newMessage().sequenceId(i).value(Guest.bytes("m" + i)).send();
            }
            expect(consumer("deduplicated", SubscriptionType.Exclusive).subscribe(), Guest.numbered(0, 12));
        };
    }

    /** The producer has the second epoch, so a broker that forgot the epoch would show it. */
    private Check exclusiveProducer() throws Exception {
        producer("exclusive").accessMode(ProducerAccessMode.Exclusive).create().close();
        Producer<byte[]> holder = producer("exclusive").accessMode(ProducerAccessMode.Exclusive).create();
        holder.send(Guest.bytes("before"));
        return () -> {
            holder.send(Guest.bytes("after"));
            expectFenced(() -> producer("exclusive").accessMode(ProducerAccessMode.Exclusive).create());
            producer("exclusive").accessMode(ProducerAccessMode.ExclusiveWithFencing).create().send(Guest.bytes("next"));
            expectFenced(() -> holder.send(Guest.bytes("stale")));
        };
    }

    private static void expectFenced(Check attempt) throws Exception {
        try {
            attempt.run();
        } catch (PulsarClientException.ProducerFencedException expected) {
            return;
        }
        throw new AssertionError("two producers had access");
    }

    private Check schemas() throws Exception {
        ConsumerBuilder<GenericRecord> builder = client.newConsumer(Schema.AUTO_CONSUME()).topic(topic("schema"))
                .subscriptionName("sub").subscriptionInitialPosition(SubscriptionInitialPosition.Earliest);
        Producer<Order> producer = client.newProducer(Schema.JSON(Order.class)).topic(topic("schema")).create();
        builder.subscribe().close();
        Order order = new Order();
        producer.send(order);
        return () -> {
            try {
                client.newProducer(Schema.INT32).topic(topic("schema")).create();
                throw new AssertionError("a producer with another schema was accepted");
            } catch (PulsarClientException.IncompatibleSchemaException expected) {
                order.number = 1;
                producer.send(order);
            }
            Consumer<GenericRecord> consumer = builder.subscribe();
            for (int number = 0; number < 2; number++) {
                Message<GenericRecord> message = consumer.receive(Guest.RECEIVE_SECONDS, TimeUnit.SECONDS);
                Guest.equal(message.getValue().getField("number"), number, "the decoded field");
            }
        };
    }

    /** The client does not poll in time, so the new topic must be pushed to it. */
    private Check pattern() throws Exception {
        Producer<byte[]> old = producer("pattern-old").create();
        Consumer<byte[]> consumer = client.newConsumer().topicsPattern(topic("pattern-.*")).subscriptionName("sub")
                .patternAutoDiscoveryPeriod(10, TimeUnit.MINUTES)
                .subscriptionInitialPosition(SubscriptionInitialPosition.Earliest).subscribe();
        return () -> {
            old.send(Guest.bytes("old"));
            expect(consumer, List.of("old"));
            producer("pattern-new").create().send(Guest.bytes("new"));
            expect(consumer, List.of("new"));
        };
    }

    /** The broker moves one message before the move and one after it. */
    private Check deadLetters(String deadLetterTopic) throws Exception {
        ConsumerBuilder<byte[]> dead = Guest.consumer(client, deadLetterTopic, SubscriptionType.Exclusive)
                .subscriptionInitialPosition(SubscriptionInitialPosition.Earliest);
        Consumer<byte[]> consumer = consumer("rejected", SubscriptionType.Shared)
                .subscriptionProperties(Map.of("hulse.dead-letter.max-deliveries", "1", "hulse.dead-letter.topic", deadLetterTopic))
                .negativeAckRedeliveryDelay(100, TimeUnit.MILLISECONDS).messageListener(Consumer::negativeAcknowledge)
                .subscribe();
        Producer<byte[]> producer = producer("rejected").create();
        try (Consumer<byte[]> first = dead.subscribe()) {
            producer.send(Guest.bytes("before"));
            Guest.equal(Guest.text(Guest.receive(first)), "before", "the dead letter");
        }
        return () -> {
            Commands.await(() -> "the consumer to reconnect", consumer::isConnected);
            producer.send(Guest.bytes("after"));
            expect(dead.subscribe(), List.of("before", "after"));
        };
    }

    /** Messages flow during the move. Redeliveries are allowed, but no message may overtake one with its key. */
    private Check keySharedOrder() throws Exception {
        int[] seen = new int[KEYS];
        List<String> overtaking = new ArrayList<>();
        for (int i = 0; i < 3; i++) {
            consumer("keyed", SubscriptionType.Key_Shared).messageListener((consumer, message) -> {
                int number = Integer.parseInt(Guest.text(message));
                synchronized (seen) {
                    if (number / KEYS > seen[number % KEYS]) {
                        overtaking.add(number + " (" + message.getMessageId() + ")");
                    }
                    seen[number % KEYS] = Math.max(seen[number % KEYS], number / KEYS + 1);
                }
                consumer.acknowledgeAsync(message);
            }).subscribe();
        }
        Producer<byte[]> producer = producer("keyed").sendTimeout(0, TimeUnit.SECONDS).create();
        AtomicInteger sent = new AtomicInteger();
        ScheduledExecutorService sender = Executors.newSingleThreadScheduledExecutor();
        sender.scheduleWithFixedDelay(() -> {
            for (int key = 0; key < KEYS; key++) {
                producer.newMessage().key("k" + key).value(Guest.bytes(Integer.toString(sent.getAndIncrement()))).sendAsync();
            }
        }, 0, 50, TimeUnit.MILLISECONDS);
        return () -> {
            sender.shutdown();
            sender.awaitTermination(Commands.WAIT_SECONDS, TimeUnit.SECONDS);
            Commands.await(() -> "the last message of each key", () -> {
                synchronized (seen) {
                    Guest.equal(overtaking, List.of(), "messages that overtook");
                    return Arrays.stream(seen).sum() == sent.get();
                }
            });
        };
    }

    private Check delays() throws Exception {
        Map<String, AtomicLong> arrivals = Map.of("soon", new AtomicLong(), "late", new AtomicLong(), "end", new AtomicLong());
        consumer("delayed", SubscriptionType.Shared).messageListener((consumer, message) ->
                arrivals.get(Guest.text(message)).compareAndSet(0, System.currentTimeMillis())).subscribe();
        Producer<byte[]> producer = producer("delayed").create();
        long due = System.currentTimeMillis() + DELAY_MS;
        producer.newMessage().deliverAfter(1, TimeUnit.HOURS).value(Guest.bytes("late")).send();
        producer.newMessage().deliverAt(due).value(Guest.bytes("soon")).send();
        return () -> {
            producer.send(Guest.bytes("end"));
            Commands.await(() -> "the messages that are due", () -> arrivals.get("soon").get() > 0 && arrivals.get("end").get() > 0);
            // Pulsar may deliver up to one tick of a second early.
            Guest.equal(arrivals.get("soon").get() >= due - 1000, true, "the message waited for its time");
            Guest.equal(arrivals.get("late").get(), 0L, "arrival of the message that is due in an hour");
        };
    }
}
