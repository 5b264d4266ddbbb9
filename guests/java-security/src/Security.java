import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import org.apache.pulsar.client.api.Authentication;
import org.apache.pulsar.client.api.AuthenticationFactory;
import org.apache.pulsar.client.api.Consumer;
import org.apache.pulsar.client.api.Message;
import org.apache.pulsar.client.api.Producer;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.client.api.PulsarClientException;
import org.apache.pulsar.client.api.Schema;
import org.apache.pulsar.client.api.SubscriptionType;

/** Uses a broker over TLS with each authentication method. xtask/src/security.rs describes the arguments. */
public final class Security {
    private static final String PLUGINS = "org.apache.pulsar.client.impl.auth.";
    private static final int REFRESH_SECONDS = 12;

    private final String url;
    private final Path directory;

    private Security(String url, Path directory) {
        this.url = url;
        this.directory = directory;
    }

    public static void main(String[] arguments) {
        Security security = new Security(arguments[0], Path.of(arguments[1]));
        for (int index = 2; index < arguments.length; index++) {
            try {
                security.run(arguments[index]);
                System.out.println("ok " + arguments[index]);
            } catch (Exception | AssertionError error) {
                System.out.println("FAILED " + arguments[index] + ": " + error);
            }
        }
        System.exit(0);
    }

    private void run(String scenario) throws Exception {
        String topic = "java-" + scenario;
        switch (scenario) {
            case "token" -> exchange(token("app.token"), topic, 0);
            case "tls" -> exchange(AuthenticationFactory.TLS(path("app.cert.pem"), path("app.key.pem")), topic, 0);
            case "basic" -> exchange(AuthenticationFactory.create(PLUGINS + "AuthenticationBasic", read("basic.json")), topic, 0);
            case "oauth2" -> exchange(AuthenticationFactory.create(PLUGINS + "oauth2.AuthenticationOAuth2", read("oauth2.json")), topic, 0);
            case "refresh" -> refresh(topic);
            case "forbidden" -> forbidden(topic);
            case "dead_letter" -> deadLetter(topic);
            default -> throw new IllegalArgumentException("no such scenario");
        }
    }

    private String path(String name) {
        return directory.resolve(name).toString();
    }

    private String read(String name) {
        try {
            return Files.readString(directory.resolve(name));
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    private Authentication token(String name) {
        return AuthenticationFactory.token(read(name));
    }

    private PulsarClient client(Authentication authentication) throws PulsarClientException {
        return PulsarClient.builder().serviceUrl(url).authentication(authentication)
                .tlsTrustCertsFilePath(path("ca.pem")).enableTlsHostnameVerification(true).build();
    }

    private static void expect(Consumer<String> consumer, String text) throws PulsarClientException {
        Message<String> message = consumer.receive(30, TimeUnit.SECONDS);
        if (message == null || !message.getValue().equals(text)) {
            throw new AssertionError("the message was not received unchanged");
        }
        consumer.acknowledge(message);
    }

    /** Sends and receives at least ten messages, for at least the given time. */
    private void exchange(Authentication authentication, String topic, int seconds) throws Exception {
        try (PulsarClient client = client(authentication)) {
            Consumer<String> consumer = client.newConsumer(Schema.STRING).topic(topic).subscriptionName("s").subscribe();
            Producer<String> producer = client.newProducer(Schema.STRING).topic(topic).enableBatching(false).create();
            for (int number = 0; number < Math.max(10, seconds); number++) {
                String text = String.valueOf(number).repeat(50_000);
                producer.send(text);
                expect(consumer, text);
                Thread.sleep(seconds > 0 ? 1000 : 0);
            }
        }
    }

    private void refresh(String topic) throws Exception {
        Set<String> supplied = ConcurrentHashMap.newKeySet();
        exchange(AuthenticationFactory.token(() -> {
            String token = read("short.token");
            supplied.add(token);
            return token;
        }), topic, REFRESH_SECONDS);
        if (supplied.size() < 2) {
            throw new AssertionError("no new token was requested");
        }
    }

    private void forbidden(String topic) throws Exception {
        try {
            exchange(token("stranger.token"), topic, 0);
        } catch (PulsarClientException.AuthorizationException expected) {
            return;
        }
        throw new AssertionError("a role without permissions was served");
    }

    private void deadLetter(String topic) throws Exception {
        String target = "persistent://public/default/dead";
        try (PulsarClient client = client(token("app.token"))) {
            Consumer<String> dead = client.newConsumer(Schema.STRING).topic(target).subscriptionName("s").subscribe();
            client.newConsumer(Schema.STRING).topic(topic).subscriptionName("s").subscriptionType(SubscriptionType.Shared)
                    .subscriptionProperties(Map.of("hulse.dead-letter.max-deliveries", "1", "hulse.dead-letter.topic", target))
                    .negativeAckRedeliveryDelay(100, TimeUnit.MILLISECONDS).messageListener(Consumer::negativeAcknowledge)
                    .subscribe();
            client.newProducer(Schema.STRING).topic(topic).create().send("rejected");
            expect(dead, "rejected");
        }
    }
}
