import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import org.apache.pulsar.client.api.Consumer;
import org.apache.pulsar.client.api.Message;
import org.apache.pulsar.client.api.Producer;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.client.api.PulsarClientException;
import org.apache.pulsar.client.api.SubscriptionType;

/** The echo program of `hulse lens check-client` for the Java client. */
public final class Echo {
    public static void main(String[] arguments) throws IOException {
        BufferedReader urls = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String url = urls.readLine(); url != null; url = urls.readLine()) {
            PulsarClient client = PulsarClient.builder().serviceUrl(url).build();
            try (Producer<byte[]> producer = client.newProducer().topic("out").create();
                    Consumer<byte[]> consumer = client.newConsumer().topic("in").subscriptionName("echo")
                            .subscriptionType(SubscriptionType.Shared).receiverQueueSize(10).subscribe()) {
                for (Message<byte[]> message = consumer.receive();
                        !new String(message.getData(), StandardCharsets.UTF_8).equals("stop");
                        message = consumer.receive()) {
                    send(producer, message.getData());
                    consumer.acknowledgeAsync(message);
                }
            }
            // Closing the client takes two seconds, which the next session need not wait for.
            client.closeAsync();
            System.out.println("done");
        }
    }

    private static void send(Producer<byte[]> producer, byte[] payload) {
        while (true) {
            try {
                producer.send(payload);
                return;
            } catch (PulsarClientException error) {
                System.err.println(error);
            }
        }
    }
}
