import com.google.protobuf.Duration;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.BiFunction;
import java.util.function.Function;
import java.util.function.LongFunction;
import java.util.stream.Collectors;
import org.apache.pulsar.client.api.BatcherBuilder;
import org.apache.pulsar.client.api.CompressionType;
import org.apache.pulsar.client.api.Consumer;
import org.apache.pulsar.client.api.DeadLetterPolicy;
import org.apache.pulsar.client.api.HashingScheme;
import org.apache.pulsar.client.api.Message;
import org.apache.pulsar.client.api.MessageId;
import org.apache.pulsar.client.api.MessageIdAdv;
import org.apache.pulsar.client.api.Producer;
import org.apache.pulsar.client.api.ProducerBuilder;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.client.api.Schema;
import org.apache.pulsar.client.api.SubscriptionInitialPosition;
import org.apache.pulsar.client.api.SubscriptionType;
import org.apache.pulsar.client.api.TypedMessageBuilder;
import org.apache.pulsar.common.schema.KeyValue;
import org.apache.pulsar.common.schema.KeyValueEncodingType;

/**
 * The Java client as the peer of hulse-client: {@code Peer SERVICE_URL}. It takes the commands of
 * tests/client-driver, and finds the key pairs in the working directory.
 */
public final class Peer {
    private static final int RECEIVE_SECONDS = 30;

    /** The value of JSON and Avro messages. */
    public static final class Order {
        public long id;
        public String name;
    }

    /** The counterpart of a Rust type whose schema is derived. */
    public static final class Invoice {
        public long invoiceId;
        public String customer;
        public Integer discount;
        public Status status;
        public List<Line> lines;
        public Map<String, Double> totals;
    }

    public enum Status { OPEN, PAID }

    public static final class Line {
        public short count;
        public boolean taxed;
    }

    /** A schema, with a way to make a value from a number and a size, and to describe one. */
    private record Values<T>(Schema<T> schema, BiFunction<Integer, Integer, T> make, Function<T, String> describe) {}

    private final PulsarClient client;

    private Peer(PulsarClient client) {
        this.client = client;
    }

    public static void main(String[] arguments) throws Exception {
        Commands.serve(new Peer(PulsarClient.builder().serviceUrl(arguments[0]).build())::run);
    }

    private String run(String[] words) throws Exception {
        String topic = words[1];
        return switch (words[0]) {
            case "produce" -> produce(topic, Long.parseLong(words[2]), Integer.parseInt(words[3]),
                    words[4].equals("batched"));
            case "consume" -> consume(topic, Long.parseLong(words[2]));
            case "send" -> send(values(words[4]), topic, Integer.parseInt(words[2]), Integer.parseInt(words[3]),
                    Arrays.copyOfRange(words, 4, words.length));
            case "read" -> read(values(words[3]), topic, Integer.parseInt(words[2]));
            case "reject" -> reject(topic, words[2], words[3].equals("retry"));
            default -> throw new IllegalArgumentException("unknown command " + words[0]);
        };
    }

    private String produce(String topic, long millis, int size, boolean batched) throws Exception {
        byte[] payload = new byte[size];
        Arrays.fill(payload, (byte) 'x');
        long count = 0;
        try (Producer<byte[]> producer = client.newProducer().topic(topic).enableBatching(batched)
                .maxPendingMessages(10_000).blockIfQueueFull(true).create()) {
            long end = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(millis);
            for (; System.nanoTime() < end; count += 100) {
                for (int i = 0; i < 100; i++) {
                    producer.sendAsync(payload);
                }
            }
            producer.flush();
        }
        return Long.toString(count);
    }

    private String consume(String topic, long count) throws Exception {
        try (Consumer<byte[]> consumer = client.newConsumer().topic(topic).subscriptionName("load")
                .subscriptionType(SubscriptionType.Shared).subscribe()) {
            for (long i = 0; i < count; i++) {
                consumer.acknowledgeAsync(consumer.receive());
            }
        }
        return Long.toString(count);
    }

