import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.SECONDS;

import java.io.File;
import java.util.ArrayList;
import java.util.Collections;
import java.util.EnumSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import org.apache.bookkeeper.client.BKException;
import org.apache.bookkeeper.client.BookKeeper;
import org.apache.bookkeeper.client.BookKeeper.DigestType;
import org.apache.bookkeeper.client.BookKeeperAdmin;
import org.apache.bookkeeper.client.LedgerEntry;
import org.apache.bookkeeper.client.LedgerHandle;
import org.apache.bookkeeper.client.api.LastConfirmedAndEntry;
import org.apache.bookkeeper.client.api.WriteAdvHandle;
import org.apache.bookkeeper.client.api.WriteFlag;
import org.apache.bookkeeper.conf.ClientConfiguration;
import org.apache.bookkeeper.net.BookieId;
import org.apache.bookkeeper.util.AvailabilityOfEntriesOfLedger;
import org.apache.pulsar.metadata.api.MetadataStoreConfig;
import org.apache.pulsar.metadata.api.extended.MetadataStoreExtended;
import org.apache.pulsar.metadata.bookkeeper.AbstractMetadataDriver;

/**
 * Uses every operation of Apache's client on the four bookies in $BOOKIES, with metadata in memory. $TLS_DIRECTORY has
 * ca.pem, client.cert.pem and client.key.pem. Prints "passed NAME" or "failed NAME" for each check.
 */
public final class ApacheClient {
    private static final byte[] PASSWORD = "secret".getBytes(UTF_8);
    private static final int TIMEOUT_SECONDS = 30;
    private static long nextLedger = System.currentTimeMillis() * 1000;

    private interface Check {
        void run() throws Exception;
    }

    private ApacheClient() {}

    public static void main(String[] arguments) throws Exception {
        // The client waits forever after some errors.
        CompletableFuture.delayedExecutor(10L * TIMEOUT_SECONDS, SECONDS).execute(() -> System.exit(1));
        MetadataStoreExtended store = MetadataStoreExtended.create("memory:local", MetadataStoreConfig.builder().build());
        for (String bookie : System.getenv("BOOKIES").split(",")) {
            store.put("/ledgers/available/" + bookie, new byte[0], Optional.empty()).get();
        }
        for (boolean isV2 : new boolean[] {true, false}) {
            String version = isV2 ? "v2 " : "v3 ";
            ClientConfiguration configuration = new ClientConfiguration();
            configuration.loadConf(new File(arguments[0]).toURI().toURL());
            configuration.setProperty(AbstractMetadataDriver.METADATA_STORE_INSTANCE, store);
            configuration.setUseV2WireProtocol(isV2).setExplictLacInterval(isV2 ? 0 : 20);
            configuration.setAddEntryTimeout(TIMEOUT_SECONDS).setReadEntryTimeout(TIMEOUT_SECONDS);
            BookKeeper client = new BookKeeper(configuration);
            for (DigestType digest : DigestType.values()) {
                check(version + "recovery with " + digest, () -> recovery(client, digest));
            }
            check(version + "recovery of an empty ledger", () -> emptyLedger(client));
            if (isV2) {
                check("v2 batch read", () -> batchRead(client));
            } else {
                check("v3 explicit LAC", () -> explicitLac(client));
                check("v3 long poll", () -> longPoll(client));
                check("v3 deferred sync", () -> deferredSync(client));
                check("v3 bookie info", () -> bookieInfo(client));
                check("v3 list of entries", () -> listOfEntries(client));
            }
            check(version + "re-replication", () -> reReplication(client, new BookKeeperAdmin(client, configuration)));
            check(version + "TLS", () -> recovery(new BookKeeper(withTls(configuration)), DigestType.CRC32C));
        }
        System.exit(0);
    }

    private static void check(String name, Check check) {
        try {
            check.run();
            System.out.println("passed " + name);
        } catch (Exception error) {
            System.out.println("failed " + name);
            error.printStackTrace(System.out);
        }
    }

    private static void expect(Object expected, Object actual) {
        if (!Objects.equals(expected, actual)) {
            throw new IllegalStateException("expected " + expected + ", got " + actual);
        }
    }

    private static ClientConfiguration withTls(ClientConfiguration plain) {
        String directory = System.getenv("TLS_DIRECTORY");
        ClientConfiguration configuration = new ClientConfiguration(plain);
        Map.of("tlsProviderFactoryClass", "org.apache.bookkeeper.tls.TLSContextFactory", "tlsProvider", "JDK",
                "tlsClientAuthentication", "true", "tlsKeyStoreType", "PEM", "tlsTrustStoreType", "PEM",
                "tlsKeyStore", directory + "/client.key.pem", "tlsCertificatePath", directory + "/client.cert.pem",
                "tlsTrustStore", directory + "/ca.pem").forEach(configuration::setProperty);
        return configuration;
    }

    private static String payload(long entry) {
        return ("entry " + entry + " ").repeat(entry == 7 ? 20_000 : (int) (entry % 5) * 30);
    }

    /** An open ledger on three bookies. */
    private static LedgerHandle write(BookKeeper client, int quorum, DigestType digest, int count) throws Exception {
        LedgerHandle ledger = client.createLedgerAdv(nextLedger++, 3, quorum, quorum, digest, PASSWORD, Map.of());
        for (long entry = 0; entry < count; entry++) {
            ledger.addEntry(entry, payload(entry).getBytes(UTF_8));
        }
        return ledger;
    }

