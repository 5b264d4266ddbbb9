import java.util.Map;
import java.util.Set;
import org.apache.pulsar.client.admin.Namespaces;
import org.apache.pulsar.client.admin.Tenants;
import org.apache.pulsar.common.policies.data.AuthAction;
import org.apache.pulsar.common.policies.data.TenantInfo;

/** Tenants, namespaces, and their properties and permissions. */
final class TenantCalls {
    private TenantCalls() {}

    static void run(Section s) throws Exception {
        Tenants tenants = s.admin.tenants();
        Namespaces namespaces = s.admin.namespaces();
        String tenant = s.tenant + "-b";
        String missing = s.tenant + "-x";
        String namespace = tenant + "/n";
        s.run("create", () -> tenants.createTenant(tenant, info("standalone")));
        s.run("create again", () -> tenants.createTenant(tenant, info("standalone")));
        s.run("create with an unknown cluster", () -> tenants.createTenant(missing, info("no-such-cluster")));
        s.run("create with an invalid name", () -> tenants.createTenant(missing + " y", info("standalone")));
        s.get("get", () -> tenants.getTenantInfo(tenant));
        s.get("get missing", () -> tenants.getTenantInfo(missing));
        s.run("update missing", () -> tenants.updateTenant(missing, info("standalone")));
        s.get("list", () -> Section.matching(tenants.getTenants(), s.tenant));

        s.run("create namespace", () -> namespaces.createNamespace(namespace, 2));
        s.run("create namespace again", () -> namespaces.createNamespace(namespace));
        s.run("create namespace in a missing tenant", () -> namespaces.createNamespace(missing + "/n"));
        s.run("create namespace with an unknown cluster",
                () -> namespaces.createNamespace(tenant + "/c", Set.of("no-such-cluster")));
        s.get("list namespaces", () -> namespaces.getNamespaces(tenant));
        s.get("list namespaces of a missing tenant", () -> namespaces.getNamespaces(missing));
        s.get("bundles", () -> namespaces.getBundles(namespace));
        s.get("policies", () -> namespaces.getPolicies(namespace));
        s.get("policies of a missing namespace", () -> namespaces.getPolicies(tenant + "/x"));
        s.get("topics of a missing namespace", () -> namespaces.getTopics(tenant + "/x"));
        s.run("set a policy of a missing namespace", () -> namespaces.setNamespaceMessageTTL(tenant + "/x", 1));

        for (String text : new String[] {"a+b", "a b", "größe", "a%2Fb"}) {
            s.run("set property " + text, () -> namespaces.setProperty(namespace, text, text));
            s.get("get property " + text, () -> namespaces.getProperty(namespace, text));
            s.run("grant " + text,
                    () -> namespaces.grantPermissionOnNamespace(namespace, text, Set.of(AuthAction.consume)));
        }
        s.run("set properties", () -> namespaces.setProperties(namespace, Map.of("k", "v")));
        s.get("properties", () -> namespaces.getProperties(namespace));
        s.get("remove property", () -> namespaces.removeProperty(namespace, "k"));
        s.get("get missing property", () -> namespaces.getProperty(namespace, "k"));
        s.run("clear properties", () -> namespaces.clearProperties(namespace));
        s.run("revoke", () -> namespaces.revokePermissionsOnNamespace(namespace, "a+b"));
        s.get("permissions", () -> namespaces.getPermissions(namespace));

        s.run("delete with namespaces", () -> tenants.deleteTenant(tenant));
        s.run("force delete", () -> tenants.deleteTenant(tenant, true));
        s.newTopic("t", 0, "s");
        s.run("delete namespace with topics", () -> namespaces.deleteNamespace(s.namespace));
        s.run("force delete namespace", () -> namespaces.deleteNamespace(s.namespace, true));
        s.run("unload namespace", () -> namespaces.unload(s.namespace));
        s.run("delete namespace", () -> namespaces.deleteNamespace(namespace));
        s.run("delete missing namespace", () -> namespaces.deleteNamespace(namespace));
        s.run("delete", () -> tenants.deleteTenant(tenant));
        s.run("delete missing", () -> tenants.deleteTenant(tenant));
    }

    private static TenantInfo info(String cluster) {
        return TenantInfo.builder().adminRoles(Set.of("ops")).allowedClusters(Set.of(cluster)).build();
    }
}
