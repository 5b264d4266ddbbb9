import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import org.apache.pulsar.client.api.BatcherBuilder;
import org.apache.pulsar.client.api.Consumer;
import org.apache.pulsar.client.api.Message;
import org.apache.pulsar.client.api.MessageId;
import org.apache.pulsar.client.api.Producer;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.client.api.Schema;
import org.apache.pulsar.client.api.SubscriptionInitialPosition;
import org.apache.pulsar.client.api.SubscriptionType;
import org.apache.pulsar.client.api.transaction.Transaction;
import org.apache.pulsar.client.api.transaction.TxnID;
import org.apache.pulsar.client.impl.PulsarClientImpl;
import org.apache.pulsar.client.impl.transaction.TransactionImpl;

/** Runs the steps of guests/transactions/README.md with the Java client. The argument is the service URL. */
public final class TransactionSteps {
    private static final int TIMEOUT_SECONDS = 30;
    private static final int CHUNK_BYTES = 1000;

    private final String url;
    private final Map<String, Producer<String>> producers = new HashMap<>();
    private final Map<String, String> paddings = new HashMap<>();
    private final Map<String, List<String>> flags = new HashMap<>();
    private final Map<String, Consumer<String>> consumers = new HashMap<>();
    private final Map<String, Transaction> transactions = new HashMap<>();
    /** By consumer and message. */
    private final Map<List<String>, Message<String>> received = new HashMap<>();
    private PulsarClient client;

    private TransactionSteps(String url) {
        this.url = url;
    }

    public static void main(String[] arguments) throws Exception {
        TransactionSteps steps = new TransactionSteps(arguments[0]);
        Commands.serve(words -> {
            try {
                return steps.run(words);
            } catch (ExecutionException e) {
                return "error " + e.getCause().toString().replace('\n', ' ');
            }
        });
    }

    private String run(String[] words) throws Exception {
        String name = words.length > 1 ? words[1] : "";
        List<String> rest = Arrays.stream(words).skip(3).toList();
        switch (words[0]) {
            case "connect" -> {
                if (client != null) {
                    client.closeAsync();
                }
                client = connect();
            }
            case "producer" -> {
                flags.put(name, rest);
                paddings.put(name, rest.contains("chunks") ? " ".repeat(2 * CHUNK_BYTES) : "");
                var builder = client.newProducer(Schema.STRING).topic(words[2]);
                if (rest.contains("named")) {
                    builder.producerName(name);
                }
                producers.put(name, builder
                        .batcherBuilder(rest.contains("by-key") ? BatcherBuilder.KEY_BASED : BatcherBuilder.DEFAULT)
                        .enableBatching(rest.contains("batches")).batchingMaxPublishDelay(1, TimeUnit.MINUTES)
                        .enableChunking(rest.contains("chunks")).chunkMaxMessageSize(CHUNK_BYTES).create());
            }
            case "consumer" -> consumers.put(name, client.newConsumer(Schema.STRING).topic(words[2])
                    .subscriptionName(name).subscriptionType(subscriptionType(rest))
                    .subscriptionInitialPosition(rest.contains("latest")
                            ? SubscriptionInitialPosition.Latest : SubscriptionInitialPosition.Earliest)
                    .enableBatchIndexAcknowledgment(rest.contains("indexes")).isAckReceiptEnabled(true)
                    .readCompacted(rest.contains("compacted")).negativeAckRedeliveryDelay(100, TimeUnit.MILLISECONDS)
                    .acknowledgmentGroupTime(0, TimeUnit.SECONDS).subscribe());
            case "close" -> consumers.get(name).close();
            case "begin" -> {
                long millis = words.length > 2 ? Long.parseLong(words[2]) : 300_000;
                transactions.put(name,
                        await(client.newTransaction().withTransactionTimeout(millis, TimeUnit.MILLISECONDS).build()));
            }
            case "commit" -> await(transactions.get(name).commit());
            case "abort" -> await(transactions.get(name).abort());
            case "commit-by-id", "abort-by-id" -> endById(transactions.get(name).getTxnID(), words[0]);
            case "send" -> send(name, transactions.get(words[2]), rest);
            case "ack" -> {
                for (String message : rest) {
                    MessageId id = received.get(List.of(name, message)).getMessageId();
                    await(consumers.get(name).acknowledgeAsync(id, transactions.get(words[2])));
                }
            }
            case "ack-list" -> await(consumers.get(name).acknowledgeAsync(
                    rest.stream().map(message -> received.get(List.of(name, message)).getMessageId()).toList(),
                    transactions.get(words[2])));
            case "nack" -> Arrays.stream(words).skip(2)
                    .forEach(message -> consumers.get(name).negativeAcknowledge(received.get(List.of(name, message))));
            case "seek" -> consumers.get(name).seek(MessageId.earliest);
            case "ack-up-to" -> await(consumers.get(name).acknowledgeCumulativeAsync(
                    received.get(List.of(name, words[3])).getMessageId(), transactions.get(words[2])));
            case "receive" -> {
                Message<String> message = consumers.get(name).receive(Integer.parseInt(words[2]), TimeUnit.MILLISECONDS);
                if (message == null) {
                    return "nothing";
                }
                received.put(List.of(name, message.getValue().strip()), message);
                return message.getValue().strip();
            }
            case "redeliveries" -> {
                return String.valueOf(received.get(List.of(name, words[2])).getRedeliveryCount());
            }
            case "read" -> {
                return read(name);
            }
            default -> throw new IllegalArgumentException("unknown step " + words[0]);
        }
        return "";
    }

