import java.io.IOException;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.RichMapFunction;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.state.ValueStateDescriptor;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.pulsar.sink.PulsarSink;
import org.apache.flink.connector.pulsar.source.PulsarSource;
import org.apache.flink.connector.pulsar.source.enumerator.cursor.StartCursor;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.pulsar.client.api.Consumer;
import org.apache.pulsar.client.api.Message;
import org.apache.pulsar.client.api.Producer;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.client.api.Schema;

/**
 * A job on Flink's mini cluster that reads {@code KEY NUMBER} and appends its count of that key's messages. The two are
 * equal unless the source loses, repeats or reorders a message. The arguments are the service URL and the input and
 * output topics. The command {@code round} sends more numbers and checks the output; with {@code round failing}, the job
 * fails halfway.
 */
public final class Counts {
    private static final int KEYS = 12;
    private static final int PER_ROUND = 200;

    private static int sent;
    private static int failures;
    private static volatile String failAt;
    private static volatile int restarts;

    private static final class Count extends RichMapFunction<String, String> {
        private static final long serialVersionUID = 1;

        @Override
        public String map(String text) throws IOException {
            restarts = getRuntimeContext().getTaskInfo().getAttemptNumber();
            if (text.equals(failAt)) {
                failAt = null;
                throw new IllegalStateException("the test restarts the job");
            }
            var count = getRuntimeContext().getState(new ValueStateDescriptor<>("count", Integer.class));
            count.update(count.value() == null ? 1 : count.value() + 1);
            return text + " " + count.value();
        }
    }

    public static void main(String[] arguments) throws Exception {
        PulsarClient client = PulsarClient.builder().serviceUrl(arguments[0]).build();
        Producer<String> input = client.newProducer(Schema.STRING).topic(arguments[1]).create();
        Consumer<byte[]> output = client.newConsumer().topic(arguments[2]).subscriptionName("check").subscribe();
        start(arguments[0], arguments[1], arguments[2]);
        Commands.serve(words -> {
            if (words.length > 1) {
                failAt = "0 " + (sent + PER_ROUND / 2);
                failures++;
            }
            receive(output, send(input));
            if (restarts != failures) {
                throw new AssertionError(restarts + " restarts after " + failures + " failures");
            }
            return sent * KEYS + " messages, " + restarts + " restarts";
        });
    }

    private static void start(String url, String input, String output) throws Exception {
        var flink = StreamExecutionEnvironment.createLocalEnvironment(2, Configuration.fromMap(Map.of(
                "jobmanager.bind-host", "127.0.0.1",
                "taskmanager.bind-host", "127.0.0.1",
                "rest.bind-address", "127.0.0.1",
                "execution.checkpointing.interval", "500 ms")));
        PulsarSource<String> source = PulsarSource.builder().setServiceUrl(url).setTopics(input)
                .setSubscriptionName("flink").setStartCursor(StartCursor.earliest())
                .setDeserializationSchema(new SimpleStringSchema()).build();
        PulsarSink<String> sink = PulsarSink.<String>builder().setServiceUrl(url).setTopics(output)
                .setSerializationSchema(new SimpleStringSchema())
                .setDeliveryGuarantee(DeliveryGuarantee.AT_LEAST_ONCE).build();
        flink.fromSource(source, WatermarkStrategy.noWatermarks(), "input").keyBy(text -> text.split(" ")[0])
                .map(new Count()).sinkTo(sink);
        flink.executeAsync();
    }

    /** Returns the expected output. */
    private static Set<String> send(Producer<String> input) throws IOException {
        Set<String> expected = new HashSet<>();
        for (int i = 0; i < PER_ROUND; i++) {
            sent++;
            for (int key = 0; key < KEYS; key++) {
                input.newMessage().key(Integer.toString(key)).value(key + " " + sent).sendAsync();
                expected.add(key + " " + sent + " " + sent);
            }
            input.flush();
        }
        return expected;
    }

    /** The sink may repeat a message. */
    private static void receive(Consumer<byte[]> output, Set<String> missing) throws IOException {
        while (!missing.isEmpty()) {
            Message<byte[]> message = output.receive(Commands.WAIT_SECONDS, TimeUnit.SECONDS);
            String text = message == null ? "nothing" : Schema.STRING.decode(message.getData());
            if (!text.matches("\\d+ (\\d+) \\1")) {
                throw new AssertionError("received " + text + " with " + missing.size() + " messages missing");
            }
            missing.remove(text);
        }
    }

    private Counts() {}
}
