import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.TimeUnit;
import org.apache.pulsar.client.api.BatcherBuilder;
import org.apache.pulsar.client.api.CompressionType;
import org.apache.pulsar.client.api.Consumer;
import org.apache.pulsar.client.api.Message;
import org.apache.pulsar.client.api.Producer;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.client.api.SubscriptionType;

/**
 * Work for the guests of all languages at once. Each sends batches, compressed in its own way, to one Key_Shared
 * subscription. Whoever takes a message says so in a second topic before he acknowledges it; there each guest sees that
 * every message was taken once, and those of a key in order. Without GUEST_TOGETHER, how many come, it is alone.
 */
final class Together {
    static final List<Map.Entry<String, Guest.Scenario>> VISITS = List.of(Map.entry("together", Together::work));
    static final String GUESTS = System.getenv("GUEST_TOGETHER");
    static final long PATIENCE = TimeUnit.SECONDS.toNanos(3 * Guest.RECEIVE_SECONDS);

    static void work(Guest.Place place) throws Exception {
        int guests = GUESTS == null ? 1 : Integer.parseInt(GUESTS);
        String name = GUESTS == null ? Guest.topic("together") : "persistent://public/default/together";
        String me = "java-" + UUID.randomUUID().toString().substring(0, 8);
        try (PulsarClient client = place.client()) {
            Consumer<byte[]> team = Guest.consumer(client, name, SubscriptionType.Key_Shared).subscriptionName("team")
                    .enableBatchIndexAcknowledgment(true).subscribe();
            Consumer<byte[]> everybody = Guest.consumer(client, name + "-taken", SubscriptionType.Exclusive)
                    .subscriptionName(me).subscribe();
            awaitGuests(place, guests, name + "-taken");
            // Not ZLIB: this client does not end such a stream, and pulsar-rs does not read one without an end.
            Producer<byte[]> producer = client.newProducer().topic(name).compressionType(CompressionType.LZ4)
                    .batcherBuilder(BatcherBuilder.KEY_BASED).create();
            for (int i = 0; i < 100; i++) {
                String key = me + "-" + i % 10;
                producer.newMessage().key(key).value(Guest.bytes(key + " " + i / 10)).sendAsync();
            }
            producer.flush();
            Producer<byte[]> says = client.newProducer().topic(name + "-taken").enableBatching(false).create();
            Map<String, Integer> numbers = new HashMap<>();
            int taken = 0;
            for (long begun = System.nanoTime(); taken < 100 * guests && System.nanoTime() - begun < PATIENCE;) {
                Message<byte[]> message = team.receive(5, TimeUnit.MILLISECONDS);
                if (message != null) {
                    says.send(message.getData());
                    team.acknowledge(message);
                }
                while ((message = everybody.receive(1, TimeUnit.MILLISECONDS)) != null) {
                    String[] said = Guest.text(message).split(" ");
                    int next = numbers.merge(said[0], 1, Integer::sum) - 1;
                    Guest.equal(Integer.parseInt(said[1]), next, "the next message of " + said[0]);
                    taken++;
                    everybody.acknowledge(message);
                }
            }
            Guest.equal(taken, 100 * guests, "messages that were taken");
        }
    }

    /** Until the topic has so many consumers. */
    static void awaitGuests(Guest.Place place, int guests, String topic) throws Exception {
        HttpClient web = HttpClient.newBuilder().followRedirects(HttpClient.Redirect.NORMAL).build();
        URI uri = URI.create(place.http + "/admin/v2/" + topic.replace("://", "/") + "/stats");
        for (long begun = System.nanoTime();; Thread.sleep(50)) {
            String stats = web.send(HttpRequest.newBuilder(uri).build(), HttpResponse.BodyHandlers.ofString()).body();
            int present = stats.split("\"consumerName\":", -1).length - 1;
            if (present >= guests) {
                return;
            }
            if (System.nanoTime() - begun > PATIENCE) {
                throw new AssertionError("only " + present + " of " + guests + " guests came");
            }
        }
    }

    private Together() {}
}
