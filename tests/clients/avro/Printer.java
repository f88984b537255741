import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.List;
import org.apache.avro.NameValidator;
import org.apache.avro.Schema;

/**
 * Reads lines with a referenced schema, a tab and a schema. Prints the schema as Apache Avro does: with the reference by name, as a Connect
 * sink sends it, and after a tab with all types inline, as a serializer does.
 */
public final class Printer {
    @SuppressWarnings("deprecation")
    public static void main(String[] arguments) {
        PrintStream out = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8)).lines().forEach(line -> {
            String[] texts = line.split("\t");
            // Confluent's client validates neither namespaces nor defaults.
            Schema.Parser parser = new Schema.Parser(NameValidator.NO_VALIDATION).setValidateDefaults(false);
            List<Schema> references = texts[0].isEmpty() ? List.of() : List.of(parser.parse(texts[0]));
            Schema schema = parser.parse(texts[1]);
            out.println(schema.toString(references, false) + "\t" + schema);
        });
    }
}
