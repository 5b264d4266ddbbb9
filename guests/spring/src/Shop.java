import java.util.Comparator;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.IntStream;
import org.apache.pulsar.client.admin.PulsarAdmin;
import org.apache.pulsar.client.api.DeadLetterPolicy;
import org.apache.pulsar.client.api.Schema;
import org.apache.pulsar.client.api.SubscriptionType;
import org.apache.pulsar.common.schema.SchemaType;
import org.springframework.boot.ApplicationRunner;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.pulsar.annotation.PulsarListener;
import org.springframework.pulsar.annotation.PulsarReader;
import org.springframework.pulsar.core.PulsarAdministration;
import org.springframework.pulsar.core.PulsarTemplate;
import org.springframework.pulsar.core.PulsarTopic;
import org.springframework.pulsar.core.PulsarTopicBuilder;

/** A Spring Boot application that sends to its own listeners. It exits with an error unless each gets what it should. */
@EnableAutoConfiguration
public final class Shop {
    public record Order(int id, String item) {}

    private final List<Order> orders = new CopyOnWriteArrayList<>();
    private final List<List<String>> batches = new CopyOnWriteArrayList<>();
    private final List<String> read = new CopyOnWriteArrayList<>();
    private final List<String> attempts = new CopyOnWriteArrayList<>();
    private final List<String> deadLetters = new CopyOnWriteArrayList<>();

    public static void main(String[] arguments) {
        System.setProperty("spring.pulsar.consumer.subscription.initial-position", "earliest");
        System.exit(SpringApplication.exit(SpringApplication.run(Shop.class, arguments)));
    }

    @Bean
    PulsarTopic ordersTopic(PulsarTopicBuilder builder) {
        return builder.name("orders").numberOfPartitions(3).build();
    }

    @PulsarListener(topics = "orders", subscriptionName = "shop", schemaType = SchemaType.JSON)
    void order(Order order) {
        orders.add(order);
    }

    @PulsarListener(topics = "events", subscriptionName = "shop", batch = true)
    void batch(List<String> events) {
        batches.add(events);
    }

    @PulsarReader(topics = "events", startMessageId = "earliest")
    void read(String event) {
        read.add(event);
    }

    @Bean
    static DeadLetterPolicy twoRetries() {
        return DeadLetterPolicy.builder().maxRedeliverCount(2).deadLetterTopic("unpaid").build();
    }

    @PulsarListener(topics = "payments", subscriptionName = "shop", subscriptionType = SubscriptionType.Shared,
            deadLetterPolicy = "twoRetries", properties = "negativeAckRedeliveryDelayMicros=100000")
    void payment(String payment) {
        attempts.add(payment);
        throw new IllegalArgumentException("declined");
    }

    @PulsarListener(topics = "unpaid", subscriptionName = "shop")
    void deadLetter(String payment) {
        deadLetters.add(payment);
    }

    @Bean
    ApplicationRunner check(PulsarTemplate<Order> json, PulsarTemplate<String> text, PulsarAdministration administration) {
        return arguments -> {
            List<Order> sent = IntStream.range(0, 30).mapToObj(id -> new Order(id, "item " + id)).toList();
            sent.forEach(order -> json.newMessage(order).withTopic("orders").withSchema(Schema.JSON(Order.class))
                    .withMessageCustomizer(message -> message.key(order.item())).send());
            List<String> events = IntStream.range(0, 100).mapToObj(id -> "event " + id).toList();
            events.forEach(event -> text.sendAsync("events", event));
            text.send("payments", "card");

            expect("orders", sent, () -> orders.stream().sorted(Comparator.comparing(Order::id)).toList());
            expect("batches", events, () -> batches.stream().flatMap(List::stream).toList());
            expect("a batch of several events", true, () -> batches.size() < events.size());
            expect("the reader", events, () -> read);
            expect("dead letters", List.of("card"), () -> deadLetters);
            expect("attempts", List.of("card", "card", "card"), () -> attempts);
            try (PulsarAdmin admin = administration.createAdminClient()) {
                var topics = admin.topics();
                expect("partitions", 3, () -> topics.getPartitionedTopicMetadata("orders").partitions);
                expect("the schema", SchemaType.JSON, () -> admin.schemas().getSchemaInfo("orders").getType());
                for (String topic : topics.getList("public/default")) {
                    expect("the backlog of " + topic, 0L,
                            () -> topics.getStats(topic).getSubscriptions().get("shop").getMsgBacklog());
                }
            }
        };
    }

    private static void expect(String what, Object expected, Callable<Object> found) throws Exception {
        try {
            Commands.await(() -> what, () -> expected.equals(found.call()));
        } catch (AssertionError timeout) {
            throw new AssertionError(what + ": expected " + expected + ", found " + found.call(), timeout);
        }
    }
}
