import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.apache.pulsar.client.api.BatcherBuilder;
import org.apache.pulsar.client.api.Consumer;
import org.apache.pulsar.client.api.KeySharedPolicy;
import org.apache.pulsar.client.api.Message;
import org.apache.pulsar.client.api.Producer;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.client.api.PulsarClientException.ConsumerAssignException;
import org.apache.pulsar.client.api.Range;
import org.apache.pulsar.client.api.SubscriptionType;

/** Key_Shared subscriptions. */
final class Keyed {
    static final List<Map.Entry<String, Guest.Scenario>> VISITS = List.of(
            Map.entry("key_shared", Keyed::keyShared),
            Map.entry("key_shared_churn", Keyed::churn),
            Map.entry("key_shared_sticky", Keyed::sticky),
            Map.entry("key_shared_without_keys", Keyed::withoutKeys));

    static final int KEYS = 50;

    /** Consumers of one subscription, each received from by a thread: who got what, in the order in which it came. */
    static final class Group {
        final PulsarClient client;
        final String topic;
        final Map<String, Thread> threads = new TreeMap<>();
        final Map<String, List<Integer>> numbers = new HashMap<>();
        final Map<String, List<String>> takers = new HashMap<>();
        final Set<String> leaving = ConcurrentHashMap.newKeySet();
        int count;
        final Map<String, Long> lastCame = new HashMap<>();
        long longestPause;
        String pausedKey;

        Group(PulsarClient client, String topic) {
            this.client = client;
            this.topic = topic;
        }

        void join(String name, KeySharedPolicy policy) throws Exception {
            // close() can overtake the acknowledgements that the grouping timer is sending, and their messages come again.
            Consumer<byte[]> consumer = Guest.consumer(client, topic, SubscriptionType.Key_Shared).consumerName(name)
                    .acknowledgmentGroupTime(0, TimeUnit.MILLISECONDS)
                    .receiverQueueSize(20).keySharedPolicy(policy).subscribe();
            Thread thread = new Thread(() -> receive(consumer, name));
            threads.put(name, thread);
            thread.start();
        }

        private void receive(Consumer<byte[]> consumer, String name) {
            try {
                while (!leaving.contains(name)) {
                    Message<byte[]> message = consumer.receive(20, TimeUnit.MILLISECONDS);
                    if (message != null) {
                        took(message, name);
                        consumer.acknowledge(message);
                    }
                }
                consumer.close();
            } catch (Exception e) {
                e.printStackTrace();
            }
        }

        private synchronized void took(Message<byte[]> message, String name) {
            String key = String.valueOf(message.getKey());
            numbers.computeIfAbsent(key, any -> new ArrayList<>()).add(Integer.parseInt(Guest.text(message)));
            takers.computeIfAbsent(key, any -> new ArrayList<>()).add(name);
            count++;
            // A key pauses while it has a message and none of its messages comes.
            long now = System.currentTimeMillis();
            long pause = now - Math.max(message.getPublishTime(), lastCame.getOrDefault(key, 0L));
            if (pause > longestPause) {
                longestPause = pause;
                pausedKey = key;
            }
            lastCame.put(key, now);
            notifyAll();
        }

        void leave(String name) throws Exception {
            Thread thread = threads.remove(name);
            leaving.add(name);
            thread.join();
        }

        synchronized void await(int wanted) throws Exception {
            long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(Guest.RECEIVE_SECONDS);
            while (count < wanted) {
                long left = TimeUnit.NANOSECONDS.toMillis(end - System.nanoTime());
                if (left <= 0) {
                    throw new AssertionError("expected " + wanted + " messages, got " + count);
                }
                wait(left);
            }
        }

        /** Each key's numbers are 0, 1, 2 and so on: nothing is missing, came twice or overtook another. */
        synchronized void expectOrder(int each) {
            for (int key = 0; key < KEYS; key++) {
                Guest.equal(numbers.get("key-" + key), IntStream.range(0, each).boxed().collect(Collectors.toList()),
                        "messages of key-" + key);
            }
        }
    }

    /** To all keys in turn, each counted by itself. */
    static void send(Producer<byte[]> producer, int from, int to) throws Exception {
        for (int i = from * KEYS; i < to * KEYS; i++) {
            producer.newMessage().key("key-" + i % KEYS).value(Guest.bytes(String.valueOf(i / KEYS))).sendAsync();
        }
        producer.flush();
    }

