import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import org.apache.pulsar.client.api.CompressionType;
import org.apache.pulsar.client.api.Consumer;
import org.apache.pulsar.client.api.DeadLetterPolicy;
import org.apache.pulsar.client.api.Message;
import org.apache.pulsar.client.api.MessageId;
import org.apache.pulsar.client.api.MessageIdAdv;
import org.apache.pulsar.client.api.Producer;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.client.api.Schema;
import org.apache.pulsar.client.api.SubscriptionType;
import org.apache.pulsar.client.api.transaction.Transaction;
import org.apache.pulsar.common.schema.SchemaInfo;
import org.apache.pulsar.common.schema.SchemaType;
import org.apache.pulsar.shade.com.fasterxml.jackson.databind.JsonNode;
import org.apache.pulsar.shade.com.fasterxml.jackson.databind.ObjectMapper;

/**
 * Makes the calls of docs/internals/histories.md with the Java client. Prints the address that it listens on. An
 * instance has one client with one producer or consumer.
 */
public final class Calls {
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final Map<String, SubscriptionType> KINDS = Map.of(
            "exclusive", SubscriptionType.Exclusive, "failover", SubscriptionType.Failover,
            "shared", SubscriptionType.Shared, "key_shared", SubscriptionType.Key_Shared);

    private final List<Message<byte[]>> received = new ArrayList<>();
    private PulsarClient client;
    private Producer<byte[]> producer;
    private Consumer<byte[]> consumer;
    private Transaction transaction;

    private Calls() {}

    public static void main(String[] arguments) throws IOException {
        try (ServerSocket server = new ServerSocket(0, 128, InetAddress.getByName("127.0.0.1"))) {
            System.out.println("127.0.0.1:" + server.getLocalPort());
            while (true) {
                Socket socket = server.accept();
                new Thread(() -> new Calls().serve(socket)).start();
            }
        }
    }

