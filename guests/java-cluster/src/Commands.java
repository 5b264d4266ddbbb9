import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Supplier;

/** Reads a command per line of standard input and answers with {@code ok RESULT} or {@code FAILED REASON}. */
final class Commands {
    static final int WAIT_SECONDS = 90;
    /** Ends a command that blocks inside the client. */
    private static final int COMMAND_SECONDS = 600;

    /** A command whose work grows with the test sets this to get more time. */
    static final AtomicBoolean HAS_PROGRESSED = new AtomicBoolean();

    interface Handler {
        String run(String[] words) throws Exception;
    }

    /** Exits at the end of the input. */
    static void serve(Handler handler) throws IOException, InterruptedException {
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split(" ");
            FutureTask<String> task = new FutureTask<>(() -> handler.run(words));
            new Thread(task).start();
            try {
                System.out.println("ok " + result(task));
            } catch (ExecutionException e) {
                e.getCause().printStackTrace();
                System.out.println("FAILED " + e.getCause().toString().replace('\n', ' '));
            } catch (TimeoutException e) {
                System.out.println("FAILED no result in " + COMMAND_SECONDS + " s");
            }
        }
        System.exit(0);
    }

    private static String result(FutureTask<String> task) throws ExecutionException, InterruptedException, TimeoutException {
        while (true) {
            HAS_PROGRESSED.set(false);
            try {
                return task.get(COMMAND_SECONDS, TimeUnit.SECONDS);
            } catch (TimeoutException e) {
                if (!HAS_PROGRESSED.get()) {
                    throw e;
                }
            }
        }
    }

    /** Polls until the condition holds. */
    static void await(Supplier<String> what, Callable<Boolean> condition) throws Exception {
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(WAIT_SECONDS);
        while (!condition.call()) {
            if (System.nanoTime() > deadline) {
                throw new AssertionError("waited " + WAIT_SECONDS + " s for " + what.get());
            }
            Thread.sleep(10);
        }
    }

    private Commands() {}
}
