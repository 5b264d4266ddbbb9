import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.apache.pulsar.client.admin.Namespaces;
import org.apache.pulsar.client.admin.TopicPolicies;
import org.apache.pulsar.client.admin.Topics;
import org.apache.pulsar.client.api.MessageId;
import org.apache.pulsar.client.api.MessageIdAdv;

/** Moves cursors, and uses subscription names that need escaping on every route that takes one. */
final class SubscriptionCalls {
    private SubscriptionCalls() {}

    static void names(Section s) throws Exception {
        Topics t = s.topics;
        Namespaces namespaces = s.admin.namespaces();
        TopicPolicies policies = s.admin.topicPolicies();
        for (String name : List.of("plain", "team/app", "a+b", "a b", "100%", "a%2Fb", "größe-日本")) {
            String topic = s.newTopic("t", 0);
            // The binary protocol carries the name without escaping.
            s.consumer(topic, name).subscribe().close();
            List<MessageIdAdv> ids = s.publish(topic, 4);
            String bundle = s.admin.lookups().getBundleRange(topic);
            s.change(name + " create existing", topic, () -> t.createSubscription(topic, name, MessageId.earliest));
            s.get(name + " peek", () -> t.peekMessages(topic, name, 1).size());
            s.get(name + " analyzeBacklog", () -> t.analyzeSubscriptionBacklog(topic, name, Optional.empty()).getEntries());
            s.run(name + " update properties", () -> t.updateSubscriptionProperties(topic, name, Map.of("k", "v")));
            s.get(name + " properties", () -> t.getSubscriptionProperties(topic, name));
            s.get(name + " replicated status", () -> t.getReplicatedSubscriptionStatus(topic, name));
            s.run(name + " set replicated status", () -> t.setReplicatedSubscriptionStatus(topic, name, false));
            s.get(name + " dispatchRate", () -> {
                policies.setSubscriptionDispatchRate(topic, name, PolicyCalls.rate(100));
                return policies.getSubscriptionDispatchRate(topic, name);
            });
            s.change(name + " expire by time", topic, () -> t.expireMessages(topic, name, 3600));
            s.change(name + " skip", topic, () -> t.skipMessages(topic, name, 1));
            s.change(name + " skip all", topic, () -> t.skipAllMessages(topic, name));
            s.change(name + " reset to an id", topic, () -> t.resetCursor(topic, name, ids.get(2)));
            s.change(name + " namespace clear backlog", topic,
                    () -> namespaces.clearNamespaceBacklogForSubscription(s.namespace, name));
            s.change(name + " reset to a time", topic, () -> t.resetCursor(topic, name, 1));
            s.change(name + " bundle clear backlog", topic,
                    () -> namespaces.clearNamespaceBundleBacklogForSubscription(s.namespace, bundle, name));
            s.change(name + " delete", topic, () -> t.deleteSubscription(topic, name));
            s.change(name + " create", topic, () -> t.createSubscription(topic, name, MessageId.latest));
            s.change(name + " namespace unsubscribe", topic, () -> namespaces.unsubscribeNamespace(s.namespace, name));
            t.delete(topic, true);
        }
    }

    static void cursors(Section s) throws Exception {
        Topics t = s.topics;
        String topic = s.newTopic("t", 0, "s");
        List<MessageIdAdv> ids = s.publish(topic, 10);
        s.change("create at the latest", topic, () -> t.createSubscription(topic, "latest", MessageId.latest));
        s.change("create at an id", topic, () -> t.createSubscription(topic, "id", ids.get(4), false, Map.of("k", "v")));
        s.get("properties given at creation", () -> t.getSubscriptionProperties(topic, "id"));
        s.change("skip 0", topic, () -> t.skipMessages(topic, "s", 0));
        s.change("skip 3", topic, () -> t.skipMessages(topic, "s", 3));
        s.get("analyzeBacklog", () -> t.analyzeSubscriptionBacklog(topic, "s", Optional.empty()));
        s.get("analyzeBacklog from an id", () -> t.analyzeSubscriptionBacklog(topic, "s", Optional.of(ids.get(7))));
        s.get("analyzeBacklog without backlog", () -> t.analyzeSubscriptionBacklog(topic, "latest", Optional.empty()));
        s.get("backlog size from an id", () -> t.getBacklogSizeByMessageId(topic, ids.get(5)));
        s.change("skip beyond the end", topic, () -> t.skipMessages(topic, "s", 100));
        s.change("expire without backlog", topic, () -> t.expireMessages(topic, "s", 1));
        s.change("reset to the earliest", topic, () -> t.resetCursor(topic, "s", MessageId.earliest));
        s.change("reset after an id", topic, () -> t.resetCursor(topic, "s", ids.get(4), true));
        s.change("reset to the latest", topic, () -> t.resetCursor(topic, "s", MessageId.latest));
        s.change("reset to the past", topic, () -> t.resetCursor(topic, "s", 1));
        s.change("expire recent messages of all", topic, () -> t.expireMessagesForAllSubscriptions(topic, 3600));
        s.change("reset to the future", topic, () -> t.resetCursor(topic, "s", Long.MAX_VALUE / 2));
        s.whileConnected(topic, "id", () -> {
            s.change("delete with a consumer", topic, () -> t.deleteSubscription(topic, "id"));
            s.run("delete the topic with a consumer", () -> t.delete(topic));
            s.run("namespace unsubscribe with a consumer", () -> s.admin.namespaces().unsubscribeNamespace(s.namespace, "id"));
        });
        s.change("namespace clear backlog", topic, () -> s.admin.namespaces().clearNamespaceBacklog(s.namespace));
        s.change("force delete", topic, () -> t.deleteSubscription(topic, "id", true));
        s.get("terminate", () -> Section.id(t.terminateTopic(topic)));
        s.run("publish after terminate", () -> s.publish(topic, 1));
    }
}