    static void keyShared(Guest.Place place) throws Exception {
        try (PulsarClient client = place.client()) {
            Group group = new Group(client, Guest.topic("keys"));
            for (String name : List.of("a", "b", "c")) {
                group.join(name, KeySharedPolicy.autoSplitHashRange());
            }
            try (Producer<byte[]> producer = client.newProducer().topic(group.topic)
                    .batcherBuilder(BatcherBuilder.KEY_BASED).blockIfQueueFull(true).create()) {
                send(producer, 0, 20);
            }
            group.await(20 * KEYS);
            Set<String> all = new TreeSet<>();
            for (Map.Entry<String, List<String>> entry : group.takers.entrySet()) {
                Guest.equal(Set.copyOf(entry.getValue()).size(), 1, "consumers of " + entry.getKey());
                all.addAll(entry.getValue());
            }
            Guest.equal(all, Set.of("a", "b", "c"), "consumers that got a key");
            // Consumers come and go.
            try (Producer<byte[]> producer = client.newProducer().topic(group.topic)
                    .enableBatching(false).blockIfQueueFull(true).create()) {
                send(producer, 20, 25);
                group.join("d", KeySharedPolicy.autoSplitHashRange());
                send(producer, 25, 32);
                group.leave("b");
                send(producer, 32, 40);
            }
            group.await(40 * KEYS);
            group.expectOrder(40);
            Set<String> last = new TreeSet<>();
            group.takers.values().forEach(takers -> last.add(takers.get(takers.size() - 1)));
            Guest.equal(last, Set.of("a", "c", "d"), "consumers in the end");
            for (String name : List.copyOf(group.threads.keySet())) {
                group.leave(name);
            }
        }
    }

    /** Twenty consumers of which one after the other leaves and another comes, under load: no key stands still. */
    static void churn(Guest.Place place) throws Exception {
        try (PulsarClient client = place.client()) {
            Group group = new Group(client, Guest.topic("churn"));
            List<String> present = new ArrayList<>();
            for (int i = 0; i < 20; i++) {
                present.add("c" + i);
                group.join("c" + i, KeySharedPolicy.autoSplitHashRange());
            }
            AtomicBoolean changed = new AtomicBoolean();
            try (Producer<byte[]> producer = client.newProducer().topic(group.topic)
                    .enableBatching(false).blockIfQueueFull(true).create()) {
                CompletableFuture<Integer> sending = CompletableFuture.supplyAsync(() -> {
                    int each = 0;
                    try {
                        for (; !changed.get(); each++) {
                            send(producer, each, each + 1);
                            Thread.sleep(25); // 2 000 a second, which leaves room for others
                        }
                    } catch (Exception e) {
                        throw new IllegalStateException(e);
                    }
                    return each;
                });
                Random dice = new Random(7);
                for (int i = 20; i < (Guest.SMALL ? 24 : 60); i++) {
                    group.leave(present.remove(dice.nextInt(present.size())));
                    present.add("c" + i);
                    group.join("c" + i, KeySharedPolicy.autoSplitHashRange());
                }
                changed.set(true);
                int each = sending.get();
                group.await(each * KEYS);
                group.expectOrder(each);
            }
            if (group.longestPause > Guest.PAUSE_MAX_MS) {
                throw new AssertionError("nothing of " + group.pausedKey + " came for " + group.longestPause + " ms");
            }
            for (String name : present) {
                group.leave(name);
            }
        }
    }

    static KeySharedPolicy ranges(int... ends) {
        List<Range> ranges = new ArrayList<>();
        for (int i = 0; i < ends.length; i += 2) {
            ranges.add(Range.of(ends[i], ends[i + 1]));
        }
        return KeySharedPolicy.stickyHashRange().ranges(ranges);
    }

    static void sticky(Guest.Place place) throws Exception {
        try (PulsarClient client = place.client()) {
            Group group = new Group(client, Guest.topic("sticky"));
            group.join("low", ranges(0, 9_999, 20_000, 32_767));
            try (PulsarClient other = place.client()) {
                Guest.consumer(other, group.topic, SubscriptionType.Key_Shared)
                        .keySharedPolicy(ranges(32_000, 65_535)).subscribe();
                throw new AssertionError("a range was given to two consumers");
            } catch (ConsumerAssignException expected) {
                // as it should be
            }
            try (Producer<byte[]> producer = client.newProducer().topic(group.topic).enableBatching(false).create()) {
                send(producer, 0, 2);
            }
            // What nobody takes waits for who does.
            group.join("high", ranges(10_000, 19_999, 32_768, 65_535));
            group.await(2 * KEYS);
            group.expectOrder(2);
            Set<String> all = new TreeSet<>();
            for (List<String> takers : group.takers.values()) {
                Guest.equal(Set.copyOf(takers).size(), 1, "consumers of a key");
                all.addAll(takers);
            }
            Guest.equal(all, Set.of("low", "high"), "consumers that got a key");
            group.leave("low");
            group.leave("high");
        }
    }

    /** Messages without a key are spread over all. */
    static void withoutKeys(Guest.Place place) throws Exception {
        try (PulsarClient client = place.client()) {
            Group group = new Group(client, Guest.topic("keyless"));
            List<String> names = Arrays.asList("a", "b", "c");
            for (String name : names) {
                group.join(name, KeySharedPolicy.autoSplitHashRange().setAllowOutOfOrderDelivery(true));
            }
            try (Producer<byte[]> producer = client.newProducer().topic(group.topic).enableBatching(false).create()) {
                for (int i = 0; i < 100; i++) {
                    producer.send(Guest.bytes(String.valueOf(i)));
                }
            }
            group.await(100);
            Guest.equal(Set.copyOf(group.numbers.get("null")).size(), 100, "different messages");
            Guest.equal(Set.copyOf(group.takers.get("null")), Set.copyOf(names), "consumers that got some");
            for (String name : names) {
                group.leave(name);
            }
        }
    }

    private Keyed() {}
}
