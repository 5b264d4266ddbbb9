import org.apache.pulsar.client.api.Consumer;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.client.api.Schema;
import org.apache.pulsar.client.api.transaction.Transaction;
import org.testcontainers.containers.PulsarContainer;
import org.testcontainers.utility.DockerImageName;

/** Starts the image that its argument names, and passes a message through it in a transaction. */
public final class RoundTrip {
    private RoundTrip() {}

    public static void main(String[] arguments) throws Exception {
        DockerImageName image = DockerImageName.parse(arguments[0]).asCompatibleSubstituteFor("apachepulsar/pulsar");
        try (PulsarContainer container = new PulsarContainer(image).withTransactions()) {
            container.start();
            try (PulsarClient client =
                    PulsarClient.builder().serviceUrl(container.getPulsarBrokerUrl()).enableTransaction(true).build()) {
                Consumer<String> consumer = client.newConsumer(Schema.STRING).topic("t").subscriptionName("s").subscribe();
                Transaction transaction = client.newTransaction().build().get();
                client.newProducer(Schema.STRING).topic("t").create().newMessage(transaction).value("hello").send();
                transaction.commit().get();
                System.out.println("received " + consumer.receive().getValue());
            }
        }
    }
}
