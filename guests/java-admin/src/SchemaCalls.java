import java.util.List;
import java.util.Map;
import org.apache.pulsar.client.admin.Schemas;
import org.apache.pulsar.client.api.Schema;
import org.apache.pulsar.common.protocol.schema.PostSchemaPayload;
import org.apache.pulsar.common.schema.KeyValueEncodingType;
import org.apache.pulsar.common.schema.SchemaInfo;

/** Uploads, reads and deletes schemas. */
final class SchemaCalls {
    private SchemaCalls() {}

    static void run(Section s) throws Exception {
        Schemas schemas = s.admin.schemas();
        String topic = s.newTopic("t", 0, "s");
        PostSchemaPayload first = record("");
        PostSchemaPayload compatible = record(",{\"name\":\"b\",\"type\":\"int\",\"default\":0}");
        PostSchemaPayload incompatible = record(",{\"name\":\"c\",\"type\":\"int\"}");
        s.run("get missing", () -> schemas.getSchemaInfo(topic));
        s.get("get all of none", () -> schemas.getAllSchemas(topic));
        s.run("delete missing", () -> schemas.deleteSchema(topic));
        s.run("create", () -> schemas.createSchema(topic, first));
        s.run("create again", () -> schemas.createSchema(topic, first));
        s.get("test compatible", () -> schemas.testCompatibility(topic, compatible));
        s.get("test incompatible", () -> schemas.testCompatibility(topic, incompatible));
        s.run("create compatible", () -> schemas.createSchema(topic, compatible));
        s.run("create incompatible", () -> schemas.createSchema(topic, incompatible));
        s.run("create invalid", () -> schemas.createSchema(s.topic("u"), new PostSchemaPayload("AVRO", "{", Map.of())));
        s.get("latest version", () -> schemas.getSchemaInfoWithVersion(topic).getVersion());
        s.get("get version 0", () -> describe(schemas.getSchemaInfo(topic, 0)));
        s.run("get a missing version", () -> schemas.getSchemaInfo(topic, 9));
        s.get("get all", () -> schemas.getAllSchemas(topic).stream().map(SchemaCalls::describe).toList());
        s.get("version of a schema", () -> schemas.getVersionBySchema(topic, first));
        s.get("version of an unknown schema", () -> schemas.getVersionBySchema(topic, record(",{\"name\":\"z\",\"type\":\"long\"}")));
        s.run("delete", () -> schemas.deleteSchema(topic));
        s.run("get deleted", () -> schemas.getSchemaInfo(topic));
        s.run("force delete", () -> schemas.deleteSchema(topic, true));

        List<Schema<?>> types = List.of(Schema.BYTES, Schema.STRING, Schema.BOOL, Schema.INT8, Schema.INT16,
                Schema.INT32, Schema.INT64, Schema.FLOAT, Schema.DOUBLE, Schema.DATE, Schema.TIME, Schema.TIMESTAMP,
                Schema.INSTANT, Schema.LOCAL_DATE, Schema.LOCAL_TIME, Schema.LOCAL_DATE_TIME,
                Schema.KeyValue(Schema.STRING, Schema.INT32, KeyValueEncodingType.SEPARATED));
        for (Schema<?> schema : types) {
            String type = schema.getSchemaInfo().getType().name();
            s.get(type + " from a producer", () -> {
                s.client.newProducer(schema).topic(s.topic(type)).create().close();
                return describe(schemas.getSchemaInfo(s.topic(type)));
            });
            s.get(type + " uploaded", () -> {
                schemas.createSchema(s.topic(type + "-uploaded"), schema.getSchemaInfo());
                return describe(schemas.getSchemaInfo(s.topic(type + "-uploaded")));
            });
        }
    }

    private static PostSchemaPayload record(String moreFields) {
        String fields = "[{\"name\":\"a\",\"type\":\"int\"}" + moreFields + "]";
        return new PostSchemaPayload("AVRO", "{\"type\":\"record\",\"name\":\"R\",\"fields\":" + fields + "}", Map.of("k", "v"));
    }

    private static Object describe(SchemaInfo info) {
        return Map.of("name", info.getName(), "type", info.getType(), "definition", info.getSchemaDefinition(),
                "properties", info.getProperties());
    }
}
