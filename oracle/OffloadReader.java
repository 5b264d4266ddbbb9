import io.netty.buffer.ByteBuf;
import java.io.OutputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.UUID;
import org.apache.bookkeeper.client.api.LedgerEntries;
import org.apache.bookkeeper.client.api.LedgerEntry;
import org.apache.bookkeeper.client.api.ReadHandle;
import org.apache.bookkeeper.common.util.OrderedScheduler;
import org.apache.bookkeeper.mledger.LedgerOffloader;
import org.apache.bookkeeper.mledger.LedgerOffloaderStatsDisable;
import org.apache.bookkeeper.mledger.offload.jcloud.impl.BlobStoreManagedLedgerOffloader;
import org.apache.bookkeeper.mledger.offload.jcloud.impl.OffsetsCache;
import org.apache.bookkeeper.mledger.offload.jcloud.provider.TieredStorageConfiguration;
import org.apache.pulsar.common.protocol.Commands;

/**
 * Reads an offloaded ledger with Apache Pulsar's offloader, and writes the payloads of its entries to a file.
 * Arguments: ENDPOINT BUCKET KEY_ID SECRET DATA_KEY FILE.
 */
public final class OffloadReader {
    private OffloadReader() {
    }

    public static void main(String[] arguments) {
        try {
            read(arguments);
            System.exit(0);
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
    }

    private static void read(String[] arguments) throws Exception {
        TieredStorageConfiguration configuration = TieredStorageConfiguration.create(Map.of(
                "managedLedgerOffloadDriver", "S3",
                "managedLedgerOffloadServiceEndpoint", arguments[0],
                "managedLedgerOffloadBucket", arguments[1]));
        configuration.setProviderCredentials(() -> new org.jclouds.domain.Credentials(arguments[2], arguments[3]));
        OrderedScheduler scheduler = OrderedScheduler.newSchedulerBuilder().numThreads(1).build();
        LedgerOffloader offloader = BlobStoreManagedLedgerOffloader.create(configuration, Map.of(), scheduler,
                scheduler, LedgerOffloaderStatsDisable.INSTANCE, new OffsetsCache());
        String[] key = arguments[4].split("-ledger-");
        Map<String, String> metadata = new java.util.HashMap<>(offloader.getOffloadDriverMetadata());
        metadata.put("ManagedLedgerName", "public/default/persistent/offloaded");
        ReadHandle ledger = offloader.readOffloaded(Long.parseLong(key[1]), UUID.fromString(key[0]), metadata).get();
        long last = ledger.getLastAddConfirmed();
        try (LedgerEntries middle = ledger.read(last / 2, last / 2)) {
            middle.getEntry(last / 2);
        }
        long bytes = 0;
        try (OutputStream file = Files.newOutputStream(Path.of(arguments[5]));
                LedgerEntries entries = ledger.read(0, last)) {
            for (LedgerEntry entry : entries) {
                ByteBuf body = entry.getEntryBuffer();
                bytes += body.readableBytes();
                Commands.skipMessageMetadata(body);
                body.readBytes(file, body.readableBytes());
                file.write('\n');
            }
        }
        if (!ledger.isClosed() || bytes != ledger.getLength()) {
            throw new IllegalStateException("read " + bytes + " bytes, but the index says " + ledger.getLength());
        }
    }
}
