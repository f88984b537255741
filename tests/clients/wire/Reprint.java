import com.squareup.wire.schema.Location;
import com.squareup.wire.schema.internal.parser.ProtoParser;
import java.io.IOException;
import java.nio.charset.StandardCharsets;

/** Reads Protobuf schemas, each ended by a zero byte, and writes them in the same way as Square's Wire prints them. */
public final class Reprint {
    public static void main(String[] arguments) throws IOException {
        for (String text : new String(System.in.readAllBytes(), StandardCharsets.UTF_8).split("\0")) {
            String printed = ProtoParser.Companion.parse(Location.get(""), text).toSchema();
            System.out.write((printed + "\0").getBytes(StandardCharsets.UTF_8));
        }
        System.out.flush();
    }
}
