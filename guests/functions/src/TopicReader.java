import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.apache.pulsar.client.api.AuthenticationFactory;
import org.apache.pulsar.client.api.MessageId;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.client.api.Reader;
import org.apache.pulsar.client.api.Schema;
import org.apache.pulsar.client.api.schema.GenericRecord;
import org.apache.pulsar.common.schema.KeyValue;

/**
 * Answers the name of a topic with its next message, decoded with the schema that the broker has stored. The arguments
 * are the service URL and a token.
 */
public final class TopicReader {
    public static void main(String[] arguments) throws Exception {
        PulsarClient client = PulsarClient.builder().serviceUrl(arguments[0])
                .authentication(AuthenticationFactory.token(arguments[1])).build();
        Map<String, Reader<GenericRecord>> readers = new HashMap<>();
        Commands.serve(words -> {
            String topic = words[0];
            if (!readers.containsKey(topic)) {
                readers.put(topic,
                        client.newReader(Schema.AUTO_CONSUME()).topic(topic).startMessageId(MessageId.earliest).create());
            }
            var message = readers.get(topic).readNext(Commands.WAIT_SECONDS, TimeUnit.SECONDS);
            if (message == null) {
                throw new AssertionError("no message arrived");
            }
            return text(message.getValue());
        });
    }

    private static String text(Object value) {
        if (value instanceof GenericRecord record) {
            return text(record.getNativeObject());
        }
        if (value instanceof KeyValue<?, ?> pair) {
            return "{\"key\": " + text(pair.getKey()) + ", \"value\": " + text(pair.getValue()) + "}";
        }
        return value instanceof byte[] bytes ? new String(bytes, StandardCharsets.UTF_8) : String.valueOf(value);
    }

    private TopicReader() {}
}
