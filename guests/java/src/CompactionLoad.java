import java.nio.ByteBuffer;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.pulsar.client.api.Message;
import org.apache.pulsar.client.api.MessageId;
import org.apache.pulsar.client.api.Producer;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.client.api.Reader;

/**
 * The client of `cargo xtask compaction-bench`.
 *
 * <pre>
 * CompactionLoad publish|verify PULSAR_URL TOPIC MESSAGES KEYS BATCH
 * </pre>
 *
 * Message number n has the key n modulo KEYS, and its value begins with n.
 */
final class CompactionLoad {
    private static final int VALUE_BYTES = 100;

    public static void main(String[] arguments) throws Exception {
        String topic = arguments[2];
        int messages = Integer.parseInt(arguments[3]);
        int keys = Integer.parseInt(arguments[4]);
        int batch = Integer.parseInt(arguments[5]);
        try (PulsarClient client = Guest.Place.client(arguments[1])) {
            switch (arguments[0]) {
                case "publish" -> publish(client, topic, messages, keys, batch);
                case "verify" -> verify(client, topic, messages, keys);
                default -> throw new IllegalArgumentException("unknown task " + arguments[0]);
            }
        }
        System.exit(0);
    }

    private static void publish(PulsarClient client, String topic, int messages, int keys, int batch) throws Exception {
        AtomicReference<Throwable> failure = new AtomicReference<>();
        try (Producer<byte[]> producer = client.newProducer().topic(topic).blockIfQueueFull(true)
                .maxPendingMessages(50_000).sendTimeout(0, TimeUnit.SECONDS).enableBatching(batch > 1)
                .batchingMaxMessages(batch).batchingMaxPublishDelay(1, TimeUnit.SECONDS).create()) {
            for (int number = 0; number < messages; number++) {
                byte[] value = ByteBuffer.allocate(VALUE_BYTES).putInt(number).array();
                producer.newMessage().key("key-" + number % keys).value(value).sendAsync().exceptionally(error -> {
                    failure.set(error);
                    return null;
                });
            }
            producer.flush();
        }
        if (failure.get() != null) {
            throw new IllegalStateException("a send failed", failure.get());
        }
    }

    /** The compacted topic must consist of the last `keys` messages. */
    private static void verify(PulsarClient client, String topic, int messages, int keys) throws Exception {
        int first = Math.max(0, messages - keys);
        try (Reader<byte[]> reader = client.newReader().topic(topic).readCompacted(true)
                .receiverQueueSize(50_000).startMessageId(MessageId.earliest).create()) {
            for (int expected = first; expected < messages; expected++) {
                Message<byte[]> message = reader.readNext(Guest.RECEIVE_SECONDS, TimeUnit.SECONDS);
                int number = message == null ? -1 : ByteBuffer.wrap(message.getData()).getInt();
                Guest.equal(number, expected, "the next message");
            }
            Guest.equal(reader.hasMessageAvailable(), false, "more messages");
        }
    }
}
