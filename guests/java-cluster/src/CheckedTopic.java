import java.util.BitSet;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.apache.pulsar.client.api.Consumer;
import org.apache.pulsar.client.api.ConsumerBuilder;
import org.apache.pulsar.client.api.Message;
import org.apache.pulsar.client.api.MessageId;
import org.apache.pulsar.client.api.MessageIdAdv;
import org.apache.pulsar.client.api.Producer;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.client.api.PulsarClientException;
import org.apache.pulsar.client.api.SubscriptionInitialPosition;
import org.apache.pulsar.client.api.SubscriptionType;

/**
 * A producer and a consumer of numbered messages, and the checks of what they see.
 *
 * <p>After a reconnect, a message may arrive again while its acknowledgement is in flight. The check for lost
 * acknowledgements therefore does not depend on timing: a confirmed acknowledgement is never sent again, and a consumer
 * that subscribes after the confirmation must not get the message. Each consumer also leaves some messages
 * unacknowledged, which the next one must get.
 */
final class CheckedTopic {
    private static final int BURST = 5;
    private static final int PENDING_MAX = 2000;
    private static final int BATCH_MAX = 16;
    /** Every message with a multiple of this number is acknowledged only by the second consumer that gets it. */
    private static final int HOLE_INTERVAL = 7;

    private final PulsarClient client;
    private final String name;
    private final boolean deduplicated;
    private final Producer<byte[]> producer;
    private Consumer<byte[]> consumer;
    private String violation;

    private int next;
    private int pending;
    private final BitSet confirmed = new BitSet();
    private final BitSet received = new BitSet();
    /** Counts the consumers, to ignore the callbacks of a closed one. */
    private int generation;
    /** The highest number that the current consumer has received. */
    private int latest = -1;
    private final IdSet acknowledged = new IdSet();
    private IdSet acknowledgedBeforeConsumer = new IdSet();
    private BitSet holes = new BitSet();
    private BitSet holesOfLastConsumer = new BitSet();

    /** A set of message ids. */
    private static final class IdSet {
        final Map<Long, BitSet> ledgers = new HashMap<>();

        static int index(MessageIdAdv id) {
            return Math.toIntExact(id.getEntryId() * BATCH_MAX + Math.max(id.getBatchIndex(), 0));
        }

        void add(MessageIdAdv id) {
            ledgers.computeIfAbsent(id.getLedgerId(), ledger -> new BitSet()).set(index(id));
        }

        boolean contains(MessageIdAdv id) {
            return ledgers.containsKey(id.getLedgerId()) && ledgers.get(id.getLedgerId()).get(index(id));
        }

        IdSet copy() {
            IdSet copy = new IdSet();
            ledgers.forEach((ledger, ids) -> copy.ledgers.put(ledger, (BitSet) ids.clone()));
            return copy;
        }
    }

    CheckedTopic(PulsarClient client, String name) throws Exception {
        this.client = client;
        this.name = name;
        deduplicated = name.contains("/deduplicated/");
        // Retains all messages for checkStoredMessages.
        subscription("stored").subscribe().close();
        replaceConsumer();
        producer = client.newProducer().topic(name).producerName("load").sendTimeout(0, TimeUnit.SECONDS)
                .enableBatching(name.endsWith("/batched")).batchingMaxMessages(BATCH_MAX).create();
    }

    private ConsumerBuilder<byte[]> subscription(String subscription) {
        return client.newConsumer().topic(name).subscriptionName(subscription)
                .subscriptionType(SubscriptionType.Exclusive)
                .subscriptionInitialPosition(SubscriptionInitialPosition.Earliest);
    }

    synchronized int nextNumber() {
        return next;
    }

    synchronized int confirmedSends() {
        return confirmed.cardinality();
    }

    synchronized int confirmedAcks() {
        return acknowledged.ledgers.values().stream().mapToInt(BitSet::cardinality).sum();
    }

    private synchronized void report(String text) {
        if (violation == null) {
            violation = name + ": " + text;
        }
    }

    private synchronized void throwViolation() {
        if (violation != null) {
            throw new AssertionError(violation);
        }
    }

    /** The client is never called with the lock held, because it holds its own locks during callbacks. */
    void sendBurst() {
        for (int i = 0; i < BURST; i++) {
            int number;
            synchronized (this) {
                if (pending >= PENDING_MAX) {
                    return;
                }
                pending++;
                number = next++;
            }
            producer.sendAsync(Guest.bytes(Integer.toString(number))).whenComplete((id, error) -> onReceipt(number, error));
        }
    }

