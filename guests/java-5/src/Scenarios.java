import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.Callable;
import org.apache.pulsar.client.admin.PulsarAdmin;

/**
 * What only Pulsar 5's clients do: Scenarios SERVICE_URL ADMIN_URL [SCENARIO_TO_SKIP...]. The broker
 * must add entry metadata and expose it.
 */
public final class Scenarios {
    static final String NAMESPACE = "public/five";

    private Scenarios() {}

    interface Scenario {
        void run(String topic) throws Exception;
    }

    public static void main(String[] arguments) throws Exception {
        PulsarAdmin admin = PulsarAdmin.builder().serviceHttpUrl(arguments[1]).build();
        admin.namespaces().createNamespace(NAMESPACE);
        V5Api api = new V5Api(arguments[0], admin);
        Additions additions = new Additions(arguments[0], admin);
        Map<String, Scenario> all = new LinkedHashMap<>();
        all.put("queue", api::queue);
        all.put("routing", api::routing);
        all.put("checkpoint", api::checkpoint);
        all.put("dead-letter", api::deadLetter);
        all.put("stream", api::stream);
        all.put("stream-group", api::streamGroup);
        all.put("added-partitions", api::addedPartitions);
        all.put("recreated", api::recreated);
        all.put("refusals", api::refusals);
        all.put("external-schema", additions::externalSchema);
        all.put("times", additions::times);
        all.put("expiry", additions::expiry);
        all.put("listing", additions::listing);
        all.put("entry-metadata", additions::entryMetadata);
        all.keySet().removeAll(List.of(arguments));
        int failures = 0;
        for (var scenario : all.entrySet()) {
            try {
                scenario.getValue().run("persistent://" + NAMESPACE + "/" + scenario.getKey());
                System.out.println("ok " + scenario.getKey());
            } catch (Exception | AssertionError error) {
                System.out.println("FAILED " + scenario.getKey() + ": " + error);
                error.printStackTrace();
                failures++;
            }
        }
        System.exit(failures);
    }

    static void equal(Object found, Object expected) {
        if (!Objects.equals(found, expected)) {
            throw new AssertionError("expected " + expected + ", found " + found);
        }
    }

    /** Polls for up to a minute. */
    static void eventually(Callable<Object> value, Object expected) throws Exception {
        for (int attempt = 0; attempt < 600 && !Objects.equals(value.call(), expected); attempt++) {
            Thread.sleep(100);
        }
        equal(value.call(), expected);
    }

    static void fails(Callable<Object> call, String reason) {
        try {
            throw new AssertionError("expected '" + reason + "', found " + call.call());
        } catch (Exception error) {
            if (!error.toString().contains(reason)) {
                throw new AssertionError("expected '" + reason + "', found " + error, error);
            }
        }
    }
}
