import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.nio.charset.StandardCharsets;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

import com.fasterxml.jackson.databind.ObjectMapper;
import org.apache.kafka.common.utils.Exit;

/**
 * Runs Kafka's scripts one after the other in one JVM, because loading their classes takes far longer than their work.
 *
 * <p>Each line of the input is a request as JSON, and each line of the output is its result.
 */
public final class Resident {
    public record Request(String script, String[] arguments, int seconds) {}

    /** The two outputs are written as Base64. */
    public record Result(int code, byte[] stdout, byte[] stderr) {}

    private static final ByteArrayOutputStream STDOUT = new ByteArrayOutputStream();
    private static final ByteArrayOutputStream STDERR = new ByteArrayOutputStream();

    private Resident() {}

    public static void main(String[] unused) throws Exception {
        var json = new ObjectMapper();
        var requests = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        var results = System.out;
        // Scala keeps the streams that it sees first, so all scripts share one pair.
        System.setOut(new PrintStream(STDOUT, true));
        System.setErr(new PrintStream(STDERR, true));
        try {
            for (String line; (line = requests.readLine()) != null; ) {
                results.println(json.writeValueAsString(run(json.readValue(line, Request.class))));
            }
        } finally {
            // Threads that a script has left behind must not keep the process alive.
            Runtime.getRuntime().halt(0);
        }
    }

    /** A script that does not end in time ends the whole process, because its output would mix with that of the next one. */
    private static Result run(Request request) throws Exception {
        STDOUT.reset();
        STDERR.reset();
        var result = new CompletableFuture<Result>();
        Exit.setExitProcedure((code, message) -> {
            result.complete(ended(code));
            // Like System.exit, this never returns.
            new CompletableFuture<Void>().join();
        });
        new Thread(() -> result.complete(ended(call(request))), "main").start();
        return result.get(request.seconds(), TimeUnit.SECONDS);
    }

    /** Returns the exit code of a script that does not call exit. */
    private static int call(Request request) {
        try {
            Class.forName(request.script()).getMethod("main", String[].class).invoke(null, (Object) request.arguments());
            return 0;
        } catch (ReflectiveOperationException error) {
            (error instanceof InvocationTargetException ? error.getCause() : error).printStackTrace();
            return 1;
        }
    }

    private static Result ended(int code) {
        return new Result(code, STDOUT.toByteArray(), STDERR.toByteArray());
    }
}
