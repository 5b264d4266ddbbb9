import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.TimeUnit;
import org.apache.pulsar.client.api.Consumer;
import org.apache.pulsar.client.api.Message;
import org.apache.pulsar.client.api.Producer;
import org.apache.pulsar.client.api.Schema;
import org.apache.pulsar.client.api.SubscriptionInitialPosition;
import org.apache.pulsar.client.api.schema.GenericRecord;
import org.apache.pulsar.client.api.schema.GenericSchema;
import org.apache.pulsar.client.api.schema.SchemaDefinition;
import org.apache.pulsar.common.policies.data.SchemaAutoUpdateCompatibilityStrategy;
import org.apache.pulsar.common.policies.data.SchemaCompatibilityStrategy;
import org.apache.pulsar.common.schema.KeyValueEncodingType;
import org.apache.pulsar.common.schema.SchemaInfo;
import org.apache.pulsar.common.schema.SchemaType;

/** Changes the schema of topics that have producers and consumers. */
final class EvolutionCalls {
    private static final String ID = "{\"name\":\"id\",\"type\":\"int\"}";
    private static final String OPTIONAL = "{\"name\":\"count\",\"type\":\"int\",\"default\":7}";
    private static final String REQUIRED = "{\"name\":\"count\",\"type\":\"int\"}";

    /** The class of a typed consumer. */
    public static final class Order {
        public int id;
        public int count;
    }

    private EvolutionCalls() {}

    static void run(Section s) throws Exception {
        messages(s);
        strategies(s);
        otherTypes(s);
        policies(s);
    }

    private static void messages(Section s) throws Exception {
        String topic = s.newTopic("orders", 2);
        GenericSchema<GenericRecord> first = avro(ID);
        GenericSchema<GenericRecord> second = avro(ID, OPTIONAL);
        GenericSchema<GenericRecord> third = avro(ID, OPTIONAL, "{\"name\":\"tax\",\"type\":\"int\",\"default\":0}");
        Schema<Order> typed = Schema.AVRO(SchemaDefinition.<Order>builder().withPojo(Order.class)
                .withSupportSchemaVersioning(true).build());
        try (Consumer<GenericRecord> auto = subscribe(s, topic, Schema.AUTO_CONSUME(), "auto");
                Producer<GenericRecord> old = s.client.newProducer(first).topic(topic).create();
                Producer<GenericRecord> current = s.client.newProducer(second).topic(topic).create();
                Producer<byte[]> any = s.client.newProducer(Schema.AUTO_PRODUCE_BYTES()).topic(topic).create()) {
            old.send(first.newRecordBuilder().set("id", 1).build());
            current.send(second.newRecordBuilder().set("id", 2).set("count", 20).build());
            any.send(second.encode(second.newRecordBuilder().set("id", 3).set("count", 30).build()));
            any.newMessage(Schema.AUTO_PRODUCE_BYTES(first))
                    .value(first.encode(first.newRecordBuilder().set("id", 4).build())).send();
            any.newMessage(Schema.AUTO_PRODUCE_BYTES(third))
                    .value(third.encode(third.newRecordBuilder().set("id", 5).set("count", 50).set("tax", 1).build()))
                    .send();
            s.run("AUTO_PRODUCE with an incompatible schema",
                    () -> any.newMessage(Schema.AUTO_PRODUCE_BYTES(Schema.STRING)).value(new byte[1]).send());
            Map<Object, Object> generic = new TreeMap<>();
            for (int i = 0; i < 5; i++) {
                Message<GenericRecord> message = auto.receive(20, TimeUnit.SECONDS);
                generic.put(message.getValue().getField("id"), List.of(
                        ByteBuffer.wrap(message.getSchemaVersion()).getLong(),
                        message.getValue().getNativeObject().toString()));
            }
            s.get("AUTO_CONSUME", () -> generic);
        }
        s.run("a consumer with the schema of a class", () -> subscribe(s, topic, typed, "typed").close());
        Schema<Order> withDefault = Schema.AVRO(SchemaDefinition.<Order>builder()
                .withJsonDef(second.getSchemaInfo().getSchemaDefinition())
                .withSupportSchemaVersioning(true).build());
        try (Consumer<Order> consumer = subscribe(s, topic, withDefault, "typed")) {
            Map<Integer, Integer> counts = new TreeMap<>();
            for (int i = 0; i < 5; i++) {
                Order order = consumer.receive(20, TimeUnit.SECONDS).getValue();
                counts.put(order.id, order.count);
            }
            s.get("a typed consumer reads every version", () -> counts);
        }
        s.get("versions", () -> s.admin.schemas().getAllSchemas(topic).size());
    }

