import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import org.apache.pulsar.client.api.PulsarClient;

/**
 * {@code FaultLoad SERVICE_URL TOPIC...}: publishes and consumes on each topic while a cluster has faults.
 *
 * <ul>
 *   <li>{@code surge}: raises the load for half a second, so that a fault meets messages in flight.
 *   <li>{@code progress}: waits until a message sent from now on is confirmed and received on every topic.
 *   <li>{@code check}: also reconnects the consumers, to find lost acknowledgements and lost unacknowledged messages.
 *   <li>{@code finish}: stops publishing, and reads each topic again from its beginning.
 * </ul>
 */
public final class FaultLoad {
    private static final int TICK_MS = 10;
    /** Outside a surge the load is low, which leaves the CPU to the servers that recover. */
    private static final int TICKS_PER_BURST = 10;
    private static final int SURGE_TICKS = 50;

    private final List<CheckedTopic> topics = new ArrayList<>();
    private final ScheduledExecutorService sender = Executors.newSingleThreadScheduledExecutor();
    private volatile long ticks;
    private volatile long surgeEnd;

    public static void main(String[] arguments) throws Exception {
        // The short timeouts make the client leave a paused broker.
        PulsarClient client = PulsarClient.builder().serviceUrl(arguments[0])
                .startingBackoffInterval(20, TimeUnit.MILLISECONDS).maxBackoffInterval(200, TimeUnit.MILLISECONDS)
                .keepAliveInterval(2, TimeUnit.SECONDS).lookupTimeout(60, TimeUnit.SECONDS)
                .operationTimeout(60, TimeUnit.SECONDS).build();
        FaultLoad load = new FaultLoad();
        for (String name : List.of(arguments).subList(1, arguments.length)) {
            load.topics.add(new CheckedTopic(client, name));
        }
        load.sender.scheduleWithFixedDelay(load::tick, 0, TICK_MS, TimeUnit.MILLISECONDS);
        Commands.serve(words -> load.run(words[0]));
    }

    private void tick() {
        if (++ticks < surgeEnd || ticks % TICKS_PER_BURST == 0) {
            topics.forEach(CheckedTopic::sendBurst);
        }
    }

    private String run(String command) throws Exception {
        switch (command) {
            case "surge" -> surgeEnd = ticks + SURGE_TICKS;
            case "progress" -> awaitProgress();
            case "check" -> check();
            case "finish" -> finish();
            default -> throw new IllegalArgumentException("unknown command " + command);
        }
        return topics.stream().mapToInt(CheckedTopic::confirmedSends).sum() + " confirmed messages, "
                + topics.stream().mapToInt(CheckedTopic::confirmedAcks).sum() + " confirmed acknowledgements";
    }

    private void awaitProgress() throws Exception {
        List<Integer> marks = topics.stream().map(CheckedTopic::nextNumber).toList();
        for (int i = 0; i < topics.size(); i++) {
            topics.get(i).awaitDelivery(marks.get(i));
        }
    }

    private void check() throws Exception {
        awaitProgress();
        for (CheckedTopic topic : topics) {
            topic.replaceConsumer();
        }
        awaitProgress();
        for (CheckedTopic topic : topics) {
            topic.checkRedelivery();
        }
    }

    private void finish() throws Exception {
        check();
        sender.shutdown();
        sender.awaitTermination(Commands.WAIT_SECONDS, TimeUnit.SECONDS);
        for (CheckedTopic topic : topics) {
            topic.checkStoredMessages();
            Commands.HAS_PROGRESSED.set(true);
        }
    }

    private FaultLoad() {}
}