    private static Values<?> values(String option) {
        Function<Order, String> describe = order -> order.id + "/" + order.name;
        return switch (option) {
            case "string" -> new Values<>(Schema.STRING, (number, size) -> text(number), Peer::describeText);
            case "json" -> new Values<>(Schema.JSON(Order.class), (number, size) -> order(number), describe);
            case "avro", "dynamic" -> new Values<>(Schema.AVRO(Order.class), (number, size) -> order(number), describe);
            case "protobuf" -> new Values<>(Schema.PROTOBUF_NATIVE(Duration.class),
                    (number, size) -> Duration.newBuilder().setSeconds(number).setNanos(7).build(),
                    duration -> duration.getSeconds() + "/" + duration.getNanos());
            case "json-derived" -> new Values<>(Schema.JSON(Invoice.class), (number, size) -> invoice(number),
                    Peer::describeInvoice);
            case "bool" -> new Values<>(Schema.BOOL, (number, size) -> number % 2 == 0, String::valueOf);
            case "int8" -> numbers(Schema.INT8, number -> (byte) number, String::valueOf);
            case "int16" -> numbers(Schema.INT16, number -> (short) number, String::valueOf);
            case "int32" -> numbers(Schema.INT32, number -> (int) number, String::valueOf);
            case "int64" -> numbers(Schema.INT64, number -> number, String::valueOf);
            case "float" -> numbers(Schema.FLOAT, number -> (float) number,
                    number -> Integer.toUnsignedString(Float.floatToIntBits(number)));
            case "double" -> numbers(Schema.DOUBLE, number -> (double) number,
                    number -> Long.toUnsignedString(Double.doubleToLongBits(number)));
            case "inline" -> pairs(values("avro"), values("string"), KeyValueEncodingType.INLINE);
            case "inline-bytes" -> pairs(values("plain"), values("plain"), KeyValueEncodingType.INLINE);
            case "separated" -> pairs(values("int32"), values("avro"), KeyValueEncodingType.SEPARATED);
            default -> new Values<>(Schema.BYTES, Peer::bytes, Peer::describeBytes);
        };
    }

    private static <T> Values<T> numbers(Schema<T> schema, LongFunction<T> convert, Function<T, String> describe) {
        return new Values<>(schema, (number, size) -> convert.apply((number - 2) * 0x0102_0304_0506_0708L), describe);
    }

    private static <K, V> Values<KeyValue<K, V>> pairs(Values<K> keys, Values<V> values,
            KeyValueEncodingType encoding) {
        return new Values<>(Schema.KeyValue(keys.schema(), values.schema(), encoding),
                (number, size) -> new KeyValue<>(number == 3 ? null : keys.make().apply(number, size),
                        number % 4 == 1 ? null : values.make().apply(number, size)),
                pair -> orNull(keys, pair.getKey()) + ":" + orNull(values, pair.getValue()));
    }

    private static <T> String orNull(Values<T> values, T value) {
        return value == null ? "null" : values.describe().apply(value);
    }

    private static Invoice invoice(int number) {
        Line line = new Line();
        line.count = 3;
        line.taxed = number % 2 == 0;
        Invoice invoice = new Invoice();
        invoice.invoiceId = number;
        invoice.customer = "Ada";
        invoice.discount = line.taxed ? 5 : null;
        invoice.status = line.taxed ? Status.OPEN : Status.PAID;
        invoice.lines = List.of(line);
        invoice.totals = Map.of("net", 1.5);
        return invoice;
    }

    private static String describeInvoice(Invoice invoice) {
        Line line = invoice.lines.get(0);
        return invoice.invoiceId + "/" + invoice.customer + "/" + invoice.discount + "/" + invoice.status + "/"
                + line.count + "/" + line.taxed + "/" + invoice.totals.get("net");
    }

    private static byte[] bytes(int number, int size) {
        byte[] bytes = new byte[size];
        int state = number;
        for (int i = 0; i < size; i++) {
            state = state * 1_664_525 + 1_013_904_223;
            bytes[i] = (byte) (state >>> (size < 1 << 20 ? 30 : 24));
        }
        return bytes;
    }

    private static String text(int number) {
        return "caf\u00e9 \ud83d\ude00 " + number;
    }

    private static Order order(int number) {
        Order order = new Order();
        order.id = number;
        order.name = number % 2 == 0 ? "order-" + number : null;
        return order;
    }

    private static String describeBytes(byte[] bytes) {
        return bytes.length + "#" + Arrays.hashCode(bytes);
    }

    private static String describeText(String text) {
        return describeBytes(text.getBytes(StandardCharsets.UTF_8));
    }

    private static String keyFile(String name) {
        return "file:" + Path.of(name).toAbsolutePath();
    }