    /** The verdicts on consumers and producers of a topic with two versions, under each topic-level strategy. */
    private static void strategies(Section s) throws Exception {
        List<Schema<?>> changes = List.of(avro(ID, REQUIRED), avro(OPTIONAL),
                avro("{\"name\":\"id\",\"type\":\"long\"}"), Schema.STRING);
        for (SchemaCompatibilityStrategy strategy : SchemaCompatibilityStrategy.values()) {
            String topic = s.newTopic(strategy.name(), 0);
            s.admin.schemas().createSchema(topic, avro(ID).getSchemaInfo());
            s.admin.schemas().createSchema(topic, avro(ID, OPTIONAL).getSchemaInfo());
            s.admin.topicPolicies().setSchemaCompatibilityStrategy(topic, strategy);
            // Unloading makes the topic start with the new policy.
            Section.await(() -> strategy == SchemaCompatibilityStrategy.UNDEFINED
                    || s.admin.topicPolicies().getSchemaCompatibilityStrategy(topic, false) == strategy);
            s.topics.unload(topic);
            List<Object> consumers = new ArrayList<>();
            List<Object> producers = new ArrayList<>();
            for (Schema<?> schema : changes) {
                consumers.add(Section.outcome(() -> subscribe(s, topic, schema, "s").close()));
            }
            for (Schema<?> schema : changes) {
                producers.add(produce(s, topic, schema));
            }
            s.get(strategy.name(), () -> Map.of("consumers", consumers, "producers", producers));
            s.get(strategy.name() + " consumer of the latest version", () -> Section.outcome(
                    () -> subscribe(s, topic, Schema.getSchema(s.admin.schemas().getSchemaInfo(topic)), "s").close()));
        }
    }

    private static void otherTypes(Section s) throws Exception {
        KeyValueEncodingType inline = KeyValueEncodingType.INLINE;
        s.get("KEY_VALUE", () -> List.of(
                produce(s, s.topic("pairs"), Schema.KeyValue(Schema.STRING, avro(ID), inline)),
                produce(s, s.topic("pairs"), Schema.KeyValue(Schema.STRING, avro(ID, REQUIRED), inline)),
                produce(s, s.topic("pairs"), Schema.KeyValue(Schema.INT32, avro(ID, OPTIONAL), inline)),
                produce(s, s.topic("pairs"),
                        Schema.KeyValue(Schema.STRING, avro(ID, OPTIONAL), KeyValueEncodingType.SEPARATED))));
        // Any generated messages will do. These have imports and options.
        s.get("PROTOBUF_NATIVE", () -> List.of(
                produce(s, s.topic("native"), Schema.PROTOBUF_NATIVE(com.google.protobuf.Api.class)),
                produce(s, s.topic("native"), Schema.PROTOBUF_NATIVE(com.google.protobuf.Type.class))));
        s.get("PROTOBUF", () -> List.of(
                produce(s, s.topic("protobuf"), Schema.PROTOBUF(com.google.protobuf.Int32Value.class)),
                produce(s, s.topic("protobuf"), Schema.PROTOBUF(com.google.protobuf.Duration.class))));
        s.get("PROTOBUF with another type of a field", () -> List.of(
                produce(s, s.topic("changed"), Schema.PROTOBUF(com.google.protobuf.Int32Value.class)),
                produce(s, s.topic("changed"), Schema.PROTOBUF(com.google.protobuf.StringValue.class))));
    }

    @SuppressWarnings("deprecation")
    private static void policies(Section s) throws Exception {
        String topic = s.newTopic("policies", 0);
        produce(s, topic, avro(ID));
        s.admin.namespaces().setSchemaAutoUpdateCompatibilityStrategy(s.namespace,
                SchemaAutoUpdateCompatibilityStrategy.Forward);
        s.topics.unload(topic);
        s.get("deprecated strategy", () -> List.of(produce(s, topic, avro(ID, REQUIRED)),
                s.admin.topicPolicies().getSchemaCompatibilityStrategy(topic, true),
                s.admin.schemas().testCompatibility(topic, avro(ID, REQUIRED).getSchemaInfo())));
        s.admin.namespaces().setIsAllowAutoUpdateSchema(s.namespace, false);
        s.topics.unload(topic);
        s.get("auto-update disabled", () -> List.of(produce(s, topic, avro(ID)), produce(s, topic, avro(ID, OPTIONAL))));
        s.admin.schemas().createSchema(topic, avro(ID, OPTIONAL).getSchemaInfo());
        s.get("auto-update disabled, after an upload", () -> produce(s, topic, avro(ID, OPTIONAL)));
    }

    /** The topic's latest version after a producer has connected, or the producer's error. */
    private static Object produce(Section s, String topic, Schema<?> schema) {
        return Section.result(() -> {
            s.client.newProducer(schema).topic(topic).create().close();
            return s.admin.schemas().getSchemaInfoWithVersion(topic).getVersion();
        });
    }

    private static <T> Consumer<T> subscribe(Section s, String topic, Schema<T> schema, String name) throws Exception {
        return s.client.newConsumer(schema).topic(topic).subscriptionName(name)
                .subscriptionInitialPosition(SubscriptionInitialPosition.Earliest).subscribe();
    }

    private static GenericSchema<GenericRecord> avro(String... fields) {
        String definition = "{\"type\":\"record\",\"name\":\"Order\",\"namespace\":\"EvolutionCalls\",\"fields\":["
                + String.join(",", fields) + "]}";
        return Schema.generic(SchemaInfo.builder().name("").type(SchemaType.AVRO).properties(Map.of())
                .schema(definition.getBytes(StandardCharsets.UTF_8)).build());
    }
}
