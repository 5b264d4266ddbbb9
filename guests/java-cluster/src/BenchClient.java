import java.util.Random;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import org.apache.pulsar.client.api.MessageId;
import org.apache.pulsar.client.api.Producer;
import org.apache.pulsar.client.api.PulsarClient;

/**
 * {@code BenchClient SERVICE_URL TOPIC}: the producer of the cluster benchmark. Messages have 1 KiB.
 *
 * <ul>
 *   <li>{@code publish batched|unbatched RATE COUNT}: answers with the messages per second that it reached.
 *   <li>{@code start}: begins to send 200 messages a second.
 *   <li>{@code stop}: answers with the longest gap between two receipts in milliseconds, and the failed sends.
 * </ul>
 */
public final class BenchClient {
    private static final int BACKOFF_MS = 50;
    private static final int PROBE_INTERVAL_MS = 5;
    /** The receipts to wait for before and after an event. */
    private static final int SETTLING_RECEIPTS = 100;

    private final PulsarClient client;
    private final String topic;
    private final byte[] payload = new byte[1024];
    private Probe probe;

    public static void main(String[] arguments) throws Exception {
        BenchClient bench = new BenchClient(arguments[0], arguments[1]);
        Commands.serve(words -> switch (words[0]) {
            case "publish" -> bench.publish(words[1].equals("batched"), Long.parseLong(words[2]), Long.parseLong(words[3]));
            case "start" -> bench.start();
            case "stop" -> bench.probe.stop();
            default -> throw new IllegalArgumentException("unknown command " + words[0]);
        });
    }

    private BenchClient(String url, String topic) throws Exception {
        this.topic = topic;
        new Random(1).nextBytes(payload);
        client = PulsarClient.builder().serviceUrl(url).startingBackoffInterval(BACKOFF_MS, TimeUnit.MILLISECONDS)
                .maxBackoffInterval(BACKOFF_MS, TimeUnit.MILLISECONDS).build();
    }

    private String publish(boolean batched, long rate, long count) throws Exception {
        try (Producer<byte[]> producer = client.newProducer().topic(topic).enableBatching(batched).blockIfQueueFull(true).create()) {
            AtomicInteger failed = new AtomicInteger();
            CompletableFuture<MessageId> last = CompletableFuture.completedFuture(null);
            long started = System.nanoTime();
            for (long sent = 0; sent < count; sent++) {
                LockSupport.parkNanos(started + sent * 1_000_000_000 / rate - System.nanoTime());
                last = producer.sendAsync(payload).whenComplete((id, error) -> failed.addAndGet(error == null ? 0 : 1));
            }
            last.get();
            Guest.equal(failed.get(), 0, "failed sends");
            return Long.toString(count * 1_000_000_000 / (System.nanoTime() - started));
        }
    }

    private String start() throws Exception {
        probe = new Probe(client.newProducer().topic(topic).enableBatching(false).create());
        probe.settle();
        probe.forgetGaps();
        return "started";
    }

    /** Sends at a steady rate and records the receipts. */
    private final class Probe {
        private final Producer<byte[]> producer;
        private final ScheduledExecutorService sender = Executors.newSingleThreadScheduledExecutor();
        private final AtomicInteger sent = new AtomicInteger();
        private final AtomicInteger completed = new AtomicInteger();
        private long lastReceipt = System.nanoTime();
        private long longestGap;
        private int failed;

        Probe(Producer<byte[]> producer) {
            this.producer = producer;
            sender.scheduleAtFixedRate(() -> {
                sent.incrementAndGet();
                producer.sendAsync(payload).whenComplete((id, error) -> onResult(error));
            }, 0, PROBE_INTERVAL_MS, TimeUnit.MILLISECONDS);
        }

        private synchronized void onResult(Throwable error) {
            completed.incrementAndGet();
            if (error != null) {
                System.err.println("a send failed: " + error);
                failed++;
                return;
            }
            long now = System.nanoTime();
            longestGap = Math.max(longestGap, now - lastReceipt);
            lastReceipt = now;
        }

        synchronized void forgetGaps() {
            longestGap = 0;
        }

        void settle() throws Exception {
            int target = sent.get() + SETTLING_RECEIPTS;
            Commands.await(() -> "receipts", () -> completed.get() >= target);
        }

        String stop() throws Exception {
            settle();
            sender.shutdown();
            sender.awaitTermination(Commands.WAIT_SECONDS, TimeUnit.SECONDS);
            producer.flush();
            producer.close();
            synchronized (this) {
                return longestGap / 1e6 + " " + failed;
            }
        }
    }
}