    private <T> String send(Values<T> values, String topic, int count, int size, String[] options) throws Exception {
        ProducerBuilder<T> builder = client.newProducer(values.schema()).topic(topic).enableBatching(false)
                .batchingMaxPublishDelay(20, TimeUnit.SECONDS);
        for (String option : options) {
            switch (option) {
                case "batch" -> builder.enableBatching(true);
                case "batch-by-key" -> builder.enableBatching(true).batcherBuilder(BatcherBuilder.KEY_BASED);
                case "lz4" -> builder.compressionType(CompressionType.LZ4);
                case "zlib" -> builder.compressionType(CompressionType.ZLIB);
                case "zstd" -> builder.compressionType(CompressionType.ZSTD);
                case "snappy" -> builder.compressionType(CompressionType.SNAPPY);
                case "chunks" -> builder.enableChunking(true);
                case "encrypted" -> builder.addEncryptionKey("key").defaultCryptoKeyReader(keyFile("public.pem"));
                case "murmur3" -> builder.hashingScheme(HashingScheme.Murmur3_32Hash);
                case "p256", "p521" ->
                    builder.addEncryptionKey(option).defaultCryptoKeyReader(keyFile(option + "-public.pem"));
                case "plain", "binary-key" -> { }
                default -> {
                    if (values(option).schema() == Schema.BYTES) {
                        throw new IllegalArgumentException("unknown option " + option);
                    }
                }
            }
        }
        try (Producer<T> producer = builder.create()) {
            List<CompletableFuture<MessageId>> receipts = new ArrayList<>();
            for (int number = 0; number < count; number++) {
                TypedMessageBuilder<T> message = producer.newMessage().value(values.make().apply(number, size));
                if (Arrays.asList(options).contains("binary-key")) {
                    message.keyBytes(new byte[] {-1, 0, (byte) (number / 2)});
                } else if (!options[0].equals("separated")) {
                    message.key(text(number / 2));
                }
                receipts.add(message.orderingKey(("order-" + number / 2).getBytes(StandardCharsets.UTF_8))
                        .property("number", Integer.toString(number)).eventTime(1000L + number).sendAsync());
            }
            producer.flush();
            receipts.forEach(CompletableFuture::join);
        }
        return Integer.toString(count);
    }

    private <T> String read(Values<T> values, String topic, int count) throws Exception {
        List<String> descriptions = new ArrayList<>();
        try (Consumer<T> consumer = client.newConsumer(values.schema()).topic(topic).subscriptionName("read-by-java")
                .subscriptionInitialPosition(SubscriptionInitialPosition.Earliest)
                .defaultCryptoKeyReader(Map.of("key", keyFile("private.pem"), "p256", keyFile("p256-private.pem"),
                        "p521", keyFile("p521-private.pem")))
                .subscribe()) {
            for (int i = 0; i < count; i++) {
                descriptions.add(describe(values, receive(consumer)));
            }
        }
        Collections.sort(descriptions);
        return String.join(" | ", descriptions);
    }

    private String reject(String topic, String subscription, boolean retries) throws Exception {
        try (Consumer<byte[]> deadLetters = client.newConsumer().topic(topic + "-" + subscription + "-DLQ")
                        .subscriptionName("waiting").subscribe();
                Consumer<byte[]> consumer = client.newConsumer().topic(topic).subscriptionName(subscription)
                        .consumerName("rejecting").subscriptionType(SubscriptionType.Shared)
                        .subscriptionInitialPosition(SubscriptionInitialPosition.Earliest)
                        .negativeAckRedeliveryDelay(10, TimeUnit.MILLISECONDS).enableRetry(retries)
                        .deadLetterPolicy(DeadLetterPolicy.builder().maxRedeliverCount(1).build()).subscribe()) {
            for (int i = 0; i < 2; i++) {
                if (retries) {
                    consumer.reconsumeLater(receive(consumer), 10, TimeUnit.MILLISECONDS);
                } else {
                    consumer.negativeAcknowledge(receive(consumer));
                }
            }
            receive(deadLetters);
        }
        return "rejected";
    }

    private static <T> Message<T> receive(Consumer<T> consumer) throws Exception {
        Message<T> message = consumer.receive(RECEIVE_SECONDS, TimeUnit.SECONDS);
        if (message == null) {
            throw new AssertionError("no message in " + RECEIVE_SECONDS + " s");
        }
        return message;
    }

    private static <T> String describe(Values<T> values, Message<T> message) {
        String properties = message.getProperties().entrySet().stream()
                .map(property -> property.getKey() + "=" + property.getValue()).sorted()
                .collect(Collectors.joining(","));
        byte[] orderingKey = message.hasOrderingKey() ? message.getOrderingKey() : new byte[0];
        MessageIdAdv id = (MessageIdAdv) message.getMessageId();
        return properties + " value=" + values.describe().apply(message.getValue())
                + " key=" + describeText(message.hasKey() ? message.getKey() : "")
                + "/" + describeBytes(message.hasKey() ? message.getKeyBytes() : new byte[0])
                + " ordering=" + new String(orderingKey, StandardCharsets.UTF_8) + " event=" + message.getEventTime()
                + " partition=" + id.getPartitionIndex() + " batch=" + id.getBatchIndex();
    }
}
