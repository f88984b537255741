import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

/** Reads lines with a reader's schema, a tab and a writer's schema, and prints Apache Avro's verdict for each. */
public final class Verdicts {
    public static void main(String[] arguments) {
        new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8)).lines().forEach(line -> {
            String[] pair = line.split("\t");
            System.out.println(SchemaCompatibility.checkReaderWriterCompatibility(parse(pair[0]), parse(pair[1])).getType());
        });
    }

    /** A stored schema may have a default that does not fit its type. */
    private static Schema parse(String text) {
        return new Schema.Parser().setValidateDefaults(false).parse(text);
    }
}
