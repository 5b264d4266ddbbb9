import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import org.apache.pulsar.client.admin.PulsarAdmin;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.common.policies.data.TenantInfo;

/**
 * Runs one scenario through the Java admin client and prints {@code NAME<tab>JSON} for each call.
 *
 * <p>Usage: {@code AdminScenario SERVICE_URL WEB_URL TENANT}. The tenant must not exist; it is printed as TENANT.
 */
public final class AdminScenario {
    private interface Calls {
        void run(Section section) throws Exception;
    }

    /** Sections that touch only their own namespace, and so run in parallel. */
    private static final List<Map.Entry<String, Calls>> SECTIONS = List.of(
            Map.entry("policies", PolicyCalls::bothLevels),
            Map.entry("names", SubscriptionCalls::names),
            Map.entry("topics", TopicCalls::lifecycle),
            Map.entry("tenants", TenantCalls::run),
            Map.entry("namespace-policies", PolicyCalls::namespaceOnly),
            Map.entry("enforcement", EnforcementCalls::run),
            Map.entry("conflicts", TopicCalls::conflicts),
            Map.entry("missing", TopicCalls::missing),
            Map.entry("subscriptions", SubscriptionCalls::cursors),
            Map.entry("messages", MessageCalls::run),
            Map.entry("stats", StatsCalls::run),
            Map.entry("partitions", PartitionCalls::run),
            Map.entry("schemas", SchemaCalls::run),
            Map.entry("evolution", EvolutionCalls::run),
            Map.entry("http", HttpCalls::run));

    private AdminScenario() {}

    public static void main(String[] args) throws Exception {
        ExecutorService threads = Executors.newFixedThreadPool(4);
        try (PulsarAdmin admin = PulsarAdmin.builder().serviceHttpUrl(args[1]).build();
                PulsarClient client =
                        PulsarClient.builder().serviceUrl(args[0]).operationTimeout(20, TimeUnit.SECONDS).build()) {
            String tenant = args[2];
            admin.tenants().createTenant(tenant, TenantInfo.builder().allowedClusters(Set.of("standalone")).build());
            List<Callable<Void>> tasks = new ArrayList<>();
            for (Map.Entry<String, Calls> section : SECTIONS) {
                tasks.add(() -> {
                    section.getValue().run(new Section(admin, client, tenant, section.getKey()));
                    return null;
                });
            }
            for (Future<Void> task : threads.invokeAll(tasks)) {
                task.get();
            }
            // These calls affect every namespace.
            BrokerCalls.run(new Section(admin, client, tenant, "broker"));
        } finally {
            threads.shutdown();
        }
    }
}