    private static void expectEntries(List<LedgerEntry> entries, int count) {
        expect(count, entries.size());
        for (int entry = 0; entry < count; entry++) {
            expect(payload(entry), new String(entries.get(entry).getEntry(), UTF_8));
        }
    }

    private static void recovery(BookKeeper client, DigestType digest) throws Exception {
        LedgerHandle writer = write(client, 2, digest, 20);
        LedgerHandle reader = client.openLedger(writer.getId(), digest, PASSWORD);
        expect(19L, reader.getLastAddConfirmed());
        expect(writer.getLength(), reader.getLength());
        expectEntries(Collections.list(reader.readEntries(0, 19)), 20);
        expectFenced(writer, 20);
    }

    private static void expectFenced(LedgerHandle writer, long entry) throws Exception {
        try {
            writer.addEntry(entry, new byte[1]);
            throw new IllegalStateException("an add passed the fence");
        } catch (BKException error) {
            expect(BKException.Code.LedgerFencedException, error.getCode());
        }
    }

    private static void emptyLedger(BookKeeper client) throws Exception {
        LedgerHandle writer = write(client, 2, DigestType.CRC32C, 0);
        expect(-1L, client.openLedger(writer.getId(), DigestType.CRC32C, PASSWORD).getLastAddConfirmed());
        expectFenced(writer, 0);
    }

    private static void batchRead(BookKeeper client) throws Exception {
        LedgerHandle ledger = write(client, 3, DigestType.CRC32C, 20);
        ledger.close();
        expectEntries(Collections.list(ledger.batchReadEntries(0, 12, 1 << 20)), 12);
        // The eighth entry is larger than the limit.
        expectEntries(Collections.list(ledger.batchReadEntries(0, 12, 100_000)), 7);
    }

    private static void explicitLac(BookKeeper client) throws Exception {
        LedgerHandle writer = write(client, 2, DigestType.MAC, 5);
        LedgerHandle reader = client.openLedgerNoRecovery(writer.getId(), DigestType.MAC, PASSWORD);
        // Only an explicit LAC confirms the last entry.
        long deadline = System.nanoTime() + SECONDS.toNanos(TIMEOUT_SECONDS);
        while (reader.readExplicitLastConfirmed() < 4 && System.nanoTime() < deadline) {
            Thread.sleep(10);
        }
        expect(4L, reader.readExplicitLastConfirmed());
    }

    private static void longPoll(BookKeeper client) throws Exception {
        // With striping, a bookie without the entry could answer first.
        LedgerHandle writer = write(client, 3, DigestType.CRC32C, 3);
        LedgerHandle reader = client.openLedgerNoRecovery(writer.getId(), DigestType.CRC32C, PASSWORD);
        expect(false, reader.readLastAddConfirmedAndEntry(3, 20, false).hasEntry());
        CompletableFuture<LastConfirmedAndEntry> poll = reader.readLastAddConfirmedAndEntryAsync(3, 600_000, true);
        for (long entry = 3; entry < 7; entry++) {
            writer.addEntry(entry, payload(entry).getBytes(UTF_8));
        }
        expect(payload(3), new String(poll.get(TIMEOUT_SECONDS, SECONDS).getEntry().getEntryBytes(), UTF_8));
    }

    private static void deferredSync(BookKeeper client) throws Exception {
        WriteAdvHandle ledger = client.newCreateLedgerOp().withEnsembleSize(3).withWriteQuorumSize(2).withAckQuorumSize(2)
                .withPassword(PASSWORD).withWriteFlags(EnumSet.of(WriteFlag.DEFERRED_SYNC)).makeAdv()
                .withLedgerId(nextLedger++).execute().get();
        ledger.write(0, new byte[1]);
        ledger.force().get(TIMEOUT_SECONDS, SECONDS);
        expect(0L, ledger.getLastAddConfirmed());
    }

    private static void bookieInfo(BookKeeper client) throws Exception {
        expect(4L, client.getBookieInfo().values().stream()
                .filter(info -> info.getFreeDiskSpace() > 0 && info.getFreeDiskSpace() <= info.getTotalDiskSpace()).count());
    }

    private static void listOfEntries(BookKeeper client) throws Exception {
        LedgerHandle ledger = write(client, 2, DigestType.CRC32C, 20);
        BookieId first = ledger.getLedgerMetadata().getEnsembleAt(0).get(0);
        AvailabilityOfEntriesOfLedger list = new BookKeeperAdmin(client)
                .asyncGetListOfEntriesOfLedger(first, ledger.getId()).get(TIMEOUT_SECONDS, SECONDS);
        for (long entry = 0; entry < 25; entry++) {
            expect(entry < 20 && entry % 3 != 1, list.isEntryAvailable(entry));
        }
    }

    /** Moves every copy of a ledger once, as the shell's "recover" does. */
    private static void reReplication(BookKeeper client, BookKeeperAdmin admin) throws Exception {
        LedgerHandle ledger = write(client, 2, DigestType.CRC32C, 40);
        ledger.close();
        for (BookieId bookie : new ArrayList<>(ledger.getLedgerMetadata().getEnsembleAt(0))) {
            admin.recoverBookieData(ledger.getId(), Collections.singleton(bookie), false, false);
            LedgerHandle reader = client.openLedger(ledger.getId(), DigestType.CRC32C, PASSWORD);
            expect(false, reader.getLedgerMetadata().getEnsembleAt(0).contains(bookie));
            expectEntries(Collections.list(reader.readEntries(0, 39)), 40);
        }
    }
}
