import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.apache.pulsar.client.api.CompressionType;
import org.apache.pulsar.client.api.Consumer;
import org.apache.pulsar.client.api.Message;
import org.apache.pulsar.client.api.MessageId;
import org.apache.pulsar.client.api.Producer;
import org.apache.pulsar.client.api.ProducerBuilder;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.client.api.Reader;
import org.apache.pulsar.client.api.ReaderBuilder;
import org.apache.pulsar.client.api.Schema;
import org.apache.pulsar.client.api.SubscriptionInitialPosition;
import org.apache.pulsar.client.api.TableView;

/** Scenarios on compacted topics. A message is written as `key=value`; `key=` deletes the key. */
final class Compaction {
    static final List<Map.Entry<String, Guest.Scenario>> VISITS = List.of(
            Map.entry("compaction", Compaction::batches),
            Map.entry("compaction_deleted_tail", Compaction::deletedTail),
            Map.entry("compaction_trimmed", Compaction::trimmed),
            Map.entry("compaction_subscription", Compaction::subscription),
            Map.entry("compaction_encrypted", Compaction::encrypted),
            Map.entry("compaction_chunks", Compaction::chunks));

    private static final HttpClient HTTP = HttpClient.newBuilder().followRedirects(HttpClient.Redirect.NORMAL).build();

    private static String admin(Guest.Place place, String method, String topic, String route) throws Exception {
        String local = topic.substring(topic.lastIndexOf('/') + 1);
        URI uri = URI.create(place.http + "/admin/v2/persistent/public/default/" + local + "/" + route);
        HttpRequest request = HttpRequest.newBuilder(uri).method(method, HttpRequest.BodyPublishers.noBody()).build();
        HttpResponse<String> answer = HTTP.send(request, HttpResponse.BodyHandlers.ofString());
        Guest.equal(answer.statusCode() / 100, 2, method + " " + route + ": " + answer.body());
        return answer.body();
    }

    /** Returns the first response that does not contain `text`, or the last one before the deadline. */
    private static String getWithout(Guest.Place place, String topic, String route, String text) throws Exception {
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(Guest.RECEIVE_SECONDS);
        String body = admin(place, "GET", topic, route);
        while (body.contains(text) && System.nanoTime() < deadline) {
            Thread.sleep(20);
            body = admin(place, "GET", topic, route);
        }
        return body;
    }

    private static void compact(Guest.Place place, String topic) throws Exception {
        admin(place, "PUT", topic, "compaction");
        String status = getWithout(place, topic, "compaction", "RUNNING");
        Guest.equal(status.contains("SUCCESS"), true, "the compaction ended with " + status);
    }

    private static ProducerBuilder<String> producer(PulsarClient client, String topic) {
        return client.newProducer(Schema.STRING).topic(topic).batchingMaxPublishDelay(1, TimeUnit.HOURS);
    }

    private static ReaderBuilder<String> reader(PulsarClient client, String topic) {
        return client.newReader(Schema.STRING).topic(topic).readCompacted(true).startMessageId(MessageId.earliest);
    }

    /** Sends one batch, if the producer batches. */
    private static List<MessageId> send(Producer<String> producer, String... messages) throws Exception {
        List<CompletableFuture<MessageId>> sent = new ArrayList<>();
        for (String message : messages) {
            String[] parts = message.split("=", 2);
            sent.add(producer.newMessage().key(parts[0]).value(parts[1].isEmpty() ? null : parts[1]).sendAsync());
        }
        producer.flush();
        return sent.stream().map(CompletableFuture::join).toList();
    }

    private static String text(Message<String> message) {
        return message == null ? "nothing" : message.getKey() + "=" + (message.size() == 0 ? "" : message.getValue());
    }

    private static List<String> readAll(ReaderBuilder<String> builder) throws Exception {
        List<String> messages = new ArrayList<>();
        try (Reader<String> reader = builder.create()) {
            while (reader.hasMessageAvailable() && !messages.contains("nothing")) {
                messages.add(text(reader.readNext(Guest.RECEIVE_SECONDS, TimeUnit.SECONDS)));
            }
        }
        return messages;
    }

    private static Map<String, String> table(PulsarClient client, String topic) throws Exception {
        CompletableFuture<TableView<String>> created = client.newTableView(Schema.STRING).topic(topic).createAsync();
        try (TableView<String> view = created.get(Guest.RECEIVE_SECONDS, TimeUnit.SECONDS)) {
            Map<String, String> table = new TreeMap<>();
            view.forEach(table::put);
            return table;
        }
    }

    static void batches(Guest.Place place) throws Exception {
        try (PulsarClient client = place.client()) {
            for (CompressionType compression : CompressionType.values()) {
                String name = Guest.topic("compacted");
                Producer<String> producer = producer(client, name).compressionType(compression).create();
                // The client does not compress small batches.
                String large = "a=" + "1".repeat(5000);
                List<MessageId> ids = send(producer, large, "b=1", "c=1", "d=1");
                producer.newMessage().value("no key").sendAsync();
                send(producer, "a=2", "c=", "e=1");
                compact(place, name);
                Guest.equal(readAll(reader(client, name)), List.of("b=1", "d=1", "a=2", "e=1"), compression.name());
                try (Reader<String> reader = reader(client, name).create()) {
                    Guest.equal(reader.readNext().getMessageId().compareTo(ids.get(1)), 0, "the original id");
                }
                send(producer, "b=2", "d=");
                Guest.equal(table(client, name), Map.of("a", "2", "b", "2", "e", "1"), "the table with a tail");
                compact(place, name);
                Guest.equal(table(client, name), Map.of("a", "2", "b", "2", "e", "1"), "the table compacted twice");
            }
        }
    }

