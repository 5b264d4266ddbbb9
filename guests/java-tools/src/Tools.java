import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.Base64;
import java.util.Properties;
import org.apache.pulsar.admin.cli.PulsarAdminTool;
import org.apache.pulsar.client.cli.PulsarClientTool;

/**
 * Runs the lines of a file as commands of pulsar-admin and pulsar-client, in one JVM. For each it
 * prints "result", whether it succeeded, and its output in Base64.
 */
public final class Tools {
    private Tools() {}

    /** Gives access to the method that does not exit. */
    private static final class Admin extends PulsarAdminTool {
        Admin(Properties properties) throws Exception {
            super(properties);
        }

        boolean succeeds(String[] words) {
            return run(words);
        }
    }

    public static void main(String[] arguments) throws Exception {
        PrintStream results = System.out;
        Properties properties = new Properties();
        properties.setProperty("webServiceUrl", arguments[1]);
        properties.setProperty("brokerServiceUrl", arguments[2]);
        for (String line : Files.readAllLines(Path.of(arguments[0]))) {
            String[] words = line.split(" ");
            String[] rest = Arrays.copyOfRange(words, 1, words.length);
            ByteArrayOutputStream output = new ByteArrayOutputStream();
            System.setOut(new PrintStream(output, true, StandardCharsets.UTF_8));
            boolean succeeded = words[0].equals("pulsar-admin")
                    ? new Admin(properties).succeeds(rest)
                    : new PulsarClientTool(properties).run(rest) == 0;
            results.println("result " + succeeded + " " + Base64.getEncoder().encodeToString(output.toByteArray()));
        }
        System.exit(0);
    }
}
