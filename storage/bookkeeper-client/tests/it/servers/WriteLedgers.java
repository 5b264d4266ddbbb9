import java.io.File;
import java.nio.charset.StandardCharsets;
import org.apache.bookkeeper.client.BookKeeper;
import org.apache.bookkeeper.client.LedgerHandle;
import org.apache.bookkeeper.conf.ClientConfiguration;

/** Writes one striped ledger per digest type with Apache's client, and leaves them open. */
public final class WriteLedgers {
    private WriteLedgers() {}

    public static void main(String[] arguments) throws Exception {
        ClientConfiguration configuration = new ClientConfiguration();
        configuration.loadConf(new File(arguments[0]).toURI().toURL());
        BookKeeper client = new BookKeeper(configuration);
        byte[] password = "secret".getBytes(StandardCharsets.UTF_8);
        for (BookKeeper.DigestType digestType : BookKeeper.DigestType.values()) {
            LedgerHandle ledger = client.createLedger(3, 2, 2, digestType, password);
            for (int number = 10; number < 60; number++) {
                ledger.addEntry(("entry-" + number).getBytes(StandardCharsets.UTF_8));
            }
            System.out.println("ledger " + ledger.getId());
        }
        System.exit(0);
    }
}
