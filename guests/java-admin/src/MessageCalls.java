import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.TimeUnit;
import org.apache.pulsar.client.admin.Topics;
import org.apache.pulsar.client.api.CompressionType;
import org.apache.pulsar.client.api.Message;
import org.apache.pulsar.client.api.MessageIdAdv;
import org.apache.pulsar.client.api.Producer;
import org.apache.pulsar.client.api.ProducerBuilder;
import org.apache.pulsar.client.api.TypedMessageBuilder;

/** Reads single messages: peek, examine and get by id. */
final class MessageCalls {
    private interface Fill {
        TypedMessageBuilder<byte[]> fill(TypedMessageBuilder<byte[]> message);
    }

    private MessageCalls() {}

    static void run(Section s) throws Exception {
        read(s, "bare", CompressionType.NONE, 1, m -> m);
        read(s, "property", CompressionType.NONE, 1, m -> m.property("color", "red"));
        read(s, "escaped-properties", CompressionType.NONE, 1,
                m -> m.property("Mixed Case", "a\"b\\c\nd").property("größe", "日本").property("empty", ""));
        read(s, "metadata", CompressionType.NONE, 1, m -> m.key("k").orderingKey(new byte[] {1, 2}).eventTime(1234)
                .sequenceId(77).deliverAt(5678).disableReplication());
        read(s, "binary-key", CompressionType.NONE, 1, m -> m.keyBytes(new byte[] {0, -1}));
        read(s, "null-value", CompressionType.NONE, 1, m -> m.value(null));
        read(s, "compressed", CompressionType.LZ4, 1, m -> m.value("x".repeat(5000).getBytes(StandardCharsets.UTF_8)));
        read(s, "batch", CompressionType.NONE, 3, m -> m.key("k").property("color", "red"));
        read(s, "compressed-batch", CompressionType.ZLIB, 3, m -> m.value(new byte[5000]));

        Topics t = s.topics;
        String topic = s.newTopic("positions", 0, "s");
        s.get("peek an empty topic", () -> describe(t.peekMessages(topic, "s", 1)));
        s.get("examine an empty topic", () -> describe(List.of(t.examineMessage(topic, "latest", 1))));
        s.get("id by time of an empty topic", () -> Section.id(t.getMessageIdByTimestamp(topic, 1)));
        List<MessageIdAdv> ids = s.publish(topic, 3);
        s.get("peek more than the backlog", () -> t.peekMessages(topic, "s", 5).size());
        s.get("examine the second latest", () -> Section.id(t.examineMessage(topic, "latest", 2).getMessageId()));
        s.get("examine the second earliest", () -> Section.id(t.examineMessage(topic, "earliest", 2).getMessageId()));
        s.run("get from a missing ledger", () -> t.getMessagesById(topic, ids.get(0).getLedgerId() + 1_000_000, 0));
        s.get("id by an early time", () -> Section.id(t.getMessageIdByTimestamp(topic, 1)));
        s.get("id by a late time", () -> Section.id(t.getMessageIdByTimestamp(topic, Long.MAX_VALUE / 2)));
    }

    /** Publishes one entry of {@code count} messages and reads it in each way. */
    private static void read(Section s, String name, CompressionType compression, int count, Fill fill)
            throws Exception {
        String topic = s.newTopic(name, 0, "s");
        ProducerBuilder<byte[]> builder = s.producer(topic).compressionType(compression).enableBatching(count > 1);
        try (Producer<byte[]> producer = builder.batchingMaxPublishDelay(1, TimeUnit.HOURS).create()) {
            for (int i = 0; i < count; i++) {
                fill.fill(producer.newMessage().value(("m" + i).getBytes(StandardCharsets.UTF_8))).sendAsync();
            }
            producer.flush();
        }
        MessageIdAdv last = (MessageIdAdv) s.topics.getLastMessageId(topic);
        s.get(name + " last message id", () -> Section.id(last));
        s.get(name + " peek", () -> describe(s.topics.peekMessages(topic, "s", 1)));
        s.get(name + " examine", () -> describe(List.of(s.topics.examineMessage(topic, "earliest", 1))));
        s.get(name + " get by id", () -> describe(s.topics.getMessagesById(topic, last.getLedgerId(), 0)));
    }

    private static List<Map<String, Object>> describe(List<Message<byte[]>> messages) {
        return messages.stream().map(MessageCalls::describe).toList();
    }

    private static Map<String, Object> describe(Message<byte[]> message) {
        Map<String, String> properties = new TreeMap<>(message.getProperties());
        properties.replaceAll((key, value) -> key.equals("publish-time") ? "set" : value);
        byte[] data = message.getData();
        Map<String, Object> fields = new TreeMap<>();
        fields.put("id", Section.id(message.getMessageId()));
        fields.put("size", data == null ? null : data.length);
        fields.put("start", data == null ? null : new String(data, 0, Math.min(data.length, 8), StandardCharsets.UTF_8));
        fields.put("properties", properties);
        fields.put("key", message.getKey());
        fields.put("hasBase64EncodedKey", message.hasBase64EncodedKey());
        fields.put("orderingKey", message.getOrderingKey());
        fields.put("eventTime", message.getEventTime());
        fields.put("hasPublishTime", Section.result(() -> message.getPublishTime() > 0));
        fields.put("producer", message.getProducerName());
        fields.put("sequenceId", message.getSequenceId());
        return fields;
    }
}
