import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.apache.pulsar.broker.service.schema.exceptions.InvalidSchemaDataException;
import org.apache.pulsar.broker.service.schema.validator.SchemaDataValidator;
import org.apache.pulsar.common.protocol.schema.SchemaData;
import org.apache.pulsar.common.schema.SchemaType;

/** Rewrites the first column of a table of Avro definitions with the verdicts of Pulsar's validator. */
public class AvroDefinitions {
    public static void main(String[] arguments) throws Exception {
        Path table = Path.of(arguments[0]);
        List<String> rows = Files.readAllLines(table);
        rows.subList(1, rows.size()).replaceAll(row -> {
            String[] cells = row.split("\t");
            cells[0] = verdict(cells[2].replace('\u23ce', '\n'));
            return String.join("\t", cells);
        });
        Files.write(table, rows);
    }

    private static String verdict(String definition) {
        byte[] data = definition.getBytes(StandardCharsets.UTF_8);
        try {
            SchemaDataValidator.validateSchemaData(SchemaData.builder().type(SchemaType.AVRO).data(data).build());
            return "valid";
        } catch (InvalidSchemaDataException error) {
            return "invalid";
        }
    }
}
