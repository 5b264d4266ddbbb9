import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
import org.apache.pulsar.client.admin.ListTopicsOptions;
import org.apache.pulsar.client.admin.PulsarAdmin;
import org.apache.pulsar.client.api.EncodeData;
import org.apache.pulsar.client.api.MessageIdAdv;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.client.api.Schema;
import org.apache.pulsar.common.naming.TopicDomain;
import org.apache.pulsar.common.schema.SchemaInfo;
import org.apache.pulsar.common.schema.SchemaType;

/** Additions since Pulsar 4.0 to the original client and the admin client. */
final class Additions {
    private final PulsarClient client;
    private final PulsarAdmin admin;

    Additions(String url, PulsarAdmin admin) throws Exception {
        this.client = PulsarClient.builder().serviceUrl(url).build();
        this.admin = admin;
    }

    /** The value travels as the schema id, with a constant payload. */
    private static final class External implements Schema<String> {
        @Override
        public byte[] encode(String value) {
            return new byte[1];
        }

        @Override
        public EncodeData encode(String topic, String value) {
            return new EncodeData(encode(value), value.getBytes(StandardCharsets.UTF_8));
        }

        @Override
        public String decode(String topic, byte[] data, byte[] schemaId) {
            return new String(schemaId, StandardCharsets.UTF_8);
        }

        @Override
        public String decode(String topic, ByteBuffer data, byte[] schemaId) {
            return new String(schemaId, StandardCharsets.UTF_8);
        }

        @Override
        public SchemaInfo getSchemaInfo() {
            return SchemaInfo.builder().name("").type(SchemaType.EXTERNAL).schema(new byte[0]).build();
        }

        @Override
        public Schema<String> clone() {
            return this;
        }
    }

    void externalSchema(String topic) throws Exception {
        try (var consumer = client.newConsumer(new External()).topic(topic).subscriptionName("s").subscribe()) {
            for (boolean batching : List.of(true, false)) {
                try (var producer = client.newProducer(new External()).topic(topic).enableBatching(batching).create()) {
                    producer.send("id-" + batching);
                    Scenarios.equal(consumer.receive().getValue(), "id-" + batching);
                }
            }
        }
        Scenarios.equal(admin.schemas().getSchemaInfo(topic).getType(), SchemaType.EXTERNAL);
        Scenarios.fails(client.newProducer(Schema.STRING).topic(topic)::create, "IncompatibleSchema");
    }

    void times(String topic) throws Exception {
        long start = System.currentTimeMillis();
        try (var consumer = client.newConsumer().topic(topic).subscriptionName("s").subscribe();
                var producer = client.newProducer().topic(topic).create()) {
            long created = admin.topics().getStats(topic).getTopicCreationTimeStamp();
            since(start, created);
            Scenarios.equal(admin.topics().getStats(topic).getLastPublishTimeStamp(), 0L);
            producer.send(new byte[1]);
            long published = consumer.receive().getPublishTime();
            since(published, admin.topics().getStats(topic).getLastPublishTimeStamp());
            admin.topics().unload(topic);
            since(published, admin.topics().getStats(topic).getLastPublishTimeStamp());
            Scenarios.equal(admin.topics().getStats(topic).getTopicCreationTimeStamp(), created);
        }
    }

    void expiry(String topic) throws Exception {
        admin.topics().createNonPartitionedTopic(topic);
        admin.namespaces().setSubscriptionExpirationTime(Scenarios.NAMESPACE, 60);
        var policies = admin.topicPolicies();
        Scenarios.equal(policies.getSubscriptionExpirationTime(topic), null);
        policies.setSubscriptionExpirationTime(topic, 5);
        Scenarios.eventually(() -> policies.getSubscriptionExpirationTime(topic, true), 5);
        policies.removeSubscriptionExpirationTime(topic);
        Scenarios.eventually(() -> policies.getSubscriptionExpirationTime(topic, true), 60);
    }

    /** The properties are for a broker plugin. Without one they select nothing. */
    void listing(String topic) throws Exception {
        admin.topics().createNonPartitionedTopic(topic, Map.of("team", "a"));
        Map<String, String> other = Map.of("team", "b");
        var options = ListTopicsOptions.builder().properties(other).build();
        Scenarios.equal(admin.topics().getList(Scenarios.NAMESPACE, TopicDomain.persistent, options).contains(topic), true);
        try (var consumer = client.newConsumer().topicsPattern(topic + ".*").properties(other).subscriptionName("s").subscribe();
                var producer = client.newProducer().topic(topic).create()) {
            producer.send(new byte[1]);
            Scenarios.equal(consumer.receive().getTopicName(), topic);
        }
    }

    void entryMetadata(String topic) throws Exception {
        long start = System.currentTimeMillis();
        admin.topics().createNonPartitionedTopic(topic);
        admin.topics().createSubscription(topic, "s", MessageIdAdv.earliest);
        try (var producer = client.newProducer().topic(topic).batchingMaxPublishDelay(1, TimeUnit.HOURS).create()) {
            // Pulsar does not find the indexes within a topic's first entry.
            for (int size : List.of(1, 3, 2)) {
                for (int count = 0; count < size; count++) {
                    producer.sendAsync(new byte[1]);
                }
                producer.flush();
                admin.namespaces().unload(Scenarios.NAMESPACE);
            }
        }
        try (var consumer = client.newConsumer().topic(topic).subscriptionName("s").subscribe()) {
            for (long index = 0; index < 6; index++) {
                var message = consumer.receive();
                Scenarios.equal(message.getIndex(), Optional.of(index));
                since(start, message.getBrokerPublishTime().orElseThrow());
                var id = (MessageIdAdv) message.getMessageId();
                var found = (MessageIdAdv) admin.topics().getMessageIdByIndex(topic, index);
                Scenarios.equal(List.of(found.getLedgerId(), found.getEntryId()), List.of(id.getLedgerId(), id.getEntryId()));
            }
        }
        Scenarios.equal(admin.topics().peekMessages(topic, "s", 1).get(0).hasIndex(), true);
        Scenarios.fails(() -> admin.topics().getMessageIdByIndex(topic, 6), "NotFound");
    }

    private static void since(long start, long time) {
        Scenarios.equal(time, Math.min(Math.max(time, start), System.currentTimeMillis()));
    }
}