    static void deletedTail(Guest.Place place) throws Exception {
        try (PulsarClient client = place.client()) {
            for (boolean batching : List.of(false, true)) {
                String name = Guest.topic("deleted");
                Producer<String> producer = producer(client, name).enableBatching(batching).create();
                List<MessageId> ids = send(producer, "a=1", "b=1", "c=1");
                send(producer, "c=");
                compact(place, name);
                Guest.equal(readAll(reader(client, name)), List.of("a=1", "b=1"), "without the deleted key");
                try (Reader<String> reader = reader(client, name).create()) {
                    Guest.equal(ids.get(1).compareTo(reader.getLastMessageIds().get(0)), 0, "the last message id");
                }
                send(producer, "a=", "b=");
                compact(place, name);
                Guest.equal(readAll(reader(client, name)), List.of(), "with every key deleted");
                Guest.equal(table(client, name), Map.of(), "the empty table");
            }
        }
    }

    static void trimmed(Guest.Place place) throws Exception {
        try (PulsarClient client = place.client()) {
            String name = Guest.topic("trimmed");
            Producer<String> producer = producer(client, name).enableBatching(false).create();
            List<MessageId> ids = send(producer, "a=1", "b=1", "a=2", "c=1", "c=");
            producer.close();
            compact(place, name);
            admin(place, "PUT", name, "unload");
            producer = producer(client, name).enableBatching(false).create();
            admin(place, "POST", name, "trim");
            String ledger = "{\"ledgerId\":" + ids.get(0).toString().split(":")[0] + ",";
            String stats = getWithout(place, name, "internalStats", ledger);
            Guest.equal(stats.contains(ledger), false, "the original ledger is in " + stats);
            Guest.equal(readAll(reader(client, name)), List.of("b=1", "a=2"), "from the compacted ledger alone");
            List<String> resumed = readAll(reader(client, name).startMessageId(ids.get(1)));
            // Only Hulse keeps the tombstone for a reader that resumes.
            resumed.remove("c=");
            Guest.equal(resumed, List.of("a=2"), "after an id");
            send(producer, "d=1");
            Guest.equal(table(client, name), Map.of("a", "2", "b", "1", "d", "1"), "the table");
        }
    }

    static void subscription(Guest.Place place) throws Exception {
        try (PulsarClient client = place.client()) {
            String name = Guest.topic("durable");
            Producer<String> producer = producer(client, name).enableBatching(false).create();
            send(producer, "a=1", "b=1", "a=2", "c=1");
            compact(place, name);
            send(producer, "b=2");
            for (String expected : List.of("b=1", "a=2", "c=1", "b=2")) {
                try (Consumer<String> consumer = client.newConsumer(Schema.STRING).topic(name).subscriptionName("sub")
                        .subscriptionInitialPosition(SubscriptionInitialPosition.Earliest).readCompacted(true)
                        .acknowledgmentGroupTime(0, TimeUnit.SECONDS).isAckReceiptEnabled(true).subscribe()) {
                    Message<String> message = consumer.receive(Guest.RECEIVE_SECONDS, TimeUnit.SECONDS);
                    Guest.equal(text(message), expected, "the first unacknowledged message");
                    consumer.acknowledgeCumulative(message);
                }
            }
        }
    }

    static void encrypted(Guest.Place place) throws Exception {
        String keys = "file://" + place.keys;
        try (PulsarClient client = place.client()) {
            String name = Guest.topic("encrypted");
            Producer<String> producer = producer(client, name).enableBatching(false).addEncryptionKey("guest")
                    .defaultCryptoKeyReader(keys + "/public.pem").create();
            send(producer, "a=1", "b=1", "a=2");
            producer = producer(client, name).addEncryptionKey("guest")
                    .defaultCryptoKeyReader(keys + "/public.pem").create();
            send(producer, "c=1", "c=2");
            compact(place, name);
            Guest.equal(readAll(reader(client, name).defaultCryptoKeyReader(keys + "/private.pem")),
                    List.of("b=1", "a=2", "c=1", "c=2"), "single messages compacted, and the batch whole");
        }
    }

    static void chunks(Guest.Place place) throws Exception {
        try (PulsarClient client = place.client()) {
            String name = Guest.topic("chunks");
            Producer<String> producer = producer(client, name).enableBatching(false).enableChunking(true)
                    .chunkMaxMessageSize(200).create();
            String latest = "a=" + "2".repeat(500);
            send(producer, "a=" + "1".repeat(500), "b=" + "1".repeat(500), latest, "b=2");
            compact(place, name);
            Guest.equal(readAll(reader(client, name)), List.of(latest, "b=2"), "every chunk of the latest value");
        }
    }
}
