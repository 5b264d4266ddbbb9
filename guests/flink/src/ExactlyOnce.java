import java.nio.charset.StandardCharsets;
import java.util.BitSet;
import java.util.Map;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.OpenContext;
import org.apache.flink.api.common.functions.RichMapFunction;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.state.CheckpointListener;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.connector.source.util.ratelimit.RateLimiterStrategy;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.datagen.source.DataGeneratorSource;
import org.apache.flink.connector.pulsar.sink.PulsarSink;
import org.apache.flink.connector.pulsar.sink.PulsarSinkOptions;
import org.apache.flink.core.execution.JobClient;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.pulsar.client.api.Message;
import org.apache.pulsar.client.api.MessageId;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.client.api.Reader;

/**
 * A job on Flink's mini cluster that writes 0, 1, 2 and so on with the exactly-once sink. The arguments are the service
 * URL and a partitioned topic. The commands are {@code progress}, {@code fail} and {@code verify}.
 */
public final class ExactlyOnce {
    private static final int PER_SECOND = 1000;
    /** Also how long a transaction that a failed job leaves open holds the topic back. */
    private static final long TRANSACTION_TIMEOUT_MS = 60_000;
    private static final String END = "end";

    private static volatile long last;
    private static volatile boolean mustFail;
    private static final AtomicInteger CHECKPOINTS = new AtomicInteger();
    private static final AtomicInteger STARTS = new AtomicInteger();

    /** Shows the job's progress to the commands, which run in the same JVM. */
    private static final class Watch extends RichMapFunction<Long, String> implements CheckpointListener {
        private static final long serialVersionUID = 1;

        @Override
        public void open(OpenContext context) {
            STARTS.incrementAndGet();
        }

        @Override
        public String map(Long number) {
            if (mustFail) {
                mustFail = false;
                throw new IllegalStateException("the test restarts the job");
            }
            last = number;
            return number.toString();
        }

        @Override
        public void notifyCheckpointComplete(long id) {
            CHECKPOINTS.incrementAndGet();
        }
    }

    public static void main(String[] arguments) throws Exception {
        JobClient job = start(arguments[0], arguments[1]);
        Commands.serve(words -> {
            switch (words[0]) {
                case "progress" -> {
                    int checkpoints = CHECKPOINTS.get() + 2;
                    Commands.await(() -> "two checkpoints", () -> CHECKPOINTS.get() >= checkpoints);
                    // The next fault comes at any point between two checkpoints.
                    long number = last + ThreadLocalRandom.current().nextInt(PER_SECOND);
                    Commands.await(() -> "number " + number, () -> last >= number);
                }
                case "fail" -> {
                    mustFail = true;
                    Commands.await(() -> "the job's failure", () -> !mustFail);
                }
                case "verify" -> {
                    String directory = "file://" + System.getProperty("java.io.tmpdir");
                    job.stopWithSavepoint(true, directory, SavepointFormatType.CANONICAL).get();
                    verify(arguments[0], arguments[1]);
                }
                default -> throw new IllegalArgumentException("unknown command " + words[0]);
            }
            return (last + 1) + " numbers, " + CHECKPOINTS + " checkpoints, " + STARTS + " starts of the job";
        });
    }

    private static JobClient start(String url, String topic) throws Exception {
        var flink = StreamExecutionEnvironment.createLocalEnvironment(1, Configuration.fromMap(Map.of(
                "jobmanager.bind-host", "127.0.0.1",
                "taskmanager.bind-host", "127.0.0.1",
                "rest.bind-address", "127.0.0.1",
                "execution.checkpointing.interval", "1 s",
                "restart-strategy.type", "fixed-delay",
                "restart-strategy.fixed-delay.attempts", "20")));
        // With a steady flow, a kill finds sends that are stored but not confirmed.
        flink.setBufferTimeout(0);
        PulsarSink<String> sink = PulsarSink.<String>builder().setServiceUrl(url).setTopics(topic)
                .setSerializationSchema(new SimpleStringSchema())
                .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
                .setConfig(PulsarSinkOptions.PULSAR_WRITE_TRANSACTION_TIMEOUT, TRANSACTION_TIMEOUT_MS).build();
        var numbers = new DataGeneratorSource<Long>(
                number -> number, Integer.MAX_VALUE, RateLimiterStrategy.perSecond(PER_SECOND), Types.LONG);
        flink.fromSource(numbers, WatermarkStrategy.noWatermarks(), "numbers").map(new Watch())
                .sinkTo(sink).setParallelism(2);
        return flink.executeAsync();
    }

    /** Reads each partition up to a last plain message, which arrives only when no transaction is open. */
    private static void verify(String url, String topic) throws Exception {
        BitSet seen = new BitSet();
        int duplicates = 0;
        try (PulsarClient client = PulsarClient.builder().serviceUrl(url).build()) {
            for (String partition : client.getPartitionsForTopic(topic).get()) {
                client.newProducer().topic(partition).create().send(END.getBytes(StandardCharsets.UTF_8));
                Reader<byte[]> reader = client.newReader().topic(partition).startMessageId(MessageId.earliest).create();
                for (String text = next(reader); !text.equals(END); text = next(reader)) {
                    int number = Integer.parseInt(text);
                    duplicates += seen.get(number) ? 1 : 0;
                    seen.set(number);
                }
            }
        }
        if (duplicates > 0 || seen.nextClearBit(0) != last + 1 || seen.length() != last + 1) {
            throw new AssertionError(seen.cardinality() + " of " + (last + 1) + " numbers, without a gap below "
                    + seen.nextClearBit(0) + ", and " + duplicates + " duplicates");
        }
    }

    private static String next(Reader<byte[]> reader) throws Exception {
        Message<byte[]> message = reader.readNext(Commands.WAIT_SECONDS, TimeUnit.SECONDS);
        if (message == null) {
            throw new AssertionError(reader.getTopic() + " stopped delivering");
        }
        return new String(message.getData(), StandardCharsets.UTF_8);
    }

    private ExactlyOnce() {}
}