    private void serve(Socket socket) {
        try (var input = new BufferedReader(new InputStreamReader(socket.getInputStream(), UTF_8))) {
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                Map<String, Object> reply;
                try {
                    reply = Collections.singletonMap("Ok", call(JSON.readTree(line)));
                } catch (Exception error) {
                    reply = Map.of("Err", error.toString());
                }
                socket.getOutputStream().write((JSON.writeValueAsString(reply) + "\n").getBytes(UTF_8));
            }
        } catch (IOException error) {
            error.printStackTrace();
        }
        if (client != null) {
            client.closeAsync();
        }
    }

    private Object call(JsonNode request) throws Exception {
        switch (request.get("call").asText()) {
            case "connect" -> client = PulsarClient.builder().serviceUrl(request.get("url").asText())
                    .ioThreads(1).listenerThreads(1).enableTransaction(request.get("has_transactions").asBoolean()).build();
            case "create_producer" -> producer = createProducer(request, request.get("options"));
            case "send" -> {
                return send(request.get("messages"));
            }
            case "close_producer" -> producer.close();
            case "subscribe" -> consumer = subscribe(request, request.get("options"));
            case "receive" -> {
                return receive(request.get("wait_ms").asInt());
            }
            case "ack" -> {
                MessageId id = received.get(request.get("handle").asInt()).getMessageId();
                if (request.get("is_cumulative").asBoolean()) {
                    consumer.acknowledgeCumulativeAsync(id, transaction).get();
                } else {
                    consumer.acknowledgeAsync(id, transaction).get();
                }
            }
            case "nack" -> consumer.negativeAcknowledge(received.get(request.get("handle").asInt()));
            case "redeliver" -> consumer.redeliverUnacknowledgedMessages();
            case "close_consumer" -> consumer.close();
            case "begin" -> {
                long timeout = request.get("timeout_ms").asLong();
                transaction = client.newTransaction().withTransactionTimeout(timeout, MILLISECONDS).build().get();
                return List.of(transaction.getTxnID().getMostSigBits(), transaction.getTxnID().getLeastSigBits());
            }
            case "commit" -> transaction.commit().get();
            case "abort" -> transaction.abort().get();
            default -> throw new IllegalArgumentException("unknown call " + request);
        }
        return null;
    }

    private Producer<byte[]> createProducer(JsonNode request, JsonNode options) throws IOException {
        Schema<byte[]> schema = Schema.BYTES;
        if (request.hasNonNull("schema")) {
            SchemaInfo info = SchemaInfo.builder().name("").type(SchemaType.JSON).properties(Map.of())
                    .schema(request.get("schema").asText().getBytes(UTF_8)).build();
            schema = Schema.AUTO_PRODUCE_BYTES(Schema.generic(info));
        }
        var builder = client.newProducer(schema).topic(request.get("topic").asText()).sendTimeout(0, MILLISECONDS)
                .compressionType(CompressionType.valueOf(options.get("compression").asText().toUpperCase(Locale.ROOT)))
                .enableBatching(options.hasNonNull("batch_size")).enableChunking(options.get("has_chunking").asBoolean());
        if (options.hasNonNull("batch_size")) {
            builder.batchingMaxMessages(options.get("batch_size").asInt()).batchingMaxPublishDelay(10, MILLISECONDS);
        }
        if (options.hasNonNull("name")) {
            builder.producerName(options.get("name").asText());
        }
        return builder.create();
    }

    private List<String> send(JsonNode messages) {
        List<CompletableFuture<String>> errors = new ArrayList<>();
        for (JsonNode message : messages) {
            var builder = transaction == null ? producer.newMessage() : producer.newMessage(transaction);
            builder.key(message.get("key").asText()).property("number", message.get("number").asText())
                    .value(message.get("payload").asText().getBytes(UTF_8));
            errors.add(builder.sendAsync().handle((id, error) -> Objects.toString(error, null)));
        }
        return errors.stream().map(CompletableFuture::join).toList();
    }

    private Consumer<byte[]> subscribe(JsonNode request, JsonNode options) throws IOException {
        var builder = client.newConsumer().topic(request.get("topic").asText()).consumerName(request.get("name").asText())
                .subscriptionName(request.get("subscription").asText())
                .subscriptionType(KINDS.get(request.get("kind").asText()))
                .receiverQueueSize(options.get("receiver_queue").asInt())
                .negativeAckRedeliveryDelay(options.get("nack_delay_ms").asLong(), MILLISECONDS)
                .acknowledgmentGroupTime(options.get("ack_group_ms").asLong(), MILLISECONDS)
                .isAckReceiptEnabled(options.get("has_ack_receipts").asBoolean())
                .enableBatchIndexAcknowledgment(options.get("has_index_acks").asBoolean());
        if (options.hasNonNull("ack_timeout_ms")) {
            builder.ackTimeout(options.get("ack_timeout_ms").asLong(), MILLISECONDS);
        }
        JsonNode deadLetters = request.get("dead_letters");
        if (!deadLetters.isNull()) {
            builder.deadLetterPolicy(DeadLetterPolicy.builder().deadLetterTopic(deadLetters.get("topic").asText())
                    .maxRedeliverCount(deadLetters.get("max_deliveries").asInt() - 1).build());
        }
        return builder.subscribe();
    }

    private Map<String, Object> receive(int waitMillis) throws IOException {
        Message<byte[]> message = consumer.receive(waitMillis, MILLISECONDS);
        if (message == null) {
            return null;
        }
        received.add(message);
        MessageIdAdv id = (MessageIdAdv) message.getMessageId();
        return Map.of(
                "handle", received.size() - 1,
                "topic", message.getTopicName(),
                "position", List.of(id.getLedgerId(), id.getEntryId()),
                "number", Objects.toString(message.getProperty("number"), ""),
                "key", Objects.toString(message.getKey(), ""),
                "payload", new String(message.getData(), UTF_8));
    }
}
