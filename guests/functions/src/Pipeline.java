import java.io.IOException;
import java.io.PrintStream;
import java.util.Map;
import org.apache.pulsar.functions.api.Context;
import org.apache.pulsar.functions.api.Function;
import org.apache.pulsar.functions.api.Record;
import org.apache.pulsar.io.core.PushSource;
import org.apache.pulsar.io.core.Sink;
import org.apache.pulsar.io.core.SinkContext;
import org.apache.pulsar.io.core.SourceContext;

/** A source, a function and a sink for LocalRunner. */
public final class Pipeline {
    /** Emits the numbers from 1 to {@code count}. */
    public static final class Numbers extends PushSource<Integer> {
        @Override
        public void open(Map<String, Object> config, SourceContext context) {
            for (int next = 1; next <= ((Number) config.get("count")).intValue(); next++) {
                int number = next;
                consume(() -> number);
            }
        }

        @Override
        public void close() {}
    }

    /** Squares each number but {@code refused}. */
    public static final class Square implements Function<Integer, String> {
        @Override
        public String process(Integer number, Context context) {
            if (number == ((Number) context.getUserConfigMap().get("refused")).intValue()) {
                throw new IllegalArgumentException("refused");
            }
            return Integer.toString(number * number);
        }
    }

    /** Writes each message as a line of {@code file}. */
    public static final class Lines implements Sink<String> {
        private PrintStream file;

        @Override
        public void open(Map<String, Object> config, SinkContext context) throws IOException {
            file = new PrintStream((String) config.get("file"));
        }

        @Override
        public void write(Record<String> record) {
            file.println(record.getValue());
            file.flush();
            record.ack();
        }

        @Override
        public void close() {
            file.close();
        }
    }

    private Pipeline() {}
}
