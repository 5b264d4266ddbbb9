import org.apache.pulsar.client.admin.Namespaces;
import org.apache.pulsar.client.admin.TopicPolicies;
import org.apache.pulsar.client.api.MessageId;
import org.apache.pulsar.client.api.Producer;
import org.apache.pulsar.common.policies.data.AutoTopicCreationOverride;

/** Policies that make a broker refuse a client or a call. */
final class EnforcementCalls {
    private EnforcementCalls() {}

    static void run(Section s) throws Exception {
        Namespaces namespaces = s.admin.namespaces();
        TopicPolicies policies = s.admin.topicPolicies();
        // Each unload makes the topic read its policies before the next call.
        String small = s.newTopic("small", 0, "s");
        policies.setMaxMessageSize(small, 1000);
        policies.setMaxSubscriptionsPerTopic(small, 1);
        s.topics.unload(small);
        try (Producer<byte[]> producer = s.producer(small).create()) {
            s.run("maxMessageSize small message", () -> producer.send(new byte[100]));
            s.run("maxMessageSize large message", () -> producer.send(new byte[2000]));
        }
        s.change("maxSubscriptionsPerTopic", small, () -> s.topics.createSubscription(small, "t", MessageId.latest));

        String explicit = "non-persistent://" + s.namespace + "/explicit";
        namespaces.setAutoTopicCreation(s.namespace,
                AutoTopicCreationOverride.builder().allowAutoTopicCreation(false).build());
        s.create(explicit, 0);
        s.run("autoTopicCreation off, created non-persistent topic", () -> s.producer(explicit).create().close());
        s.run("autoTopicCreation off, producer", () -> s.producer(s.topic("new")).create().close());
        s.run("autoTopicCreation off, createSubscription",
                () -> s.topics.createSubscription(s.topic("new"), "s", MessageId.latest));

        String limited = s.namespace + "-limited";
        namespaces.createNamespace(limited);
        namespaces.setMaxTopicsPerNamespace(limited, 2);
        s.run("maxTopicsPerNamespace first topic", () -> s.create(limited + "/a", 0));
        s.run("maxTopicsPerNamespace too many partitions", () -> s.create(limited + "/p", 2));
        s.run("maxTopicsPerNamespace second topic", () -> s.create(limited + "/b", 0));
        s.run("maxTopicsPerNamespace third topic", () -> s.create(limited + "/c", 0));

        String encrypted = s.namespace + "-encrypted";
        namespaces.createNamespace(encrypted);
        namespaces.setEncryptionRequiredStatus(encrypted, true);
        s.run("encryptionRequired", () -> s.producer(encrypted + "/t").create().close());
    }
}
