import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.apache.pulsar.client.api.Consumer;
import org.apache.pulsar.client.api.Message;
import org.apache.pulsar.client.api.MessageId;
import org.apache.pulsar.client.api.Producer;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.client.api.SubscriptionType;

/** What a subscription goes through: delays, a seek amid acknowledgements, a producer that dies. */
final class Storms {
    static final List<Map.Entry<String, Guest.Scenario>> VISITS = List.of(
            Map.entry("delayed", Storms::delayed),
            Map.entry("seek_races_acks", Storms::seekRacesAcks),
            Map.entry("producer_crash", Storms::producerCrash));

    /** A shared subscription gets each message when it is due, any other one at once. */
    static void delayed(Guest.Place place) throws Exception {
        try (PulsarClient client = place.client()) {
            String name = Guest.topic("delayed");
            Consumer<byte[]> shared = Guest.consumer(client, name, SubscriptionType.Shared).subscribe();
            Consumer<byte[]> atOnce = Guest.consumer(client, name, SubscriptionType.Exclusive)
                    .subscriptionName("at-once").subscribe();
            Producer<byte[]> producer = client.newProducer().topic(name).create();
            long sent = System.currentTimeMillis();
            producer.newMessage().value(Guest.bytes("3000")).deliverAt(sent + 3_000).send();
            producer.newMessage().value(Guest.bytes("2000")).deliverAfter(2, TimeUnit.SECONDS).send();
            producer.send(Guest.bytes("0"));
            Guest.equal(Guest.texts(Guest.receiveAll(atOnce, 3, true)), List.of("3000", "2000", "0"), "not Shared");
            Set<String> came = new TreeSet<>();
            for (int i = 0; i < 3; i++) {
                Message<byte[]> message = Guest.receive(shared);
                long waited = System.currentTimeMillis() - sent;
                // Brokers may be early by a tick, which is a second.
                if (waited < Integer.parseInt(Guest.text(message)) - 1_000) {
                    throw new AssertionError(Guest.text(message) + " ms were to pass, not " + waited);
                }
                shared.acknowledge(message);
                came.add(Guest.text(message));
            }
            Guest.equal(came, Set.of("0", "2000", "3000"), "Shared");
            Guest.expectSilence(shared);
        }
    }

    /** Whoever goes back while he acknowledges gets everything again that he has not acknowledged since. */
    static void seekRacesAcks(Guest.Place place) throws Exception {
        try (PulsarClient client = place.client()) {
            String name = Guest.topic("race");
            // Each acknowledgement goes out at once: what the client has gathered is forgotten by a seek.
            Consumer<byte[]> consumer = Guest.consumer(client, name, SubscriptionType.Shared)
                    .acknowledgmentGroupTime(0, TimeUnit.MILLISECONDS).subscribe();
            Guest.publish(client, name, 50);
            for (int i = 0; i < (Guest.SMALL ? 3 : 10); i++) {
                List<Message<byte[]>> messages = Guest.receiveAll(consumer, 25, false);
                CompletableFuture<Void> racing = CompletableFuture.runAsync(() -> messages.stream()
                        .map(consumer::acknowledgeAsync).collect(Collectors.toList())
                        .forEach(answer -> answer.handle((done, refused) -> done).join()));
                consumer.seek(MessageId.earliest);
                racing.get(Guest.RECEIVE_SECONDS, TimeUnit.SECONDS);
                // Some of the old ones may have arrived after the seek: they count.
                consumer.seek(MessageId.earliest);
            }
            Set<String> seen = new HashSet<>();
            while (seen.size() < 50) {
                Message<byte[]> message = Guest.receive(consumer);
                seen.add(Guest.text(message));
                consumer.acknowledge(message);
            }
            Guest.equal(seen, Set.copyOf(Guest.numbered(0, 50)), "what came after the last seek");
        }
    }

    /** A producer's process is killed while it sends, and the next one goes on: each message is stored once, in order. */
    static void producerCrash(Guest.Place place) throws Exception {
        try (PulsarClient client = place.client()) {
            String namespace = "public/ns-" + UUID.randomUUID().toString().substring(0, 8);
            URI uri = URI.create(place.http + "/admin/v2/namespaces/" + namespace);
            HttpRequest request = HttpRequest.newBuilder(uri).header("Content-Type", "application/json")
                    .PUT(HttpRequest.BodyPublishers.ofString("{\"deduplicationEnabled\":true}")).build();
            HttpResponse<String> answer = HttpClient.newHttpClient().send(request, HttpResponse.BodyHandlers.ofString());
            Guest.equal(answer.statusCode(), 204, "status of making a namespace: " + answer.body());
            String name = "persistent://" + namespace + "/crashes";
            Consumer<byte[]> consumer = Guest.consumer(client, name, SubscriptionType.Exclusive).subscribe();
            List<Integer> got = new ArrayList<>();
            Process first = sender(place, name, 1_000_000);
            try {
                while (got.size() < 1_000) {
                    got.add(Integer.parseInt(Guest.text(Guest.receive(consumer))));
                }
            } finally {
                first.destroyForcibly().waitFor();
            }
            Process second = sender(place, name, 1_000);
            for (String text = ""; !text.equals("end"); ) {
                text = Guest.text(Guest.receive(consumer));
                if (!text.equals("end")) {
                    got.add(Integer.parseInt(text));
                }
            }
            Guest.equal(second.waitFor(), 0, "how the second producer ended");
            Guest.equal(got, IntStream.range(0, got.size()).boxed().collect(Collectors.toList()), "what came");
            Guest.expectSilence(consumer);
        }
    }

    /** Returns once the producer is connected. On a busy machine, its JVM can take longer to start than a receive waits. */
    private static Process sender(Guest.Place place, String topic, int count) throws Exception {
        Process process = new ProcessBuilder(System.getProperty("java.home") + "/bin/java", "-XX:TieredStopAtLevel=1", "-cp",
                System.getProperty("java.class.path"), "Storms", place.url, topic, String.valueOf(count))
                .redirectError(ProcessBuilder.Redirect.DISCARD).start();
        // Pulsar 5's client writes its log to the same stream.
        List<String> output = new ArrayList<>();
        for (String line; (line = process.inputReader().readLine()) != null; ) {
            if (line.equals("connected")) {
                return process;
            }
            output.add(line);
        }
        throw new AssertionError("the producer's process ended before it connected: " + output);
    }

    /** A producer in a process of its own: it sends so many after the last one that the broker has of it, and an end. */
    public static void main(String[] arguments) throws Exception {
        // The client's threads would keep the process alive.
        Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> {
            System.out.println(error);
            System.exit(1);
        });
        PulsarClient client = PulsarClient.builder().serviceUrl(arguments[0]).build();
        Producer<byte[]> producer = client.newProducer().topic(arguments[1]).producerName("crashes")
                .blockIfQueueFull(true).create();
        System.out.println("connected");
        long next = producer.getLastSequenceId() + 1;
        for (int left = Integer.parseInt(arguments[2]); left >= 0; left--, next++) {
            producer.newMessage().sequenceId(next).value(Guest.bytes(left == 0 ? "end" : String.valueOf(next)))
                    .sendAsync();
        }
        producer.flush();
        System.exit(0);
    }

    private Storms() {}
}