    private synchronized void onReceipt(int number, Throwable error) {
        pending--;
        if (error == null) {
            confirmed.set(number);
        } else if (!Kills.lostItsConnection(error)) {
            report("the send of " + number + " failed: " + error);
        }
    }

    private void onMessage(int of, Consumer<byte[]> from, Message<byte[]> message) {
        MessageIdAdv id = (MessageIdAdv) message.getMessageId();
        if (!record(of, Integer.parseInt(Guest.text(message)), id)) {
            return;
        }
        CompletableFuture<Void> receipt = from.acknowledgeAsync(id);
        // Without a connection, the client completes the future at once and sends nothing.
        if (!receipt.isDone()) {
            receipt.thenRun(() -> onAckReceipt(id));
        }
    }

    private synchronized void onAckReceipt(MessageIdAdv id) {
        acknowledged.add(id);
    }

    /** Returns whether to acknowledge the message. */
    private synchronized boolean record(int of, int number, MessageIdAdv id) {
        if (of != generation) {
            return false;
        }
        if (acknowledgedBeforeConsumer.contains(id)) {
            report(number + " (" + id + ") was delivered again after its acknowledgement was confirmed");
        }
        if (!received.get(number) && number < received.length()) {
            report(number + " (" + id + ") first arrived after " + (received.length() - 1));
        }
        if (!received.get(number) && number % HOLE_INTERVAL == 0) {
            holes.set(number);
        }
        received.set(number);
        latest = Math.max(latest, number);
        holesOfLastConsumer.clear(number);
        return !holes.get(number) && !acknowledged.contains(id);
    }

    /** Waits until a message from {@code number} on is confirmed and has reached the current consumer. */
    void awaitDelivery(int number) throws Exception {
        Commands.await(() -> number + " on " + name + "; " + state(), () -> {
            synchronized (this) {
                throwViolation();
                return confirmed.length() > number && latest >= number;
            }
        });
        synchronized (this) {
            BitSet missing = confirmed.get(0, latest);
            missing.andNot(received);
            expectNone(missing, "confirmed messages were not delivered");
        }
    }

    private String state() {
        String connections = "producer connected: " + producer.isConnected() + ", consumer connected: " + consumer.isConnected();
        synchronized (this) {
            return "confirmed up to " + (confirmed.length() - 1) + ", received up to " + latest + ", " + connections;
        }
    }

    private void expectNone(BitSet numbers, String what) {
        if (!numbers.isEmpty()) {
            throw new AssertionError(name + ": " + numbers.cardinality() + " " + what + ", from " + numbers.nextSetBit(0));
        }
    }

    void replaceConsumer() throws Exception {
        int of;
        synchronized (this) {
            of = ++generation;
        }
        if (consumer != null) {
            consumer.close();
        }
        synchronized (this) {
            acknowledgedBeforeConsumer = acknowledged.copy();
            holesOfLastConsumer = holes;
            holes = new BitSet();
            latest = -1;
        }
        ConsumerBuilder<byte[]> builder = subscription("sub").isAckReceiptEnabled(true)
                .enableBatchIndexAcknowledgment(true).acknowledgmentGroupTime(0, TimeUnit.SECONDS)
                .messageListener((from, message) -> onMessage(of, from, message));
        Commands.await(() -> "the last consumer of " + name + " to be removed", () -> {
            try {
                consumer = builder.subscribe();
                return true;
            } catch (PulsarClientException.ConsumerBusyException e) {
                return false;
            }
        });
    }

    /** Call it when the new consumer has caught up. */
    synchronized void checkRedelivery() {
        expectNone(holesOfLastConsumer, "unacknowledged messages were not delivered again");
    }

    /** Reads the whole topic. Call it after the last send. */
    void checkStoredMessages() throws Exception {
        Commands.await(() -> "all receipts on " + name, () -> {
            synchronized (this) {
                return pending == 0;
            }
        });
        MessageId end = producer.send(Guest.bytes("end"));
        BitSet stored = new BitSet();
        Consumer<byte[]> reader = subscription("stored").subscribe();
        for (Message<byte[]> message = Guest.receive(reader); !Guest.text(message).equals("end"); message = Guest.receive(reader)) {
            int number = Integer.parseInt(Guest.text(message));
            if (number < stored.length() && (deduplicated || !stored.get(number))) {
                report(number + " (" + message.getMessageId() + ") is stored " + (stored.get(number) ? "twice" : "out of order"));
            }
            stored.set(number);
        }
        throwViolation();
        synchronized (this) {
            BitSet missing = (BitSet) confirmed.clone();
            missing.andNot(stored);
            expectNone(missing, "confirmed messages are not stored before " + end);
        }
    }
}
