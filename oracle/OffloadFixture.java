import io.netty.buffer.ByteBuf;
import io.netty.buffer.Unpooled;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.lang.reflect.Proxy;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import org.apache.bookkeeper.client.LedgerMetadataBuilder;
import org.apache.bookkeeper.client.api.DigestType;
import org.apache.bookkeeper.client.api.LedgerEntry;
import org.apache.bookkeeper.client.api.LedgerMetadata;
import org.apache.bookkeeper.client.api.ReadHandle;
import org.apache.bookkeeper.client.impl.LedgerEntriesImpl;
import org.apache.bookkeeper.client.impl.LedgerEntryImpl;
import org.apache.bookkeeper.mledger.offload.jcloud.OffloadIndexBlockBuilder;
import org.apache.bookkeeper.mledger.offload.jcloud.impl.BlockAwareSegmentInputStreamImpl;
import org.apache.bookkeeper.net.BookieId;
import org.apache.pulsar.common.api.proto.MessageMetadata;
import org.apache.pulsar.common.intercept.AppendIndexMetadataInterceptor;
import org.apache.pulsar.common.protocol.Commands;

/**
 * Writes a small ledger with the classes of Apache Pulsar's offloader: the files "data" and "index", and "entries"
 * with each entry after its length. Argument: DIRECTORY.
 */
public final class OffloadFixture {
    private static final int BLOCK_BYTES = 400;
    private static final int ROOM = BLOCK_BYTES - 128 - 3 * 12;
    private static final int[] PADDINGS = {0, 1, 3, 4, 11, 12, 50};

    private OffloadFixture() {
    }

    public static void main(String[] arguments) throws IOException {
        List<byte[]> entries = new ArrayList<>();
        for (int padding : PADDINGS) {
            for (int size : new int[] {65, 65, ROOM - 130 - padding}) {
                entries.add(entry(entries.size(), size));
            }
        }
        entries.add(entry(entries.size(), 65));
        ReadHandle ledger = ledger(entries);
        OffloadIndexBlockBuilder index = OffloadIndexBlockBuilder.create()
                .withLedgerMetadata(ledger.getLedgerMetadata())
                .withDataBlockHeaderLength(BlockAwareSegmentInputStreamImpl.getHeaderSize());
        ByteArrayOutputStream data = new ByteArrayOutputStream();
        long next = 0;
        long written = 0;
        for (int part = 1; next < entries.size(); part++) {
            int size = BlockAwareSegmentInputStreamImpl.calculateBlockSize(BLOCK_BYTES, ledger, next, written);
            try (var block = new BlockAwareSegmentInputStreamImpl(ledger, next, size)) {
                data.write(block.readNBytes(size));
                index.addBlock(next, part, size);
                next = block.getEndEntryId() + 1;
                written += block.getBlockEntryBytesCount();
            }
        }
        Path directory = Files.createDirectories(Path.of(arguments[0]));
        Files.write(directory.resolve("data"), data.toByteArray());
        Files.write(directory.resolve("index"),
                index.withDataObjectLength(data.size()).build().toStream().readAllBytes());
        ByteBuf list = Unpooled.buffer();
        entries.forEach(entry -> list.writeInt(entry.length).writeBytes(entry));
        Files.write(directory.resolve("entries"), Arrays.copyOf(list.array(), list.readableBytes()));
    }

    /** Of every four entries, the third has no checksum and the fourth has broker entry metadata. */
    private static byte[] entry(int id, int size) {
        return serialize(id, size - serialize(id, 0).length);
    }

    private static byte[] serialize(int id, int payloadBytes) {
        byte[] payload = new byte[payloadBytes];
        Arrays.fill(payload, (byte) ('a' + id));
        ByteBuf entry = Commands.serializeMetadataAndPayload(
                id % 4 == 2 ? Commands.ChecksumType.None : Commands.ChecksumType.Crc32c,
                new MessageMetadata().setProducerName("p").setSequenceId(id).setPublishTime(1),
                Unpooled.wrappedBuffer(payload));
        if (id % 4 == 3) {
            entry = Commands.addBrokerEntryMetadata(entry, Set.of(new AppendIndexMetadataInterceptor()), 1);
        }
        byte[] bytes = new byte[entry.readableBytes()];
        entry.readBytes(bytes).release();
        return bytes;
    }

    private static ReadHandle ledger(List<byte[]> entries) {
        long length = entries.stream().mapToLong(entry -> entry.length).sum();
        LedgerMetadata metadata = LedgerMetadataBuilder.create().withId(7)
                .withEnsembleSize(1).withWriteQuorumSize(1).withAckQuorumSize(1)
                .withDigestType(DigestType.CRC32C).withPassword(new byte[0]).withCreationTime(1)
                .withCustomMetadata(Map.of("application", new byte[] {'p', 'u', 'l', 's', 'a', 'r'}))
                .newEnsembleEntry(0, List.of(BookieId.parse("bookie:3181")))
                .withClosedState().withLastEntryId(entries.size() - 1).withLength(length).build();
        return (ReadHandle) Proxy.newProxyInstance(ReadHandle.class.getClassLoader(), new Class<?>[] {ReadHandle.class},
                (proxy, method, values) -> switch (method.getName()) {
                    case "getLedgerMetadata" -> metadata;
                    case "getLastAddConfirmed" -> metadata.getLastEntryId();
                    case "getLength" -> length;
                    case "readAsync" -> {
                        List<LedgerEntry> found = new ArrayList<>();
                        for (long id = (long) values[0]; id <= (long) values[1]; id++) {
                            byte[] body = entries.get((int) id);
                            found.add(LedgerEntryImpl.create(7, id, body.length, Unpooled.wrappedBuffer(body)));
                        }
                        yield CompletableFuture.completedFuture(LedgerEntriesImpl.create(found));
                    }
                    default -> throw new UnsupportedOperationException(method.getName());
                });
    }
}