    private static SubscriptionType subscriptionType(List<String> flags) {
        if (flags.contains("key-shared")) {
            return SubscriptionType.Key_Shared;
        }
        return flags.contains("shared") ? SubscriptionType.Shared : SubscriptionType.Exclusive;
    }

    private PulsarClient connect() throws Exception {
        return PulsarClient.builder().serviceUrl(url).enableTransaction(true).build();
    }

    private void endById(TxnID id, String step) throws Exception {
        PulsarClientImpl other = (PulsarClientImpl) connect();
        try {
            await(step.startsWith("commit") ? other.getTcClient().commitAsync(id) : other.getTcClient().abortAsync(id));
        } finally {
            other.closeAsync();
        }
    }

    private void send(String name, Transaction transaction, List<String> messages) throws Exception {
        Producer<String> producer = producers.get(name);
        if (transaction != null && producer.getNumOfPartitions() == 0) {
            // Otherwise the messages wait for the registration, and the flush overtakes them.
            await(((TransactionImpl) transaction).registerProducedTopic(producer.getTopic()));
        }
        List<Future<MessageId>> receipts = new ArrayList<>();
        for (String message : messages) {
            var builder = transaction == null ? producer.newMessage() : producer.newMessage(transaction);
            if (flags.get(name).contains("keys")) {
                builder.key(message);
            }
            if (flags.get(name).contains("ids")) {
                builder.sequenceId(Long.parseLong(message.replaceAll("\\D", "")));
            }
            if (flags.get(name).contains("delayed")) {
                builder.deliverAfter(1, TimeUnit.HOURS);
            }
            receipts.add(builder.value(message + paddings.get(name)).sendAsync());
        }
        producer.flushAsync();
        for (Future<MessageId> receipt : receipts) {
            await(receipt);
        }
    }

    private String read(String topic) throws Exception {
        List<String> messages = new ArrayList<>();
        try (var reader = client.newReader(Schema.STRING).topic(topic).startMessageId(MessageId.earliest).create()) {
            while (reader.hasMessageAvailable()) {
                messages.add(await(reader.readNextAsync()).getValue().strip());
            }
        }
        return messages.isEmpty() ? "nothing" : String.join(" ", messages);
    }

    private static <T> T await(Future<T> future) throws Exception {
        return future.get(TIMEOUT_SECONDS, TimeUnit.SECONDS);
    }
}
