import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.pulsar.client.api.AuthenticationFactory;
import org.apache.pulsar.client.api.ClientBuilder;
import org.apache.pulsar.client.api.Consumer;
import org.apache.pulsar.client.api.Producer;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.client.api.PulsarClientException;
import org.apache.pulsar.client.api.Schema;
import org.apache.pulsar.client.api.SubscriptionType;

/**
 * {@code MachineLoad SERVICE_URL CA_FILE TOKEN_FILE short|default TOPIC_PREFIX}: publishes and consumes on twelve topics.
 *
 * <ul>
 *   <li>{@code progress}: waits until all messages so far and one more are confirmed and received on every topic. Answers with the
 *       most milliseconds that a send has waited since the last time.
 *   <li>{@code create}: adds a topic with a schema and two subscriptions, and answers with the milliseconds until a message has passed it.
 *   <li>{@code finish}: stops publishing, and receives every message again on a subscription that has waited.
 * </ul>
 */
public final class MachineLoad {
    private static final int TOPICS = 12;
    private static final int SEND_INTERVAL_MS = 100;
    /** With default timeouts, a client needs minutes to leave a silent machine. */
    private static final int WAIT_MS = 300_000;

    private final PulsarClient client;
    private final String prefix;
    private final List<Topic> topics = new CopyOnWriteArrayList<>();
    private final ScheduledExecutorService sender = Executors.newSingleThreadScheduledExecutor();
    private final AtomicLong longestWaitMs = new AtomicLong();
    private volatile Throwable failure;

    /** Its messages are the numbers from 0. */
    private final class Topic {
        private final String name = prefix + "-" + topics.size();
        private final AtomicInteger sent = new AtomicInteger();
        private final Set<Integer> confirmed = ConcurrentHashMap.newKeySet();
        private final Set<Integer> received = ConcurrentHashMap.newKeySet();
        private final Producer<Integer> producer;

        Topic() throws PulsarClientException {
            client.newConsumer(Schema.INT32).topic(name).subscriptionName("later").subscribe().close();
            receiveInto(received, "live");
            producer = client.newProducer(Schema.INT32).topic(name).sendTimeout(0, TimeUnit.SECONDS).create();
        }

        Consumer<Integer> receiveInto(Set<Integer> numbers, String subscription) throws PulsarClientException {
            return client.newConsumer(Schema.INT32).topic(name).subscriptionName(subscription).subscriptionType(SubscriptionType.Shared)
                    .messageListener((consumer, message) -> {
                        numbers.add(message.getValue());
                        consumer.acknowledgeAsync(message);
                    }).subscribe();
        }

        void send() {
            int number = sent.getAndIncrement();
            long started = System.nanoTime();
            producer.sendAsync(number).whenComplete((id, error) -> {
                if (error != null) {
                    failure = error;
                    return;
                }
                longestWaitMs.accumulateAndGet(millisSince(started), Math::max);
                confirmed.add(number);
            });
        }

        void awaitFirst(int count, Set<Integer> numbers, String what) throws Exception {
            long started = System.nanoTime();
            for (int number = 0; number < count; number++) {
                while (!numbers.contains(number)) {
                    if (failure != null) {
                        throw new AssertionError("a send has failed: " + failure);
                    }
                    if (millisSince(started) > WAIT_MS) {
                        throw new AssertionError("message " + number + " of " + name + " was not " + what);
                    }
                    Thread.sleep(10);
                }
            }
        }

        void awaitDelivery(int count) throws Exception {
            awaitFirst(count, confirmed, "confirmed");
            awaitFirst(count, received, "received");
        }
    }

    public static void main(String[] arguments) throws Exception {
        ClientBuilder builder = PulsarClient.builder().serviceUrl(arguments[0]).tlsTrustCertsFilePath(arguments[1])
                .enableTlsHostnameVerification(true)
                .authentication(AuthenticationFactory.token(Files.readString(Path.of(arguments[2])).trim()));
        if (arguments[3].equals("short")) {
            builder.keepAliveInterval(1, TimeUnit.SECONDS).connectionTimeout(1, TimeUnit.SECONDS)
                    .maxBackoffInterval(500, TimeUnit.MILLISECONDS);
        }
        MachineLoad load = new MachineLoad(builder.build(), arguments[4]);
        load.sender.scheduleWithFixedDelay(() -> load.topics.forEach(Topic::send), 0, SEND_INTERVAL_MS, TimeUnit.MILLISECONDS);
        for (int i = 0; i < TOPICS; i++) {
            load.create();
        }
        Commands.serve(words -> switch (words[0]) {
            case "progress" -> load.progress();
            case "create" -> load.create();
            case "finish" -> load.finish();
            default -> throw new IllegalArgumentException("unknown command " + words[0]);
        });
    }

    private MachineLoad(PulsarClient client, String prefix) {
        this.client = client;
        this.prefix = prefix;
    }

    private static long millisSince(long nanos) {
        return TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - nanos);
    }

    private String progress() throws Exception {
        List<Integer> counts = topics.stream().map(topic -> topic.sent.get() + 1).toList();
        for (int i = 0; i < counts.size(); i++) {
            topics.get(i).awaitDelivery(counts.get(i));
        }
        return String.valueOf(longestWaitMs.getAndSet(0));
    }

    private String create() throws Exception {
        long started = System.nanoTime();
        Topic topic = new Topic();
        topic.send();
        topic.awaitDelivery(1);
        topics.add(topic);
        return String.valueOf(millisSince(started));
    }

    private String finish() throws Exception {
        sender.shutdown();
        sender.awaitTermination(Commands.WAIT_SECONDS, TimeUnit.SECONDS);
        int total = 0;
        for (Topic topic : topics) {
            int count = topic.sent.get();
            topic.awaitDelivery(count);
            Set<Integer> again = ConcurrentHashMap.newKeySet();
            Consumer<Integer> consumer = topic.receiveInto(again, "later");
            topic.awaitFirst(count, again, "received again");
            consumer.close();
            total += count;
        }
        return "has received all " + total + " messages on both subscriptions";
    }
}
