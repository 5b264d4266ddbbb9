import java.util.ArrayDeque;
import java.util.Arrays;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;
import org.apache.pulsar.client.api.Consumer;
import org.apache.pulsar.client.api.Producer;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.client.api.SubscriptionType;
import org.apache.pulsar.client.api.transaction.Transaction;
import org.apache.pulsar.client.impl.transaction.TransactionImpl;

/** The client of {@code cargo xtask bench transactions}. A command is {@code TASK URL TOPIC [COUNT [OUTPUT]]}. */
public final class TransactionLoad {
    private static final byte[] KIB = new byte[1024];
    private static final byte[] SMALL = new byte[16];
    /** At 1,000 pending requests to a coordinator, the client blocks its own callback thread. */
    private static final int IN_FLIGHT = 500;

    public static void main(String[] arguments) throws Exception {
        Commands.serve(words -> {
            PulsarClient client = PulsarClient.builder().serviceUrl(words[1]).enableTransaction(true).build();
            try {
                return run(client, words);
            } finally {
                client.closeAsync();
            }
        });
    }

    private static String run(PulsarClient client, String[] words) throws Exception {
        if (words[0].equals("load")) {
            return String.valueOf(loadMillis(client, words[2]));
        }
        int count = Integer.parseInt(words[3]);
        if (words[0].equals("commit")) {
            return String.valueOf(medianCommitMillis(client, words[2], words[4], count));
        }
        try (Producer<byte[]> producer = producer(client, words[2])) {
            switch (words[0]) {
                case "fill" -> repeat(count, () -> producer.sendAsync(KIB));
                case "hold" -> {
                    producer.newMessage(begin(client).get()).value(KIB).send();
                    repeat(count, () -> producer.sendAsync(KIB));
                }
                case "abort" -> repeat(count, () -> abortOne(client, producer));
                default -> throw new IllegalArgumentException("unknown task " + words[0]);
            }
        }
        return "";
    }

    /** A plain message follows at once, so that the aborted entries do not form one range. */
    private static Future<?> abortOne(PulsarClient client, Producer<byte[]> producer) {
        return begin(client).thenCompose(transaction -> ((TransactionImpl) transaction)
                .registerProducedTopic(producer.getTopic() + "-partition-0")
                .thenCompose(registered -> CompletableFuture.allOf(
                        transactionalSend(producer, transaction), producer.sendAsync(SMALL)))
                .thenCompose(sent -> transaction.abort()));
    }

    /** A send in a transaction waits until the topic has recovered its transactions. */
    private static double loadMillis(PulsarClient client, String topic) throws Exception {
        Transaction transaction = begin(client).get();
        long started = System.nanoTime();
        try (Producer<byte[]> producer = producer(client, topic)) {
            transactionalSend(producer, transaction).get();
            long nanos = System.nanoTime() - started;
            transaction.commit().get();
            return nanos / 1e6;
        }
    }

    private static double medianCommitMillis(PulsarClient client, String input, String output, int count)
            throws Exception {
        long[] nanos = new long[count];
        try (Producer<byte[]> producer = producer(client, output);
                Consumer<byte[]> consumer = client.newConsumer().topic(input).subscriptionName("sub")
                        .subscriptionType(SubscriptionType.Shared).subscribe()) {
            for (int i = 0; i < count; i++) {
                Transaction transaction = begin(client).get();
                CompletableFuture.allOf(consumer.acknowledgeAsync(consumer.receive().getMessageId(), transaction),
                        producer.newMessage(transaction).value(KIB).sendAsync()).get();
                long started = System.nanoTime();
                transaction.commit().get();
                nanos[i] = System.nanoTime() - started;
            }
        }
        Arrays.sort(nanos);
        return nanos[count / 2] / 1e6;
    }

    private static void repeat(int count, Supplier<Future<?>> start) throws Exception {
        ArrayDeque<Future<?>> pending = new ArrayDeque<>();
        for (int i = 0; i < count; i++) {
            pending.add(start.get());
            if (pending.size() == IN_FLIGHT) {
                pending.remove().get();
            }
        }
        for (Future<?> future : pending) {
            future.get();
        }
    }

    private static CompletableFuture<?> transactionalSend(Producer<byte[]> producer, Transaction transaction) {
        return producer.newMessage(transaction).value(SMALL).sendAsync();
    }

    private static Producer<byte[]> producer(PulsarClient client, String topic) throws Exception {
        return client.newProducer().topic(topic).enableBatching(false).create();
    }

    private static CompletableFuture<Transaction> begin(PulsarClient client) {
        return client.newTransaction().withTransactionTimeout(1, TimeUnit.HOURS).build();
    }

    private TransactionLoad() {}
}
